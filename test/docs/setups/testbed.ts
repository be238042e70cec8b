import { readFile, writeFile } from 'node:fs/promises'
import { delimiter, dirname, join } from 'node:path'
import { expect } from 'vitest'
import { getClientCommandName, LOCK_FILE, TestLaptop, waitForProcessResult } from '../../client/laptop.ts'
import { type Client, findPrograms } from '../../clients.ts'
import { freePort } from '../../fixtures/free-port.ts'
import { GitTestbed } from '../../fixtures/git-testbed.ts'
import { startMirror } from '../../fixtures/mirror-fixture.ts'
import { createZipArchive } from '../../fixtures/origin/provider-archive.ts'
import { startForwardProxy } from '../../fixtures/proxy-fixture.ts'
import { createTokenConfig, getTestToken } from '../../server/access/two-teams.ts'
import type { Setup, Site } from './setups.ts'
import { GIT_HOST, MIRRORED_PRIVATE_HOST, PRIVATE_HOST, type Remedy, type Task } from './tasks.ts'

const REGISTRIES = ['registry.terraform.io', 'registry.opentofu.org', MIRRORED_PRIVATE_HOST]
const MIRRORED_HOSTS = [...REGISTRIES, GIT_HOST]
const [OLD, ALLOWED, BANNED] = ['0.9.0', '1.0.0', '1.1.0']
const PRIVATE_TOKEN = 'from-terraform-login'
const TOKENS = { [PRIVATE_HOST]: PRIVATE_TOKEN, [MIRRORED_PRIVATE_HOST]: 'from-another-login' }
/** Terragrunt's directories have names that depend on the path, so only the contents count. */
const LIST_INSTALLED = `find -L . -type f '(' -name net.tf -o -name 'terraform-provider-*' ')' -exec cat {} + | sort -u`
/** Trivy reports this as AWS-0107. */
const OPEN_SSH = Buffer.from(`resource "aws_security_group" "open" {
  ingress {
    from_port   = 22
    to_port     = 22
    protocol    = "tcp"
    cidr_blocks = ["0.0.0.0/0"]
  }
}
`)

export interface User {
  readonly client: Client
  readonly hasToken: boolean
}

export type Verdict = 'works' | 'lock file differs' | 'files differ' | 'fails' | 'bypasses'

interface Run {
  readonly succeeded: boolean
  readonly installed: string
  readonly lock: string
  readonly output: string
}

/** An origin, and mirrors that ban its newest versions. The oracle is an origin that never had those versions. */
export class SetupsTestbed implements AsyncDisposable {
  readonly #opened = new AsyncDisposableStack()
  readonly #pullCommits = new Map<string, string>()
  readonly #started = new Map<string, Promise<unknown>>()

  /** Runs a task with the origin blocked, and again with the origin reachable. `output` explains the verdict. */
  async measure(
    task: Task,
    setup: Setup,
    user: User,
    change?: Remedy['change'],
  ): Promise<{ verdict: Verdict; output: string }> {
    const changed = change?.(task) ?? task
    const site = await this.#getSite(changed, user)
    const verdicts: Verdict[] = []
    let output = ''
    for (const [version, blockedHosts] of [
      [ALLOWED, MIRRORED_HOSTS],
      [BANNED, []],
    ] as const) {
      const expected = await this.#askOracle(task, version, user.client)
      const run = await this.#run(changed, version, user.client, { setup, site, blockedHosts })
      verdicts.push(judge(run, expected))
      output += `${run.output}\n${run.lock}\nThe origin's lock file:\n${expected.lock}\n`
    }
    return { verdict: verdicts.findLast((verdict) => verdict !== 'works') ?? 'works', output }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#opened.disposeAsync()
  }

