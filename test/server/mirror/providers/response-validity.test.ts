import { describe, expect, it } from 'vitest'
import { MirrorError } from '../../../../src/base/errors.ts'
import { ItemCacheValidityEpochTracker } from '../../../../src/server/mirror/epochs.ts'
import type { ValueWithCacheOutcome } from '../../../../src/server/mirror/request-context.ts'
import { parsePackageHash } from '../../../../src/terraform/protocol/package-hash.ts'
import { parsePlatform } from '../../../../src/terraform/protocol/platform.ts'
import { formatProviderAddress } from '../../../../src/terraform/protocol/provider-address.ts'
import { parseVersionOrThrow } from '../../../../src/terraform/protocol/versions/version.ts'
import { createLockingWriter } from '../locked-writes.ts'
import {
  captureRejection,
  createFakeHasher,
  createProviderTestParts,
  createTestContext,
  flushEventLoop,
  gadgetProviderAddress,
  type ProviderTestParts,
  testFreshness,
  unrestrictedView,
  VERSION_1_0_0,
  widgetProviderAddress,
  widgetV1ReleaseId,
} from '../parts-fixture.ts'
import { originUnreachableError } from '../scripted-upstream.ts'

const YEAR = 365 * 86_400_000

const requests = {
  'index.json': ({ providers }: ProviderTestParts): Promise<ValueWithCacheOutcome<unknown>> =>
    providers.listVersions(unrestrictedView, widgetProviderAddress, createTestContext()),
  'VERSION.json': ({ providers }: ProviderTestParts): Promise<ValueWithCacheOutcome<unknown>> =>
    providers.listPackages(unrestrictedView, widgetV1ReleaseId, createTestContext()),
  versions: ({ providers }: ProviderTestParts): Promise<ValueWithCacheOutcome<unknown>> =>
    providers.describeVersions(unrestrictedView, widgetProviderAddress, createTestContext()),
}
type Route = keyof typeof requests

async function download(
  { providers }: ProviderTestParts,
  version = VERSION_1_0_0,
  platform = 'linux_amd64',
): Promise<void> {
  const id = { address: widgetProviderAddress, version, platform: parsePlatform(platform) }
  const { value } = await providers.openArchive(unrestrictedView, id, createTestContext())
  await value[Symbol.asyncDispose]()
}

/** Publishes version 1.0.0, and requests each route once. */
async function withCachedMetadata(
  options: Parameters<typeof createProviderTestParts>[0] = {},
): Promise<ProviderTestParts> {
  const parts = createProviderTestParts(options)
  await parts.upstream.publish('1.0.0')
  for (const request of Object.values(requests)) await request(parts)
  return parts
}

/** The same, with one cached archive whose hashes are known. */
async function withCachedArchive(
  options: Parameters<typeof createProviderTestParts>[0] = {},
): Promise<ProviderTestParts> {
  const parts = await withCachedMetadata(options)
  await download(parts)
  const { digest } = (await parts.providerStore.find(widgetV1ReleaseId)).archives.get('linux_amd64') ?? {}
  if (digest === undefined) throw new Error('nothing is held')
  if (options?.hasher === undefined) await expect.poll(() => parts.hashes.find(digest)).toBeDefined()
  for (const request of Object.values(requests)) await request(parts)
  return parts
}

/** Returns a result that must have `isCurrent`. */
async function getCacheable(
  parts: ProviderTestParts,
  route: Route,
): Promise<ValueWithCacheOutcome<unknown> & { isCurrent: () => boolean }> {
  const { isCurrent, ...result } = await requests[route](parts)
  if (isCurrent === undefined) throw new Error(`the ${result.outcome} says nothing of how long it holds`)
  return { ...result, isCurrent }
}

const lists: Route[] = ['index.json', 'versions']

