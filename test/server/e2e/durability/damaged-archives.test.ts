import { execFileSync } from 'node:child_process'
import { appendFile, mkdir, open, readdir, readFile, rm, stat, truncate, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, afterEach, beforeAll, describe, expect, test, vi } from 'vitest'
import {
  assertArchiveServed,
  assertDigestListed,
  getBlobFilePath,
  publishTestArchive,
  requestTestArchive,
  sha256,
  startWarmMirror,
  TEST_PLATFORM,
  TEST_PROVIDER,
  TEST_VERSION,
  waitForH1Record,
} from '../../../fixtures/cached-archive.ts'
import { openDownload } from '../../../fixtures/download.ts'
import {
  type InProcessTestMirror,
  prepareMirrorDirectory,
  startMirror,
  type TestMirror,
} from '../../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import type { PublishedPackage } from '../../../fixtures/origin/release.ts'
import { fetchVerificationFiles } from '../../../fixtures/registry-client.ts'
import { repetitions } from '../../../repetitions.ts'

const HOUR_MS = 3_600_000

let origin: TestOrigin
let archive: PublishedPackage

beforeAll(async () => {
  origin = await startOrigin()
  archive = await publishTestArchive(origin)
})

afterEach(() => origin.reset())

afterAll(() => origin[Symbol.asyncDispose]())

/** Changes one byte, and leaves size, inode and the modification time to the nanosecond as they were. */
async function flipBit(file: string): Promise<void> {
  const reference = `${file}.time`
  execFileSync('touch', ['-r', file, reference])
  const handle = await open(file, 'r+')
  const byte = Buffer.alloc(1)
  await handle.read(byte, 0, 1, 600_000)
  byte.writeUInt8(byte.readUInt8() ^ 0x10)
  await handle.write(byte, 0, 1, 600_000)
  await handle.close()
  execFileSync('touch', ['-r', reference, file])
  await rm(reference)
}

const damages: { name: string; damage: (file: string) => Promise<void>; setAside: boolean; unnoticed?: true }[] = [
  { name: 'changed by one bit with the same mtime', damage: flipBit, setAside: true, unnoticed: true },
  { name: 'emptied', damage: (file) => truncate(file, 0), setAside: true },
  { name: 'deleted', damage: (file) => rm(file), setAside: false },
  ...repetitions({ name: 'truncated by half', damage: (file: string) => truncate(file, 500_000), setAside: true }),
  { name: 'longer than it was', damage: (file) => appendFile(file, 'more'), setAside: true },
  {
    name: 'replaced by another file',
    damage: async (file) => {
      const { size } = await stat(file)
      await rm(file)
      await writeFile(file, Buffer.alloc(size, 7))
    },
    setAside: true,
  },
]

type Damage = (typeof damages)[number]

interface Damaged {
  readonly provider: string
  readonly archive: PublishedPackage
}

/** Has the mirror cache the archive of a new provider, and damages the file. */
async function cacheAndDamage(mirror: TestMirror, { damage }: Damage): Promise<Damaged> {
  const provider = origin.unusedProvider()
  const release = await origin.publish({
    provider,
    version: TEST_VERSION,
    platforms: [TEST_PLATFORM],
    archiveBytes: 1_000_000,
  })
  const archive = release.package(TEST_PLATFORM)
  assertArchiveServed(await requestTestArchive(mirror, provider), archive)
  await waitForH1Record(mirror, archive.sha256)
  await damage(getBlobFilePath(mirror, archive.sha256))
  origin.reset()
  return { provider, archive }
}

async function countDamaged(mirror: TestMirror): Promise<number> {
  return Number(/^terramirror_damaged_blobs_total (\d+)$/m.exec(await mirror.metrics())?.[1] ?? 0)
}

/** `before`: what `countDamaged` returned before the archive was requested. */
async function assertQuarantined(
  mirror: TestMirror,
  archive: PublishedPackage,
  expected: boolean,
  before: number,
): Promise<void> {
  const quarantined = await readdir(join(mirror.dataDir, 'quarantine'))
  expect(quarantined.filter((name) => name.startsWith(archive.sha256))).toHaveLength(expected ? 1 : 0)
  if (!expected) return
  expect(mirror.logLines).toContainEqual(expect.objectContaining({ digest: archive.sha256, level: 'error' }))
  expect(await countDamaged(mirror)).toBe(before + 1)
}

