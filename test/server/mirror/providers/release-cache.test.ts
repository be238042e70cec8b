import { beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest'
import { MirrorError } from '../../../../src/base/errors.ts'
import { parsePlatform } from '../../../../src/terraform/protocol/platform.ts'
import { parseVersionOrThrow } from '../../../../src/terraform/protocol/versions/version.ts'
import { createOriginSigningKey, type OriginSigningKey } from '../../../fixtures/origin/origin-key.ts'
import { MemoryBlobStore } from '../../store/memory/memory-blob-store.ts'
import { createLockingWriter } from '../locked-writes.ts'
import {
  captureRejection,
  createProviderTestParts,
  createTestContext,
  flushEventLoop,
  type ProviderTestParts,
  testFreshness,
  widgetProviderAddress,
  widgetV1ReleaseId,
} from '../parts-fixture.ts'
import {
  DEFAULT_TEST_PLATFORMS,
  hangUntilAborted,
  originUnreachableError,
  SIGNING_KEY_CREATED_AT,
} from '../scripted-upstream.ts'

const linux = parsePlatform('linux_amd64')
const darwin = parsePlatform('darwin_arm64')
const ALL = `release ${DEFAULT_TEST_PLATFORMS.join(' ')}`

let key: OriginSigningKey
beforeAll(async () => {
  key = await createOriginSigningKey({ createdAt: SIGNING_KEY_CREATED_AT })
})

function get({ releases }: ProviderTestParts, deadlineMs?: number) {
  return releases.get(widgetV1ReleaseId, createTestContext(deadlineMs))
}

async function getPublished({ releases }: ProviderTestParts, platform = linux) {
  return (await releases.getPackage({ ...widgetV1ReleaseId, platform }, createTestContext())).value.published
}

/** Freezes the version, as caching its first archive does. */
async function freeze({ providerStore, clock }: ProviderTestParts): Promise<void> {
  const pinnedAt = new Date(clock.now()).toISOString()
  await createLockingWriter(providerStore).saveFreeze(widgetV1ReleaseId, { format: 1, generation: 1, pinnedAt })
}

/** Publishes a version, and requests it once. */
async function known(options: Parameters<typeof createProviderTestParts>[0] = {}): Promise<ProviderTestParts> {
  const parts = createProviderTestParts(options)
  await parts.upstream.publish('1.0.0')
  await get(parts)
  parts.upstream.requests.length = 0
  return parts
}

describe('a version that is requested for the first time', () => {
  it('a new release is fetched once for concurrent callers, and recorded with its checksums', async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('1.0.0')
    const results = await Promise.all([get(parts), get(parts)])
    expect(results.map(({ outcome }) => outcome)).toEqual(['miss', 'coalesced'])
    expect(parts.upstream.requests).toEqual(['versions', ALL])
    const { release } = await parts.providerStore.find(widgetV1ReleaseId)
    expect(Object.keys(release?.platforms ?? {})).toEqual([...DEFAULT_TEST_PLATFORMS])
    expect(release?.complete).toBe(true)
    const { authentication } = release?.platforms.linux_amd64 ?? {}
    const sums = authentication?.rule === 'unsigned-checksums' ? authentication.sums : ''
    expect((await parts.blobs.read(sums))?.toString()).toContain('widget_1.0.0_linux_amd64.zip')
    expect(parts.observed).toEqual(DEFAULT_TEST_PLATFORMS.map(() => 'judged unsigned-checksums'))
  })

  it('a release is cached until it expires, and is served stale in an outage after a restart', async () => {
    const parts = await known()
    expect(await get(parts)).toMatchObject({ outcome: 'hit' })
    parts.clock.advance(testFreshness.freshForMs - 1)
    expect(await get(parts)).toMatchObject({ outcome: 'hit' })
    expect(parts.upstream.requests).toEqual([])
    parts.clock.advance(1)
    expect(await get(parts)).toMatchObject({ outcome: 'miss' })
    parts.upstream.beforeRelease = () => {
      throw originUnreachableError()
    }
    expect(await get(createProviderTestParts({ ...parts }))).toMatchObject({ outcome: 'stale', value: { release: {} } })
  })

  it('a version that the origin lacks fails with VERSION_NOT_FOUND, and is not recorded', async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('2.0.0')
    expect(await captureRejection(get(parts))).toMatchObject({ code: 'VERSION_NOT_FOUND' })
    expect(await parts.records.children([])).toEqual([])
  })

  it('an uncached release fails during an outage, and is fetched by the next request', async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('1.0.0')
    parts.upstream.beforeRelease = () => {
      throw originUnreachableError()
    }
    expect(await captureRejection(get(parts))).toMatchObject({ code: 'UPSTREAM_UNREACHABLE' })
    parts.upstream.beforeRelease = () => undefined
    expect(await get(parts)).toMatchObject({ outcome: 'miss' })
  })

  it('a release fetch continues after its caller times out, and the next caller gets a hit', async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('1.0.0')
    const gate = Promise.withResolvers<void>()
    parts.upstream.beforeRelease = () => gate.promise
    expect(await captureRejection(get(parts, 20))).toMatchObject({ code: 'UPSTREAM_TIMEOUT' })
    gate.resolve()
    await parts.releases.idle()
    expect(await get(parts)).toMatchObject({ outcome: 'hit' })
    expect(parts.upstream.count('release')).toBe(1)
  })

  it('an unsigned release is rejected and not recorded if signatures are required', async () => {
    const parts = createProviderTestParts({ signatures: 'required' })
    await parts.upstream.publish('1.0.0')
    expect(await captureRejection(get(parts))).toMatchObject({ code: 'SIGNATURE_REQUIRED' })
    expect(await parts.records.children([])).toEqual([])
    expect(parts.observed).toContain('judged SIGNATURE_REQUIRED')
  })
})

