import { describe, expect, it, vi } from 'vitest'
import { MirrorError } from '../../../../src/base/errors.ts'
import { formatReleaseId, type PackageId } from '../../../../src/server/cache/item-name.ts'
import type { ProviderArchiveRecord } from '../../../../src/server/mirror/providers/release-record.ts'
import type { IncomingBlob, OpenBlobHandle } from '../../../../src/server/store/blob-store.ts'
import type { RecordKey } from '../../../../src/server/store/record-store.ts'
import { parsePlatform } from '../../../../src/terraform/protocol/platform.ts'
import { MemoryBlobStore } from '../../store/memory/memory-blob-store.ts'
import { MemoryRecordStore } from '../../store/memory/memory-record-store.ts'
import { createLockingWriter } from '../locked-writes.ts'
import {
  captureRejection,
  createProviderTestParts,
  createTestContext,
  flushEventLoop,
  gadgetProviderAddress,
  type ProviderTestParts,
  testFreshness,
  VERSION_1_0_0,
  widgetProviderAddress,
  widgetV1ReleaseId,
} from '../parts-fixture.ts'
import {
  DEFAULT_TEST_PLATFORMS,
  originUnreachableError,
  ScriptedProviderUpstream,
  sha256OfBytes,
  upstreamStatusError,
} from '../scripted-upstream.ts'

const linux: PackageId = {
  address: widgetProviderAddress,
  version: VERSION_1_0_0,
  platform: parsePlatform('linux_amd64'),
}
const darwin: PackageId = {
  address: widgetProviderAddress,
  version: VERSION_1_0_0,
  platform: parsePlatform('darwin_arm64'),
}

async function contentOf(blob: OpenBlobHandle): Promise<string> {
  await using open = blob
  const buffer = Buffer.alloc(open.size)
  await open.read(buffer, 0, open.size)
  return buffer.toString()
}

async function open({ archives }: ProviderTestParts, id = linux): Promise<{ text: string; outcome: string }> {
  const { value, outcome } = await archives.open(id, createTestContext())
  return { text: await contentOf(value), outcome }
}

function describeArchive({ archives }: ProviderTestParts, id = linux) {
  return archives.describe(id, createTestContext())
}

async function recordOf({ providerStore }: ProviderTestParts, id = linux): Promise<ProviderArchiveRecord | undefined> {
  return (await providerStore.find(id)).archives.get(`${id.platform.os}_${id.platform.arch}`)
}

async function published(options: Parameters<typeof createProviderTestParts>[0] = {}): Promise<ProviderTestParts> {
  const parts = createProviderTestParts(options)
  await parts.upstream.publish('1.0.0')
  return parts
}

describe('an archive that is not cached', () => {
  it('an archive is downloaded once for concurrent callers, recorded, and then served without the origin', async () => {
    const parts = await published()
    const results = await Promise.all([open(parts), open(parts), open(parts)])
    expect(results).toEqual([
      { text: '1.0.0 linux_amd64 generation 1', outcome: 'miss' },
      { text: '1.0.0 linux_amd64 generation 1', outcome: 'coalesced' },
      { text: '1.0.0 linux_amd64 generation 1', outcome: 'coalesced' },
    ])
    expect(parts.upstream.count('archive')).toBe(1)
    expect((await parts.providerStore.find(widgetV1ReleaseId)).frozen).toMatchObject({ generation: 1 })
    const digest = parts.upstream.digest('1.0.0', 'linux_amd64')
    expect(await recordOf(parts)).toMatchObject({
      digest,
      size: 30,
      generation: 1,
      filename: 'widget_1.0.0_linux_amd64.zip',
    })
    expect(parts.observed.filter((each) => each.startsWith('downl'))).toEqual(['downloading 1', 'downloading -1'])
    const next = createProviderTestParts({ ...parts, upstreamFor: () => undefined })
    expect(await open(next)).toEqual({ text: '1.0.0 linux_amd64 generation 1', outcome: 'hit' })
  })

  it("an archive's record omits the secret query string of its download URL", async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('1.0.0', { link: '?signature=secret' })
    await open(parts)
    expect(parts.upstream.requests.at(-1)).toContain('?signature=secret')
    expect(JSON.stringify(await recordOf(parts))).not.toContain('secret')
  })

  it('an archive download restarts from the first byte if the origin cannot resume it', async () => {
    const parts = await published()
    parts.upstream.toChunks = function* (bytes) {
      yield { kind: 'bytes', bytes: bytes.subarray(0, 7) }
      yield { kind: 'restart' }
      yield { kind: 'bytes', bytes }
    }
    expect((await open(parts)).text).toBe('1.0.0 linux_amd64 generation 1')
  })

  it('an archive download that failed in an outage is retried by the next request', async () => {
    const parts = await published()
    parts.upstream.beforeArchive = () => {
      throw originUnreachableError()
    }
    expect(await captureRejection(open(parts))).toMatchObject({ code: 'UPSTREAM_UNREACHABLE' })
    expect(parts.upstream.count('archive')).toBe(1)
    parts.upstream.beforeArchive = () => undefined
    expect((await open(parts)).outcome).toBe('miss')
  })

  it('a sealed mirror returns NOT_CACHED for an uncached archive', async () => {
    const sealed = createProviderTestParts({ upstreamFor: () => undefined })
    expect(await captureRejection(open(sealed))).toMatchObject({ code: 'NOT_CACHED' })
    expect(await captureRejection(describeArchive(sealed))).toMatchObject({ code: 'NOT_CACHED' })
  })
})

