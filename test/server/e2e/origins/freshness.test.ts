import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { requestAdmin } from '../../../fixtures/admin-client.ts'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { requestModuleVersions } from '../../../fixtures/module-client.ts'
import type { FaultBehavior } from '../../../fixtures/origin/fault.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { TestClock } from '../../../fixtures/test-clock.ts'

const SECOND = 1_000
const MINUTE = 60 * SECOND

const clock = new TestClock()
const opened = new AsyncDisposableStack()
let origin: TestOrigin
let mirror: TestMirror
let provider: string

beforeAll(async () => {
  origin = opened.use(await startOrigin())
  mirror = opened.use(await startMirror({ origin, now: clock.now }))
})
beforeEach(() => {
  origin.reset()
  provider = origin.unusedProvider()
})
afterAll(() => opened.disposeAsync())

async function fetchPlatforms(version: string): Promise<string[]> {
  const response = await mirror.version(provider, version)
  expect(response.status).toBe(200)
  return Object.keys(response.json().archives)
}

test("an origin's own freshness.versions applies to its lists and to explain, but not to other origins", async () => {
  const [usual = '', quick = ''] = origin.hosts
  const config = { origins: { [quick]: { freshness: { versions: '1m' } } } }
  await using own = await startMirror({ origin, now: clock.now, config })
  const publishAndCount = async (host: string, version: string) => {
    const address = `${host}/${provider}`
    await origin.publish({ provider: address, version, platforms: ['linux_amd64'] })
    origin.publishModule({ module: `${address}/aws`, version, location: '/net.zip' })
    const { modules } = (await requestModuleVersions(own, `${address}/aws`)).json()
    return [Object.keys((await own.index(address)).json().versions).length, modules[0].versions.length]
  }
  const explain = async (host: string) =>
    (await requestAdmin(own, `/explain?address=${host}/${provider}`)).json.findings
  const stale = expect.objectContaining({ about: 'list', verdict: 'stale' })
  for (const host of [usual, quick]) await publishAndCount(host, '1.0.0')
  expect(await publishAndCount(quick, '1.1.0')).toEqual([1, 1])
  clock.advance(MINUTE)
  expect(await explain(quick)).toContainEqual(stale)
  expect(await explain(usual)).not.toContainEqual(stale)
  expect(await publishAndCount(quick, '1.2.0')).toEqual([3, 3])
  expect(await publishAndCount(usual, '1.2.0')).toEqual([1, 1])
})

describe('negative caching', () => {
  const lifetimes = [undefined, 'public, max-age=604800, immutable']
  test.each(lifetimes)(
    'a newly published provider appears within a minute, even if its 404 had Cache-Control: %s',
    async (lifetime) => {
      const headers: Record<string, string> = lifetime === undefined ? {} : { 'cache-control': lifetime }
      const missing = origin.fault({ provider, kind: 'versions' }, { status: 404, headers })
      expect((await mirror.index(provider)).status).toBe(404)
      await origin.publish({ provider, version: '1.0.0' })
      missing.clear()
      const cached = await mirror.index(provider)
      expect([cached.status, cached.headers['terramirror-cache']]).toEqual([404, 'negative'])
      expect(missing.hitCount).toBe(1)
      clock.advance(60 * SECOND)
      expect((await mirror.index(provider)).json()).toEqual({ versions: { '1.0.0': {} } })
      expect(await fetchPlatforms('1.0.0')).toHaveLength(4)
    },
  )

  test('a freshness.notFound of more than a minute is a configuration error', async () => {
    const start = startMirror({ origin, config: { freshness: { notFound: '2m' } } })
    await expect(start).rejects.toMatchObject({ code: 'CONFIGURATION' })
  })

  const outages: [string, FaultBehavior][] = [
    ['401', { status: 401 }],
    ['403', { status: 403 }],
    ['500', { status: 500 }],
    ['a broken connection', { drop: true }],
    ['a web page', { contentType: 'text/html', body: '<html/>' }],
  ]
  test.each(outages)('%s from the origin returns 502 and is never cached', async (_what, behavior) => {
    await origin.publish({ provider, version: '1.0.0' })
    const outage = origin.fault({ provider, kind: 'versions' }, behavior)
    expect((await mirror.index(provider)).status).toBe(502)
    outage.clear()
    expect((await mirror.index(provider)).status).toBe(200)
  })

  test('requests succeed again once the Retry-After of a 429 has passed', async () => {
    await origin.publish({ provider, version: '1.0.0' })
    const limit = origin.fault({ provider, kind: 'versions' }, { status: 429, headers: { 'retry-after': '20' } })
    expect((await mirror.index(provider)).status).toBe(503)
    limit.clear()
    clock.advance(21 * SECOND)
    expect((await mirror.index(provider)).status).toBe(200)
  })
})