  #askOracle(task: Task, version: string, client: Client): Promise<Run> {
    return this.#once([task.title, task.files(version), client], async () => {
      const run = await this.#run(task, version, client)
      // Two runs that install nothing would agree too.
      if (version === ALLOWED) expect(run.succeeded && run.installed + run.lock, run.output).toBeTruthy()
      return run
    })
  }

  async #run(
    task: Task,
    version: string,
    client: Client,
    via?: { setup: Setup; site: Site; blockedHosts: readonly string[] },
  ): Promise<Run> {
    const { origin } = await this.#getOrigin({ hasBanned: via !== undefined })
    const portByHost = via?.setup.hasRealNames ? via.site.portByHost : {}
    await using proxy = await startForwardProxy(origin.port, { blockedHosts: via?.blockedHosts ?? [], portByHost })
    await using laptop = await createLaptop(client, origin.caPem, proxy.port)
    const lock = task.locks && { [LOCK_FILE]: await this.#getLockFile(task.locks(version), client) }
    const cwd = await laptop.project({ ...task.files(version), ...lock })
    await via?.setup.connect(laptop, via.site)
    const PULL_COMMIT = this.#pullCommits.get(`${via !== undefined} ${version}`) ?? 'main'
    const env = { SIDECAR: via?.site.sidecar.url, PRIVATE_TOKEN, PULL_COMMIT }
    const run = (...command: string[]) =>
      waitForProcessResult(laptop.start(['timeout', '100', ...command], { cwd, env }))
    const { code, stdout, stderr } = await run(...(via?.setup.wrapper ?? []), 'sh', '-ec', task.script)
    expect([0, 1], stderr).toContain(code)
    return {
      succeeded: code === 0,
      installed: (await run('sh', '-c', LIST_INSTALLED)).stdout,
      lock: await readFile(join(cwd, LOCK_FILE), 'utf8').catch(() => ''),
      output: stdout + stderr,
    }
  }

  /** The lock file that a team committed before it had a mirror. */
  #getLockFile(files: Record<string, string>, client: Client): Promise<string> {
    return this.#once([files, client], async () => {
      const { origin } = await this.#getOrigin({ hasBanned: true })
      await using proxy = await startForwardProxy(origin.port)
      await using laptop = await createLaptop(client, origin.caPem, proxy.port)
      const cwd = await laptop.project(files)
      await waitForProcessResult(laptop.start([client.program, 'init'], { cwd }))
      return await readFile(join(cwd, LOCK_FILE), 'utf8')
    })
  }

  #getOrigin({ hasBanned }: { hasBanned: boolean }): Promise<GitTestbed> {
    return this.#once({ hasBanned }, async () => {
      const options = { hosts: [...MIRRORED_HOSTS, PRIVATE_HOST], tokens: TOKENS }
      const testbed = this.#opened.use(await GitTestbed.open(options))
      for (const version of [OLD, ALLOWED, ...(hasBanned ? [BANNED] : [])]) {
        const repository = await testbed.publish(`net-${version}`, {
          'net.tf': `# ${version}\n`,
          'finding/main.tf': `${OPEN_SSH}`,
        })
        const commit = repository.git('commit-tree', 'HEAD^{tree}', '-p', 'HEAD', '-m', 'A pull request')
        repository.git('update-ref', 'refs/pull/7/head', commit)
        this.#pullCommits.set(`${hasBanned} ${version}`, commit)
        for (const host of version === BANNED ? REGISTRIES : [...REGISTRIES, PRIVATE_HOST]) {
          await testbed.origin.publish({ provider: `${host}/acme/widget`, version })
          const { body } = await createZipArchive({
            'net.tf': Buffer.from(`# ${host} ${version}\n`),
            'finding/main.tf': OPEN_SSH,
          })
          testbed.origin.page(host, `/net-${version}.zip`, { status: 200, headers: {}, body })
          const location = `https://${host}/net-${version}.zip`
          testbed.origin.publishModule({ module: `${host}/acme/net/aws`, version, location })
        }
      }
      return testbed
    })
  }

  async #getSite({ hasPublicUrl, flags: more = [] }: Task, { client, hasToken }: User): Promise<Site> {
    const token = hasToken ? getTestToken('team') : undefined
    const servers = await this.#once({ hasPublicUrl, token }, () => this.#startServers(token, hasPublicUrl))
    const config = join(servers.mirror.directory, 'config.yaml')
    const common = [
      '--config',
      config,
      '--for',
      getClientCommandName(client),
      ...(token ? ['--token', token] : []),
      ...more,
    ]
    const print = (...flags: string[]) =>
      this.#once([common, flags], async () => {
        await using laptop = await TestLaptop.create()
        const { code, stdout, stderr } = await laptop.terramirror(['client-config', ...common, ...flags])
        expect(code, stderr).toBe(0)
        return stdout
      })
    return { ...servers, token, print }
  }

  async #startServers(token: string | undefined, hasPublicUrl = false): Promise<Omit<Site, 'token' | 'print'>> {
    const testbed = await this.#getOrigin({ hasBanned: true })
    const { address, caPem } = testbed.origin
    const port = await freePort()
    const include = ['git/acme/*']
    const mirror = await startMirror({
      origin: { hosts: REGISTRIES, address, caPem },
      config: {
        listen: { port },
        origins: { [MIRRORED_PRIVATE_HOST]: { token: TOKENS[MIRRORED_PRIVATE_HOST] } },
        git: { [GIT_HOST]: { include, address } },
        hosts: { [GIT_HOST]: { caFile: './origin-ca.pem' } },
        policy: {
          versions: { '*/acme/widget': `!= ${BANNED}`, '*/acme/net/aws': `!= ${BANNED}` },
          git: { exclude: [`${GIT_HOST}/git/acme/net-${BANNED}`] },
        },
        ...(hasPublicUrl && { publicUrl: `https://localhost:${port}/` }),
        ...(token && { auth: { tokens: { team: createTokenConfig('team') } } }),
      },
    })
    this.#opened.use(mirror)
    const tokenFile = testbed.newPath()
    if (token) await writeFile(tokenFile, token)
    const realPort = await freePort()
    const startSidecar = async (more: object) =>
      this.#opened.use(
        await startMirror({
          origin: { hosts: [], address: '', caPem: mirror.caPem },
          config: {
            listen: { port: await freePort(), tls: 'off' },
            clientConfigDir: './client',
            ...more,
            parent: { url: mirror.url, caFile: './origin-ca.pem', ...(token && { tokenFile }) },
            origins: Object.fromEntries(REGISTRIES.map((host) => [host, {}])),
            git: { [GIT_HOST]: { include } },
          },
        }),
      )
    const sidecar = await startSidecar({})
    const transparent = await startSidecar({ transparent: { hosts: REGISTRIES, listen: { port: realPort } } })
    const portByHost = Object.fromEntries(REGISTRIES.map((host) => [host, realPort]))
    return { mirror, sidecar, transparent, portByHost }
  }

  #once<T>(key: object, start: () => Promise<T>): Promise<T> {
    const text = JSON.stringify(key)
    if (!this.#started.has(text)) this.#started.set(text, start())
    return this.#started.get(text) as Promise<T>
  }
}