describe('archive deduplication', () => {
  it('an archive with the same bytes at a second origin is recorded without another download', async () => {
    const other = new ScriptedProviderUpstream()
    const upstream = new ScriptedProviderUpstream()
    const parts = createProviderTestParts({
      upstreamFor: (host) => (host === gadgetProviderAddress.hostname ? other : upstream),
    })
    const bytes = () => Buffer.from('the same provider at two registries')
    await upstream.publish('1.0.0', { bytes })
    await other.publish('1.0.0', { bytes })
    await open(parts)
    const elsewhere = { ...linux, address: gadgetProviderAddress }
    expect(await open(parts, elsewhere)).toMatchObject({ text: 'the same provider at two registries' })
    expect(other.count('archive')).toBe(0)
    expect(await recordOf(parts, elsewhere)).toMatchObject({ address: 'other.example.test/acme/gadget' })
    expect(
      (await parts.providerStore.find({ address: gadgetProviderAddress, version: VERSION_1_0_0 })).frozen,
    ).toBeDefined()
  })

  it('a public-only origin cannot obtain a stored archive by claiming its digest', async () => {
    const claimant = new ScriptedProviderUpstream()
    const upstream = new ScriptedProviderUpstream()
    const parts = createProviderTestParts({
      upstreamFor: (host) => (host === gadgetProviderAddress.hostname ? claimant : upstream),
      isPublicOnly: true,
    })
    await upstream.publish('1.0.0')
    await claimant.publish('1.0.0')
    vi.spyOn(claimant, 'openArchive').mockRejectedValue(upstreamStatusError('https://files.example.test/a.zip', 403))
    await open(parts)
    const claimed = { ...linux, address: gadgetProviderAddress }
    await expect(open(parts, claimed)).rejects.toMatchObject({ code: 'UPSTREAM_STATUS' })
    expect(await recordOf(parts, claimed)).toBeUndefined()
  })

  it('archives with the same file name but different digests are not deduplicated', async () => {
    const other = new ScriptedProviderUpstream()
    const upstream = new ScriptedProviderUpstream()
    const parts = createProviderTestParts({
      upstreamFor: (host) => (host === gadgetProviderAddress.hostname ? other : upstream),
    })
    await upstream.publish('1.0.0')
    await other.publish('1.0.0', { generation: 2 })
    await open(parts)
    expect((await open(parts, { ...linux, address: gadgetProviderAddress })).text).toContain('generation 2')
  })
})