describe('a frozen and complete release', () => {
  it('a frozen release is served immediately, and revalidated in the background using one platform', async () => {
    const parts = await known()
    await freeze(parts)
    parts.clock.advance(testFreshness.freshForMs)
    const gate = Promise.withResolvers<void>()
    parts.upstream.beforeRelease = () => gate.promise
    expect(await get(parts)).toMatchObject({ outcome: 'hit' })
    gate.resolve()
    await parts.releases.idle()
    expect(parts.upstream.requests).toEqual(['versions', 'release linux_amd64'])
    // Confirmed: it is fresh again.
    expect(await get(parts)).toMatchObject({ outcome: 'hit' })
    await parts.releases.idle()
    expect(parts.upstream.requests.length).toBe(2)
  })

  it('a frozen release gains a platform that is added to the version list', async () => {
    const parts = await known()
    await freeze(parts)
    parts.clock.advance(testFreshness.freshForMs)
    await parts.upstream.publish('1.0.0', { platforms: [...DEFAULT_TEST_PLATFORMS, 'windows_amd64'] })
    await get(parts)
    await parts.releases.idle()
    expect(parts.upstream.requests).toEqual(['versions', `${ALL} windows_amd64`])
    const { release } = await parts.providerStore.find(widgetV1ReleaseId)
    expect(release).toMatchObject({ generation: 1, complete: true, platforms: { windows_amd64: {} } })
    expect(parts.observed).not.toContain('changed')
  })

  it('a frozen release gains a platform that is added only to SHA256SUMS', async () => {
    const parts = await known()
    await freeze(parts)
    parts.clock.advance(testFreshness.freshForMs)
    await parts.upstream.publish('1.0.0', {
      platforms: [...DEFAULT_TEST_PLATFORMS, 'windows_amd64'],
      listed: DEFAULT_TEST_PLATFORMS,
    })
    await get(parts)
    await parts.releases.idle()
    expect(parts.upstream.requests).toEqual(['versions', 'release linux_amd64', ALL])
    const { release } = await parts.providerStore.find(widgetV1ReleaseId)
    expect(release?.platforms).toHaveProperty('windows_amd64')
  })

  it('a frozen release is kept if the origin republishes it, and each check reports both digests', async () => {
    const parts = await known()
    await freeze(parts)
    const cachedDigest = parts.upstream.digest('1.0.0', 'linux_amd64')
    await parts.upstream.publish('1.0.0', { generation: 2 })
    const offered = parts.upstream.digest('1.0.0', 'linux_amd64')
    for (const checks of [1, 2]) {
      parts.clock.advance(testFreshness.freshForMs)
      await get(parts)
      await parts.releases.idle()
      expect((await get(parts)).value.release.platforms.linux_amd64?.digest).toBe(cachedDigest)
      expect(parts.observed.filter((each) => each === 'changed').length).toBe(checks)
      const reports = parts.lines.filter(({ msg }) => msg === 'an origin changed a release')
      expect(reports.length).toBe(checks)
      expect(reports[0]).toMatchObject({
        adopted: false,
        err: { code: 'RELEASE_CHANGED', held: cachedDigest, offered },
      })
    }
    expect((await parts.providerStore.find(widgetV1ReleaseId)).release?.generation).toBe(1)
  })

  it('a frozen release is still served after it is withdrawn, and while the origin is down', async () => {
    const parts = await known()
    await freeze(parts)
    parts.upstream.withdraw('1.0.0')
    await parts.upstream.publish('2.0.0')
    parts.clock.advance(testFreshness.freshForMs)
    expect(await get(parts)).toMatchObject({ outcome: 'hit' })
    await parts.releases.idle()
    expect(await get(parts)).toMatchObject({ outcome: 'stale', reason: { code: 'VERSION_NOT_FOUND' } })
    parts.upstream.beforeVersions = () => {
      throw originUnreachableError()
    }
    parts.clock.advance(testFreshness.freshForMs)
    await get(parts)
    await parts.releases.idle()
    expect(await get(parts)).toMatchObject({ outcome: 'stale', reason: { code: 'UPSTREAM_UNREACHABLE' } })
  })

  it('refreshing a frozen release fetches the metadata of all platforms, to get new download URLs', async () => {
    const parts = await known()
    await freeze(parts)
    await parts.upstream.publish('1.0.0', { link: '?signature=new' })
    await parts.releases.refresh(widgetV1ReleaseId, createTestContext())
    expect(parts.upstream.requests).toEqual([ALL])
    expect((await getPublished(parts, darwin)).archiveUrl).toContain('?signature=new')
  })
})

