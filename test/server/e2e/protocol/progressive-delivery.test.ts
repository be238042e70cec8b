import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { connect } from 'node:tls'
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { refreshProviderVersion } from '../../../fixtures/admin-client.ts'
import { sha256 } from '../../../fixtures/cached-archive.ts'
import { openDownload, type StreamingDownload } from '../../../fixtures/download.ts'
import { type BlobWriteStep, FullDiskSimulator } from '../../../fixtures/full-disk.ts'
import { runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror, type TestMirrorOptions } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import type { FaultBehavior } from '../../../fixtures/origin/fault.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import type { PublishedPackage } from '../../../fixtures/origin/release.ts'

const PLATFORM = 'linux_amd64'
const HELD_BACK = 65_536
const BYTES = 1_500_000
/** Slow enough that a client connects before the download ends, even on a busy machine. */
const SLOWLY = { trickle: 2_000_000 }

const opened = new AsyncDisposableStack()
let origin: TestOrigin
let mirror: TestMirror
let provider: string
let archive: PublishedPackage

beforeAll(async () => {
  origin = opened.use(await startOrigin())
  mirror = opened.use(await startProgressive())
})
beforeEach(async () => {
  origin.reset()
  mirror.clearLog()
  provider = origin.unusedProvider()
  const publication = { provider, version: '1.0.0', platforms: [PLATFORM], archiveBytes: BYTES }
  archive = (await origin.publish(publication)).package(PLATFORM)
})
afterAll(() => opened.disposeAsync())

function startProgressive(options: Partial<TestMirrorOptions> = {}): Promise<TestMirror> {
  const { config = {}, ...rest } = options
  const upstream = { retries: 0 }
  return startMirror({ origin, config: { archives: { delivery: 'progressive' }, upstream, ...config }, ...rest })
}

/** Uses a short idle timeout only for an origin that stalls. On a busy machine, any origin could exceed it. */
function startFor({ stall }: FaultBehavior): Promise<TestMirror> {
  return startProgressive(stall === undefined ? {} : { config: { upstream: { retries: 0, idleTimeout: '3s' } } })
}

function open(mirror: TestMirror, options?: { bytesPerSecond: number }): Promise<StreamingDownload> {
  return openDownload(mirror, mirror.archivePath(provider, '1.0.0', PLATFORM), options)
}

function requestArchive(mirror: TestMirror, headers: Record<string, string> = {}, method = 'GET') {
  return mirror.archive(provider, '1.0.0', PLATFORM, { headers, method })
}

async function assertWhole(download: StreamingDownload, expected = archive): Promise<void> {
  expect(await download.end).toEqual({ bytes: expected.body.size, sha256: expected.sha256, complete: true })
}

/** Nothing of an unfinished download is left. */
async function assertClean(mirror: TestMirror): Promise<void> {
  await expect.poll(() => readdir(`${mirror.dataDir}/tmp`)).toEqual([])
}