describe('checksum mismatches', () => {
  it('an archive with a wrong checksum is downloaded once more, with refreshed metadata', async () => {
    const parts = await published()
    let wrong = 1
    parts.upstream.toChunks = function* (bytes) {
      yield { kind: 'bytes', bytes: wrong-- > 0 ? Buffer.from('something else') : bytes }
    }
    expect((await open(parts)).text).toBe('1.0.0 linux_amd64 generation 1')
    expect(parts.upstream.requests.filter((each) => !each.startsWith('versions'))).toEqual([
      `release ${DEFAULT_TEST_PLATFORMS.join(' ')}`,
      expect.stringContaining('archive'),
      `release ${DEFAULT_TEST_PLATFORMS.join(' ')}`,
      expect.stringContaining('archive'),
    ])
  })

  it('an archive that fails its checksum twice is rejected with both digests, and not stored', async () => {
    const parts = await published()
    parts.upstream.toChunks = () => [{ kind: 'bytes', bytes: Buffer.from('something else') }]
    const error = await captureRejection(open(parts))
    const expected = parts.upstream.digest('1.0.0', 'linux_amd64')
    const actual = sha256OfBytes(Buffer.from('something else'))
    expect(error).toMatchObject({ code: 'CHECKSUM_MISMATCH', fields: { expected, actual } })
    expect(error.message).toContain(expected)
    expect(error.message).toContain(actual)
    expect(parts.upstream.count('archive')).toBe(2)
    expect(parts.observed.filter((event) => event === 'judged CHECKSUM_MISMATCH')).toHaveLength(1)
    expect(await parts.blobs.stat(actual)).toBeUndefined()
    expect(await parts.providerStore.find(widgetV1ReleaseId)).toMatchObject({ frozen: undefined, archives: new Map() })
  })

  it('a rejected archive is retried only after five minutes, a changed release, or an explicit reset', async () => {
    const parts = await published()
    parts.upstream.toChunks = () => [{ kind: 'bytes', bytes: Buffer.from('something else') }]
    const expectRejected = async (): Promise<void> =>
      expect(await captureRejection(open(parts))).toMatchObject({ code: 'CHECKSUM_MISMATCH' })
    await expectRejected()
    const requested = [...parts.upstream.requests]
    for (let repeat = 0; repeat < 3; repeat++) await expectRejected()
    expect(parts.upstream.requests).toEqual(requested)
    parts.archives.clearRejections(widgetV1ReleaseId)
    await expectRejected()
    expect(parts.upstream.count('archive')).toBe(4)
    parts.clock.advance(5 * 60_000)
    await expectRejected()
    expect(parts.upstream.count('archive')).toBe(6)
    parts.upstream.toChunks = (bytes) => [{ kind: 'bytes', bytes }]
    await parts.upstream.publish('1.0.0', { generation: 2 })
    await parts.releases.refresh(widgetV1ReleaseId, createTestContext())
    expect((await open(parts)).text).toContain('generation 2')
  })

  it('a remembered rejection first says that it is remembered and names refresh, and then gives its reason', async () => {
    const parts = await published()
    parts.upstream.toChunks = () => [{ kind: 'bytes', bytes: Buffer.from('something else') }]
    const { code, message, fields } = await captureRejection(open(parts))
    expect(message).not.toContain('remembered')
    const refresh = `"terramirror refresh ${formatReleaseId(widgetV1ReleaseId)}"`
    const notice = `this rejection (CHECKSUM_MISMATCH) is remembered for 5 minutes, or until ${refresh} runs at the mirror that made it`
    for (let repeat = 0; repeat < 2; repeat++)
      expect(await captureRejection(open(parts))).toMatchObject({
        code,
        fields,
        message: `${notice}: ${message}`,
      })
  })
})