describe('a release that is not frozen', () => {
  it('a republished release is accepted and reported if none of its archives was cached yet', async () => {
    const parts = await known()
    await parts.upstream.publish('1.0.0', { generation: 2 })
    parts.clock.advance(testFreshness.freshForMs)
    const { value } = await get(parts)
    expect(value.release).toMatchObject({
      generation: 2,
      platforms: { linux_amd64: { digest: parts.upstream.digest('1.0.0', 'linux_amd64') } },
    })
    expect((await parts.providerStore.find(widgetV1ReleaseId)).release?.generation).toBe(2)
    expect(parts.observed.filter((each) => each === 'changed').length).toBe(1)
    expect(parts.lines.find(({ msg }) => msg === 'an origin changed a release')).toMatchObject({ adopted: true })
  })

  it('an unfrozen release is served stale after the grace period if the origin hangs', async () => {
    const parts = await known()
    parts.clock.advance(testFreshness.freshForMs)
    const gate = Promise.withResolvers<void>()
    parts.upstream.beforeRelease = () => gate.promise
    expect(await get(parts)).toMatchObject({ outcome: 'stale', reason: { code: 'UPSTREAM_TIMEOUT' } })
    gate.resolve()
    await parts.releases.idle()
    expect(await get(parts)).toMatchObject({ outcome: 'hit' })
  })

  it('after a late check, releases get the long grace period again as soon as one check is timely', async () => {
    const parts = await known({ freshness: { freshForMs: 1_000 } })
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] })
    onTestFinished(() => void vi.useRealTimers())
    const getIfOriginTakes = async (ms: number) => {
      const gate = Promise.withResolvers<void>()
      parts.upstream.beforeRelease = () => gate.promise
      const result = get(parts, 600_000)
      await flushEventLoop()
      parts.clock.advance(ms)
      await vi.advanceTimersByTimeAsync(ms)
      gate.resolve()
      await parts.releases.idle()
      parts.clock.advance(11_000)
      return (await result).outcome
    }
    parts.clock.advance(11_000)
    const outcomes = [await getIfOriginTakes(6_000), await getIfOriginTakes(2_000), await getIfOriginTakes(2_000)]
    expect(outcomes).toEqual(['stale', 'stale', 'miss'])
  })

  it('after a failed check, a release is served stale without origin requests during the backoff', async () => {
    const parts = await known()
    parts.clock.advance(testFreshness.freshForMs)
    parts.upstream.beforeRelease = () => {
      throw originUnreachableError()
    }
    const stale = { outcome: 'stale', reason: { code: 'UPSTREAM_UNREACHABLE' } }
    expect(await get(parts)).toMatchObject({ ...stale, staleForMs: testFreshness.freshForMs })
    parts.clock.advance(testFreshness.backOffMs - 1)
    // The age counts from the last confirmation, not from the failure.
    expect(await get(parts)).toMatchObject({
      ...stale,
      staleForMs: testFreshness.freshForMs + testFreshness.backOffMs - 1,
    })
    expect(parts.upstream.count('release')).toBe(1)
    parts.clock.advance(1)
    expect(await get(parts)).toMatchObject(stale)
    expect(parts.upstream.count('release')).toBe(2)
  })

  it('a cached release expires when the clock is set back', async () => {
    const parts = await known()
    parts.clock.advance(-86_400_000)
    await get(parts)
    expect(parts.upstream.count('release')).toBe(1)
  })
})