describe('a damaged archive after a restart', () => {
  let mirror: TestMirror
  // One restart for all tests, each of which is the first to use its archive.
  const fetched = new Map<string, Damaged>()
  const unreachable = new Map<string, Damaged>()
  const announced = new Map<string, Damaged>()
  beforeAll(async () => {
    mirror = await startMirror({ origin, config: { upstream: { retries: 1 } } })
    for (const archives of [fetched, unreachable, announced]) {
      for (const each of damages) archives.set(each.name, await cacheAndDamage(mirror, each))
    }
    await mirror.restart()
    return () => mirror[Symbol.asyncDispose]()
  })

  test.each(damages)(
    'a cached archive that is $name is detected on first use and fetched again',
    async ({ name, setAside }) => {
      const { provider, archive } = fetched.get(name) ?? expect.unreachable()
      const before = await countDamaged(mirror)
      assertArchiveServed(await requestTestArchive(mirror, provider), archive)
      expect(origin.count('archive')).toBe(1)
      await assertQuarantined(mirror, archive, setAside, before)
      expect((await requestTestArchive(mirror, provider)).headers['terramirror-cache']).toBe('hit')
      expect(sha256(await readFile(getBlobFilePath(mirror, archive.sha256)))).toBe(archive.sha256)
    },
  )

  test.each(damages)(
    'a cached archive that is $name returns 502 while the origin is down, and is repaired afterward',
    async ({ name }) => {
      const { provider, archive } = unreachable.get(name) ?? expect.unreachable()
      await origin.stop()
      for (let attempt = 0; attempt < 2; attempt++) {
        const rejected = await requestTestArchive(mirror, provider)
        expect(rejected.status).toBe(502)
        expect(rejected.json()).toMatchObject({
          code: 'UPSTREAM_UNREACHABLE',
          request_id: rejected.headers['x-request-id'],
        })
      }
      expect((await mirror.version(provider, TEST_VERSION)).status).toBe(200)
      await origin.start()
      assertArchiveServed(await requestTestArchive(mirror, provider), archive)
    },
  )

  test.each(damages)('HEAD does not report a wrong length for a cached archive that is $name', async ({ name }) => {
    const { provider, archive } = announced.get(name) ?? expect.unreachable()
    const head = await mirror.archive(provider, TEST_VERSION, TEST_PLATFORM, { method: 'HEAD' })
    expect(head.status).toBe(200)
    expect([undefined, String(archive.body.size)]).toContain(head.headers['content-length'])
    assertArchiveServed(await requestTestArchive(mirror, provider), archive)
  })
})

describe('a damaged archive without a restart', () => {
  let now = Date.now()
  let mirror: TestMirror
  beforeAll(async () => {
    mirror = await startMirror({ origin, now: () => now, config: { archives: { recheckAfter: '2h' } } })
    return () => mirror[Symbol.asyncDispose]()
  })

  test.each(damages)(
    'a cached archive that is $name is detected and fetched again within recheckAfter',
    async (each) => {
      const before = await countDamaged(mirror)
      const { provider, archive } = await cacheAndDamage(mirror, each)
      if (each.unnoticed) now += 2 * HOUR_MS + 1
      const responses = await Promise.all([1, 2, 3].map(() => requestTestArchive(mirror, provider)))
      for (const response of responses) assertArchiveServed(response, archive)
      expect(origin.count('archive')).toBe(1)
      await assertQuarantined(mirror, archive, each.setAside, before)
    },
  )
})