describe('expired download URLs', () => {
  function expireLinks({ upstream }: ProviderTestParts, valid: () => string): void {
    upstream.beforeArchive = (url) => {
      if (url.search !== valid()) throw upstreamStatusError(url.href, 403)
    }
  }

  it('an expired download URL is replaced by fetching the metadata again', async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('1.0.0', { link: '?signature=1' })
    expireLinks(parts, () => '?signature=2')
    await parts.releases.get(widgetV1ReleaseId, createTestContext())
    await parts.upstream.publish('1.0.0', { link: '?signature=2' })
    expect((await open(parts)).text).toBe('1.0.0 linux_amd64 generation 1')
    expect(parts.upstream.requests.filter((each) => each.startsWith('archive'))).toEqual([
      expect.stringMatching(/signature=1$/),
      expect.stringMatching(/signature=2$/),
    ])
  })

  it('an expired download URL is also replaced for a frozen, complete release', async () => {
    const parts = createProviderTestParts()
    let link = '?signature=1'
    expireLinks(parts, () => link)
    await parts.upstream.publish('1.0.0', { link })
    await open(parts)
    link = '?signature=2'
    await parts.upstream.publish('1.0.0', { link })
    parts.clock.advance(testFreshness.freshForMs)
    expect((await open(parts, darwin)).text).toBe('1.0.0 darwin_arm64 generation 1')
  })

  it.each([1, 2])(
    'a URL that expired during a block is replaced by that of generation %i, even slowly',
    async (generation) => {
      const parts = await published()
      expireLinks(parts, () => '?new')
      await captureRejection(open(parts))
      await parts.upstream.publish('1.0.0', { link: '?new', generation })
      parts.upstream.beforeRelease = () => new Promise((resolve) => setTimeout(resolve, 2 * testFreshness.graceMs))
      expect((await open(parts)).text).toBe(`1.0.0 linux_amd64 generation ${generation}`)
    },
  )

  it("a download URL that keeps failing is reported with the origin's HTTP status", async () => {
    const parts = await published()
    expireLinks(parts, () => '?never')
    expect(await captureRejection(open(parts))).toMatchObject({
      code: 'UPSTREAM_STATUS',
      fields: { upstreamStatus: 403 },
    })
    expect(parts.upstream.count('archive')).toBe(2)
  })
})

describe('a release that changes during the download', () => {
  it('a release that is republished during its first download is served with the new bytes', async () => {
    const parts = await published()
    let changes = 1
    parts.upstream.beforeArchive = async () => {
      if (changes-- <= 0) return
      await parts.upstream.publish('1.0.0', { generation: 2 })
      await parts.releases.refresh(widgetV1ReleaseId, createTestContext())
    }
    // The first response still has the old bytes.
    const old = Buffer.from('1.0.0 linux_amd64 generation 1')
    let first = true
    parts.upstream.toChunks = function* (bytes) {
      yield { kind: 'bytes', bytes: first ? old : bytes }
      first = false
    }
    expect((await open(parts)).text).toBe('1.0.0 linux_amd64 generation 2')
    expect(await recordOf(parts)).toMatchObject({
      generation: 2,
      digest: parts.upstream.digest('1.0.0', 'linux_amd64'),
    })
  })

  it('a release that keeps changing during downloads is rejected with a clear message, and not frozen', async () => {
    const parts = await published()
    let generation = 1
    parts.upstream.toChunks = () => {
      const bytes = Buffer.from(`1.0.0 linux_amd64 generation ${generation - 1}`)
      return [{ kind: 'bytes', bytes }]
    }
    parts.upstream.beforeArchive = async () => {
      generation += 1
      await parts.upstream.publish('1.0.0', { generation })
      await parts.releases.refresh(widgetV1ReleaseId, createTestContext())
    }
    const error = await captureRejection(open(parts))
    expect(error).toMatchObject({ code: 'UPSTREAM_INVALID', message: expect.stringContaining('keeps changing') })
    expect((await parts.providerStore.find(widgetV1ReleaseId)).frozen).toBeUndefined()
  })
})

/** Fails to write records whose key includes `crashAt`. */
class CrashingRecordStore extends MemoryRecordStore {
  crashAt: string | undefined
  readonly written: string[] = []

  override async put(key: RecordKey, document: unknown): Promise<void> {
    if (this.crashAt !== undefined && key.includes(this.crashAt)) throw new Error('killed')
    this.written.push(key.slice(6).join('/'))
    await super.put(key, document)
  }
}