describe.each<Route>([...lists, 'VERSION.json'])('a cached %s response', (route) => {
  it('a cached response stays valid until exactly the end of the freshness period', async () => {
    const parts = await withCachedMetadata()
    const cached = await getCacheable(parts, route)
    parts.upstream.requests.length = 0
    parts.clock.advance(testFreshness.freshForMs - 1)
    expect(cached.isCurrent()).toBe(true)
    expect(await requests[route](parts)).toMatchObject({ value: cached.value, outcome: 'hit' })
    expect(parts.upstream.requests).toEqual([])
    parts.clock.advance(1)
    expect(cached.isCurrent()).toBe(false)
  })

  it('a cached response is invalidated when the clock is set back', async () => {
    const parts = await withCachedMetadata()
    const cached = await getCacheable(parts, route)
    parts.clock.advance(-1)
    expect(cached.isCurrent()).toBe(false)
  })

  it('miss, coalesced and stale responses are never cacheable', async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('1.0.0')
    const first = await Promise.all([requests[route](parts), requests[route](parts)])
    parts.clock.advance(testFreshness.freshForMs)
    const down = (): never => {
      throw originUnreachableError()
    }
    parts.upstream.beforeVersions = down
    parts.upstream.beforeRelease = down
    const stale = [await requests[route](parts), await requests[route](parts)]
    expect([...first, ...stale].map(({ outcome }) => outcome)).toEqual(['miss', 'coalesced', 'stale', 'stale'])
    expect([...first, ...stale].filter(({ isCurrent }) => isCurrent !== undefined)).toEqual([])
  })

  it('a cached response is invalidated when an archive of its provider is downloaded', async () => {
    const parts = await withCachedMetadata()
    const cached = await getCacheable(parts, route)
    await download(parts)
    expect(cached.isCurrent()).toBe(false)
  })

  it('a cached response stays valid when another provider is fetched', async () => {
    const parts = await withCachedMetadata()
    const cached = await getCacheable(parts, route)
    await parts.providers.listVersions(unrestrictedView, gadgetProviderAddress, createTestContext())
    expect(cached.isCurrent()).toBe(true)
  })

  it('a cached response does not expire on a sealed mirror', async () => {
    const parts = createProviderTestParts({ ...(await withCachedArchive()), upstreamFor: () => undefined })
    const cached = await getCacheable(parts, route)
    parts.clock.advance(YEAR)
    expect(cached.isCurrent()).toBe(true)
    expect((await requests[route](parts)).value).toEqual(cached.value)
  })

  it("writing a provider's record invalidates its responses, even those that are still being built", async () => {
    const parts = await withCachedArchive()
    const cached = await getCacheable(parts, route)
    const { release } = await parts.providerStore.find(widgetV1ReleaseId)
    if (release === undefined) throw new Error('nothing is held')
    const pending = getCacheable(parts, route)
    await createLockingWriter(parts.providerStore).saveRelease(widgetV1ReleaseId, release)
    expect(cached.isCurrent()).toBe(false)
    expect((await pending).isCurrent()).toBe(false)
  })
})

describe('caching of VERSION.json', () => {
  it('VERSION.json is not cacheable until the h1 hash of a cached archive is computed', async () => {
    const computed = Promise.withResolvers<void>()
    const h1 = parsePackageHash(`h1:${'T'.repeat(43)}=`)
    if (h1 === undefined) throw new Error('not a hash')
    const hasher = { ...createFakeHasher(), hash: () => computed.promise.then(() => ({ hashes: [h1] })) }
    const parts = await withCachedArchive({ hasher })
    const request = () => requests['VERSION.json'](parts)
    expect((await request()).isCurrent).toBeUndefined()
    computed.resolve()
    await expect.poll(async () => (await request()).isCurrent?.()).toBe(true)
    expect(JSON.stringify((await request()).value)).toContain(h1)
  })

  it('a VERSION.json with a missing platform is cached only as long as a 404', async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('1.0.0')
    parts.upstream.platformFaults.set('darwin_arm64', 'absent')
    await requests['VERSION.json'](parts)
    const cached = await getCacheable(parts, 'VERSION.json')
    parts.clock.advance(testFreshness.notFoundForMs)
    expect(cached.isCurrent()).toBe(false)
  })

  it('VERSION.json is not cacheable while its release record cannot be written', async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('1.0.0')
    const put = parts.records.put.bind(parts.records)
    parts.records.put = () => Promise.reject(new MirrorError('STORAGE_FULL', 'full', { operation: 'write' }))
    expect((await requests['VERSION.json'](parts)).isCurrent).toBeUndefined()
    expect((await requests['VERSION.json'](parts)).isCurrent).toBeUndefined()
    parts.records.put = put
    await requests['VERSION.json'](parts)
    expect((await requests['VERSION.json'](parts)).isCurrent?.()).toBe(true)
  })

  it('VERSION.json is not cacheable during revalidation, and is unchanged after a rejected republish', async () => {
    const parts = await withCachedArchive()
    const cached = await getCacheable(parts, 'VERSION.json')
    parts.clock.advance(testFreshness.freshForMs)
    await parts.upstream.publish('1.0.0', { generation: 2 })
    expect((await requests['VERSION.json'](parts)).isCurrent).toBeUndefined()
    await parts.releases.idle()
    expect(parts.observed).toContain('changed')
    expect(cached.isCurrent()).toBe(false)
    expect((await getCacheable(parts, 'VERSION.json')).value).toEqual(cached.value)
  })

  it('a cached VERSION.json is invalidated when a platform from SHA256SUMS turns out to be missing', async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('1.0.0')
    parts.upstream.platformFaults.set('darwin_arm64', originUnreachableError())
    await requests['VERSION.json'](parts)
    const cached = await getCacheable(parts, 'VERSION.json')
    parts.upstream.platformFaults.set('darwin_arm64', 'absent')
    await parts.releases.refresh(widgetV1ReleaseId, createTestContext())
    expect(cached.isCurrent()).toBe(false)
    expect((await requests['VERSION.json'](parts)).value).not.toEqual(cached.value)
  })

  it('a cached VERSION.json is invalidated when the release gains a platform', async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('1.0.0', { platforms: ['linux_amd64'] })
    await requests['VERSION.json'](parts)
    const cached = await getCacheable(parts, 'VERSION.json')
    await parts.upstream.publish('1.0.0', { platforms: ['linux_amd64', 'linux_arm64'] })
    parts.clock.advance(testFreshness.freshForMs - 1)
    await parts.releases.refresh(widgetV1ReleaseId, createTestContext())
    expect(cached.isCurrent()).toBe(false)
  })
})