describe('newly published versions', () => {
  /** Makes the origin respond to every If-Modified-Since with 304, even after a change. */
  function alwaysRespondNotModified(): void {
    const headers = { 'last-modified': 'Mon, 01 Jan 2024 00:00:00 GMT' }
    origin.fault({ provider, kind: 'versions' }, { headers })
    const conditional = ({ headers: sent }: { headers: object }): boolean => 'if-modified-since' in sent
    origin.fault({ provider, kind: 'versions', when: conditional }, { status: 304, headers })
  }

  test('a new version appears in the version list after the cached list expires', async () => {
    alwaysRespondNotModified()
    await origin.publish({ provider, version: '1.0.0' })
    expect((await mirror.index(provider)).json()).toEqual({ versions: { '1.0.0': {} } })
    await origin.publish({ provider, version: '1.1.0' })
    expect((await mirror.index(provider)).json()).toEqual({ versions: { '1.0.0': {} } })
    clock.advance(6 * MINUTE)
    expect((await mirror.index(provider)).json()).toEqual({ versions: { '1.0.0': {}, '1.1.0': {} } })
  })

  test('requesting a new version directly serves it immediately and refreshes the list once', async () => {
    alwaysRespondNotModified()
    await origin.publish({ provider, version: '1.0.0' })
    await mirror.index(provider)
    await origin.publish({ provider, version: '1.1.0' })
    expect(await fetchPlatforms('1.1.0')).toHaveLength(4)
    expect(origin.count(`versions ${provider}`)).toBe(2)
    expect((await mirror.archive(provider, '1.1.0', 'linux_amd64')).status).toBe(200)
    expect((await mirror.index(provider)).json()).toEqual({ versions: { '1.0.0': {}, '1.1.0': {} } })
    expect(origin.count(`versions ${provider}`)).toBe(2)
  })

  test.each([
    ['a fresh', 0],
    ['an expired', 10 * MINUTE],
  ])('a new version is served from a slow origin even if %s version list without it is cached', async (_, age) => {
    await origin.publish({ provider, version: '1.0.0' })
    await mirror.index(provider)
    await origin.publish({ provider, version: '1.1.0' })
    clock.advance(age)
    // Longer than a request waits before it falls back to a stale list.
    origin.fault({ provider, kind: 'versions' }, { delayMs: 2 * SECOND })
    expect(await fetchPlatforms('1.1.0')).toHaveLength(4)
  })

  test('requests for a hundred nonexistent versions cause at most two list refreshes', async () => {
    await origin.publish({ provider, version: '1.0.0' })
    await mirror.index(provider)
    const invented = Array.from({ length: 100 }, (_, each) => `9.0.${each}`)
    const responses = await Promise.all(invented.map((version) => mirror.version(provider, version)))
    expect(responses.filter(({ body }) => body.toString() !== '{"archives":{}}')).toEqual([])
    expect(origin.count(`versions ${provider}`)).toBeLessThanOrEqual(3)
  })
})

