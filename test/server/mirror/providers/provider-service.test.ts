import { describe, expect, it } from 'vitest'
import { type PackageHash, parsePackageHash, toZhHash } from '../../../../src/terraform/protocol/package-hash.ts'
import { formatPlatform, parsePlatform } from '../../../../src/terraform/protocol/platform.ts'
import {
  captureRejection,
  createFakeHasher,
  createProviderTestParts,
  createTestContext,
  flushEventLoop,
  type ProviderTestParts,
  testFreshness,
  unrestrictedView,
  VERSION_1_0_0,
  widgetProviderAddress,
  widgetV1ReleaseId,
} from '../parts-fixture.ts'
import { DEFAULT_TEST_PLATFORMS, hangUntilAborted, originUnreachableError } from '../scripted-upstream.ts'

function h1(letter: string): PackageHash {
  const hash = parsePackageHash(`h1:${letter.repeat(43)}=`)
  if (hash === undefined) throw new Error('not a hash')
  return hash
}

async function listed({ providers }: ProviderTestParts): Promise<Record<string, readonly PackageHash[]>> {
  const { value } = await providers.listPackages(unrestrictedView, widgetV1ReleaseId, createTestContext())
  return Object.fromEntries(value.map(({ platform, hashes }) => [formatPlatform(platform), hashes]))
}

async function download({ providers }: ProviderTestParts, platform = 'linux_amd64'): Promise<void> {
  const id = { address: widgetProviderAddress, version: VERSION_1_0_0, platform: parsePlatform(platform) }
  const { value } = await providers.openArchive(unrestrictedView, id, createTestContext())
  await value[Symbol.asyncDispose]()
}

describe('ProviderService.listPackages', () => {
  it('lists every platform with its zh hash, without downloading any archive', async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('1.0.0')
    expect(await listed(parts)).toEqual(
      Object.fromEntries(
        DEFAULT_TEST_PLATFORMS.map((name) => [name, [toZhHash(parts.upstream.digest('1.0.0', name))]]),
      ),
    )
    expect(parts.upstream.count('archive')).toBe(0)
  })

  it("lists the origin's h1 hash until the archive is cached, and then the computed hash", async () => {
    const hasher = { ...createFakeHasher(), hash: async () => ({ hashes: [h1('T')] }) }
    const parts = createProviderTestParts({ hasher })
    await parts.upstream.publish('1.0.0', { statedHashes: [h1('S')] })
    const zh = toZhHash(parts.upstream.digest('1.0.0', 'linux_amd64'))
    expect((await listed(parts)).linux_amd64).toEqual([zh, h1('S')])
    await download(parts)
    await expect.poll(async () => (await listed(parts)).linux_amd64).toEqual([zh, h1('T')])
    expect((await listed(parts)).darwin_arm64?.[1]).toBe(h1('S'))
    expect(parts.lines.some(({ msg }) => String(msg).includes('incorrect h1'))).toBe(true)
  })

  it('computes the missing h1 hash of a cached archive when its version is requested', async () => {
    const before = createProviderTestParts()
    await before.upstream.publish('1.0.0')
    await download(before)
    await flushEventLoop()
    await before.records.delete(['hashes', before.upstream.digest('1.0.0', 'linux_amd64')])
    const hasher = { ...createFakeHasher(), hash: async () => ({ hashes: [h1('T')] }) }
    const parts = createProviderTestParts({ ...before, hasher })
    await expect.poll(async () => (await listed(parts)).linux_amd64?.[1]).toBe(h1('T'))
  })

  it('lists a platform from SHA256SUMS if its metadata request fails', async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('1.0.0')
    parts.upstream.platformFaults.set('darwin_arm64', originUnreachableError())
    const digest = parts.upstream.digest('1.0.0', 'darwin_arm64')
    expect((await listed(parts)).darwin_arm64).toEqual([toZhHash(digest)])
  })

  it('reports an outage instead of omitting a platform whose digest is unknown', async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('1.0.0', { sums: false })
    parts.upstream.platformFaults.set('darwin_arm64', originUnreachableError())
    expect(await captureRejection(listed(parts))).toMatchObject({ code: 'UPSTREAM_UNREACHABLE' })
  })

  it('lists only cached platforms on a sealed mirror', async () => {
    const before = createProviderTestParts()
    await before.upstream.publish('1.0.0')
    await download(before, 'darwin_arm64')
    const sealed = createProviderTestParts({ ...before, upstreamFor: () => undefined })
    expect(Object.keys(await listed(sealed))).toEqual(['darwin_arm64'])
  })
})