describe('a release with a missing platform', () => {
  it('a platform that returns 404 is omitted from the release, and fetched again when the 404 expires', async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('1.0.0')
    parts.upstream.platformFaults.set('darwin_arm64', 'absent')
    const { value } = await get(parts)
    expect(Object.keys(value.release.platforms)).toEqual(['linux_amd64', 'linux_arm64'])
    expect(value.release.complete).toBe(false)
    expect(await captureRejection(getPublished(parts, darwin))).toMatchObject({
      code: 'PLATFORM_NOT_FOUND',
      fields: { upstreamStatus: 404 },
    })
    parts.upstream.platformFaults.clear()
    parts.clock.advance(testFreshness.notFoundForMs - 1)
    await get(parts)
    expect(parts.upstream.count('release')).toBe(1)
    parts.clock.advance(1)
    expect((await get(parts)).value.release).toMatchObject({ complete: true, platforms: { darwin_arm64: {} } })
  })

  it('an expired 404 for one platform is not served during a later outage', async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('1.0.0')
    parts.upstream.platformFaults.set('darwin_arm64', 'absent')
    await get(parts)
    parts.clock.advance(testFreshness.notFoundForMs)
    parts.upstream.beforeRelease = () => {
      throw originUnreachableError()
    }
    expect(await captureRejection(getPublished(parts, darwin))).toMatchObject({ code: 'UPSTREAM_UNREACHABLE' })
    expect((await getPublished(parts, linux)).digest).toBe(parts.upstream.digest('1.0.0', 'linux_amd64'))
  })

  it('expired 404s for all platforms are not served while the origin is down or slow', async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('1.0.0')
    for (const platform of DEFAULT_TEST_PLATFORMS) parts.upstream.platformFaults.set(platform, 'absent')
    expect((await get(parts)).value.release.platforms).toEqual({})
    parts.upstream.beforeRelease = () => {
      throw originUnreachableError()
    }
    expect(await get(parts)).toMatchObject({ outcome: 'hit' })
    parts.clock.advance(testFreshness.notFoundForMs)
    expect(await captureRejection(get(parts))).toMatchObject({ code: 'UPSTREAM_UNREACHABLE' })
    expect(await parts.records.children([])).toEqual([])
    // The empty release is not served while the origin is slow either.
    parts.upstream.platformFaults.clear()
    parts.upstream.beforeRelease = () => new Promise((resolve) => setTimeout(resolve, 3 * testFreshness.graceMs))
    expect((await get(parts)).value.release.complete).toBe(true)
  })

  it('a platform whose metadata request fails is inferred from SHA256SUMS, and fetched on demand', async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('1.0.0')
    parts.upstream.platformFaults.set('darwin_arm64', originUnreachableError())
    const { value } = await get(parts)
    const digest = parts.upstream.digest('1.0.0', 'darwin_arm64')
    expect(value.inferred.get('darwin_arm64')).toMatchObject({ digest })
    expect(value.fetchError).toBeUndefined()
    expect(await captureRejection(getPublished(parts, darwin))).toMatchObject({ code: 'UPSTREAM_UNREACHABLE' })
    expect(parts.upstream.count('release')).toBe(2)
    parts.upstream.platformFaults.clear()
    expect(await getPublished(parts, darwin)).toMatchObject({ digest })
  })

  it.each([
    ['names', DEFAULT_TEST_PLATFORMS],
    ['lacks', ['linux_amd64', 'darwin_arm64']],
  ])('fetching one platform neither erases nor extends the 404 of another that SHA256SUMS %s', async (_, platforms) => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('1.0.0', { platforms, listed: DEFAULT_TEST_PLATFORMS })
    parts.upstream.platformFaults.set('linux_arm64', 'absent')
    parts.upstream.platformFaults.set('darwin_arm64', originUnreachableError())
    await get(parts)
    parts.clock.advance(testFreshness.notFoundForMs - 1)
    parts.upstream.platformFaults.delete('darwin_arm64')
    await getPublished(parts, darwin)
    parts.upstream.beforeRelease = () => {
      throw originUnreachableError()
    }
    const { value } = await get(parts)
    expect(value.fetchError).toBeUndefined()
    expect([...value.inferred.keys()]).toEqual([])
    expect([...value.problems]).toMatchObject([['linux_arm64', { code: 'PLATFORM_NOT_FOUND' }]])
    parts.clock.advance(1)
    expect(await get(parts)).toMatchObject({ outcome: 'stale' })
  })

  it('without SHA256SUMS, a platform whose metadata request fails is retried on every request', async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('1.0.0', { sums: false })
    const down = originUnreachableError()
    parts.upstream.platformFaults.set('darwin_arm64', down)
    expect((await get(parts)).value.fetchError).toBe(down)
    expect((await get(parts)).value.fetchError).toBe(down)
    expect(parts.upstream.count('release')).toBe(2)
  })

  it("a request waits beyond the grace period if the cached release lacks a platform's digest", async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('1.0.0', { sums: false })
    parts.upstream.platformFaults.set('darwin_arm64', originUnreachableError())
    await get(parts)
    parts.upstream.platformFaults.clear()
    const { promise: gate, resolve } = Promise.withResolvers<void>()
    parts.upstream.beforeRelease = () => gate
    setTimeout(resolve, 3 * testFreshness.graceMs)
    expect((await get(parts)).value.fetchError).toBeUndefined()
  })

  it('a recorded platform stays in its release if its metadata later fails or returns 404', async () => {
    const parts = await known()
    parts.clock.advance(testFreshness.freshForMs)
    parts.upstream.platformFaults.set('darwin_arm64', originUnreachableError())
    parts.upstream.platformFaults.set('linux_arm64', 'absent')
    const { value } = await get(parts)
    expect(Object.keys(value.release.platforms)).toEqual([...DEFAULT_TEST_PLATFORMS])
    expect([value.inferred.size, value.problems.size, value.release.complete]).toEqual([0, 0, true])
  })

  it('a platform that was never published fails with PLATFORM_NOT_FOUND', async () => {
    const parts = await known()
    const plan9 = parsePlatform('plan9_amd64')
    expect(await captureRejection(getPublished(parts, plan9))).toMatchObject({ code: 'PLATFORM_NOT_FOUND' })
  })
})