describe('a release that is published gradually', () => {
  test.each(['linux_amd64', 'windows_amd64'])(
    'the platform %s appears within a minute if it is published late',
    async (late) => {
      await origin.publish({ provider, version: '1.0.0' })
      const missing = origin.fault({ provider, kind: 'download', platform: late }, { status: 404 })
      expect(await fetchPlatforms('1.0.0')).not.toContain(late)
      expect((await mirror.archive(provider, '1.0.0', late)).json().code).toBe('PLATFORM_NOT_FOUND')
      expect((await mirror.archive(provider, '1.0.0', 'linux_arm64')).status).toBe(200)
      missing.clear()
      clock.advance(60 * SECOND)
      expect(await fetchPlatforms('1.0.0')).toContain(late)
      expect((await mirror.archive(provider, '1.0.0', late)).status).toBe(200)
    },
  )

  test('a version that is listed before its files exist is served once they are published', async () => {
    await origin.publish({ provider, version: '1.0.0' })
    const missing = origin.fault({ provider, kind: ['download', 'sums', 'signature', 'archive'] }, { status: 404 })
    expect(await fetchPlatforms('1.0.0')).toEqual([])
    expect((await mirror.archive(provider, '1.0.0', 'linux_amd64')).status).toBe(404)
    missing.clear()
    clock.advance(60 * SECOND)
    expect(await fetchPlatforms('1.0.0')).toHaveLength(4)
    expect((await mirror.archive(provider, '1.0.0', 'linux_amd64')).status).toBe(200)
  })

  test('a platform that is added to a cached version appears after the version list expires', async () => {
    const files = { LICENSE: Buffer.from('the same for every platform and generation') }
    const publication = { provider, version: '1.0.0', files, platforms: ['linux_amd64'] }
    await origin.publish(publication)
    expect((await mirror.archive(provider, '1.0.0', 'linux_amd64')).status).toBe(200)
    await origin.publish({ ...publication, platforms: ['linux_amd64', 'darwin_arm64'] })
    clock.advance(6 * MINUTE)
    await mirror.index(provider)
    await expect.poll(() => fetchPlatforms('1.0.0')).toEqual(['darwin_arm64', 'linux_amd64'])
    expect((await mirror.archive(provider, '1.0.0', 'darwin_arm64')).status).toBe(200)
  })
})

describe('a platform that was never built', () => {
  test.each(['darwin_arm64', 'plan9_386'])(
    'the unpublished platform %s is omitted from VERSION.json, and its archive returns 404',
    async (platform) => {
      await origin.publish({ provider, version: '1.0.0', platforms: ['linux_amd64', 'darwin_amd64'] })
      expect(await fetchPlatforms('1.0.0')).toEqual(['darwin_amd64', 'linux_amd64'])
      const archive = await mirror.archive(provider, '1.0.0', platform)
      expect([archive.status, archive.json().code]).toEqual([404, 'PLATFORM_NOT_FOUND'])
      expect(archive.json().error).toContain(platform)
    },
  )
})

describe('cache lifetimes', () => {
  test('an expired version list is fetched again, but an archive never is', async () => {
    await origin.publish({ provider, version: '1.0.0' })
    const installAll = async (): Promise<void> => {
      await mirror.index(provider)
      await fetchPlatforms('1.0.0')
      expect((await mirror.archive(provider, '1.0.0', 'linux_amd64')).status).toBe(200)
    }
    await installAll()
    for (const day of [1, 2, 3]) {
      clock.advance(24 * 60 * MINUTE)
      await installAll()
      expect(origin.count(`versions ${provider}`)).toBe(1 + day)
    }
    expect(origin.count('archive')).toBe(1)
  })

  test('fresh cached responses cause no request to the origin', async () => {
    await origin.publish({ provider, version: '1.0.0' })
    await mirror.index(provider)
    await fetchPlatforms('1.0.0')
    await mirror.archive(provider, '1.0.0', 'linux_amd64')
    origin.reset()
    clock.advance(4 * MINUTE)
    await mirror.index(provider)
    await fetchPlatforms('1.0.0')
    await mirror.archive(provider, '1.0.0', 'linux_amd64')
    expect(origin.requests.filter((request) => [provider, undefined].includes(request.provider))).toEqual([])
  })
})
