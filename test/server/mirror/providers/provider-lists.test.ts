import { describe, expect, it } from 'vitest'
import { parsePlatform } from '../../../../src/terraform/protocol/platform.ts'
import { assertVersion } from '../../../../src/terraform/protocol/versions/version.ts'
import { createParts, failureOf, freshness, newCall, type TestParts, v1, widget } from '../parts-fixture.ts'
import { outage, PLATFORMS, providerNotFound } from '../scripted-upstream.ts'

const linux = parsePlatform('linux_amd64')

function list({ providerLists }: TestParts) {
  return providerLists.list(widget, newCall())
}

function find({ providerLists }: TestParts, version = '1.0.0') {
  return providerLists.getVersion({ address: widget, version: assertVersion(version) }, newCall())
}

/** Holds one archive of 1.0.0. */
async function holding(options: Parameters<typeof createParts>[0] = {}): Promise<TestParts> {
  const parts = createParts(options)
  await parts.upstream.publish('1.0.0')
  const { value } = await parts.archives.open({ address: widget, version: v1, platform: linux }, newCall())
  await value[Symbol.asyncDispose]()
  parts.upstream.asked.length = 0
  return parts
}

describe('the versions with what is known of each', () => {
  function describeAll({ providerLists }: TestParts) {
    return providerLists.describe(widget, newCall())
  }

  it('come from the records if the origin does not list them any more', async () => {
    const parts = await holding()
    parts.upstream.beforeVersions = () => {
      throw outage()
    }
    parts.clock.advance(freshness.freshForMs)
    const away = createParts({ ...parts })
    const platforms = PLATFORMS.map(parsePlatform)
    const held = { version: '1.0.0', protocols: ['5.0'], platforms }
    expect(await describeAll(away)).toMatchObject({ value: { versions: [held], warnings: [] }, outcome: 'stale' })
    const sealed = createParts({ ...parts, upstreamFor: () => undefined })
    expect((await describeAll(sealed)).value.versions).toEqual([{ ...held, platforms: [linux] }])

    await parts.records.delete(['providers', 'registry.example.test', 'acme', 'widget', 'versions', '1.0.0', 'release'])
    const lost = createParts({ ...parts, upstreamFor: () => undefined })
    expect(await failureOf(describeAll(lost))).toMatchObject({ code: 'NOT_CACHED' })
    expect(await failureOf(describeAll(createParts({ ...parts })))).toMatchObject({ code: 'UPSTREAM_UNREACHABLE' })
  })
})

describe('the versions that a client may choose', () => {
  it('are those of the origin, ascending, requested once while they are fresh', async () => {
    const parts = createParts()
    for (const version of ['1.10.0', '1.9.0', '1.10.0-beta.1']) await parts.upstream.publish(version)
    expect(await list(parts)).toEqual({ value: ['1.9.0', '1.10.0-beta.1', '1.10.0'], outcome: 'miss' })
    expect(await list(parts)).toMatchObject({ outcome: 'hit' })
    expect(parts.upstream.count('versions')).toBe(1)
  })

  it('include cached versions that the origin has dropped', async () => {
    const parts = await holding()
    parts.upstream.withdraw('1.0.0')
    await parts.upstream.publish('2.0.0')
    parts.clock.advance(freshness.freshForMs)
    expect(await list(parts)).toEqual({ value: ['1.0.0', '2.0.0'], outcome: 'miss' })
  })

  it('are the cached ones, marked as stale, while the origin is down or has dropped the provider', async () => {
    const parts = await holding()
    parts.clock.advance(freshness.freshForMs)
    parts.upstream.beforeVersions = () => {
      throw providerNotFound(widget)
    }
    expect(await list(parts)).toMatchObject({
      value: ['1.0.0'],
      outcome: 'stale',
      reason: { code: 'PROVIDER_NOT_FOUND' },
    })
    const next = createParts({ ...parts })
    parts.upstream.beforeVersions = () => {
      throw outage()
    }
    expect(await list(next)).toMatchObject({
      value: ['1.0.0'],
      outcome: 'stale',
      reason: { code: 'UPSTREAM_UNREACHABLE' },
    })
  })

  it('with nothing cached: a 404 is a 404, and an outage is an outage', async () => {
    const parts = createParts()
    expect(await failureOf(list(parts))).toMatchObject({ code: 'PROVIDER_NOT_FOUND' })
    parts.clock.advance(freshness.notFoundForMs)
    parts.upstream.beforeVersions = () => {
      throw outage()
    }
    expect(await failureOf(list(parts))).toMatchObject({ code: 'UPSTREAM_UNREACHABLE' })
  })

  it('are only the cached ones in a sealed mirror', async () => {
    const before = await holding()
    await before.upstream.publish('2.0.0')
    expect(await list(createParts({ ...before, upstreamFor: () => undefined }))).toMatchObject({
      value: ['1.0.0'],
      outcome: 'hit',
    })
    expect(await failureOf(list(createParts({ upstreamFor: () => undefined })))).toMatchObject({ code: 'NOT_CACHED' })
    expect(before.upstream.asked).toEqual([])
  })

  it('unreadable entries of a list are logged', async () => {
    const parts = createParts()
    await parts.upstream.publish('1.0.0')
    const honest = parts.upstream.versions.bind(parts.upstream)
    parts.upstream.versions = async (...args) => ({ ...(await honest(...args)), problems: ['left out "latest"'] })
    await list(parts)
    expect(parts.lines).toMatchObject([{ level: 'warn', problems: ['left out "latest"'] }])
  })
})

