import { describe, expect, it } from 'vitest'
import { parsePlatform } from '../../../../src/terraform/protocol/platform.ts'
import { parseVersionOrThrow } from '../../../../src/terraform/protocol/versions/version.ts'
import {
  captureRejection,
  createProviderTestParts,
  createTestContext,
  type ProviderTestParts,
  testFreshness,
  VERSION_1_0_0,
  widgetProviderAddress,
} from '../parts-fixture.ts'
import { DEFAULT_TEST_PLATFORMS, originUnreachableError, providerNotFoundError } from '../scripted-upstream.ts'

const linux = parsePlatform('linux_amd64')

function list({ providerLists }: ProviderTestParts) {
  return providerLists.list(widgetProviderAddress, createTestContext())
}

function find({ providerLists }: ProviderTestParts, version = '1.0.0') {
  return providerLists.getVersion(
    { address: widgetProviderAddress, version: parseVersionOrThrow(version) },
    createTestContext(),
  )
}

/** Caches one archive of 1.0.0. */
async function withCachedArchive(
  options: Parameters<typeof createProviderTestParts>[0] = {},
): Promise<ProviderTestParts> {
  const parts = createProviderTestParts(options)
  await parts.upstream.publish('1.0.0')
  const { value } = await parts.archives.open(
    { address: widgetProviderAddress, version: VERSION_1_0_0, platform: linux },
    createTestContext(),
  )
  await value[Symbol.asyncDispose]()
  parts.upstream.requests.length = 0
  return parts
}

describe('ProviderVersionLister.describe', () => {
  function describeAll({ providerLists }: ProviderTestParts) {
    return providerLists.describe(widgetProviderAddress, createTestContext())
  }

  it("a version's protocols and platforms come from its record if the origin is down or sealed", async () => {
    const parts = await withCachedArchive()
    parts.upstream.beforeVersions = () => {
      throw originUnreachableError()
    }
    parts.clock.advance(testFreshness.freshForMs)
    const duringOutage = createProviderTestParts({ ...parts })
    const platforms = DEFAULT_TEST_PLATFORMS.map(parsePlatform)
    const cached = { version: '1.0.0', protocols: ['5.0'], platforms }
    expect(await describeAll(duringOutage)).toMatchObject({
      value: { versions: [cached], warnings: [] },
      outcome: 'stale',
    })
    const sealed = createProviderTestParts({ ...parts, upstreamFor: () => undefined })
    expect((await describeAll(sealed)).value.versions).toEqual([{ ...cached, platforms: [linux] }])

    await parts.records.delete(['providers', 'registry.example.test', 'acme', 'widget', 'versions', '1.0.0', 'release'])
    const lost = createProviderTestParts({ ...parts, upstreamFor: () => undefined })
    expect(await captureRejection(describeAll(lost))).toMatchObject({ code: 'NOT_CACHED' })
    expect(await captureRejection(describeAll(createProviderTestParts({ ...parts })))).toMatchObject({
      code: 'UPSTREAM_UNREACHABLE',
    })
  })
})

