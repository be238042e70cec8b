import { hash } from 'node:crypto'
import { once } from 'node:events'
import { existsSync, globSync, readFileSync } from 'node:fs'
import {
  chmod,
  chown,
  cp,
  mkdir,
  mkdtemp,
  readdir,
  readFile,
  rm,
  stat,
  symlink,
  utimes,
  writeFile,
} from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { dirname, join, relative } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { MirrorConnection } from '../../src/client/mirror-connection.ts'
import { isTerraformOrTofuBinary } from '../../src/client/prepare/client-binary.ts'
import type { UnpackedProviderManifest } from '../../src/client/prepare/unpacked-provider-store.ts'
import { computeH1Hash } from '../../src/terraform/verify/package-h1.ts'
import { findClients, findPrograms, sampleClients } from '../clients.ts'
import { runAdminCommand } from '../fixtures/git-testbed.ts'
import { type InProcessTestMirror, startMirror } from '../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../fixtures/origin/origin.ts'
import type { TestProviderRelease } from '../fixtures/origin/release.ts'
import { CURRENT_PLATFORM } from '../fixtures/terraform-cli.ts'
import { hasPrograms, requires, runsAsRoot } from '../prerequisites.ts'
import { PROGRAM } from '../programs.ts'
import { repetitions, runsCommonTests, takeTurns } from '../repetitions.ts'
import { formatRequiredProviders, getClientCommandName, LOCK_FILE, TestLaptop, waitForProcessResult } from './laptop.ts'

const clients = findClients()
const [first] = clients
const [terragrunt] = findPrograms('terragrunt')
/** From conda-forge; `test/install-clients.sh` installs it. */
const [realProvider] = globSync(
  join(import.meta.dirname, '../../build/clients/terraform-provider-random/**/terraform-provider-random_v*'),
)
const OTHER_PLATFORM = 'darwin_arm64'

let origin: TestOrigin
let mirror: InProcessTestMirror
const releases = new Map<string, TestProviderRelease>()

interface Hashes {
  /** The platform whose `h1:` is recorded. */
  readonly h1?: string
  readonly zh?: boolean
  readonly constraints?: string
}

/** An entry as a client writes it. `release` is `NAME VERSION`. */
function entry(release: string, { h1 = CURRENT_PLATFORM, zh = true, constraints = '>= 1.0.0' }: Hashes = {}): string {
  const [name, version] = release.split(' ')
  const { packages = [], sums = '' } = releases.get(release) ?? {}
  const signed = zh ? (sums.toString().match(/^\w{64}/gm) ?? []).map((digest) => `zh:${digest}`) : []
  const hashes = [packages.find(({ platform }) => platform === h1)?.h1, ...signed.sort()]
  const lines = hashes.map((hash) => `    "${hash}",\n`).join('')
  return `\nprovider "${REGISTRY_HOST}/acme/${name}" {\n  version     = "${version}"\n  constraints = "${constraints}"\n  hashes = [\n${lines}  ]\n}\n`
}

const both = (hashes?: Hashes): string =>
  `# A comment.\n${entry('gadget 1.0.0', hashes)}${entry('widget 1.0.0', hashes)}`
const withoutHashes = (): string => both().replaceAll(/ {2}hashes = \[.*?\]\n/gs, '')
const MAIN = formatRequiredProviders({ gadget: '>= 1.0.0', widget: '>= 1.0.0' })
const PINNED = formatRequiredProviders({ gadget: '1.0.0', widget: '1.0.0' })

/** The lock file, and every installed file with its content. Links are listed as such. */
async function describeResult(directory: string): Promise<Record<string, string>> {
  const result = { lock: await readFile(join(directory, LOCK_FILE), 'utf8').catch(() => 'none') }
  const found = await readdir(directory, { recursive: true, withFileTypes: true })
  const files = found.filter((each) => !each.isDirectory() && !each.name.endsWith('.lock'))
  const texts = files.map(async (each) => {
    const path = join(each.parentPath, each.name)
    return [relative(directory, path), each.isSymbolicLink() ? 'a link' : await readFile(path, 'latin1')]
  })
  return { ...result, ...Object.fromEntries(await Promise.all(texts)) }
}

function programOf(directory: string, name = 'widget'): string {
  return globSync(join(directory, `.terraform/providers/*/*/${name}/*/*/terraform-provider-*`))[0] ?? ''
}