describe('caching of download metadata', () => {
  const id = { ...widgetV1ReleaseId, platform: parsePlatform('linux_amd64') }
  const request = ({ providers }: ProviderTestParts) => providers.getDownload(unrestrictedView, id, createTestContext())

  it('download metadata is not repeated past the freshness period of its release', async () => {
    const parts = await withCachedMetadata()
    parts.clock.advance(testFreshness.freshForMs - 1)
    const { isCurrent } = await request(parts)
    expect(isCurrent?.()).toBe(true)
    parts.clock.advance(1)
    expect(isCurrent?.()).toBe(false)
  })

  it('a packages field is not repeated while the h1 hash that may contradict it is being computed', async () => {
    const computed = Promise.withResolvers<void>()
    const h1 = parsePackageHash(`h1:${'T'.repeat(43)}=`)
    if (h1 === undefined) throw new Error('not a hash')
    const hasher = { ...createFakeHasher(), hash: () => computed.promise.then(() => ({ hashes: [h1] })) }
    const parts = createProviderTestParts({ hasher })
    await parts.upstream.publish('1.0.0', { platforms: ['linux_amd64'], bytes: () => Buffer.alloc(8) })
    const hashes = [`zh:${parts.upstream.digest('1.0.0', 'linux_amd64')}`, `h1:${'A'.repeat(43)}=`]
    const packages = { linux_amd64: { hashes, package_size: 8 } }
    parts.upstream.transformRelease = ({ platforms, checksums }) => ({
      checksums,
      platforms: platforms.map((each) =>
        each.kind === 'published' ? { ...each, document: { ...each.document, packages } } : each,
      ),
    })
    await download(parts)
    const early = await request(parts)
    expect([early.value.packages, early.isCurrent]).toEqual([packages, undefined])
    computed.resolve()
    await expect.poll(async () => (await request(parts)).isCurrent?.()).toBe(true)
    expect((await request(parts)).value.packages).toBeUndefined()
  })
})

it.each(lists)('the %s response is invalidated when a request for a new version refreshes the list', async (route) => {
  const parts = await withCachedMetadata()
  const cached = await getCacheable(parts, route)
  await parts.upstream.publish('1.1.0')
  parts.clock.advance(1)
  await parts.providerLists.getVersion(
    { address: widgetProviderAddress, version: parseVersionOrThrow('1.1.0') },
    createTestContext(),
  )
  expect(cached.isCurrent()).toBe(false)
  expect(JSON.stringify((await requests[route](parts)).value)).toMatch(/1\.0\.0.*1\.1\.0/)
})

it.each(lists)('the %s response is invalidated when the origin reports that the provider is gone', async (route) => {
  const parts = await withCachedArchive()
  const cached = await getCacheable(parts, route)
  parts.upstream.withdraw('1.0.0')
  parts.clock.advance(1)
  await captureRejection(
    parts.providers.listPackages(
      unrestrictedView,
      { address: widgetProviderAddress, version: parseVersionOrThrow('9.9.9') },
      createTestContext(),
    ),
  )
  expect(cached.isCurrent()).toBe(false)
})

describe('cache epochs', () => {
  it('a cache epoch that starts during a write is invalidated when the write completes', async () => {
    const parts = await withCachedArchive()
    const archive = (await parts.providerStore.find(widgetV1ReleaseId)).archives.get('linux_amd64')
    if (archive === undefined) throw new Error('nothing is held')
    const { providerStore, records } = createProviderTestParts(parts)
    const children = records.children.bind(records)
    const gate = Promise.withResolvers<void>()
    records.children = async (prefix) => {
      if (prefix.at(-1) === 'versions') await gate.promise
      return children(prefix)
    }
    void providerStore.installableVersions(widgetProviderAddress)
    const saving = createLockingWriter(providerStore).saveArchive(
      { ...widgetV1ReleaseId, platform: parsePlatform('linux_amd64') },
      archive,
    )
    await flushEventLoop()
    // The record is written, but the list of what can be installed is still to be changed.
    const last = providerStore.epochs.of(formatProviderAddress(widgetProviderAddress))
    gate.resolve()
    await saving
    expect(last.isCurrent).toBe(false)
  })

  it('a cache epoch is invalidated when it is evicted from memory', () => {
    const epochs = new ItemCacheValidityEpochTracker()
    const first = epochs.of(formatProviderAddress(widgetProviderAddress))
    for (let each = 0; each < 5_000; each++) epochs.of(`registry.example.test/acme/p${each}`)
    expect(first.isCurrent).toBe(false)
    expect(epochs.of(formatProviderAddress(widgetProviderAddress)).isCurrent).toBe(true)
  })
})
