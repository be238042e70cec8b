import { execFileSync, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { chmod, chown, mkdir, readdir, readFile, stat } from 'node:fs/promises'
import { get } from 'node:https'
import { join } from 'node:path'
import type { Readable } from 'node:stream'
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { findClients } from '../../clients.ts'
import { GitTestbed, getGitItemName } from '../../fixtures/git-testbed.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { formatModuleCalls } from '../../fixtures/module-client.ts'
import { startForwardProxy } from '../../fixtures/proxy-fixture.ts'
import { withReadOnlyMount } from '../../packaging/process-isolation.ts'
import { hasPrograms, prefers, runsAsRoot } from '../../prerequisites.ts'
import { PROGRAM } from '../../programs.ts'
import {
  formatRequiredProviders,
  getClientCommandName,
  type LaptopRunOptions,
  TestLaptop,
  waitForProcessResult,
} from '../laptop.ts'

const [first] = findClients()
const EVERYTHING = {
  'main.tf':
    formatRequiredProviders({ widget: '1.0.0' }) +
    formatModuleCalls({
      registry: { source: `${REGISTRY_HOST}/acme/net/aws`, version: '1.0.0' },
      https: { source: `${getGitItemName('plain')}.git?ref=v1.0.0` },
    }),
}
const WIDGET = { 'main.tf': formatRequiredProviders({ widget: '1.0.0' }) }
const GADGET = { 'main.tf': formatRequiredProviders({ gadget: '1.0.0' }) }
const PRIVATE = `user-${process.geteuid?.()}`
const OTHER_PROXY = { NO_PROXY: '.corp.example' }
/** It has the same host name, and all its processes end with its command. */
const CONTAINER = ['unshare', '--pid', '--kill-child', '--mount-proc']
const WITHOUT_NETWORK = [...CONTAINER, '--net', 'sh', '-c', 'ip link set lo up && exec "$@"', 'sh']
const hasContainers = prefers('PID namespaces', spawnSync('env', [...CONTAINER, 'true']).status === 0)

/** Starts a job that runs its command when the result is called. */
async function startJob(
  laptop: TestLaptop,
  command: readonly string[],
  options: LaptopRunOptions & { prefix?: string[] },
) {
  const script = ['sh', '-c', 'echo started; read _; exec "$@"', 'sh', ...command]
  const child = laptop.start([...(options.prefix ?? []), ...PROGRAM, 'exec', '--', ...script], options)
  await once(child.stdout as Readable, 'readable')
  return () => waitForProcessResult(child)
}

async function listProcesses(laptop: TestLaptop, options?: LaptopRunOptions): Promise<string[]> {
  return (await laptop.terramirror(['local', 'status'], options)).stdout.match(/(?<=as process )\d+/g) ?? []
}

describe.runIf(hasPrograms('terraform', 'git'))('the built-in mirror', () => {
  let testbed: GitTestbed
  const init = [first ? getClientCommandName(first) : '', 'init']

  beforeAll(async () => {
    testbed = await GitTestbed.open()
    for (const name of ['registered', 'plain']) await testbed.publish(name)
    testbed.origin.publishModule({
      module: 'acme/net/aws',
      version: '1.0.0',
      location: `${getGitItemName('registered')}.git?ref=v1.0.0`,
    })
    for (const name of ['widget', 'gadget'])
      await testbed.origin.publish({ provider: `acme/${name}`, version: '1.0.0' })
  })
  beforeEach(() => testbed.origin.reset())
  afterAll(() => testbed?.[Symbol.asyncDispose]())

  async function configured(): Promise<TestLaptop> {
    const laptop = await TestLaptop.create(first)
    await laptop.configureBuiltIn(testbed.origin)
    return laptop
  }

  test("installs from an origin's url, without the TF_TOKEN variable of its name", async () => {
    const { origin } = testbed
    await using laptop = await TestLaptop.create(first)
    await using proxy = await startForwardProxy(origin.port, { blockedHosts: [REGISTRY_HOST] })
    const settings = { url: origin.site, caFile: 'ca.pem' }
    await laptop.configureBuiltIn(origin, { origins: { [REGISTRY_HOST]: settings } })
    const env = { TF_TOKEN_registry_example_test: 'secret', https_proxy: `http://127.0.0.1:${proxy.port}` }
    const cwd = await laptop.project(WIDGET)
    expect(await laptop.terramirror(['exec', '--', ...init], { cwd, env })).toMatchObject({ code: 0 })
    expect(origin.count('archive')).toBe(1)
    expect(origin.requests.filter(({ headers }) => headers.authorization)).toEqual([])
  })

  test('does not use the credentials in hosts for a registry that only the client has a token for', async () => {
    const { origin } = testbed
    await using laptop = await TestLaptop.create(first)
    await using proxy = await startForwardProxy(origin.port)
    const hosts = { [REGISTRY_HOST]: { caFile: 'ca.pem', basic: 'ci:password' } }
    await laptop.configureBuiltIn(origin, { origins: undefined, hosts })
    const env = { TF_TOKEN_registry_example_test: 'secret', https_proxy: `http://127.0.0.1:${proxy.port}` }
    const module = { source: `${REGISTRY_HOST}/acme/net/aws`, version: '1.0.0' }
    const cwd = await laptop.project({ 'main.tf': formatModuleCalls({ module }) })
    expect(await laptop.exec(init, { cwd, env, flags: ['--origin', REGISTRY_HOST] })).toMatchObject({ code: 0 })
    expect(origin.requests.map(({ headers }) => headers.authorization)).not.toContain(`Basic ${btoa('ci:password')}`)
  })

  test('accepts a ban at a registry that only a TF_TOKEN variable adds', async () => {
    await using laptop = await TestLaptop.create(first)
    await laptop.configureBuiltIn(testbed.origin, { policy: { providers: { exclude: ['tf.example.test/acme/old'] } } })
    expect(await laptop.exec(init, { cwd: await laptop.project(WIDGET) })).toMatchObject({ code: 0 })
  })

  test('is shared by 8 concurrent runs, which cause only one download', async () => {
    await using laptop = await configured()
    // Each git module costs a run several more processes.
    const files = Array.from({ length: 8 }, (_, index) => (index < 4 ? EVERYTHING : WIDGET))
    const projects = await Promise.all(files.map((each) => laptop.project(each)))
    const runs = await Promise.all(projects.map((cwd) => laptop.exec(init, { cwd })))
    expect(runs.filter(({ code }) => code !== 0)).toEqual([])
    expect(testbed.origin.count('archive')).toBe(1)
    expect(testbed.origin.gitFetches).toBe(2)
  })

  test('offers a new release within seconds', async () => {
    await using laptop = await configured()
    await testbed.origin.publish({ provider: 'acme/fresh', version: '1.0.0' })
    const cwd = await laptop.project({ 'main.tf': formatRequiredProviders({ fresh: '~> 1.0' }) })
    await laptop.exec(init, { cwd })
    await testbed.origin.publish({ provider: 'acme/fresh', version: '1.1.0' })
    const upgrade = async () => (await laptop.exec([...init, '-upgrade'], { cwd })).stdout
    await expect.poll(upgrade, { interval: 10_000, timeout: 100_000 }).toContain('v1.1.0')
  })

  test('rejects other users, starts again after kill -9 in the middle of a command, and exits when idle', async () => {
    await using laptop = await configured()
    await laptop.exec(['true'])
    const { pid = 0, url = '', adminUrl = '', ca } = (await laptop.readBuiltInMirrorState()) ?? {}
    for (const each of [`${url}v1/client`, `${adminUrl}admin/api/v1/stats`]) {
      const [response] = await once(get(each, { ca, agent: false }), 'response')
      expect(response.resume().statusCode).toBe(401)
    }
    for (const path of [laptop.cache, join(laptop.cache, 'mirror.json')])
      expect((await stat(path)).mode & 0o077).toBe(0)

    const cwd = await laptop.project(EVERYTHING)
    const env = { TERRAMIRROR_IDLE_TIMEOUT: '3s' }
    expect((await laptop.exec(['sh', '-c', `kill -KILL ${pid}; ${init.join(' ')}`], { cwd, env })).code).toBe(0)
    await expect.poll(() => laptop.readBuiltInMirrorState()).toBeUndefined()
    await expect.poll(() => existsSync(join(laptop.cache, 'mirror/lock'))).toBe(false)
  })

  test('gives jobs with other settings their own processes, and keeps what each of them fetched', async () => {
    await using laptop = await configured()
    expect((await laptop.exec(init, { cwd: await laptop.project(GADGET) })).code).toBe(0)
    const [main] = await listProcesses(laptop)
    expect((await laptop.exec(init, { cwd: await laptop.project(EVERYTHING), env: OTHER_PROXY })).code).toBe(0)
    const both = await listProcesses(laptop)
    expect(both).toEqual([main, expect.any(String)])
    for (const env of [{}, OTHER_PROXY]) {
      const run = await laptop.exec(init, { cwd: await laptop.project(GADGET), env })
      expect(run.summary).toContain('1 cache hit, 0 downloads')
    }
    expect(await listProcesses(laptop)).toEqual(both)
    await laptop.configureBuiltIn(testbed.origin, {
      policy: { providers: { exclude: [`${REGISTRY_HOST}/acme/gadget`] } },
    })
    expect((await laptop.exec(init, { cwd: await laptop.project(GADGET) })).code).toBe(1)

    await laptop.configureBuiltIn({ address: '127.0.0.1:1', caPem: testbed.origin.caPem })
    const purged = await laptop.terramirror(['purge', '--local', '--yes', `${REGISTRY_HOST}/acme/gadget`])
    expect(purged).toMatchObject({ code: 0 })
    expect(await readdir(join(laptop.cache, 'extra'))).toEqual([])
    const offline = await laptop.exec(init, { cwd: await laptop.project(EVERYTHING) })
    expect(offline).toMatchObject({ code: 0, summary: expect.stringContaining('2 cache hits, 0 downloads, 1 stale') })
    expect((await laptop.exec(init, { cwd: await laptop.project(GADGET), env: OTHER_PROXY })).code).toBe(1)
  })

  test('completes a job even if the mirror is stopped first, and killed in mid-download', async () => {
    await using laptop = await configured()
    const resume = await startJob(laptop, init, { cwd: await laptop.project(WIDGET) })
    expect((await laptop.terramirror(['local', 'stop'])).code).toBe(0)
    expect(await listProcesses(laptop)).toEqual([])
    testbed.origin.fault({ kind: 'archive', times: 1 }, { stall: 0.5 })
    const run = resume()
    await testbed.origin.until(() => testbed.origin.count('archive') === 1)
    const [pid] = await listProcesses(laptop)
    process.kill(Number(pid), 'SIGKILL')
    expect(await run).toMatchObject({ code: 0 })
  })

  test("lets an operator's command finish before it stops", async () => {
    await using laptop = await configured()
    testbed.origin.fault({ kind: 'archive' }, { delayMs: 2_000 })
    const warming = laptop.terramirror(['warm', '--local', `${REGISTRY_HOST}/acme/gadget`])
    await testbed.origin.until(() => testbed.origin.count('archive') > 0)
    expect((await laptop.terramirror(['local', 'stop'])).code).toBe(0)
    expect(await warming).toMatchObject({ code: 0, stderr: expect.not.stringContaining('Warning') })
  })

  test.runIf(hasContainers && hasPrograms('ip'))(
    'serves concurrent containers, even one without a network, and keeps their items when they end',
    async () => {
      await using laptop = await configured()
      const run = async (prefix: string[], files: Record<string, string>) =>
        await startJob(laptop, init, { prefix, cwd: await laptop.project(files) })
      expect(await (await run(CONTAINER, GADGET))()).toMatchObject({ code: 0 })
      const jobs = [await run(CONTAINER, GADGET), await run(CONTAINER, EVERYTHING), await run(WITHOUT_NETWORK, GADGET)]
      expect(await listProcesses(laptop)).toHaveLength(3)
      expect(await readdir(join(laptop.cache, 'extra'))).toHaveLength(2)
      for (const resume of jobs) expect(await resume()).toMatchObject({ code: 0 })
      expect(await (await run(WITHOUT_NETWORK, EVERYTHING))()).toMatchObject({ code: 0 })
      expect(await readdir(join(laptop.cache, 'extra'))).toEqual([])
    },
  )

  test('starts in a copy of the cache that was made while it ran', async () => {
    await using laptop = await configured()
    await laptop.exec(init, { cwd: await laptop.project(GADGET) })
    const env = { TERRAMIRROR_CACHE_DIR: join(laptop.root, 'restored') }
    execFileSync('cp', ['-a', laptop.cache, env.TERRAMIRROR_CACHE_DIR])
    const run = await laptop.exec(init, { cwd: await laptop.project(GADGET), env })
    expect(run.summary).toContain('1 cache hit, 0 downloads')
    expect(await listProcesses(laptop, { env })).not.toEqual(await listProcesses(laptop))
    expect(await readdir(env.TERRAMIRROR_CACHE_DIR)).not.toContain('extra')
    await laptop.terramirror(['local', 'stop'], { env })
  })

  test('does not write to a data directory that a server has locked', async () => {
    await using laptop = await configured()
    await mkdir(laptop.cache, { recursive: true, mode: 0o700 })
    const lock = JSON.stringify({ pid: 1, hostname: 'elsewhere', since: '', token: '' })
    await laptop.write({ 'mirror/lock': lock }, laptop.cache)
    expect((await laptop.exec(['true'])).code).toBe(0)
    expect(await readdir(join(laptop.cache, 'mirror'))).toEqual(['lock'])
  })

  test('moves the items and pins of a world-writable cache to a private subdirectory', async () => {
    await using laptop = await configured()
    await laptop.terramirror(['warm', '--local', `${REGISTRY_HOST}/acme/gadget@1.0.0`, '--pin', 'base'])
    await laptop.terramirror(['local', 'stop'])
    await chmod(laptop.cache, 0o777)
    const list = await laptop.terramirror(['list', '--local'])
    await laptop.terramirror(['local', 'stop'])
    expect(list.stdout, list.stderr).toMatch(/gadget.*base/)
    expect((await stat(join(laptop.cache, PRIVATE))).mode & 0o777).toBe(0o700)
  })

  test.each([
    ['is empty', 'true', PRIVATE, false],
    ['has data that others could have changed', 'mkdir -m 777 mirror; echo 99 > mirror/format', PRIVATE, true],
    ['has a subdirectory that is no longer private', `mkdir -m 777 ${PRIVATE}`, `${PRIVATE}-2`, true],
    ['has a link in place of the subdirectory', `ln -s "$HOME" ${PRIVATE}`, `${PRIVATE}-2`, true],
  ])('prepares providers on a shared volume that %s', async (_, setup, directory, warns) => {
    await using laptop = await configured()
    await mkdir(laptop.cache, { recursive: true })
    await waitForProcessResult(laptop.start(['sh', '-c', `chmod 777 .; ${setup}`], { cwd: laptop.cache }))
    const run = await laptop.exec(init, { cwd: await laptop.project(GADGET) })
    await laptop.terramirror(['local', 'stop'])
    expect(run.summary).toContain('1 provider prepared')
    expect(run.stderr.includes('is not used, because other users')).toBe(warns)
    expect(await readdir(join(laptop.cache, directory))).toContain('mirror')
  })

  test.runIf(runsAsRoot())('uses a private subdirectory of a volume that a group can write to', async () => {
    await using laptop = await TestLaptop.create()
    await mkdir(laptop.cache, { recursive: true })
    await chown(laptop.cache, 0, 2000)
    await chmod(laptop.cache, 0o2775)
    expect((await laptop.exec(['true'])).code).toBe(0)
    await laptop.terramirror(['local', 'stop'])
    expect(await readdir(laptop.cache)).toEqual([PRIVATE])
  })

  test('warm --strict fails for an unavailable program only if it is named or configured', async () => {
    await using laptop = await configured()
    // The laptop's proxy is closed, so the exact version cannot be fetched.
    const cwd = await laptop.project({ ...GADGET, '.terraform-version': 'latest:^1.9', '.opentofu-version': '1.8.0' })
    const warm = (...args: string[]) => laptop.terramirror(['warm', '.', '--local', '--strict', ...args], { cwd })
    const warned = { code: 0, stdout: expect.stringMatching(/warnings.*not an exact version.*tofu 1\.8\.0/s) }
    expect(await warm()).toMatchObject(warned)
    expect(await warm('--dry-run')).toMatchObject(warned)
    expect((await warm('tofu@1.8.0')).code).toBe(1)
    await laptop.configureBuiltIn(testbed.origin, { programs: {} })
    expect((await warm()).code).toBe(1)
  })

  test('suggests TERRAMIRROR_CACHE_DIR if the cache directory is unusable', async () => {
    await using laptop = await TestLaptop.create()
    const rejected = (text: string) => ({ stderr: expect.stringMatching(new RegExp(`${text}.*TERRAMIRROR_CACHE_DIR`)) })
    await mkdir(laptop.cache, { recursive: true })
    expect(await laptop.exec(['true'], { env: { HOME: '/dev/null' } })).toMatchObject(rejected('ENOTDIR'))
    if (!runsAsRoot() || !hasContainers) return
    await chmod(laptop.cache, 0o775)
    const command = withReadOnlyMount(laptop.cache, [...PROGRAM, 'exec', '--', 'true'])
    expect(await waitForProcessResult(laptop.start(command))).toMatchObject(rejected('EROFS'))
    await chown(laptop.cache, 2000, 2000)
    await chmod(laptop.cache, 0o755)
    expect(await laptop.exec(['true'])).toMatchObject(rejected('belongs to another user'))
  })

  test("keeps none of its first caller's file descriptors and secrets, and is shared despite unrelated variables", async () => {
    await using laptop = await TestLaptop.create()
    await laptop.write({ '.config/terramirror/config.yaml': '# For CI_JOBS\nupstream: { retries: 0 }\n' })
    // The pipe of standard output closes only when no process has it.
    const command = ['bash', '-c', '"$@" 200>&1', 'bash', ...PROGRAM, 'exec', '--', 'true']
    expect((await waitForProcessResult(laptop.start(command, { env: { AWS_SECRET_ACCESS_KEY: 'secret' } }))).code).toBe(
      0,
    )
    const { pid } = (await laptop.readBuiltInMirrorState()) ?? {}
    expect(await readFile(`/proc/${pid}/environ`, 'utf8')).not.toContain('AWS_SECRET')
    await laptop.exec(['true'], { env: { _: '/usr/bin/make', CI: 'other' } })
    expect(await listProcesses(laptop)).toEqual([String(pid)])
  })

  test('reports the invalid setting that prevents it from starting', async () => {
    await using laptop = await TestLaptop.create()
    await laptop.write({ '.config/terramirror/config.yaml': 'listen: { port: 80 }\n' })
    expect(await laptop.exec(['true'])).toMatchObject({
      code: 1,
      summary: expect.stringContaining('has no setting "listen"'),
    })
  })
})