describe('a crash', () => {
  it('a crash just before an archive is recorded leaves its version frozen, and needs no second download', async () => {
    const records = new CrashingRecordStore()
    const parts = await published({ records })
    records.crashAt = 'archives'
    // A process that was killed cleans nothing up.
    parts.blobs.delete = async () => undefined
    expect((await captureRejection(open(parts))).message).toBe('killed')
    records.crashAt = undefined
    const next = createProviderTestParts({ ...parts, records })
    expect(await next.providerStore.find(widgetV1ReleaseId)).toMatchObject({
      frozen: { generation: 1 },
      archives: new Map(),
    })
    expect((await open(next)).text).toBe('1.0.0 linux_amd64 generation 1')
    expect(parts.upstream.count('archive')).toBe(1)
  })

  it('a crash before a version is frozen leaves no archive record', async () => {
    const records = new CrashingRecordStore()
    const parts = await published({ records })
    records.crashAt = 'pin'
    await captureRejection(open(parts))
    expect(await recordOf(createProviderTestParts({ ...parts, records }))).toBeUndefined()
  })

  it('the release, freeze and archive records are written in that order, and a version is frozen only once', async () => {
    const records = new CrashingRecordStore()
    const parts = await published({ records })
    await open(parts)
    await open(parts, darwin)
    expect(records.written.filter((each) => each !== '')).toEqual([
      'release',
      'pin',
      'archives/linux_amd64',
      'archives/darwin_arm64',
    ])
  })
})

/** Counts unfinished blobs, and can simulate a full disk. */
class WatchedBlobStore extends MemoryBlobStore {
  full = false
  fullAtAppend = false
  incoming = 0

  override async create(): Promise<IncomingBlob> {
    if (this.full) throw new MirrorError('STORAGE_FULL', 'no space left', { operation: 'create' })
    const inner = await super.create()
    this.incoming += 1
    const end = (): void => {
      this.incoming -= 1
    }
    const isFull = (): boolean => this.fullAtAppend
    return {
      get size() {
        return inner.size
      },
      expect: (bytes) => inner.expect(bytes),
      append: async (bytes) => {
        if (isFull()) throw new MirrorError('STORAGE_FULL', 'no space left', { operation: 'append' })
        await inner.append(bytes)
      },
      restart: () => inner.restart(),
      follow: () => inner.follow(),
      digest: () => inner.digest(),
      commit: () => inner.commit(),
      async [Symbol.asyncDispose]() {
        end()
        await inner[Symbol.asyncDispose]()
      },
    }
  }
}

describe('resource cleanup', () => {
  it('a download closes its file and its origin response after a full disk or a wrong checksum', async () => {
    const blobs = new WatchedBlobStore()
    const parts = await published({ blobs })
    await parts.releases.get(widgetV1ReleaseId, createTestContext())
    blobs.full = true
    expect(await captureRejection(open(parts))).toMatchObject({ code: 'STORAGE_FULL' })
    expect([blobs.incoming, parts.upstream.openArchives, parts.upstream.count('archive')]).toEqual([0, 0, 0])
    blobs.full = false
    blobs.fullAtAppend = true
    expect(await captureRejection(open(parts))).toMatchObject({ code: 'STORAGE_FULL' })
    expect([blobs.incoming, parts.upstream.openArchives]).toEqual([0, 0])
    blobs.fullAtAppend = false
    parts.upstream.toChunks = () => [{ kind: 'bytes', bytes: Buffer.from('wrong') }]
    await captureRejection(open(parts))
    expect([blobs.incoming, parts.upstream.openArchives]).toEqual([0, 0])
    expect(parts.observed.filter((each) => each.startsWith('downloading')).length % 2).toBe(0)
  })
})

describe('an archive that is cached', () => {
  it('a cached archive is served even if the origin has replaced it and is down', async () => {
    const parts = await published()
    await open(parts)
    await parts.upstream.publish('1.0.0', { generation: 2 })
    parts.clock.advance(testFreshness.freshForMs)
    parts.upstream.beforeVersions = () => {
      throw originUnreachableError()
    }
    expect(await open(parts)).toEqual({ text: '1.0.0 linux_amd64 generation 1', outcome: 'hit' })
  })

  it('a cached archive is fetched again if its file was lost', async () => {
    const parts = await published()
    await open(parts)
    await parts.blobs.quarantine(parts.upstream.digest('1.0.0', 'linux_amd64'))
    expect(await open(parts)).toEqual({ text: '1.0.0 linux_amd64 generation 1', outcome: 'miss' })
    expect(parts.upstream.count('archive')).toBe(2)
  })

  it('a lost archive is rejected if the origin now serves different bytes', async () => {
    const parts = await published()
    await open(parts)
    await parts.blobs.quarantine(parts.upstream.digest('1.0.0', 'linux_amd64'))
    await parts.upstream.publish('1.0.0', { generation: 2 })
    expect(await captureRejection(open(parts))).toMatchObject({ code: 'CHECKSUM_MISMATCH' })
    expect(parts.observed).toContain('changed')
  })
})

