import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { chmod, readdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { BlobStore } from '../../../../src/server/store/blob-store.ts'
import { HOPS_HEADER } from '../../../../src/terraform/protocol/hops.ts'
import { sampleClients } from '../../../clients.ts'
import { requestAdmin } from '../../../fixtures/admin-client.ts'
import { getBlobFilePath, sha256 } from '../../../fixtures/cached-archive.ts'
import { FullDiskSimulator } from '../../../fixtures/full-disk.ts'
import {
  prepareMirrorDirectory,
  startMirror,
  type TestMirror,
  type TestMirrorOptions,
} from '../../../fixtures/mirror-fixture.ts'
import { createMirrorWorkspace, parseLockHashes, REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import {
  networkMirrorConfig,
  CURRENT_PLATFORM as PLATFORM,
  type TerraformWorkspace,
} from '../../../fixtures/terraform-cli.ts'
import { makeZip } from '../../../terraform/verify/zip-fixture.ts'
import { createTokenConfig, getTestToken } from '../../access/two-teams.ts'
import { useFleetS3Server } from '../../fleet/fleet.suite.ts'

const BASE = `/providers-uncompressed/${REGISTRY_HOST}/acme/widget/`
const run = promisify(execFile)
const openFleet = useFleetS3Server('memory')
let origin: TestOrigin

beforeAll(async () => {
  origin = await startOrigin()
  const common = { provider: 'acme/widget', platforms: [PLATFORM] }
  for (const [index, name] of ['docs/é', 'other', 'directory/'].entries()) {
    const zip = await makeZip(
      [
        ['terraform-provider-widget', 'x'.repeat(2_000_000)],
        [name, ''],
      ],
      { mode: 0o100750 },
    )
    await origin.publish({ ...common, version: `${index + 1}.0.0`, archive: () => zip })
  }
  const large = await makeZip([['terraform-provider-widget', 'x'.repeat(4_000_000)]])
  await origin.publish({ ...common, version: '8.0.0', archive: () => large })
  await origin.publish({ ...common, version: '9.0.0', archiveBytes: 1_500_000 })
})
afterAll(() => origin[Symbol.asyncDispose]())

async function start(archives = {}, options: Partial<TestMirrorOptions> = {}) {
  const config = { ...options.config, archives: { uncompressed: true, ...archives } }
  return await startMirror({ ...options, origin, config })
}

async function listed(mirror: TestMirror, version = '1.0.0', prefix = '') {
  const { url, hashes } = (await mirror.request(`${prefix}${BASE}${version}.json`)).json().archives[PLATFORM]
  return { path: BASE + url, hashes: hashes as string[], isCopy: url.includes('/copies/') }
}

/** Downloads the original, waits until the mirror has decided about a copy, and returns what it lists then. */
async function use(mirror: TestMirror, version = '1.0.0', prefix = '') {
  mirror.clearLog()
  expect((await mirror.request((await listed(mirror, version, prefix)).path)).status).toBe(200)
  await expect.poll(() => mirror.logText).toContain('uncompressed copy')
  return await listed(mirror, version, prefix)
}

const digestAt = async (mirror: TestMirror, path: string) => sha256((await mirror.request(path)).body)
const purge = (mirror: TestMirror) =>
  requestAdmin(mirror, `/packages/${REGISTRY_HOST}/acme/widget/1.0.0`, { method: 'DELETE' })
const outcomeOf = async (mirror: TestMirror, version: string) =>
  (await mirror.archive('acme/widget', version, PLATFORM)).headers['terramirror-cache']

test('the download of a copy is a hit only if its original was cached', async () => {
  await using mirror = await start()
  const { path } = await use(mirror)
  await mirror.request(path, { method: 'HEAD' })
  await mirror.request(path)
  await purge(mirror)
  await mirror.request(path)
  expect((await requestAdmin(mirror, '/stats')).json.providerDownloads).toEqual({ hits: 1, misses: 2 })
})

test.each(sampleClients())(
  '$product installs the same files from an uncompressed copy, if the lock file has the h1 hash',
  async ({ program }) => {
    await using mirror = await start()
    const options = { version: '1.0.0', runner: ['sh', '-c', 'shift; exec "$0" "$@"', program] }
    const install = async (workspace: TerraformWorkspace) => {
      expect(await workspace.run(['init'])).toMatchObject({ code: 0 })
      const files = await run('sh', ['-c', 'find .terraform -printf "%m %y %p\\n" -type f -exec cksum {} + | sort'], {
        cwd: workspace.dir,
      })
      return { files: files.stdout, lockFile: await workspace.lockFile() }
    }
    const { hashes } = await use(mirror)
    await using plain = await createMirrorWorkspace(mirror, options)
    const expected = await install(plain)
    const cliConfig = networkMirrorConfig(`${mirror.url}providers-uncompressed/`)
    await using fast = await createMirrorWorkspace(mirror, { ...options, cliConfig, lockFile: expected.lockFile })
    expect(await install(fast)).toEqual(expected)
    await fast.reset()
    expect(parseLockHashes((await install(fast)).lockFile)).toEqual(hashes)

    const [zh] = (await mirror.version('acme/widget', '1.0.0')).json().archives[PLATFORM].hashes
    await fast.reset()
    await writeFile(join(fast.dir, '.terraform.lock.hcl'), expected.lockFile.replace(/h1:[^"]+/, zh))
    expect((await fast.run(['init'])).output).toContain("doesn't match any of the checksums")
  },
)

test('an uncompressed copy saves only the size of its original', async () => {
  await using mirror = await start()
  const { path } = await use(mirror)
  const read = async () => (await requestAdmin(mirror, '/stats')).json
  expect((await mirror.request(path)).body.length).toBeGreaterThan(2_000_000)
  await expect.poll(async () => (await read()).sentBytes).toBeGreaterThan(2_000_000)
  const [, bytes] = /^terramirror_upstream_equivalent_bytes_total (\d+)/m.exec(await mirror.metrics()) ?? []
  const original = await mirror.archive('acme/widget', '1.0.0', PLATFORM)
  expect(Math.round(Number(bytes) / original.body.length)).toBe(2)
})

test("an uncompressed copy's URL serves the same bytes after damage, after a purge and on a full disk", async () => {
  const disk = new FullDiskSimulator('append')
  await using mirror = await start({}, { wrapBlobs: (blobs) => disk.wrap(blobs) })
  const { path, hashes } = await use(mirror)
  expect(hashes).toEqual([expect.stringMatching(/^h1:/)])
  const { body } = await mirror.request(path)
  const file = getBlobFilePath(mirror, sha256(body))
  await chmod(file, 0o644)
  await writeFile(file, Buffer.alloc(body.length))
  expect((await mirror.request(path, { headers: { range: 'bytes=5-99' } })).body).toEqual(body.subarray(5, 100))
  await purge(mirror)
  expect(existsSync(file)).toBe(false)
  expect(await readdir(join(mirror.dataDir, 'quarantine'))).toEqual([])
  for (const isFull of [true, false]) {
    disk.full = isFull
    expect((await mirror.request(path, { method: 'HEAD' })).status).toBe(200)
    expect(await Promise.all([1, 2, 3].map(() => digestAt(mirror, path)))).toEqual(Array(3).fill(sha256(body)))
    expect(existsSync(file)).toBe(!isFull)
  }
  expect((await mirror.request(path.replace(/[\da-f]{64}/, '0'.repeat(64)))).status).toBe(404)
})

test('an uncompressed copy survives restart and verify, is not exported, and is deleted when disabled', async () => {
  await using mirror = await start({}, { now: () => Date.now() + 7_200_000 })
  const { path } = await use(mirror)
  const digest = await digestAt(mirror, path)
  const { directory } = mirror
  await prepareMirrorDirectory({ origin, directory, config: { mode: 'sealed', archives: { uncompressed: true } } })
  await mirror.restart()
  const { json: job } = await requestAdmin(mirror, '/verify', { method: 'POST', body: {} })
  await expect.poll(async () => (await requestAdmin(mirror, `/jobs/${job.id}`)).json.state).toBe('done')
  expect(await mirror.metrics()).toContain('terramirror_scrub_orphan_blobs 0')
  expect((await listed(mirror)).path).toBe(path)
  const exported = await requestAdmin(mirror, '/export')
  expect([exported.headers['terramirror-items'], exported.text.includes(digest)]).toEqual(['1', false])
  await rm(getBlobFilePath(mirror, digest))
  expect((await listed(mirror)).isCopy).toBe(false)
  expect(await digestAt(mirror, path)).toBe(digest)

  await prepareMirrorDirectory({ origin, directory })
  await mirror.restart()
  await expect.poll(() => existsSync(getBlobFilePath(mirror, digest))).toBe(false)
  const off = await mirror.request(`${BASE}index.json`)
  expect([off.status, off.json().error]).toEqual([404, expect.stringContaining('archives.uncompressed: true')])
})

test('an uncompressed copy whose record is damaged is reported and rebuilt', async () => {
  await using mirror = await start()
  await use(mirror)
  const directory = join(mirror.dataDir, 'records/derived')
  for (const name of await readdir(directory)) await writeFile(join(directory, name), '{"digest":1}')
  await mirror.restart()
  expect([mirror.logText, await readdir(directory)]).toEqual([expect.stringContaining('damaged record'), []])
  expect((await use(mirror)).isCopy).toBe(true)
})

test('uncompressed copies use only spare space, replace idle copies, and are evicted first', async () => {
  let laterMs = 0
  await using mirror = await start({ maxSize: '3MB' }, { now: () => Date.now() + laterMs })
  const { path } = await use(mirror)
  const digest = await digestAt(mirror, path)
  expect((await use(mirror, '2.0.0')).isCopy).toBe(false)
  laterMs = 7_200_000
  expect([(await use(mirror, '8.0.0')).isCopy, (await listed(mirror)).isCopy]).toEqual([false, true])
  expect((await use(mirror, '2.0.0')).isCopy).toBe(true)
  expect(await outcomeOf(mirror, '9.0.0')).toBe('miss')
  expect(await digestAt(mirror, path)).toBe(digest)
  for (const version of ['1.0.0', '2.0.0', '9.0.0'])
    expect([(await listed(mirror, version)).isCopy, await outcomeOf(mirror, version)]).toEqual([false, 'hit'])
})

test('an uncompressed copy in use is evicted before any original, and its download still finishes', async () => {
  const [reached, resumed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
  let copy = ''
  const wrapBlobs = (blobs: BlobStore) => ({
    ...new FullDiskSimulator('put').wrap(blobs),
    async open(digest: string) {
      const blob = await blobs.open(digest)
      if (digest === copy) {
        reached.resolve()
        await resumed.promise
      }
      return blob
    },
  })
  await using mirror = await start({ maxSize: '3MB' }, { wrapBlobs })
  await outcomeOf(mirror, '2.0.0')
  const { path } = await use(mirror)
  copy = await digestAt(mirror, path)
  const downloading = digestAt(mirror, path)
  await reached.promise
  await outcomeOf(mirror, '9.0.0').finally(resumed.resolve)
  expect([await downloading, await outcomeOf(mirror, '2.0.0')]).toEqual([copy, 'hit'])
})

test('a downstream mirror gets the original archive from the uncompressed endpoint', async () => {
  await using mirror = await start()
  await use(mirror)
  const { archives } = (await mirror.request(`${BASE}1.0.0.json`, { headers: { [HOPS_HEADER]: 'other' } })).json()
  expect(archives).toEqual((await mirror.version('acme/widget', '1.0.0')).json().archives)
})

/** Pauses the writing of a copy halfway. */
function pauseCopies() {
  const [reached, resumed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
  const wrapBlobs = (blobs: BlobStore) => ({
    ...new FullDiskSimulator('put').wrap(blobs),
    async create() {
      const incoming = await blobs.create()
      const append = incoming.append.bind(incoming)
      incoming.append = async (bytes) => {
        if (incoming.size > 1_000_000) {
          reached.resolve()
          await resumed.promise
        }
        await append(bytes)
      }
      return incoming
    },
  })
  return { reached, resumed, wrapBlobs }
}

test('a client that waits for an uncompressed copy to be rebuilt gets it despite a purge', async () => {
  await using other = await start()
  const original = sha256((await other.archive('acme/widget', '1.0.0', PLATFORM)).body)
  const { path } = await use(other)
  const { reached, resumed, wrapBlobs } = pauseCopies()
  await using mirror = await start({}, { wrapBlobs })
  const downloading = digestAt(mirror, path)
  await reached.promise
  const purging = purge(mirror)
  await expect.poll(() => existsSync(getBlobFilePath(mirror, original))).toBe(false)
  resumed.resolve()
  await purging
  expect(await downloading).toBe(await digestAt(other, path))
})

test('a purge while an uncompressed copy is written leaves no copy, and VERSION.json does not wait', async () => {
  const { reached, resumed, wrapBlobs } = pauseCopies()
  await using mirror = await start({}, { wrapBlobs })
  const original = await digestAt(mirror, (await listed(mirror)).path)
  await reached.promise
  expect((await listed(mirror)).isCopy).toBe(false)
  const purging = purge(mirror)
  await expect.poll(() => existsSync(getBlobFilePath(mirror, original))).toBe(false)
  resumed.resolve()
  await purging
  await expect.poll(() => mirror.logText).toContain('skipped an uncompressed copy')
  expect((await requestAdmin(mirror, '/stats')).text).toContain('"reserved":0')
})

test('archives with directory entries or beyond maxArchiveSize get no uncompressed copy', async () => {
  await using mirror = await start()
  expect((await use(mirror, '3.0.0')).isCopy).toBe(false)
  await mirror.reload({ archives: { uncompressed: true, maxArchiveSize: '1MB' } })
  expect((await use(mirror)).isCopy).toBe(false)
})

test('tokens, signed links and policies apply to uncompressed copies', async () => {
  const auth = { tokens: { red: createTokenConfig('red', { inPath: true }) } }
  await using mirror = await start({}, { config: { auth } })
  const { path, isCopy } = await use(mirror, '1.0.0', `/t/${getTestToken('red')}`)
  expect([isCopy, (await mirror.request(path)).status]).toEqual([true, 200])
  expect((await mirror.request(path.replace(/~[^/]+\//, ''))).status).toBe(401)
  expect((await mirror.request(path.replace('1.0.0', '2.0.0'))).json().code).toBe('LINK_INVALID')
  await mirror.reload({ auth, policy: { providers: { exclude: ['*/acme/widget'] } } })
  expect((await mirror.request(path)).status).toBe(404)
  expect(mirror.logText).not.toContain(getTestToken('red'))
})

test('an uncompressed copy is not stored in the bucket, but another replica serves the same bytes', async () => {
  await using fleet = await openFleet()
  await fleet.origin.publish({ provider: 'acme/widget', version: '1.0.0', platforms: [PLATFORM] })
  const config = { archives: { uncompressed: true } }
  const first = await fleet.start({ config })
  const { path } = await use(first)
  const digest = await digestAt(first, path)
  expect(await digestAt(await fleet.start({ config }), path)).toBe(digest)
  expect((await fleet.objects()).join()).not.toContain(digest)
})