describe('inconsistent metadata and checksums', () => {
  /** Serves the metadata of one generation with the checksums of another, `times` times. */
  function mix({ upstream }: ProviderTestParts, times: number): void {
    let left = times
    upstream.transformRelease = (claim) => {
      if (left-- <= 0) return claim
      const platforms = claim.platforms.map((each) =>
        each.kind === 'published' ? { ...each, shasum: upstream.digest('0.9.0', 'linux_amd64') } : each,
      )
      return { ...claim, platforms }
    }
  }

  it('metadata that contradicts SHA256SUMS is fetched again, and accepted once both agree', async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('0.9.0')
    await parts.upstream.publish('1.0.0')
    mix(parts, 2)
    expect((await get(parts)).value.release.complete).toBe(true)
    expect(parts.upstream.count('release')).toBe(3)
  })

  it('metadata that keeps contradicting SHA256SUMS is rejected after three attempts', async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('0.9.0')
    await parts.upstream.publish('1.0.0')
    mix(parts, 99)
    expect(await captureRejection(get(parts))).toMatchObject({ code: 'CHECKSUM_MISMATCH' })
    expect(parts.upstream.count('release')).toBe(3)
  })
})

describe('a provider that was signed once', () => {
  it('once a provider has a signed release, its unsigned versions are rejected, also after a restart', async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('1.0.0', { key })
    await get(parts)
    expect(await parts.providerStore.findTrust(widgetProviderAddress)).toMatchObject({
      version: '1.0.0',
      keyId: key.keyId,
    })
    await parts.upstream.publish('1.1.0')
    for (const each of [parts, createProviderTestParts({ ...parts })]) {
      const unsigned = each.releases.get(
        { address: widgetProviderAddress, version: parseVersionOrThrow('1.1.0') },
        createTestContext(),
      )
      parts.clock.advance(testFreshness.freshForMs)
      expect(await captureRejection(unsigned)).toMatchObject({
        code: 'SIGNATURE_REQUIRED',
        fields: { reason: expect.stringContaining('signed before') },
      })
    }
  })

  it('a signed release is still served as signed after the origin removes its signature', async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('1.0.0', { key })
    await get(parts)
    await parts.upstream.publish('1.0.0')
    parts.clock.advance(testFreshness.freshForMs)
    expect(await get(parts)).toMatchObject({
      outcome: 'stale',
      reason: { code: 'SIGNATURE_REQUIRED' },
      value: { release: { platforms: { linux_amd64: { authentication: { rule: 'signed-checksums' } } } } },
    })
  })

  it('the record that a provider is signed is written before its release, for crash safety', async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('1.0.0', { key })
    const order: string[] = []
    const put = parts.records.put.bind(parts.records)
    parts.records.put = async (recordKey, document) => {
      order.push(recordKey.at(-1) ?? '')
      await put(recordKey, document)
    }
    await get(parts)
    expect(order).toEqual(['trust', 'release'])
  })
})