describe('progressive delivery, which streams an archive during its download', () => {
  test('early and late clients all stream an archive from one origin download before it finishes', async () => {
    origin.fault({ kind: 'archive' }, { ...SLOWLY })
    const early = await Promise.all(Array.from({ length: 10 }, () => open(mirror)))
    await early[0]?.until(300_000)
    expect(origin.requests.filter(({ outcome, kind }) => kind === 'archive' && outcome === 'answered')).toEqual([])
    const late = await open(mirror)
    await late.until(300_000)
    const aborted = await open(mirror)
    aborted.abort()
    for (const { status, headers } of [...early, late]) {
      expect(status).toBe(200)
      expect(headers['content-length']).toBe(String(archive.body.size))
      expect(headers['cache-control']).toContain('no-transform')
      // No header that would let a client resume the unverified download.
      expect([headers.etag, headers['accept-ranges']]).toEqual([undefined, undefined])
    }
    for (const download of [...early, late]) await assertWhole(download)
    const outcomes = [...early, late].map(({ headers }) => headers['terramirror-cache'])
    expect(outcomes.toSorted()).toEqual([...Array(10).fill('coalesced'), 'miss'])
    expect(origin.count('archive')).toBe(1)
    const cached = await requestArchive(mirror)
    expect([cached.headers['terramirror-cache'], cached.headers.etag]).toEqual(['hit', `"${archive.sha256}"`])
    await assertClean(mirror)
  })

  test('an archive of unknown length is streamed chunked, except to HTTP/1.0 clients', async () => {
    origin.fault({ kind: 'archive' }, { shortChunked: 1, ...SLOWLY })
    const download = await open(mirror)
    expect(download.headers['content-length']).toBeUndefined()
    expect(download.headers['transfer-encoding']).toBe('chunked')
    const old = requestWithHttp10(mirror)
    await assertWhole(download)
    expect(await old).toContain(`Content-Length: ${archive.body.size}\r\n`)
    expect(origin.count('archive')).toBe(1)
  })

  test('a stalled client does not slow the download or other clients, and gets the whole archive later', async () => {
    const publication = { provider, version: '2.0.0', platforms: [PLATFORM], archiveBytes: 30_000_000 }
    const large = (await origin.publish(publication)).package(PLATFORM)
    origin.fault({ kind: 'archive', version: '2.0.0' }, { trickle: 60_000_000 })
    const path = mirror.archivePath(provider, '2.0.0', PLATFORM)
    const stalled = await openDownload(mirror, path)
    stalled.pause()
    await assertWhole(await openDownload(mirror, path), large)
    expect(stalled.received).toBeLessThan(20_000_000)
    stalled.resume()
    await assertWhole(stalled, large)
  })

  test('a streamed download is completed even if its only client disconnects', async () => {
    origin.fault({ kind: 'archive' }, { ...SLOWLY })
    const download = await open(mirror)
    await download.until(100_000)
    download.abort()
    await origin.until(() => origin.requests.some(({ kind, outcome }) => kind === 'archive' && outcome === 'answered'))
    expect(sha256((await requestArchive(mirror)).body)).toBe(archive.sha256)
    expect([origin.count('archive'), origin.aborted]).toEqual([1, 0])
  })

  test('an interrupted origin download is resumed without the streaming client noticing', async () => {
    await using mirror = await startProgressive({ config: { upstream: { retries: 2 } } })
    origin.fault({ kind: 'archive', times: 1 }, { torn: 0.5, ...SLOWLY })
    await assertWhole(await open(mirror))
    expect(origin.count('archive')).toBe(2)
  })

  test('a streamed download survives an origin restart that takes longer than all retry delays', async () => {
    await using mirror = await startProgressive({ config: { upstream: { retries: 3 } } })
    origin.fault({ kind: 'archive', times: 1 }, { stall: 0.6 })
    const download = await open(mirror)
    await download.until(300_000)
    await origin.stop()
    await delay(2_000)
    await origin.start()
    await assertWhole(download)
  })

  test('HEAD starts a download without waiting, and a range request waits until the archive is verified', async () => {
    origin.fault({ kind: 'archive' }, { ...SLOWLY })
    const head = await requestArchive(mirror, {}, 'HEAD')
    expect([head.status, head.headers['content-length'], head.headers['accept-ranges']]).toEqual([
      200,
      undefined,
      undefined,
    ])
    const range = await requestArchive(mirror, { range: 'bytes=0-99' })
    expect([range.status, range.headers.etag]).toEqual([206, `"${archive.sha256}"`])
    expect(range.body.equals((await archive.bytes()).subarray(0, 100))).toBe(true)
    expect(origin.count('archive')).toBe(1)
  })

  test('HEAD returns no ETag for an unverified archive, so that a corrupt download cannot be resumed', async () => {
    const fault = origin.fault({ kind: 'archive' }, { wrongBytes: true, ...SLOWLY })
    const head = await requestArchive(mirror, {}, 'HEAD')
    const download = await open(mirror)
    const { bytes, complete } = await download.end
    expect(complete).toBe(false)
    fault.clear()
    const validator = head.headers.etag === undefined ? undefined : { 'if-range': head.headers.etag }
    const rest = await requestArchive(mirror, { range: `bytes=${bytes}-`, ...validator })
    expect([rest.status, sha256(rest.body)]).toEqual([200, archive.sha256])
    expect(head.headers.etag).toBeUndefined()
    expect((await requestArchive(mirror, {}, 'HEAD')).headers.etag).toBe(`"${archive.sha256}"`)
  })

  test('a range that could continue an unverified download is served only with a matching If-Range', async () => {
    await requestArchive(mirror)
    const rest = `bytes=${BYTES / 2}-`
    expect((await requestArchive(mirror, { range: rest })).status).toBe(200)
    expect((await requestArchive(mirror, { range: rest, 'if-range': `"${archive.sha256}"` })).status).toBe(206)
    expect((await requestArchive(mirror, { range: 'bytes=0-' })).status).toBe(206)
  })
})