describe('ProviderVersionLister.list', () => {
  it("lists the origin's versions in ascending order, and caches the list", async () => {
    const parts = createProviderTestParts()
    for (const version of ['1.10.0', '1.9.0', '1.10.0-beta.1']) await parts.upstream.publish(version)
    expect(await list(parts)).toEqual({ value: ['1.9.0', '1.10.0-beta.1', '1.10.0'], outcome: 'miss' })
    expect(await list(parts)).toMatchObject({ outcome: 'hit' })
    expect(parts.upstream.count('versions')).toBe(1)
  })

  it('lists cached versions that the origin has withdrawn', async () => {
    const parts = await withCachedArchive()
    parts.upstream.withdraw('1.0.0')
    await parts.upstream.publish('2.0.0')
    parts.clock.advance(testFreshness.freshForMs)
    expect(await list(parts)).toEqual({ value: ['1.0.0', '2.0.0'], outcome: 'miss' })
  })

  it('lists the cached versions as stale if the origin is down or has removed the provider', async () => {
    const parts = await withCachedArchive()
    parts.clock.advance(testFreshness.freshForMs)
    parts.upstream.beforeVersions = () => {
      throw providerNotFoundError(widgetProviderAddress)
    }
    expect(await list(parts)).toMatchObject({
      value: ['1.0.0'],
      outcome: 'stale',
      reason: { code: 'PROVIDER_NOT_FOUND' },
    })
    const next = createProviderTestParts({ ...parts })
    parts.upstream.beforeVersions = () => {
      throw originUnreachableError()
    }
    expect(await list(next)).toMatchObject({
      value: ['1.0.0'],
      outcome: 'stale',
      reason: { code: 'UPSTREAM_UNREACHABLE' },
    })
  })

  it("passes on the origin's 404 or outage if no version is cached", async () => {
    const parts = createProviderTestParts()
    expect(await captureRejection(list(parts))).toMatchObject({ code: 'PROVIDER_NOT_FOUND' })
    parts.clock.advance(testFreshness.notFoundForMs)
    parts.upstream.beforeVersions = () => {
      throw originUnreachableError()
    }
    expect(await captureRejection(list(parts))).toMatchObject({ code: 'UPSTREAM_UNREACHABLE' })
  })

  it('lists only cached versions on a sealed mirror', async () => {
    const before = await withCachedArchive()
    await before.upstream.publish('2.0.0')
    expect(await list(createProviderTestParts({ ...before, upstreamFor: () => undefined }))).toMatchObject({
      value: ['1.0.0'],
      outcome: 'hit',
    })
    expect(await captureRejection(list(createProviderTestParts({ upstreamFor: () => undefined })))).toMatchObject({
      code: 'NOT_CACHED',
    })
    expect(before.upstream.requests).toEqual([])
  })

  it("logs invalid entries in the origin's version list", async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('1.0.0')
    const original = parts.upstream.versions.bind(parts.upstream)
    parts.upstream.versions = async (...args) => ({ ...(await original(...args)), problems: ['left out "latest"'] })
    await list(parts)
    expect(parts.lines).toMatchObject([{ level: 'warn', problems: ['left out "latest"'] }])
  })
})

describe('a version that is not in the cached list', () => {
  it('a request for an unlisted version refreshes the version list once', async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('1.0.0')
    await list(parts)
    await parts.upstream.publish('1.1.0')
    parts.clock.advance(1)
    expect(await find(parts, '1.1.0')).toMatchObject({ version: '1.1.0', spelling: '1.1.0' })
    expect(parts.upstream.count('versions')).toBe(2)
  })

  it('a version that a newly fetched list lacks fails with VERSION_NOT_FOUND', async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('1.0.0')
    expect(await captureRejection(find(parts, '9.9.9'))).toMatchObject({
      code: 'VERSION_NOT_FOUND',
      fields: { address: 'registry.example.test/acme/widget', version: '9.9.9' },
    })
    // This request has just fetched the list, so it is not refreshed again.
    expect(parts.upstream.count('versions')).toBe(1)
  })

  it('requests for unknown versions refresh the version list at most once in five seconds', async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('1.0.0')
    await list(parts)
    for (let second = 0; second < 20; second++) {
      for (const patch of [1, 2, 3]) await captureRejection(find(parts, `9.${second}.${patch}`))
      parts.clock.advance(1_000)
    }
    expect(parts.upstream.count('versions') - 1).toBeLessThanOrEqual(4)
    expect(parts.upstream.count('versions') - 1).toBeGreaterThanOrEqual(3)
  })

  it('a request for an unlisted version reports an outage, not a 404, while the origin is down', async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('1.0.0')
    await list(parts)
    parts.clock.advance(1_000)
    parts.upstream.beforeVersions = () => {
      throw originUnreachableError()
    }
    for (let second = 0; second < 30; second++) {
      expect(await captureRejection(find(parts, '1.1.0'))).toMatchObject({ code: 'UPSTREAM_UNREACHABLE' })
      expect(await find(parts, '1.0.0')).toMatchObject({ version: '1.0.0' })
      parts.clock.advance(1_000)
    }
    // The origin is not queried during the backoff.
    expect(parts.upstream.count('versions') - 1).toBeLessThanOrEqual(3)
  })

  it('after the clock is set back, unknown versions still refresh the list, at a limited rate', async () => {
    const parts = createProviderTestParts()
    await parts.upstream.publish('1.0.0')
    await list(parts)
    await captureRejection(find(parts, '1.1.0'))
    await parts.upstream.publish('1.1.0')
    parts.clock.advance(-86_400_000)
    expect(await find(parts, '1.1.0')).toMatchObject({ version: '1.1.0' })
    const before = parts.upstream.count('versions')
    for (const patch of [1, 2, 3, 4, 5]) await captureRejection(find(parts, `9.0.${patch}`))
    expect(parts.upstream.count('versions') - before).toBeLessThanOrEqual(1)
  })
})