function judge(run: Run, expected: Run): Verdict {
  if (!run.succeeded) return expected.succeeded ? 'fails' : 'works'
  if (!expected.succeeded || (run.installed + run.lock).includes(BANNED)) return 'bypasses'
  if (run.installed !== expected.installed) return 'files differ'
  // Terragrunt's provider cache writes no comment at the top.
  const entries = ({ lock }: Run) => lock.replaceAll(/^#.*/gm, '').trim()
  return entries(run) === entries(expected) ? 'works' : 'lock file differs'
}

/** A user who has run `terraform login`. Every name except `localhost` leads to the proxy. */
async function createLaptop(client: Client, caPem: string, proxyPort: number): Promise<TestLaptop> {
  const laptop = await TestLaptop.create(client)
  const credentials = Object.fromEntries(Object.entries(TOKENS).map(([host, token]) => [host, { token }]))
  const inHome = (path: string) => join(laptop.home, path)
  await laptop.write({
    '.terraform.d/credentials.tfrc.json': JSON.stringify({ credentials }),
    '.config/git/config': `[http]\n\tsslCAInfo = ${inHome('certs/roots.pem')}\n`,
    'certs/roots.pem': caPem,
  })
  Object.assign(laptop.env, {
    PATH: [laptop.env.PATH, ...['terragrunt', 'trivy'].map((name) => dirname(findPrograms(name)[0] ?? ''))].join(
      delimiter,
    ),
    TF: getClientCommandName(client),
    TG_TF_PATH: getClientCommandName(client),
    TG_NON_INTERACTIVE: 'true',
    SSL_CERT_FILE: inHome('certs/roots.pem'),
    SSL_CERT_DIR: inHome('certs'),
    https_proxy: `http://127.0.0.1:${proxyPort}`,
    no_proxy: 'localhost',
  })
  return laptop
}