describe('a version that the remembered list does not have', () => {
  it('causes one refresh, because it may be new', async () => {
    const parts = createParts()
    await parts.upstream.publish('1.0.0')
    await list(parts)
    await parts.upstream.publish('1.1.0')
    parts.clock.advance(1)
    expect(await find(parts, '1.1.0')).toMatchObject({ version: '1.1.0', spelling: '1.1.0' })
    expect(parts.upstream.count('versions')).toBe(2)
  })

  it('is not found if the new list does not have it either', async () => {
    const parts = createParts()
    await parts.upstream.publish('1.0.0')
    expect(await failureOf(find(parts, '9.9.9'))).toMatchObject({
      code: 'VERSION_NOT_FOUND',
      fields: { address: 'registry.example.test/acme/widget', version: '9.9.9' },
    })
    // It was fresh: asked for by this very request.
    expect(parts.upstream.count('versions')).toBe(1)
  })

  it('causes at most one request in five seconds, whatever versions clients invent', async () => {
    const parts = createParts()
    await parts.upstream.publish('1.0.0')
    await list(parts)
    for (let second = 0; second < 20; second++) {
      for (const patch of [1, 2, 3]) await failureOf(find(parts, `9.${second}.${patch}`))
      parts.clock.advance(1_000)
    }
    expect(parts.upstream.count('versions') - 1).toBeLessThanOrEqual(4)
    expect(parts.upstream.count('versions') - 1).toBeGreaterThanOrEqual(3)
  })

  it('is an outage, not a 404, while the origin is down, for every request', async () => {
    const parts = createParts()
    await parts.upstream.publish('1.0.0')
    await list(parts)
    parts.clock.advance(1_000)
    parts.upstream.beforeVersions = () => {
      throw outage()
    }
    for (let second = 0; second < 30; second++) {
      expect(await failureOf(find(parts, '1.1.0'))).toMatchObject({ code: 'UPSTREAM_UNREACHABLE' })
      expect(await find(parts, '1.0.0')).toMatchObject({ version: '1.0.0' })
      parts.clock.advance(1_000)
    }
    // And the origin is left alone for the time of the back-off.
    expect(parts.upstream.count('versions') - 1).toBeLessThanOrEqual(3)
  })

  it('a clock that is set back neither blocks refreshes nor lifts their limit', async () => {
    const parts = createParts()
    await parts.upstream.publish('1.0.0')
    await list(parts)
    await failureOf(find(parts, '1.1.0'))
    await parts.upstream.publish('1.1.0')
    parts.clock.advance(-86_400_000)
    expect(await find(parts, '1.1.0')).toMatchObject({ version: '1.1.0' })
    const before = parts.upstream.count('versions')
    for (const patch of [1, 2, 3, 4, 5]) await failureOf(find(parts, `9.0.${patch}`))
    expect(parts.upstream.count('versions') - before).toBeLessThanOrEqual(1)
  })
})