describe('ProviderArchiveCache.describe', () => {
  it('describing an uncached archive starts its download in the background', async () => {
    const parts = await published()
    const gate = Promise.withResolvers<void>()
    parts.upstream.beforeArchive = () => gate.promise
    const digest = parts.upstream.digest('1.0.0', 'linux_amd64')
    expect(await describeArchive(parts)).toEqual({ value: { digest, size: undefined }, outcome: 'miss' })
    expect(await describeArchive(parts)).toEqual({ value: { digest, size: undefined }, outcome: 'coalesced' })
    const opening = open(parts)
    await flushEventLoop()
    gate.resolve()
    expect((await opening).outcome).toBe('coalesced')
    expect(parts.upstream.count('archive')).toBe(1)
  })

  it('describing a cached archive returns its digest and size without an origin request', async () => {
    const parts = await published()
    await open(parts)
    const requested = parts.upstream.requests.length
    const digest = parts.upstream.digest('1.0.0', 'linux_amd64')
    expect(await describeArchive(parts)).toMatchObject({ value: { digest, size: 30 }, outcome: 'hit' })
    expect(parts.upstream.requests.length).toBe(requested)
  })

  it('describing the archive of an unpublished platform fails with PLATFORM_NOT_FOUND', async () => {
    const parts = await published()
    const plan9 = { ...linux, platform: parsePlatform('plan9_amd64') }
    expect(await captureRejection(describeArchive(parts, plan9))).toMatchObject({ code: 'PLATFORM_NOT_FOUND' })
  })

  it('a failed background download causes no unhandled rejection', async () => {
    const parts = await published()
    parts.upstream.beforeArchive = () => {
      throw originUnreachableError()
    }
    await describeArchive(parts)
    await parts.archives.idle()
    await flushEventLoop()
  })
})

describe('eviction right after a download', () => {
  /** Deletes a blob just before it is opened, `vanish` times. */
  class VanishingBlobs extends MemoryBlobStore {
    vanish = 0

    override async open(digest: string): Promise<OpenBlobHandle | undefined> {
      const blob = await super.open(digest)
      if (blob === undefined || this.vanish === 0) return blob
      this.vanish -= 1
      await this.delete(digest)
      return undefined
    }
  }

  it('an archive that is evicted before it is opened is fetched again, a limited number of times', async () => {
    const blobs = new VanishingBlobs()
    const parts = await published({ blobs })
    blobs.vanish = 2
    const { value } = await parts.archives.open(linux, createTestContext())
    await value[Symbol.asyncDispose]()
    expect(parts.upstream.requests.filter((requested) => requested.startsWith('archive'))).toHaveLength(3)
    blobs.vanish = 100
    expect(await captureRejection(parts.archives.open(linux, createTestContext()))).toMatchObject({
      code: 'STORAGE_FAILED',
    })
  })
})

it('an archive is not downloaded twice if purge --forget runs during its download', async () => {
  const parts = await published()
  parts.upstream.beforeArchive = () =>
    createLockingWriter(parts.providerStore).deleteVersion(widgetV1ReleaseId, { forget: true })
  expect((await open(parts)).text).toBe('1.0.0 linux_amd64 generation 1')
  expect(parts.upstream.count('archive')).toBe(1)
})

it('an archive fetch fails and leaves no file if purge --forget interrupts both attempts', async () => {
  const parts: ProviderTestParts = await published({
    findUnsafeEntry: async () =>
      void (await createLockingWriter(parts.providerStore).deleteVersion(widgetV1ReleaseId, { forget: true })),
  })
  const remove = parts.blobs.delete.bind(parts.blobs)
  parts.blobs.delete = (digest) => flushEventLoop().then(() => remove(digest))
  expect(await captureRejection(open(parts))).toMatchObject({ code: 'UPSTREAM_INVALID' })
  expect(await parts.blobs.stat(parts.upstream.digest('1.0.0', 'linux_amd64'))).toBeUndefined()
})