/** A blob store on a disk that can be full. */
class FillingBlobStore extends MemoryBlobStore {
  full = false

  override async put(bytes: Uint8Array) {
    if (this.full) throw new MirrorError('STORAGE_FULL', 'no space left', { operation: 'write' })
    return super.put(bytes)
  }
}

describe('a full disk', () => {
  it('on a full disk, metadata is still served, but archives fail until there is space again', async () => {
    const blobs = new FillingBlobStore()
    const parts = createProviderTestParts({ blobs })
    await parts.upstream.publish('1.0.0')
    blobs.full = true
    expect((await get(parts)).value.release.complete).toBe(true)
    expect((await get(parts)).value.release.complete).toBe(true)
    expect((await parts.providerStore.find(widgetV1ReleaseId)).release).toBeUndefined()
    const digest = parts.upstream.digest('1.0.0', 'linux_amd64')
    const openArchive = () => parts.archives.open({ ...widgetV1ReleaseId, platform: linux }, createTestContext())
    expect(await captureRejection(openArchive())).toMatchObject({ code: 'STORAGE_FULL' })
    blobs.full = false
    await get(parts)
    expect((await openArchive()).value.digest).toBe(digest)
    expect((await parts.providerStore.find(widgetV1ReleaseId)).release?.complete).toBe(true)
  })

  it('a new platform that cannot be recorded fails with STORAGE_FULL, not as a changed release', async () => {
    const blobs = new FillingBlobStore()
    const parts = createProviderTestParts({ blobs })
    await parts.upstream.publish('1.0.0', { platforms: ['linux_amd64'] })
    await get(parts)
    await parts.upstream.publish('1.0.0')
    blobs.full = true
    parts.clock.advance(testFreshness.freshForMs)
    const opening = parts.archives.open({ ...widgetV1ReleaseId, platform: darwin }, createTestContext())
    expect(await captureRejection(opening)).toMatchObject({ code: 'STORAGE_FULL' })
  })
})

describe('a sealed mirror', () => {
  it('a sealed mirror serves cached releases, and never contacts the origin', async () => {
    const before = await known()
    const sealed = createProviderTestParts({ ...before, upstreamFor: () => undefined })
    before.clock.advance(365 * 86_400_000)
    expect(await get(sealed)).toMatchObject({ outcome: 'hit' })
    const other = sealed.releases.get(
      { address: widgetProviderAddress, version: parseVersionOrThrow('9.9.9') },
      createTestContext(),
    )
    expect(await captureRejection(other)).toMatchObject({ code: 'NOT_CACHED' })
    expect(before.upstream.requests).toEqual([])
  })
})