describe('a damaged archive in a sealed mirror', () => {
  let mirror: InProcessTestMirror
  const archives = new Map<string, Damaged>()
  beforeAll(async () => {
    mirror = await startMirror({ origin })
    for (const each of damages) archives.set(each.name, await cacheAndDamage(mirror, each))
    await mirror.stop()
    await prepareMirrorDirectory({ origin, directory: mirror.directory, config: { mode: 'sealed' } })
    await mirror.start()
    origin.reset()
    return () => mirror[Symbol.asyncDispose]()
  })

  test.each(damages)('a sealed mirror returns NOT_CACHED for a cached archive that is $name', async ({ name }) => {
    const { provider } = archives.get(name) ?? expect.unreachable()
    const rejected = await requestTestArchive(mirror, provider)
    expect(rejected.status).toBe(404)
    expect(rejected.json()).toMatchObject({ code: 'NOT_CACHED' })
    expect(origin.requests).toEqual([])
  })
})

test('an unreadable cached archive returns 500 instead of an empty 200, and is fetched again once removed', async () => {
  await using mirror = await startWarmMirror({ origin }, archive)
  await rm(getBlobFilePath(mirror, archive.sha256))
  await mkdir(getBlobFilePath(mirror, archive.sha256))
  const response = await requestTestArchive(mirror)
  expect(response.status).toBe(500)
  expect(response.json()).toMatchObject({ code: 'STORAGE_FAILED' })
  await rm(getBlobFilePath(mirror, archive.sha256), { recursive: true })
  assertArchiveServed(await requestTestArchive(mirror), archive)
})

async function damageAllButArchive(mirror: TestMirror, damage: (path: string) => Promise<void>): Promise<void> {
  for (const shard of await readdir(join(mirror.dataDir, 'blobs', 'sha256'))) {
    for (const digest of await readdir(join(mirror.dataDir, 'blobs', 'sha256', shard))) {
      if (digest !== archive.sha256) await damage(getBlobFilePath(mirror, digest))
    }
  }
}

test('damaged checksum and signature files do not stop the mirror from serving and listing the archive', async () => {
  await using mirror = await startWarmMirror({ origin }, archive)
  await damageAllButArchive(mirror, (path) => truncate(path, 1))
  await mirror.restart()
  assertArchiveServed(await requestTestArchive(mirror), archive)
  await assertDigestListed(mirror, archive)
})

test('if all checksum and signature files are damaged, the first request of a registry client replaces them', async () => {
  await using mirror = await startWarmMirror({ origin }, archive)
  // With another size, a file would be replaced without being read.
  await damageAllButArchive(mirror, (path) => writeFile(path, '#', { flag: 'r+' }))
  const { sums, signature } = await fetchVerificationFiles(mirror, TEST_PROVIDER, TEST_VERSION, TEST_PLATFORM)
  expect([sums.status, signature.status]).toEqual([200, 200])
})

test.each(['shrinks', ...repetitions('is emptied')])(
  'if a blob %s while it is served, the connection is aborted instead of ending cleanly',
  async (how) => {
    const consoleError = vi.spyOn(console, 'error')
    const provider = 'acme/large'
    const release = await origin.publish({
      provider,
      version: TEST_VERSION,
      platforms: [TEST_PLATFORM],
      archiveBytes: 30_000_000,
    })
    const large = release.package(TEST_PLATFORM)
    await using mirror = await startMirror({ origin })
    const path = mirror.archivePath(provider, TEST_VERSION, TEST_PLATFORM)
    await mirror.request(path, { method: 'HEAD' })
    const download = await openDownload(mirror, path)
    await download.until(1)
    download.pause()
    await truncate(getBlobFilePath(mirror, large.sha256), how === 'shrinks' ? 25_000_000 : 0)
    download.resume()
    const { bytes, complete } = await download.end
    expect(complete).toBe(false)
    expect(bytes).toBeLessThanOrEqual(25_000_000)

    const again = await openDownload(mirror, path)
    expect(await again.end).toEqual({ bytes: large.body.size, sha256: large.sha256, complete: true })
    expect(consoleError).not.toHaveBeenCalled()
    const torn = mirror.logLines.find(({ msg, aborted }) => msg === 'request' && aborted === true)
    expect(torn).toMatchObject({ status: 200, err: { code: 'STORAGE_FAILED' } })
  },
)