/** Returns the response headers that an HTTP/1.0 client gets. */
function requestWithHttp10(mirror: TestMirror): Promise<string> {
  const { port } = new URL(mirror.url)
  const socket = connect({ host: '127.0.0.1', port: Number(port), servername: 'localhost', ca: mirror.caPem })
  socket.write(`GET ${mirror.archivePath(provider, '1.0.0', PLATFORM)} HTTP/1.0\r\n\r\n`)
  let text = ''
  socket.on('data', (chunk) => {
    text += chunk.toString('latin1')
  })
  return new Promise((resolve, reject) => {
    socket.on('error', reject)
    socket.on('close', () => resolve(text.slice(0, text.indexOf('\r\n\r\n') + 2)))
  })
}

describe('a download that fails after streaming has begun', () => {
  const behaviors: [string, FaultBehavior, string][] = [
    ['has wrong bytes', { wrongBytes: true }, 'CHECKSUM_MISMATCH'],
    ['has wrong bytes and no length', { wrongBytes: true, shortChunked: 1 }, 'CHECKSUM_MISMATCH'],
    ['is silently truncated', { shortChunked: 0.9 }, 'CHECKSUM_MISMATCH'],
    ['breaks off', { torn: 0.9 }, 'UPSTREAM_UNREACHABLE'],
    ['stalls', { stall: 0.9 }, 'UPSTREAM_TIMEOUT'],
  ]
  test.each(behaviors)(
    'all streaming clients are disconnected if the download %s, and a request after a refresh succeeds',
    async (_, behavior, code) => {
      await using mirror = await startFor(behavior)
      const fault = origin.fault({ kind: 'archive' }, { ...SLOWLY, ...behavior })
      const downloads = await Promise.all([open(mirror), open(mirror, { bytesPerSecond: 400_000 }), open(mirror)])
      await assertAborted(downloads)
      await assertClean(mirror)
      await expect.poll(() => loggedAbortCodes(mirror)).toEqual([code, code, code])
      fault.clear()
      await refreshProviderVersion(mirror, `registry.example.test/${provider}`, '1.0.0')
      expect(sha256((await requestArchive(mirror)).body)).toBe(archive.sha256)
    },
  )

  test("a streaming client is disconnected if the origin's bytes change on retry, and the next request succeeds", async () => {
    await using mirror = await startProgressive({ config: { upstream: { retries: 2 } } })
    origin.fault({ kind: 'archive' }, { ignoreRange: true })
    origin.fault({ kind: 'archive', times: 1 }, { torn: 0.7, wrongBytes: true, ignoreRange: true, ...SLOWLY })
    const torn = await open(mirror)
    await assertAborted([torn])
    expect(sha256((await requestArchive(mirror)).body)).toBe(archive.sha256)
    expect(origin.count('archive')).toBe(2)
    expect(await loggedAbortCodes(mirror)).toEqual(['UPSTREAM_INVALID'])
    await assertClean(mirror)
  })

  test.each<BlobWriteStep>(['append', 'commit'])(
    'streaming clients are disconnected if the disk is full at %s',
    async (step) => {
      const disk = new FullDiskSimulator(step)
      await using mirror = await startProgressive({ wrapBlobs: (blobs) => disk.wrap(blobs) })
      origin.fault({ kind: 'archive' }, { ...SLOWLY })
      disk.full = true
      await assertAborted([await open(mirror), await open(mirror)])
      await assertClean(mirror)
      disk.full = false
      expect(sha256((await requestArchive(mirror)).body)).toBe(archive.sha256)
    },
  )

  test('an immediate retry gets a new download, even while the failed download is still being cleaned up', async () => {
    const disk = new FullDiskSimulator('append')
    await using mirror = await startProgressive({
      wrapBlobs: (blobs) => ({ ...disk.wrap(blobs), delete: (digest) => delay(300).then(() => blobs.delete(digest)) }),
    })
    origin.fault({ kind: 'archive', times: 1 }, { ...SLOWLY })
    disk.full = true
    await assertAborted([await open(mirror)])
    disk.full = false
    await assertWhole(await open(mirror))
  })

  async function assertAborted(downloads: readonly StreamingDownload[]): Promise<void> {
    for (const { status, end } of downloads) {
      expect(status).toBe(200)
      const { complete, bytes } = await end
      expect(complete).toBe(false)
      expect(bytes).toBeLessThanOrEqual(BYTES - HELD_BACK + 200)
    }
  }

  function loggedAbortCodes(mirror: TestMirror): unknown[] {
    return mirror.logLines
      .filter(({ msg, aborted, err }) => msg === 'request' && aborted === true && err !== undefined)
      .map(({ err }) => (err as { code: string }).code)
  }
})