it('provider requests for a disallowed origin are denied without contacting it, even if cached', async () => {
  const parts = createProviderTestParts()
  await parts.upstream.publish('1.0.0')
  await download(parts)
  parts.upstream.requests.length = 0
  const { providers } = parts
  const nothing = { id: 'nothing', allowsOrigin: () => false }
  const id = { ...widgetV1ReleaseId, platform: parsePlatform('linux_amd64') }
  const requests: Record<string, () => Promise<unknown>> = {
    listVersions: () => providers.listVersions(nothing, widgetProviderAddress, createTestContext()),
    describeVersions: () => providers.describeVersions(nothing, widgetProviderAddress, createTestContext()),
    listPackages: () => providers.listPackages(nothing, widgetV1ReleaseId, createTestContext()),
    getDownload: () => providers.getDownload(nothing, id, createTestContext()),
    readChecksums: () =>
      providers.readChecksums(nothing, id, parts.upstream.digest('1.0.0', 'linux_amd64'), createTestContext()),
    openArchive: () => providers.openArchive(nothing, id, createTestContext()),
    followArchive: () => providers.followArchive(nothing, id, createTestContext(), { sized: false }),
    describeArchive: () => providers.describeArchive(nothing, id, createTestContext()),
    getArchive: () => providers.getArchive(nothing, id, { context: createTestContext() }),
    findArchive: () => providers.findArchive(nothing, id),
    getArchiveDigest: () => providers.getArchiveDigest(nothing, id, createTestContext()),
  }
  for (const [name, request] of Object.entries(requests)) {
    expect(await captureRejection(request()), name).toMatchObject({ code: 'ORIGIN_NOT_ALLOWED' })
  }
  expect(parts.upstream.requests).toEqual([])
})

it('only archives that are actually served count as used', async () => {
  const parts = createProviderTestParts()
  await parts.upstream.publish('1.0.0')
  await listed(parts)
  const linux = { address: widgetProviderAddress, version: VERSION_1_0_0, platform: parsePlatform('linux_amd64') }
  await parts.providers.describeArchive(unrestrictedView, linux, createTestContext())
  expect(parts.used).toEqual([])
  await download(parts)
  const { value } = await parts.providers.followArchive(unrestrictedView, linux, createTestContext(), { sized: true })
  await value[Symbol.asyncDispose]()
  const nowhere = { ...linux, platform: parsePlatform('plan9_mips') }
  await captureRejection(parts.providers.openArchive(unrestrictedView, nowhere, createTestContext()))
  expect(new Set(parts.used)).toEqual(new Set(['registry.example.test/acme/widget 1.0.0 linux_amd64']))
  expect(parts.used).toHaveLength(2)
})

it.each([
  [
    'version list fetch',
    async (parts: ProviderTestParts) => {
      parts.upstream.beforeVersions = hangUntilAborted
      await parts.providers.listVersions(unrestrictedView, widgetProviderAddress, createTestContext())
    },
  ],
  [
    'release check',
    async (parts: ProviderTestParts) => {
      parts.upstream.beforeRelease = (_, signal) => hangUntilAborted(signal)
      await listed(parts)
    },
  ],
])('close() waits for a running %s until shutdown aborts it', async (_, request) => {
  const parts = createProviderTestParts()
  await parts.upstream.publish('1.0.0')
  await parts.providers.listVersions(unrestrictedView, widgetProviderAddress, createTestContext())
  await download(parts)
  // After many lifetimes, a request would wait seconds for the origin before it gets the stale response.
  parts.clock.advance(testFreshness.freshForMs + 1)
  await request(parts)
  let closed = false
  const closing = parts.providers.close().then(() => {
    closed = true
  })
  await flushEventLoop()
  expect(closed).toBe(false)
  parts.shutdown.abort()
  await closing
})
