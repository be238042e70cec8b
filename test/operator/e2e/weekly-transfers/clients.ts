import { readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { ConcurrencyLimit } from '../../../../src/base/concurrency/concurrency-limit.ts'
import { TestLaptop, waitForProcessResult } from '../../../client/laptop.ts'
import type { Client } from '../../../clients.ts'
import { gitClientEnv } from '../../../fixtures/git-client.ts'
import type { TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { getMirrorIpUrl, recommendedCliConfig } from '../../../fixtures/module-client.ts'
import { CURRENT_PLATFORM } from '../../../fixtures/terraform-cli.ts'
import type { RootOnPlatform, SimulatedRootModule } from './teams.ts'

export interface InitAttempt {
  readonly use: RootOnPlatform
  /** The client's error output, if it failed. */
  readonly error: string | undefined
  /** Identifies the commit of the git module that the root calls. */
  readonly serial: string | undefined
}

/** Initializes each root in a fresh checkout. For other platforms, `providers lock` selects and downloads providers. */
export async function initRootModules(mirror: TestMirror, uses: readonly RootOnPlatform[]): Promise<InitAttempt[]> {
  await using laptop = await connect(mirror)
  const limit = new ConcurrencyLimit(3)
  const byRoot = Map.groupBy(uses, ({ root }) => root).values()
  return (await Promise.all(Array.from(byRoot, (each) => limit.run(() => initializeRoot(laptop, mirror, each))))).flat()
}

async function initializeRoot(
  laptop: TestLaptop,
  mirror: TestMirror,
  uses: readonly RootOnPlatform[],
): Promise<InitAttempt[]> {
  const cwd = await laptop.project({})
  const attempts: InitAttempt[] = []
  for (const use of uses) {
    await rm(join(cwd, '.terraform.lock.hcl'), { force: true })
    await laptop.write(use.root.files, cwd)
    const run = async (...args: string[]) => {
      const { code, stderr } = await waitForProcessResult(
        laptop.start([use.client.program, ...args, '-no-color'], { cwd }),
      )
      return code === 0 ? undefined : stderr
    }
    const get = async () => (attempts.some(({ error }) => error === undefined) ? undefined : await run('get'))
    const lock = () => run('providers', 'lock', `-net-mirror=${mirror.baseUrl}`, `-platform=${use.platform}`)
    const error = use.platform === CURRENT_PLATFORM ? await run('init') : ((await get()) ?? (await lock()))
    const serial = await readFile(join(cwd, '.terraform/modules/outer/serial'), 'utf8').catch(() => undefined)
    attempts.push({ use, error, serial })
  }
  return attempts
}

/** Downloads only the modules of a root, as a linter does. */
export async function runTerraformGet(mirror: TestMirror, root: SimulatedRootModule, client: Client): Promise<void> {
  await using laptop = await connect(mirror)
  await waitForProcessResult(laptop.start([client.program, 'get'], { cwd: await laptop.project(root.files) }))
}

/** Runs `init` under `exec`, which tells the mirror what is missing. */
export async function runInitUnderExec(mirror: TestMirror, { root, client }: RootOnPlatform): Promise<void> {
  await using laptop = await TestLaptop.create(client)
  await laptop.useMirror(mirror)
  await laptop.exec([client.program, 'init'], { cwd: await laptop.project(root.files), env: { no_proxy: 'localhost' } })
}

async function connect(mirror: TestMirror): Promise<TestLaptop> {
  const laptop = await TestLaptop.create()
  await laptop.write({ 'cli.tfrc': recommendedCliConfig(getMirrorIpUrl(mirror)), 'ca.pem': mirror.caPem })
  Object.assign(laptop.env, await gitClientEnv(mirror, laptop.home), {
    TF_CLI_CONFIG_FILE: join(laptop.home, 'cli.tfrc'),
    SSL_CERT_FILE: join(laptop.home, 'ca.pem'),
    // The system's certificates and git's sample hooks would only cost time.
    SSL_CERT_DIR: laptop.tmp,
    GIT_SSL_CAPATH: laptop.tmp,
    GIT_TEMPLATE_DIR: '',
    no_proxy: 'localhost',
  })
  return laptop
}
