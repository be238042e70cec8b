import { randomUUID } from 'node:crypto'
import { existsSync } from 'node:fs'
import { readdir, rm, stat, utimes, writeFile } from 'node:fs/promises'
import { join, relative } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { plantForeignFiles } from '../../../fixtures/foreign-files.ts'
import { freePort } from '../../../fixtures/free-port.ts'
import { GitTestbed, getGitItemName, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { fetchModuleFiles } from '../../../fixtures/module-client.ts'
import { TempSourceDirectory } from '../../../fixtures/temp-source-directory.ts'
import { hasPrograms } from '../../../prerequisites.ts'
import { LINUX_PLATFORM, NET_MODULE, publishNetModule } from '../../fleet/fleet-fixture.ts'

const PROVIDERS = ['acme/one', 'acme/two', 'acme/three']
/** Room for two of the providers. */
const MAX_SIZE = '2.6MB'
const COPY = `data/git/${REGISTRY_HOST}/git/acme/net.git`

/** Names that resemble ours, or that a careless pattern would match. */
const NAMES = [
  'notes.txt',
  'notes.json',
  'notes.ndjson',
  'notes.tmp',
  'notes.0123456789ab.tmp',
  'notes.lock',
  'notes.partial',
  `${randomUUID()}.csv`,
  'work-in-progress/notes.txt',
  'backup.git/notes.txt',
  'example.org/u/docs.git/info/notes.txt',
]
/** The directories of ours that a project may have had before. */
const TAKEN_DIRECTORIES = [
  ...['tmp', 'blobs/sha256', 'metadata', 'quarantine', 'git', 'trust'].map((name) => `data/${name}`),
  ...['derived', 'hashes', 'calls', 'walks', 'replacements/a/b/c'].map((name) => `data/records/${name}`),
  ...['tmp', 'tls', 'records', 'journals', 'unpublished'].map((name) => `data/state/${name}`),
  ...['audit', 'import-reviews'].map((name) => `data/state/records/${name}`),
  'in-house/.publishing',
]

describe.runIf(hasPrograms('git'))('in a directory that other programs use too', () => {
  let testbed: GitTestbed

  beforeAll(async () => {
    testbed = await GitTestbed.open()
    for (const provider of PROVIDERS)
      await testbed.origin.publish({ provider, version: '1.0.0', platforms: [LINUX_PLATFORM], archiveBytes: 1_000_000 })
    publishNetModule(testbed.origin, '1.0.0')
    await testbed.publish('net')
  })
  afterAll(() => testbed[Symbol.asyncDispose]())

  const start = (directory: string, config: Record<string, unknown> = {}) =>
    startMirror({ ...testbed.options({ archives: { maxSize: MAX_SIZE }, ...config }), directory })

  async function fill(mirror: TestMirror): Promise<void> {
    for (const provider of PROVIDERS) expect((await mirror.archive(provider, '1.0.0', LINUX_PLATFORM)).status).toBe(200)
    await fetchModuleFiles(mirror, NET_MODULE, '1.0.0')
    await testbed.clone(mirror, 'net')
  }

  async function succeed(mirror: TestMirror, ...command: string[]): Promise<string> {
    const { code, stdout, stderr } = await runAdminCommand(mirror, ...command)
    expect(code, stdout + stderr).toBe(0)
    return stdout
  }

  test('two starts, an eviction, verify and purge harm no file of theirs', async () => {
    await using project = await TempSourceDirectory.create()
    const earlier = await plantForeignFiles(project.path, withNames(TAKEN_DIRECTORIES))
    const modes = await readModes(project.path, TAKEN_DIRECTORIES)
    const origins = { 'in-house.test': { filesystem: './in-house' } }
    await using mirror = await start(project.path, { origins })
    await fill(mirror)
    await mirror.stop()

    const ours = (await listDirectories(project.path)).filter(
      (path) => !existsSync(join(project.path, path, NAMES[0] ?? '')),
    )
    // A repository is deleted as a whole.
    const later = await plantForeignFiles(project.path, withNames(ours.filter((path) => !path.startsWith(COPY))))
    for (const name of NAMES) await utimes(join(project.path, 'in-house/.publishing', name), 0, 0)
    await mirror.start()
    await fill(mirror)
    expect(await mirror.metrics()).toMatch(/^terramirror_evicted_items_total\{.*\} [1-9]/m)
    await succeed(mirror, 'verify')
    await succeed(mirror, 'purge', '--unpinned', REGISTRY_HOST, '--yes')
    await runAdminCommand(mirror, 'purge', getGitItemName('net'), '--yes', '--forget')
    await mirror.stop()

    expect(existsSync(join(project.path, COPY))).toBe(false)
    expect([...(await earlier.findHarmed()), ...(await later.findHarmed())]).toEqual([])
    expect(await readModes(project.path, TAKEN_DIRECTORIES)).toEqual(modes)
  })

  test('two starts of a sidecar harm no file in its seed or beside the files for its clients', async () => {
    await using project = await TempSourceDirectory.create()
    const directories = ['seed', 'client', 'data/transparent', 'data/transparent/trust', 'data/state/transparent/tls']
    const foreign = await plantForeignFiles(project.path, [...withNames(directories), 'client/gitconfig.partial'])
    const modes = await readModes(project.path, directories)
    await using parent = await testbed.start()
    await fill(parent)
    await succeed(parent, 'export', join(project.path, 'seed/1.tar'))

    const listen = { port: await freePort(), tls: 'off' }
    const transparent = { hosts: [REGISTRY_HOST], listen: { port: await freePort() } }
    const settings = { seed: './seed', clientConfigDir: './client', archives: {}, listen, transparent }
    await using sidecar = await start(project.path, settings)
    await sidecar.restart()
    await fill(sidecar)
    expect(await foreign.findHarmed()).toEqual([])
    expect(await readModes(project.path, directories)).toEqual(modes)
  })

  test("a git server's repositories are not listed, updated or purged", async () => {
    await using project = await TempSourceDirectory.create()
    const repositories = ['data/git/repositories/acme/net.git', 'data/git/Top.git', 'data/git/A/Upper.git', COPY]
    for (const path of repositories) project.run('git', 'init', '--bare', path)
    project.run('git', 'init', 'data/git/checkout')
    const files = await readdir(join(project.path, 'data/git'), { recursive: true })

    await using mirror = await start(project.path)
    await expect(testbed.clone(mirror, 'net')).rejects.toThrow()
    expect(mirror.logText).toContain('which has files that the mirror did not write')
    expect(await succeed(mirror, 'list', '--repositories')).not.toContain('git::')
    await runAdminCommand(mirror, 'purge', getGitItemName('net'), '--yes')
    await succeed(mirror, 'purge', '--unpinned', '--unused-for', '1s', '--yes')
    expect(await readdir(join(project.path, 'data/git'), { recursive: true })).toEqual(files)
  })

  test("an older release's repository is still served, and what a crash left of it is deleted", async () => {
    await using project = await TempSourceDirectory.create()
    await using mirror = await start(project.path)
    await testbed.clone(mirror, 'net')
    await rm(join(project.path, COPY, 'refs-seen-at'))
    await mirror.restart()
    expect(await succeed(mirror, 'list', '--repositories')).toContain(getGitItemName('net'))
    await rm(join(project.path, COPY, 'HEAD'))
    await mirror.restart()
    await expect.poll(() => existsSync(join(project.path, COPY))).toBe(false)
  })

  test("another program's CA files in trust are kept, and clients are sent to ours", async () => {
    await using project = await TempSourceDirectory.create()
    const foreign = await plantForeignFiles(project.path, ['data/trust/ca.pem', 'data/trust/ca-bundle.pem'])
    await using mirror = await start(project.path)
    expect((await mirror.request('/healthz')).status).toBe(200)
    expect(mirror.logText).toContain('has no CA of a mirror, so it is not replaced')
    expect(await foreign.findHarmed()).toEqual([])
  })

  test('git is offered the cache and its pin sets, but no key or token, and a clone starts', async () => {
    await using project = await TempSourceDirectory.create({ 'in-house/README': '' })
    const auth = { tokens: { ci: { sha256: 'a'.repeat(64) } } }
    const transparent = { hosts: [REGISTRY_HOST], listen: { port: await freePort() } }
    const origins = { 'in-house.test': { filesystem: './in-house' } }
    await using mirror = await start(project.path, { auth, origins })
    await succeed(mirror, 'pin', 'set', 'base', `${REGISTRY_HOST}/acme/one`)
    await mirror.stop()
    await (await start(project.path, { mode: 'sealed', transparent }))[Symbol.asyncDispose]()
    const state = join(mirror.dataDir, 'state')
    for (const left of [`tmp/${randomUUID()}`, 'admin-token.0123456789ab.tmp']) await writeFile(join(state, left), 'x')
    await writeFile(join(state, 'link-keys.md'), 'x')

    project.run('git', 'init')
    project.run('git', 'add', '.')
    const tracked = String(project.run('git', 'ls-files', 'data/state'))
      .trim()
      .split('\n')
    expect(tracked).toContain('data/state/records/pins/base.json')
    expect(tracked.filter((file) => !/^data\/state\/(?:records|journals)\//.test(file))).toEqual([
      'data/state/.gitignore',
      'data/state/link-keys.md',
    ])
    for (const name of ['link-key', 'signing-key.asc', 'transparent/tls/ca-key.pem']) await stat(join(state, name))

    await using clone = await TempSourceDirectory.create()
    project.run('git', 'checkout-index', '--all', `--prefix=${clone.path}/`)
    await using cloned = await start(clone.path)
    expect(await succeed(cloned, 'pin', 'list')).toContain('base')
    expect((await cloned.request('/healthz')).status).toBe(200)
  })

  test("git is not offered a git host's credentials while the mirror fetches", async () => {
    await using project = await TempSourceDirectory.create()
    project.run('git', 'init')
    await using mirror = await start(project.path)
    const released = Promise.withResolvers<void>()
    using fault = testbed.origin.fault({ repository: 'acme/net' }, { until: released.promise })
    const cloning = testbed.clone(mirror, 'net')
    await expect.poll(() => fault.hitCount).toBeGreaterThan(0)
    expect(String(project.run('git', 'ls-files', '--others', 'data/tmp'))).toContain('/credentials')
    expect(String(project.run('git', 'ls-files', '--others', '--exclude-standard', 'data/tmp'))).not.toContain('work-')
    released.resolve()
    await cloning
  })
})

function withNames(directories: readonly string[]): string[] {
  return directories.flatMap((directory) => NAMES.map((name) => join(directory, name)))
}

async function listDirectories(root: string): Promise<string[]> {
  const entries = await readdir(root, { recursive: true, withFileTypes: true })
  return entries
    .filter((entry) => entry.isDirectory())
    .map((entry) => relative(root, join(entry.parentPath, entry.name)))
}

function readModes(root: string, directories: readonly string[]): Promise<string[]> {
  return Promise.all(directories.map(async (path) => `${path} ${(await stat(join(root, path))).mode.toString(8)}`))
}