describe('a download that fails before streaming begins', () => {
  test.each<[string, FaultBehavior, number]>([
    ['an origin error', { status: 500 }, 502],
    ['a broken connection', { torn: 0.01 }, 502],
    ['a stall', { stall: 0.01 }, 504],
  ])('%s before streaming begins returns an error status', async (_, behavior, status) => {
    await using mirror = await startFor(behavior)
    origin.fault({ kind: 'archive' }, behavior)
    expect((await requestArchive(mirror)).status).toBe(status)
  })

  test('a corrupt archive that is smaller than the withheld tail returns CHECKSUM_MISMATCH', async () => {
    await origin.publish({ provider: 'acme/small', version: '1.0.0', archiveBytes: 40_000 })
    origin.fault({ kind: 'archive' }, { wrongBytes: true })
    expect((await mirror.archive('acme/small', '1.0.0', PLATFORM)).json().code).toBe('CHECKSUM_MISMATCH')
  })
})

test('an unsigned archive is not streamed before it is completely downloaded and checked', async () => {
  const publication = { provider: 'acme/unsigned', version: '1.0.0', platforms: [PLATFORM], archiveBytes: BYTES }
  await origin.publish({ ...publication, key: null })
  await using mirror = await startProgressive({
    config: { archives: { delivery: 'progressive' }, verification: { signatures: 'whenListed' } },
  })
  origin.fault({ kind: 'archive' }, { ...SLOWLY })
  const download = await openDownload(mirror, mirror.archivePath('acme/unsigned', '1.0.0', PLATFORM))
  // The response headers arrive only after the origin has finished.
  expect(origin.requests.some(({ kind, outcome }) => kind === 'archive' && outcome === 'answered')).toBe(true)
  expect(download.headers.etag).toBeDefined()
  expect((await download.end).complete).toBe(true)
})

test('an import leaves its archive closed, so that a full cache can evict it', async () => {
  await using full = await startProgressive({ config: { archives: { delivery: 'progressive', maxSize: '1550kB' } } })
  await requestArchive(mirror)
  const file = join(full.directory, 'export.tar')
  expect((await runAdminCommand(mirror, 'export', file, `${REGISTRY_HOST}/${provider} 1.0.0`)).code).toBe(0)
  await runAdminCommand(full, 'import', file)
  await expect.poll(() => full.logText).toContain('evicted to make space')
})