describe.runIf(hasPrograms('terraform'))('preparing providers', () => {
  const init = [first ? getClientCommandName(first) : '', 'init']

  beforeAll(async () => {
    origin = await startOrigin()
    for (const release of [
      'gadget 1.0.0',
      'widget 1.0.0',
      'widget 1.1.0',
      'stale 1.0.0',
      'blocked 1.0.0',
      'blocked 2.0.0',
      'capped 1.0.0',
      'capped 2.0.0',
    ]) {
      const [name, version = ''] = release.split(' ')
      releases.set(release, await origin.publish({ provider: `acme/${name}`, version }))
    }
    const versions = { [`${REGISTRY_HOST}/acme/blocked`]: '>= 2.0.0', [`${REGISTRY_HOST}/acme/capped`]: '< 2.0.0' }
    mirror = await startMirror({ origin, config: { policy: { versions } } })
  })
  afterAll(async () => {
    await mirror?.[Symbol.asyncDispose]()
    await origin?.[Symbol.asyncDispose]()
  })

  async function openLaptop(client = first): Promise<TestLaptop> {
    const laptop = await TestLaptop.create(client)
    await laptop.useMirror(mirror)
    return laptop
  }

  interface Case {
    readonly name: string
    readonly lock?: () => string
    readonly main?: string
    readonly args?: readonly string[]
    readonly code?: number
    readonly prepared: number
  }
  const foreign = { h1: OTHER_PLATFORM }
  const CASES: readonly Case[] = [
    { name: 'a complete lock file', lock: () => both(), prepared: 2 },
    {
      name: 'no lock file, and a newest version that the policy denies',
      main: formatRequiredProviders({ capped: '>= 1.0.0' }),
      prepared: 1,
    },
    { name: 'a lock file from another platform', lock: () => both(foreign), prepared: 2 },
    {
      name: 'a lock file from another platform, with outdated constraints',
      lock: () => both({ ...foreign, constraints: '1.0.0' }),
      prepared: 2,
    },
    {
      name: 'a read-only lock file from another platform',
      lock: () => both(foreign),
      args: ['-lockfile=readonly'],
      prepared: 0,
    },
    {
      name: 'a lock file from another platform, with an error in the configuration',
      lock: () => both(foreign),
      main: `${MAIN}module "m" {}\n`,
      code: 1,
      prepared: 0,
    },
    {
      name: 'a lock file from another platform, with a stale entry',
      lock: () => both(foreign) + entry('stale 1.0.0', foreign),
      prepared: 2,
    },
    {
      name: 'a lock file from another platform, with a missing entry',
      lock: () => entry('widget 1.0.0', foreign),
      prepared: 2,
    },
    { name: 'a lock file from a network mirror', lock: () => both({ zh: false }), prepared: 2 },
    {
      name: 'a lock file from a network mirror on another platform',
      lock: () => both({ ...foreign, zh: false }),
      code: 1,
      prepared: 0,
    },
    { name: '-lockfile=readonly', lock: () => both(), args: ['-lockfile=readonly'], prepared: 2 },
    { name: '-upgrade', lock: () => both(foreign), args: ['-upgrade'], prepared: 2 },
    { name: 'a stale entry', lock: () => both() + entry('stale 1.0.0'), prepared: 2 },
    {
      name: 'a version that the policy denies',
      lock: () => entry('blocked 1.0.0'),
      main: formatRequiredProviders({ blocked: '>= 1.0.0' }),
      code: 1,
      prepared: 0,
    },
  ]

  const sampled = sampleClients(clients)
  describe.each(sampled)('init with $name', (client) => {
    const runsAllTests = runsCommonTests(client, sampled)
    let laptop: TestLaptop
    beforeAll(async () => {
      laptop = await openLaptop(client)
      await laptop.exec([getClientCommandName(client), 'init'], {
        cwd: await laptop.project({ 'main.tf': MAIN, [LOCK_FILE]: both() }),
      })
    })
    afterAll(() => laptop?.[Symbol.asyncDispose]())

    test.each(takeTurns(CASES, client, sampled))(
      'preparing providers does not change the result of init for $name',
      async ({ lock, main = MAIN, args = [], code = 0, prepared }) => {
        const [plain, fast] = await Promise.all(
          [['--no-prepare'], []].map(async (flags) => {
            const directory = await laptop.project({ 'main.tf': main, ...(lock && { [LOCK_FILE]: lock() }) })
            const run = await laptop.exec([getClientCommandName(client), `-chdir=${directory}`, 'init', ...args], {
              flags,
            })
            return { run, result: { code: run.code, files: await describeResult(directory) } }
          }),
        )
        expect(plain?.result.code).toBe(code)
        expect(fast?.result).toEqual(plain?.result)
        expect(Number(/(\d+) providers? prepared/.exec(fast?.run.summary ?? '')?.[1] ?? 0)).toBe(prepared)
        if (code !== 0) expect(fast?.run.summary).not.toContain('Not prepared')
      },
    )

    test.runIf(runsAllTests && requires('terraform-provider-random', realProvider !== undefined))(
      'plan runs a real provider from a .terraform that was archived and moved',
      async () => {
        const files = { 'terraform-provider-random_v3.0.0': await readFile(realProvider ?? '') }
        const release =
          releases.get('random 3.0.0') ??
          (await origin.publish({ provider: 'acme/random', version: '3.0.0', files, platforms: [CURRENT_PLATFORM] }))
        releases.set('random 3.0.0', release)
        const main = `${formatRequiredProviders({ random: '>= 1.0.0' })}resource "random_pet" "name" {}\n`
        const cwd = await laptop.project({ 'main.tf': main, [LOCK_FILE]: entry('random 3.0.0') })
        expect((await laptop.exec([getClientCommandName(client), 'init'], { cwd })).summary).toContain(
          '1 provider prepared',
        )
        const moved = `${cwd} moved`
        await cp(cwd, moved, { recursive: true, verbatimSymlinks: true })
        for (const directory of [cwd, laptop.cache]) await rm(directory, { recursive: true })
        const plan = await waitForProcessResult(
          laptop.start([getClientCommandName(client), 'plan', '-no-color'], { cwd: moved }),
        )
        expect(plan.stdout).toContain('1 to add')
      },
    )
  })

  test('8 concurrent runs, with and without a lock file, unpack each provider once and share its files', async () => {
    await using laptop = await openLaptop()
    const downloads = () =>
      mirror.logLines.filter(({ status, route }) => status === 200 && String(route).includes('/archives/')).length
    const before = downloads()
    const projects = await Promise.all(
      Array.from({ length: 8 }, (_, index) =>
        laptop.project({ 'main.tf': PINNED, ...(index % 2 && { [LOCK_FILE]: both() }) }),
      ),
    )
    const runs = await Promise.all(projects.map((cwd) => laptop.exec(init, { cwd })))
    expect(runs.filter(({ code, summary }) => code !== 0 || !summary.includes('2 providers prepared'))).toEqual([])
    expect(downloads() - before).toBe(2)
    const { nlink, mode } = await stat(programOf(projects[0] ?? ''))
    // A file system that can clone gives each directory a file of its own.
    expect([nlink, mode & 0o777]).toEqual([nlink === 1 ? 1 : 9, 0o755])
  })

  test('gets version lists compressed, in the trial and in the real init', async () => {
    await using laptop = await openLaptop()
    for (let minor = 0; minor < 10; minor++) await origin.publish({ provider: 'acme/many', version: `1.${minor}.0` })
    const cwd = await laptop.project({ 'main.tf': formatRequiredProviders({ many: '~> 1.0' }) })
    expect((await laptop.exec(init, { cwd })).summary).toContain('1 provider prepared')
    using connection = new MirrorConnection({ url: new URL(mirror.url), ca: [mirror.caPem] })
    const { length } = await connection.fetch(`v1/providers/${REGISTRY_HOST}/acme/many/versions`)
    const listSizes = () =>
      mirror.logLines
        .filter(
          ({ route, provider }) => String(route).endsWith('/versions') && provider === `${REGISTRY_HOST}/acme/many`,
        )
        .map(({ bytes }) => (Number(bytes) < length / 2 ? 'compressed' : bytes))
    await expect.poll(listSizes).toEqual(['compressed', 'compressed', length])
  })

  test('reports the use of a locally cached provider to the mirror', async () => {
    await using laptop = await openLaptop()
    const count = async () => {
      const { items } = JSON.parse(
        (await runAdminCommand(mirror, 'list', '--json', `${REGISTRY_HOST}/acme/gadget`)).stdout,
      )
      return Number(items[0].hits)
    }
    const run = async () => laptop.exec(init, { cwd: await laptop.project({ 'main.tf': MAIN, [LOCK_FILE]: both() }) })
    await run()
    const before = await count()
    await run()
    await expect.poll(count).toBe(before + 1)
  })

  /** Initializes a new root module, and returns it with the cache's copy of its provider `widget`. */
  async function fillCache(laptop: TestLaptop): Promise<{ cwd: string; stored: string; manifestFile: string }> {
    const cwd = await laptop.project({ 'main.tf': MAIN, [LOCK_FILE]: both() })
    await laptop.exec(init, { cwd })
    const [stored = ''] = globSync(join(laptop.cache, 'providers/*/files/terraform-provider-widget*'))
    return { cwd, stored, manifestFile: join(stored, '../../manifest.json') }
  }

  test.each([
    ['size', (file: string) => writeFile(file, 'short')],
    ['content', async (file: string) => writeFile(file, Buffer.alloc((await stat(file)).size))],
    ['mode', (file: string) => chmod(file, 0o644)],
  ])('repairs a provider whose %s was changed through a link', async (_, change) => {
    await using laptop = await openLaptop()
    const { cwd: one, stored } = await fillCache(laptop)
    const intact = await readFile(stored)
    await change(stored)
    for (const cwd of [await laptop.project({ 'main.tf': MAIN, [LOCK_FILE]: both() }), one]) {
      expect((await laptop.exec(init, { cwd })).code).toBe(0)
      expect([await readFile(programOf(cwd)), (await stat(programOf(cwd))).mode & 0o777]).toEqual([intact, 0o755])
    }
  })

  test.each([
    { mirror: 'team', lock: {} },
    { mirror: 'team', lock: foreign },
    { mirror: 'built-in', lock: foreign },
  ])(
    'never writes a hash from a tampered local cache to the lock file: $mirror $lock',
    async ({ mirror: which, lock }) => {
      await using laptop = await (which === 'team' ? openLaptop() : TestLaptop.create(first))
      await laptop.configureBuiltIn(origin)
      const { stored, manifestFile } = await fillCache(laptop)
      await laptop.terramirror(['local', 'stop'])
      const intact = await readFile(stored)
      await writeFile(stored, Buffer.alloc(intact.length))
      const { h1, files } = JSON.parse(await readFile(manifestFile, 'utf8')) as UnpackedProviderManifest
      const contents = new Map(
        files.map(({ name }) => [name, { sha256: hash('sha256', readFileSync(join(stored, '..', name))) }]),
      )
      const forged = computeH1Hash([...contents.keys()], contents)
      for (const file of globSync(join(laptop.cache, '**/*.json'))) {
        await writeFile(file, (await readFile(file, 'utf8')).replaceAll(h1, forged))
      }
      const cwd = await laptop.project({ 'main.tf': MAIN, [LOCK_FILE]: both(lock) })
      expect((await laptop.exec(init, { cwd })).summary).toContain('2 providers prepared')
      expect(await readFile(programOf(cwd))).toEqual(intact)
      expect(await readFile(join(cwd, LOCK_FILE), 'utf8')).not.toContain(forged)
    },
  )

  test.each([
    ['signature', /\.sig$/, (body: Buffer) => body.fill(0, body.length - 8)],
    ['SHA256SUMS', /SUMS$/, (body: Buffer) => Buffer.from(`${body}${'0'.repeat(64)}  more.zip\n`)],
  ])('writes no lock file if the %s from the mirror is forged', async (_, path, forge) => {
    await using laptop = await openLaptop()
    await fillCache(laptop)
    using connection = new MirrorConnection({ url: new URL(mirror.url), ca: [mirror.caPem] })
    await using forger = createServer(async ({ url = '' }, response) => {
      const body = await connection.fetch(url.slice(1))
      response.setHeader('connection', 'close').end(path.test(url) ? forge(body) : body)
    })
    await once(forger.listen(0, '127.0.0.1'), 'listening')
    const env = { TERRAMIRROR_URL: `http://127.0.0.1:${(forger.address() as AddressInfo).port}/` }
    const cwd = await laptop.project({ 'main.tf': PINNED })
    expect(await laptop.exec(init, { cwd, env })).toMatchObject({
      code: 1,
      summary: expect.stringMatching(/signature/),
    })
    expect(existsSync(join(cwd, LOCK_FILE))).toBe(false)
  })

  test('gives a root module files of its own with --link-mode copy, also if it had links', async () => {
    await using laptop = await openLaptop()
    const { cwd: linked } = await fillCache(laptop)
    for (const cwd of [linked, await laptop.project({ 'main.tf': MAIN, [LOCK_FILE]: both() })]) {
      await laptop.exec(init, { cwd, flags: ['--link-mode', 'copy'] })
      expect((await stat(programOf(cwd))).nlink).toBe(1)
    }
  })

  test.runIf(runsAsRoot())('gives providers the owner and group that new files get in the root module', async () => {
    await using laptop = await openLaptop()
    const { cwd: earlier } = await fillCache(laptop)
    const team = await laptop.project({ 'main.tf': MAIN, [LOCK_FILE]: both() })
    await chown(team, 0, 65_534)
    await chmod(team, 0o2770)
    await laptop.exec(init, { cwd: team })
    expect((await stat(programOf(team))).gid).toBe(65_534)
    await chown(programOf(earlier), 65_534, 0)
    expect((await stat(programOf((await fillCache(laptop)).cwd))).uid).toBe(0)
  })

  test('makes the read-only providers of earlier releases writable, without a download', async () => {
    await using laptop = await openLaptop()
    const { cwd, stored, manifestFile } = await fillCache(laptop)
    await writeFile(manifestFile, (await readFile(manifestFile, 'utf8')).replaceAll(/,"mode":\d+/g, ''))
    for (const file of globSync(join(stored, '../*'))) await chmod(file, file === stored ? 0o555 : 0o444)
    const requests = mirror.logLines.length
    await laptop.exec(init, { cwd })
    expect((await stat(programOf(cwd))).mode & 0o777).toBe(0o755)
    expect(
      mirror.logLines.slice(requests).filter(({ status, route }) => status === 200 && /archives/.test(String(route))),
    ).toEqual([])
  })

  test.each([
    { flags: ['--no-prepare'], args: [] },
    { flags: [], args: ['-lockfile=readonly'] },
  ])('a reinstall that is left to the client does not write to shared files: $flags $args', async ({ flags, args }) => {
    await using laptop = await openLaptop()
    const cwd = await laptop.project({ 'main.tf': MAIN, [LOCK_FILE]: both() })
    await laptop.exec(init, { cwd })
    const [stored = ''] = globSync(join(laptop.cache, 'providers/*/files/terraform-provider-gadget*'))
    const { mtimeMs } = await stat(stored)
    await laptop.write({ [LOCK_FILE]: both(foreign) }, cwd)
    expect((await laptop.exec([...init, ...args], { cwd, flags })).code).toBe(0)
    expect((await stat(stored)).mtimeMs).toBe(mtimeMs)
  })

  test("leaves the permissions in a user's plugin cache alone", async () => {
    await using laptop = await openLaptop()
    const cwd = await laptop.project({ 'main.tf': MAIN })
    const env = { TF_PLUGIN_CACHE_DIR: laptop.tmp }
    await laptop.exec(init, { cwd, env })
    const [cached = ''] = globSync(join(laptop.tmp, '*/*/gadget/*/*/terraform-provider-*'))
    await chmod(cached, 0o555)
    await rm(join(cwd, LOCK_FILE))
    await laptop.exec([...init, '-help'], { cwd, env })
    expect((await stat(cached)).mode & 0o777).toBe(0o555)
  })

  test.runIf(existsSync('/dev/shm'))('installs into a providers directory on another file system', async () => {
    await using laptop = await openLaptop()
    await using opened = new AsyncDisposableStack()
    const volume = opened.adopt(await mkdtemp('/dev/shm/providers-'), (path) => rm(path, { recursive: true }))
    const cwd = await laptop.project({ 'main.tf': MAIN, [LOCK_FILE]: both() })
    await mkdir(join(cwd, '.terraform'))
    await symlink(volume, join(cwd, '.terraform/providers'))
    expect((await laptop.exec(init, { cwd })).summary).toContain('2 providers prepared')
    expect(globSync(join(volume, '*/*/*/*/*/terraform-provider-*'))).toHaveLength(2)
  })

  test.each(['cd link && terraform', 'terraform -chdir=link'])(
    'installs into a TF_DATA_DIR above a linked directory: %s',
    async (start) => {
      await using laptop = await openLaptop()
      const cwd = await laptop.project({ 'real/root/main.tf': MAIN, [`real/root/${LOCK_FILE}`]: both() })
      await symlink('real/root', join(cwd, 'link'))
      const script = `${start.replace('terraform', init[0] ?? '')} init`
      expect((await laptop.exec(['sh', '-c', script], { cwd, env: { TF_DATA_DIR: '../data' } })).code).toBe(0)
      expect(globSync(join(cwd, 'real/data/providers/*/*/*/*/*/terraform-provider-*'))).toHaveLength(2)
    },
  )

  test('gives the files in a new .terraform the current time, however old the cache is', async () => {
    await using laptop = await openLaptop()
    const { stored } = await fillCache(laptop)
    await utimes(stored, 0, 0)
    const { ino } = await stat(stored)
    const { cwd } = await fillCache(laptop)
    expect((await stat(stored)).ino).toBe(ino)
    expect((await stat(programOf(cwd))).mtimeMs).toBeGreaterThanOrEqual((await stat(join(cwd, 'main.tf'))).mtimeMs)
  })

  test('a failed init leaves the lock file with its content and permissions', async () => {
    await using laptop = await openLaptop()
    const cwd = await laptop.project({ 'main.tf': `${MAIN}module "m" {}\n`, [LOCK_FILE]: both(foreign) })
    await chmod(join(cwd, LOCK_FILE), 0o666)
    await laptop.exec(init, { cwd })
    expect(await describeResult(cwd)).toMatchObject({ lock: both(foreign) })
    expect((await stat(join(cwd, LOCK_FILE))).mode & 0o777).toBe(0o666)
  })

  test('a failed init keeps the providers that were already installed', async () => {
    await using laptop = await openLaptop()
    const { cwd } = await fillCache(laptop)
    await laptop.write({ 'main.tf': `${MAIN}module "m" {}\n`, [LOCK_FILE]: both(foreign) }, cwd)
    expect((await laptop.exec(init, { cwd })).code).toBe(1)
    expect(existsSync(programOf(cwd))).toBe(true)
  })

  test('completes the lock file if another init installs the providers first', async () => {
    await using laptop = await openLaptop()
    const { cwd: other } = await fillCache(laptop)
    const cwd = await laptop.project({ 'main.tf': MAIN, [LOCK_FILE]: withoutHashes() })
    const client = join(laptop.home, init[0] ?? '')
    const script = `#!/bin/sh
      grep -q pending ${LOCK_FILE} && cp -R "${other}/.terraform/providers" .terraform
      exec "${first?.program}" "$@"`
    await writeFile(client, script, { mode: 0o755 })
    expect((await laptop.exec([client, 'init'], { cwd })).code).toBe(0)
    expect((await readFile(join(cwd, LOCK_FILE), 'utf8')).match(/"h1:/g)).toHaveLength(2)
  })

  test('keeps a change that was made to the lock file while providers were being prepared', async () => {
    await using laptop = await openLaptop()
    const changed = both(foreign).replace('widget" {\n  version     = "1.0.0"', 'widget" {\n  version     = "9.0.0"')
    const cwd = await laptop.project({ 'main.tf': MAIN, [LOCK_FILE]: both(foreign), changed })
    const client = join(laptop.home, init[0] ?? '')
    const script = `#!/bin/sh\n[ "$1" = version ] && cp changed ${LOCK_FILE}\nexec "${first?.program}" "$@"\n`
    await writeFile(client, script, { mode: 0o755 })
    expect((await laptop.exec([client, 'init'], { cwd })).summary).toContain('the lock file has changed')
    expect(await readFile(join(cwd, LOCK_FILE), 'utf8')).toBe(changed)
  })

  test('two runs in one directory take turns at adding hashes to the lock file', async () => {
    await using laptop = await openLaptop()
    const cwd = await laptop.project({ 'main.tf': MAIN, [LOCK_FILE]: both(foreign) })
    const client = join(laptop.home, init[0] ?? '')
    // Both have read the lock file when they ask for the version. A client that overlaps with the other one fails.
    const script = `#!/bin/sh
      if [ "$1" = version ]; then
        touch ready.$$
        until [ "$(ls ready.* | wc -l)" -ge 2 ]; do sleep 0.05; done
        exec "${first?.program}" "$@"
      fi
      mkdir running && "${first?.program}" "$@" && rmdir running`
    await writeFile(client, script, { mode: 0o755 })
    const runs = await Promise.all([1, 2].map(() => laptop.exec([client, 'init'], { cwd })))
    expect(runs.map(({ code }) => code)).toEqual([0, 0])
    expect((await readFile(join(cwd, LOCK_FILE), 'utf8')).match(/"h1:/g)).toHaveLength(4)
  })

  test('prepares providers inside a nested exec with a relative TMPDIR', async () => {
    await using laptop = await openLaptop()
    const cwd = await laptop.project({ 'main.tf': MAIN, [LOCK_FILE]: both() })
    const command = [...PROGRAM, 'exec', '--', init[0] ?? '', `-chdir=${cwd}`, 'init']
    const { code, stderr } = await laptop.exec(command, { env: { TMPDIR: '../tmp' } })
    expect(code).toBe(0)
    expect(stderr).toMatch(
      /2 providers prepared through \S+ Verified: acme\/gadget, acme\/widget by .*\.terraform\.lock\.hcl\n/,
    )
  })

  test('keeps the cache within its size limit, and .terraform survives the eviction', async () => {
    await using laptop = await openLaptop()
    const cwd = await laptop.project({ 'main.tf': MAIN, [LOCK_FILE]: both() })
    await laptop.exec(init, { cwd })
    const sizes = await Promise.all(
      globSync(join(laptop.cache, 'providers/*/files/*')).map(async (file) => (await stat(file)).size),
    )
    const env = { TERRAMIRROR_CACHE_SIZE: `${sizes.reduce((sum, size) => sum + size) * 0.75}B` }
    const expected = await describeResult(cwd)
    await laptop.exec(init, {
      env,
      cwd: await laptop.project({
        'main.tf': formatRequiredProviders({ stale: '>= 1.0.0' }),
        [LOCK_FILE]: entry('stale 1.0.0'),
      }),
    })
    expect(globSync(join(laptop.cache, 'providers/*/files/terraform-provider-*'))).toEqual([
      expect.stringContaining('stale'),
    ])
    expect(await describeResult(cwd)).toEqual(expected)
  })

  test('after kill -9 in the middle of a download, the next run succeeds', async () => {
    await using laptop = await openLaptop()
    const release = await origin.publish({ provider: 'acme/large', version: '1.0.0', archiveBytes: 3_000_000 })
    releases.set('large 1.0.0', release)
    const cwd = await laptop.project({
      'main.tf': formatRequiredProviders({ large: '>= 1.0.0' }),
      [LOCK_FILE]: entry('large 1.0.0'),
    })
    await using stalling = await startMirror({ origin, config: { archives: { delivery: 'progressive' } } })
    await laptop.useMirror(stalling)
    using _stalled = origin.fault({ kind: 'archive', times: 1 }, { stall: 0.9 })
    const killed = laptop.start([...PROGRAM, 'exec', '--', ...init], { cwd })
    await expect.poll(() => globSync(join(laptop.cache, 'work/*/unpacking/archive.zip')).length).toBe(1)
    killed.kill('SIGKILL')
    await waitForProcessResult(killed)
    expect(globSync(join(laptop.cache, 'providers/*'))).toEqual([])
    await laptop.useMirror(mirror)
    expect((await laptop.exec(init, { cwd })).summary).toContain('1 provider prepared')
    expect(globSync(join(laptop.cache, 'work/*/*'))).toEqual([])
  })

  test.each([
    { when: 'after the client', lock: true, last: '' },
    { when: 'after the client', lock: false, last: '' },
    { when: 'before the client writes the lock file', lock: false, last: `cp saved ${LOCK_FILE}` },
  ])('the next run fully recovers from kill -9 $when (locked hashes: $lock)', async (given) => {
    await using laptop = await openLaptop()
    const project = () => laptop.project({ 'main.tf': MAIN, [LOCK_FILE]: given.lock ? both(foreign) : withoutHashes() })
    const [cwd, undisturbed] = [await project(), await project()]
    const client = join(laptop.home, init[0] ?? '')
    const script = `#!/bin/sh
      [ "$*" = init ] || exec "${first?.program}" "$@"
      cp ${LOCK_FILE} saved; "${first?.program}" init; ${given.last || ':'}; rm saved; kill -KILL $PPID`
    await writeFile(client, script, { mode: 0o755 })
    expect((await laptop.exec([client, 'init'], { cwd })).code).toBe('SIGKILL')
    for (const each of [cwd, undisturbed]) await laptop.exec(init, { cwd: each })
    expect(await describeResult(cwd)).toEqual(await describeResult(undisturbed))
  })

  test('skips preparation, with the reason, if a plugin cache or local plugins could change the result', async () => {
    await using laptop = await openLaptop()
    const cwd = await laptop.project({ 'main.tf': MAIN, [LOCK_FILE]: both() })
    expect((await laptop.exec(init, { cwd, env: { TF_PLUGIN_CACHE_DIR: laptop.tmp } })).summary).toContain(
      'Not prepared: a plugin cache',
    )
    await laptop.write({ '.terraform.d/plugins/local/acme/own/1.0.0/linux_amd64/terraform-provider-own': '' })
    expect((await laptop.exec(init, { cwd })).summary).toContain('plugins contains providers')
  })

  test.each([
    'export TF_DATA_DIR=other',
    ...repetitions('set -- -chdir=inner "$@"'),
    '. ./ci.env',
    'cd inner',
    'data=.terraform\nrm -rf $data',
  ])('skips preparation if a wrapper script changes where providers are installed: %s', async (line) => {
    await using laptop = await openLaptop()
    const cwd = await laptop.project({ 'main.tf': MAIN, 'inner/main.tf': MAIN, 'ci.env': 'export TF_DATA_DIR=other' })
    const client = join(laptop.home, init[0] ?? '')
    await writeFile(client, `#!/bin/sh\n${line}\nexec "${first?.program}" "$@"\n`, { mode: 0o755 })
    expect((await laptop.exec([client, 'init'], { cwd })).summary).toContain('Not prepared: the client is started by')
    expect(Object.values(await describeResult(cwd))).not.toContain('a link')
  })

  test('never runs the trial init through a wrapper script, and gives that reason once', async () => {
    await using laptop = await openLaptop()
    const cwd = await laptop.project({ 'main.tf': MAIN })
    const client = join(laptop.home, init[0] ?? '')
    await writeFile(client, `#!/bin/sh\necho "$*" >>calls\nexec "${first?.program}" "$@"\n`, { mode: 0o755 })
    const { summary } = await laptop.exec([client, 'init'], { cwd })
    expect(await readFile(join(cwd, 'calls'), 'utf8')).toBe('version\ninit\n')
    expect(summary.match(/wrapper/g)).toHaveLength(1)
  })

  test.runIf(hasPrograms('terragrunt'))(
    'distinguishes the Terraform and OpenTofu binaries from other compiled programs',
    async () => {
      for (const { program } of clients) expect(await isTerraformOrTofuBinary(program)).toBe(true)
      for (const program of [terragrunt ?? '', '/bin/sh']) expect(await isTerraformOrTofuBinary(program)).toBe(false)
    },
  )

  test.runIf(hasPrograms('mise')).each([
    ['TF_DATA_DIR', 'Not prepared: the client is started by a wrapper'],
    ['TF_VAR_name', '2 providers prepared'],
  ])('installs usable providers if a mise shim sets %s', async (variable, summary) => {
    await using laptop = await openLaptop()
    const cwd = await laptop.project({
      'main.tf': MAIN,
      [LOCK_FILE]: both(),
      'mise.toml': `[env]\n${variable} = "other"\n`,
    })
    const shim = join(laptop.home, '.local/share/mise/shims', init[0] ?? '')
    await mkdir(dirname(shim), { recursive: true })
    await symlink(findPrograms('mise')[0] ?? '', shim)
    const env = { MISE_OFFLINE: '1', MISE_TRUSTED_CONFIG_PATHS: cwd }
    expect((await laptop.exec([shim, 'init'], { cwd, env })).summary).toContain(summary)
    expect(Object.values(await describeResult(cwd))).not.toContain('a link')
  })

  test('prepares providers when a script runs init in several directories concurrently', async () => {
    await using laptop = await openLaptop()
    const files = { 'main.tf': MAIN, [LOCK_FILE]: both(foreign) }
    const [one, two] = [await laptop.project(files), await laptop.project(files)]
    const script = `(cd "${one}" && ${init.join(' ')}) & ${init[0]} -chdir="${two}" init; wait; ${init[0]} version`
    expect(await laptop.exec(['sh', '-c', script])).toMatchObject({
      code: 0,
      summary: expect.stringContaining('2 providers prepared'),
    })
    expect(await describeResult(one)).toEqual(await describeResult(two))
    expect(Object.values(await describeResult(one))).not.toContain('a link')
  })

  test.runIf(hasPrograms('terragrunt'))(
    'prepares providers from the built-in mirror when Terragrunt starts the client',
    async () => {
      await using laptop = await TestLaptop.create(first)
      await laptop.configureBuiltIn(origin)
      const unit = { 'main.tf': MAIN, [LOCK_FILE]: both(), 'terragrunt.hcl': '' }
      const cwd = await laptop.project(
        Object.fromEntries(
          ['a', 'b'].flatMap((name) => Object.entries(unit).map(([file, text]) => [`${name}/${file}`, text])),
        ),
      )
      const run = await laptop.exec([terragrunt ?? '', 'run', '--all', '--non-interactive', 'init'], { cwd })
      expect(run).toMatchObject({
        code: 0,
        summary: expect.stringMatching(
          /^0 cache hits, 2 downloads, 2 providers prepared through the built-in mirror\. Verified: [^:]+$/,
        ),
      })
    },
  )
})
