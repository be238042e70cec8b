import { once } from 'node:events'
import { mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import type { BlobStore } from '../../../../src/server/store/blob-store.ts'
import { getAdminEndpoint, readAdminToken, requestAdmin } from '../../../fixtures/admin-client.ts'
import { GitTestbed, getGitItemName, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { type InProcessTestMirror, startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { isPseudoTerminalAvailable, runInPseudoTerminal } from '../../../operator/pseudo-terminal.ts'
import { NET_MODULE, publishNetModule } from '../../fleet/fleet-fixture.ts'

const DAY_MS = 86_400_000
const [ALPHA, ALPHABET] = [
  `${REGISTRY_HOST}/acme/alpha 1.0.0 linux_amd64`,
  `${REGISTRY_HOST}/acme/alphabet 1.0.0 linux_amd64`,
]
const [MODULE, REPOSITORY, LONGER] = [
  `${REGISTRY_HOST}/${NET_MODULE} 1.0.0`,
  getGitItemName('net'),
  getGitItemName('network'),
]
const ALL = [REPOSITORY, LONGER, ALPHA, ALPHABET, MODULE]

let testbed: GitTestbed
let tar: string
let days = 0

async function run(mirror: TestMirror, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await runAdminCommand(mirror, ...args)
  expect(code, stdout + stderr).toBe(0)
  return stdout
}

async function startSealed(config = {}, options = {}): Promise<InProcessTestMirror> {
  const now = () => Date.now() + days * DAY_MS
  const mirror = await startMirror({
    ...testbed.options({ mode: 'sealed', defaultOrigin: REGISTRY_HOST, ...config }),
    now,
    ...options,
  })
  await run(mirror, 'import', tar)
  return mirror
}

const purge = (mirror: TestMirror, body: object) => requestAdmin(mirror, '/purge', { method: 'POST', body })
const planned = async (mirror: TestMirror, body: object) =>
  (await purge(mirror, { ...body, dryRun: true })).json.removed

async function cached(mirror: TestMirror): Promise<string[]> {
  const pages = await Promise.all(['/repositories', '/packages', '/modules'].map((path) => requestAdmin(mirror, path)))
  return pages.flatMap(({ json }) => json.items.map(({ item }: { item: string }) => item))
}

/** A POST request whose body the caller sends. */
async function openPost(mirror: TestMirror, path: string, type: string) {
  const { send, ...target } = getAdminEndpoint(mirror)
  const headers = { authorization: `Bearer ${await readAdminToken(mirror)}`, 'content-type': type }
  return send({ ...target, method: 'POST', path: `/admin/api/v1${path}`, headers, agent: false }).on(
    'error',
    () => undefined,
  )
}

/** Starts a cleanup, and pauses it before it deletes the archive of its first item. */
async function startPausedCleanup() {
  const [reached, resumed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
  const wrapBlobs = (blobs: BlobStore): BlobStore => {
    const remove = blobs.delete.bind(blobs)
    blobs.delete = async (digest) => {
      reached.resolve()
      await resumed.promise
      return await remove(digest)
    }
    return blobs
  }
  const mirror = await startSealed({}, { wrapBlobs })
  const request = (await openPost(mirror, '/purge', 'application/json')).end('{ "prefix": "acme/" }')
  await reached.promise
  const audited = async () => (await requestAdmin(mirror, '/audit?action=purge')).json.items
  return {
    mirror,
    request,
    audited,
    resume: resumed.resolve,
    [Symbol.asyncDispose]: async () => {
      resumed.resolve()
      await mirror[Symbol.asyncDispose]()
    },
  }
}

describe.runIf(findGitHttpBackend())('purge --unpinned on a sealed mirror', () => {
  beforeAll(async () => {
    testbed = await GitTestbed.open()
    for (const name of ['net', 'network']) await testbed.publish(name)
    for (const provider of ['acme/alpha', 'acme/alphabet'])
      await testbed.origin.publish({ provider, version: '1.0.0', platforms: ['linux_amd64'] })
    publishNetModule(testbed.origin, '1.0.0')
    await using online = await testbed.start({ defaultOrigin: REGISTRY_HOST })
    tar = testbed.newPath()
    await run(online, 'warm', 'acme/alpha', 'acme/alphabet', NET_MODULE, REPOSITORY, LONGER)
    await run(online, 'export', tar)
  })
  afterAll(() => testbed[Symbol.asyncDispose]())

  test('removes unpinned items of every kind, and frees the bytes that the dry run predicted', async () => {
    await using mirror = await startSealed()
    await run(mirror, 'warm', 'acme/alpha', REPOSITORY, '--strict', '--pin', 'needed')
    const plan = JSON.parse(await run(mirror, 'purge', '--unpinned', '--dry-run', '--json'))
    expect(plan).toMatchObject({ removed: [LONGER, ALPHABET, MODULE], pinned: [REPOSITORY, ALPHA] })
    expect(await run(mirror, 'purge', 'acme/alphabet', '--dry-run', '--yes')).toContain('would remove 1 item')
    expect((await runAdminCommand(mirror, 'purge', '--unpinned')).stderr).toContain('add --yes')
    expect(await cached(mirror)).toEqual(ALL)
    const result = JSON.parse(await run(mirror, 'purge', '--unpinned', '--yes', '--json'))
    expect(result).toMatchObject({ removed: plan.removed, bytes: plan.bytes })
    expect(result.bytes).toBeGreaterThan(0)
    expect(await cached(mirror)).toEqual([REPOSITORY, ALPHA])
    expect((await mirror.archive('acme/alpha', '1.0.0', 'linux_amd64')).status).toBe(200)
    expect((await mirror.index('acme/alphabet')).status).toBe(404)
    expect(await testbed.clone(mirror, 'net')).toBe('# one')
    expect(await run(mirror, 'purge', '--unpinned', '--yes')).toContain('0 removed')
    const audit = await readFile(join(mirror.dataDir, 'state/journals/audit.ndjson'), 'utf8')
    expect(audit.match(/purgeUnpinned.*/g)).toEqual([expect.stringContaining(`3 items, ${plan.bytes} bytes`)])
    expect(await run(mirror, 'audit', '--action', 'purge', '--target', 'acme/alphabet 1.0.0')).toContain('3 items')
    await run(mirror, 'import', tar)
    expect(await cached(mirror)).toEqual(ALL)
    const importsOf = async (item: string) =>
      (await requestAdmin(mirror, `/audit?action=import&target=${item}`)).json.items
    expect(await importsOf('acme/alphabet@1.0.0')).toHaveLength(2)
    expect(await importsOf('acme/alpha@1.0.0')).toHaveLength(1)
  })

  test('a cleanup stops when an import starts, and audits what it has removed', async () => {
    await using paused = await startPausedCleanup()
    const { mirror } = paused
    const bytes = await readFile(tar)
    const upload = await openPost(mirror, '/import', 'application/x-tar')
    upload.write(bytes.subarray(0, 100))
    await expect
      .poll(async () => (await purge(mirror, { prefix: 'acme/', dryRun: true })).json.error)
      .toContain('an import is running')
    paused.resume()
    await expect
      .poll(paused.audited)
      .toMatchObject([{ result: 'failed', versions: [`${REGISTRY_HOST}/acme/alpha 1.0.0`] }])
    await once(upload.end(bytes.subarray(100)), 'response')
    upload.destroy()
    expect(await planned(mirror, { prefix: 'acme/' })).toEqual([ALPHA, ALPHABET, MODULE])
  })

  test('a cleanup stops when its client disconnects, and audits what it has removed', async () => {
    await using paused = await startPausedCleanup()
    paused.request.destroy()
    await expect.poll(() => paused.mirror.logText).toContain('/purge')
    paused.resume()
    await expect
      .poll(paused.audited)
      .toMatchObject([{ result: 'failed', code: 'INTERRUPTED', versions: [`${REGISTRY_HOST}/acme/alpha 1.0.0`] }])
    expect(await cached(paused.mirror)).toEqual(ALL.filter((item) => item !== ALPHA))
  })

  test('a cleanup requires a prefix or age if nothing is pinned, and fails on an unreadable pin set', async () => {
    await using mirror = await startSealed()
    for (const body of [{}, { prefix: ' ' }, { unusedFor: '0s' }, { unusedFor: '90' }, { only: ALL }])
      expect((await purge(mirror, body)).status, JSON.stringify(body)).toBe(400)
    await run(mirror, 'pin', 'set', 'typo', 'acme/alhpa')
    expect((await purge(mirror, {})).json.error).toContain('would remove everything')
    expect((await runAdminCommand(mirror, 'purge', '--unused-for', '1ms', '', '--yes')).code).toBe(2)
    await writeFile(join(mirror.dataDir, 'state/records/pins/typo.json'), '{}')
    await mirror.restart()
    expect((await purge(mirror, { prefix: 'acme/' })).json.error).toContain('typo cannot be read')
    await run(mirror, 'pin', 'delete', 'typo')
    expect(await planned(mirror, { prefix: 'acme/' })).toEqual([ALPHA, ALPHABET, MODULE])
    expect(await cached(mirror)).toEqual(ALL)
  })

  test('a pin set that is not JSON stops cleanups and is reported, however often the mirror restarts', async () => {
    await using mirror = await startSealed()
    await run(mirror, 'pin', 'set', 'infra', 'acme/alpha')
    await writeFile(join(mirror.dataDir, 'state/records/pins/infra.json'), '{ "items')
    for (let start = 0; start < 2; start++) {
      await mirror.restart()
      expect((await purge(mirror, { prefix: 'acme/' })).json.error).toContain('infra cannot be read')
    }
    expect(await run(mirror, 'stats')).toMatch(/damaged pin sets +infra/)
    await run(mirror, 'pin', 'set', 'infra', 'acme/alpha')
    expect((await requestAdmin(mirror, '/stats')).json).not.toHaveProperty('damagedPinSets')
  })

  test('pin show and export --pins tell a damaged pin set from a missing one', async () => {
    await using mirror = await startSealed()
    await run(mirror, 'pin', 'set', 'infra', 'acme/alpha')
    await writeFile(join(mirror.dataDir, 'state/records/pins/infra.json'), '{}')
    await mirror.restart()
    const damaged = { code: 1, stderr: expect.stringContaining('the pin set "infra" is damaged') }
    expect(await runAdminCommand(mirror, 'pin', 'show', 'infra')).toMatchObject(damaged)
    expect(await runAdminCommand(mirror, 'export', testbed.newPath(), '--pins', 'infra')).toMatchObject(damaged)
    expect((await runAdminCommand(mirror, 'pin', 'show', 'other')).stderr).toContain('there is no pin set "other"')
  })

  test('a cleanup warns if it removes items that were imported after a pin set was last warmed', async () => {
    await using mirror = await startSealed()
    const warnings = async () => (await purge(mirror, { dryRun: true })).json.warnings
    await run(mirror, 'pin', 'set', 'infra', 'acme/alpha')
    await purge(mirror, { prefix: 'acme/alphabet' })
    days += 1
    await run(mirror, 'import', tar)
    expect(await warnings()).toEqual([expect.stringContaining('infra is older than the import of 1 unpinned item;')])
    days += 1
    await run(mirror, 'pin', 'set', 'infra', 'acme/alpha')
    expect(await warnings()).toEqual([])
  })

  test('never treats a complete address as a prefix of another, even after that item is gone', async () => {
    await using mirror = await startSealed()
    for (const prefix of [`${REGISTRY_HOST}/acme/alpha`, `${REPOSITORY}.git`]) {
      expect((await purge(mirror, { prefix })).json.removed).toHaveLength(1)
      expect((await purge(mirror, { prefix: prefix.replace(/\.git$/, '') })).status).toBe(404)
    }
    expect(await cached(mirror)).toEqual([LONGER, ALPHABET, MODULE])
  })

  test('measures unused time from the last import or request, even after the inventory is lost', async () => {
    days = 200
    await using mirror = await startSealed()
    const unused = async () => {
      await mirror.stop()
      await rm(join(mirror.dataDir, 'inventory.ndjson'))
      await mirror.start()
      return await planned(mirror, { unusedFor: '90d' })
    }
    expect(await unused()).toEqual([])
    days += 100
    expect((await purge(mirror, { unusedFor: '90d', dryRun: true })).json).toMatchObject({
      removed: ALL,
      warnings: [expect.stringContaining('no record')],
    })
    // All that a client with a plugin cache requests.
    await mirror.version('acme/alpha', '1.0.0')
    await testbed.clone(mirror, 'net')
    expect(await unused()).toEqual([LONGER, ALPHABET, MODULE])
    await run(mirror, 'import', tar)
    expect(await unused()).toEqual([])
    expect(await unused()).toEqual([])
    expect((await requestAdmin(mirror, '/modules')).json.items).toMatchObject([{ lastUsedAt: null }])
  })

  test.runIf(isPseudoTerminalAvailable())(
    'removes only the items shown in the prompt, and skips items pinned since then',
    async () => {
      days = 0
      await using mirror = await startSealed()
      await run(mirror, 'pin', 'set', 'early', 'acme/alpha')
      const args = [
        'purge',
        '--unpinned',
        '--server',
        mirror.adminUrl,
        '--ca-file',
        join(mirror.dataDir, 'trust/ca.pem'),
      ]
      const env = { TERRAMIRROR_ADMIN_TOKEN: await readAdminToken(mirror) }
      const question = /acme\/alphabet.*Remove 4 items, [\d.]+ k?B\?/s
      await using declined = runInPseudoTerminal(args, env)
      await declined.waitFor(question)
      declined.type('\r')
      expect([await declined.exitCode, await cached(mirror)]).toEqual([1, ALL])
      await using confirmed = runInPseudoTerminal(args, env)
      await confirmed.waitFor(question)
      await run(mirror, 'pin', 'set', 'early', 'acme/alphabet', REPOSITORY)
      confirmed.type('y\r')
      expect([await confirmed.exitCode, await cached(mirror)]).toEqual([0, [REPOSITORY, ALPHA, ALPHABET]])
    },
  )

  test('keeps the files of an in-house origin, which can still be served', async () => {
    const [source, directory] = [testbed.newPath(), testbed.newPath()]
    await Promise.all([mkdir(source), mkdir(directory)])
    await writeFile(join(source, 'main.tf'), 'locals {}\n')
    await using mirror = await startSealed({ origins: { 'tf.acme.example': { filesystem: directory } } })
    const module = 'tf.acme.example/team/net/aws'
    await run(mirror, 'publish', source, module, '1.0.0')
    await run(mirror, 'warm', module)
    const files = await readdir(directory, { recursive: true })
    expect((await purge(mirror, { prefix: 'tf.acme.example/' })).json.removed).toEqual([`${module} 1.0.0`])
    expect(await readdir(directory, { recursive: true })).toEqual(files)
    await run(mirror, 'warm', module, '--strict')
  })
})