it('a running release fetch is aborted at shutdown', async () => {
  const parts = createProviderTestParts()
  await parts.upstream.publish('1.0.0')
  parts.upstream.beforeRelease = (_, signal) => hangUntilAborted(signal)
  const waiting = captureRejection(get(parts))
  while (parts.upstream.count('release') === 0) await new Promise((resolve) => setImmediate(resolve))
  parts.shutdown.abort(new MirrorError('SHUTTING_DOWN', 'stopping', {}))
  await parts.releases.idle()
  await waiting
})

describe('a release with many platforms', () => {
  const many = ['darwin_amd64', 'darwin_arm64', 'linux_386', 'linux_amd64', 'linux_arm64', 'windows_amd64']
  const windows = parsePlatform('windows_amd64')

  it("a release with many platforms is served from one platform's metadata, and completed later", async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('1.0.0', { platforms: many })
    const gate = Promise.withResolvers<void>()
    parts.upstream.beforeRelease = ({ platforms }) => (platforms.length > 1 ? gate.promise : undefined)
    const { value } = await get(parts)
    expect(Object.keys(value.release.platforms)).toEqual(['linux_amd64'])
    const others = many.filter((name) => name !== 'linux_amd64')
    expect([...value.inferred].map(([name, { digest }]) => [name, digest])).toEqual(
      others.map((name) => [name, parts.upstream.digest('1.0.0', name)]),
    )
    expect([value.problems.size, value.fetchError]).toEqual([0, undefined])
    gate.resolve()
    await parts.releases.idle()
    expect(parts.upstream.requests).toEqual(['versions', 'release linux_amd64', `release ${many.join(' ')}`])
    const known = (await get(parts)).value
    expect([Object.keys(known.release.platforms).sort(), known.release.complete]).toEqual([many, true])
    expect(parts.lines.filter(({ level }) => level === 'warn')).toEqual([])
  })

  it('requesting another platform of a partly fetched release costs one metadata request', async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('1.0.0', { platforms: many })
    parts.upstream.beforeRelease = ({ platforms }, signal) =>
      platforms.length > 1 ? hangUntilAborted(signal) : undefined
    await get(parts)
    const digest = parts.upstream.digest('1.0.0', 'windows_amd64')
    expect(await getPublished(parts, windows)).toMatchObject({ digest })
    expect(parts.upstream.requests).toEqual(['versions', 'release linux_amd64', 'release windows_amd64'])
    parts.shutdown.abort()
  })

  it('a request for another platform joins the running background fetch of metadata', async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('1.0.0', { platforms: many })
    const gate = Promise.withResolvers<void>()
    parts.upstream.beforeRelease = ({ platforms }) => (platforms.length > 1 ? gate.promise : undefined)
    await get(parts)
    await expect.poll(() => parts.upstream.count('release')).toBe(2)
    const published = getPublished(parts, windows)
    gate.resolve()
    expect(await published).toMatchObject({ digest: parts.upstream.digest('1.0.0', 'windows_amd64') })
    expect(parts.upstream.count('release')).toBe(2)
  })

  it('a release is fetched through another platform if the first metadata request hangs', async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('1.0.0', { platforms: many })
    parts.upstream.beforeRelease = ({ platforms }, signal) =>
      platforms.some(({ os, arch }) => os === 'linux' && arch === 'amd64') ? hangUntilAborted(signal) : undefined
    const { value } = await get(parts)
    expect(Object.keys(value.release.platforms)).toEqual(['darwin_amd64'])
    expect(value.inferred.size).toBe(5)
    parts.shutdown.abort()
  })

  it('the metadata of all platforms is fetched if SHA256SUMS omits a listed platform', async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('1.0.0', { platforms: many, listed: [...many, 'plan9_amd64'] })
    const { value } = await get(parts)
    expect(Object.keys(value.release.platforms).sort()).toEqual(many)
    expect(value.problems.get('plan9_amd64')).toMatchObject({ code: 'PLATFORM_NOT_FOUND' })
  })
})
