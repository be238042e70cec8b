import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import type { FaultBehavior } from '../../../fixtures/origin/fault.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { expectRouteStatuses } from '../../../fixtures/route-statuses.ts'

/** Status codes for items that do not exist, and for origins that fail. */

const opened = new AsyncDisposableStack()
let origin: TestOrigin
let mirror: TestMirror

beforeAll(async () => {
  origin = opened.use(await startOrigin())
  mirror = opened.use(await startMirror({ origin }))
})
afterAll(() => opened.disposeAsync())

describe('addresses that the mirror does not serve', () => {
  const rows: [string, string, number][] = [
    ['an origin that is not allowed', 'elsewhere.example/acme/widget', 404],
    ['an allowed name on another port', 'registry.example.test:8443/acme/widget', 404],
    ['an invalid namespace', 'registry.example.test/ac--me/widget', 404],
    ['an invalid provider type', 'registry.example.test/acme/-widget', 404],
    ['the legacy namespace', 'registry.example.test/-/widget', 404],
  ]
  test.each(rows)(
    '%s returns 404 or an empty VERSION.json, without contacting the origin',
    async (_situation, provider, index) => {
      origin.reset()
      await expectRouteStatuses(mirror, { provider }, { index, version: 'empty', archive: 404 })
      expect([origin.connections, origin.requests]).toEqual([0, []])
    },
  )

  test('an invalid version or platform returns 404 or an empty VERSION.json', async () => {
    await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await expectRouteStatuses(mirror, { version: 'latest' }, { index: 200, version: 'empty', archive: 404 })
    expect((await mirror.archive('acme/widget', '1.0.0', 'linux')).json().code).toBe('INVALID_ADDRESS')
    expect((await mirror.archive('acme/widget', '1.0.0', 'LINUX_amd64')).status).toBe(404)
  })
})

describe('items that the origin reports as missing', () => {
  test('a provider that the origin lacks returns PROVIDER_NOT_FOUND, and that result is cached', async () => {
    const requested = { provider: 'acme/nothing' }
    await expectRouteStatuses(mirror, requested, {
      index: 404,
      version: 'empty',
      archive: 404,
      code: 'PROVIDER_NOT_FOUND',
    })
    const cached = await mirror.index('acme/nothing')
    expect(cached.json()).toMatchObject({ code: 'PROVIDER_NOT_FOUND', upstream_status: 404 })
    expect(cached.headers['terramirror-cache']).toBe('negative')
    expect(origin.count('versions acme/nothing')).toBe(1)
  })

  test('a host without service discovery returns 404 with NO_PROVIDER_SERVICE', async () => {
    using _fault = origin.fault({ kind: 'discovery', host: 'other.example.test' }, { status: 404 })
    const requested = { provider: 'other.example.test/acme/widget' }
    await expectRouteStatuses(mirror, requested, {
      index: 404,
      version: 'empty',
      archive: 404,
      code: 'NO_PROVIDER_SERVICE',
    })
  })

  test('a host that offers only modules returns 404 with NO_PROVIDER_SERVICE', async () => {
    using _fault = origin.fault(
      { kind: 'discovery', host: 'cdn.example.test' },
      { body: '{"modules.v1":"/m/"}', contentType: 'application/json' },
    )
    const requested = { provider: 'cdn.example.test/acme/widget' }
    await expectRouteStatuses(mirror, requested, {
      index: 404,
      version: 'empty',
      archive: 404,
      code: 'NO_PROVIDER_SERVICE',
    })
  })

  test('an unlisted version returns VERSION_NOT_FOUND after one refresh of the version list', async () => {
    await origin.publish({ provider: 'acme/gear', version: '1.0.0' })
    await mirror.index('acme/gear')
    const requested = { provider: 'acme/gear', version: '9.9.9' }
    await expectRouteStatuses(mirror, requested, {
      index: 200,
      version: 'empty',
      archive: 404,
      code: 'VERSION_NOT_FOUND',
    })
    expect(origin.count('versions acme/gear')).toBe(2)
  })

  test('an unpublished platform returns 404 with PLATFORM_NOT_FOUND', async () => {
    await origin.publish({ provider: 'acme/cog', version: '1.0.0', platforms: ['linux_amd64'] })
    const requested = { provider: 'acme/cog', platform: 'windows_arm64' }
    const code = 'PLATFORM_NOT_FOUND'
    await expectRouteStatuses(mirror, requested, { index: 200, version: 200, download: 404, archive: 404, code })
  })
})

/** Makes the version list of a new provider fail. */
async function expectOutage(
  { origin, mirror }: { origin: TestOrigin; mirror: TestMirror },
  behavior: FaultBehavior,
  status: number,
  code?: string,
): Promise<void> {
  const provider = origin.unusedProvider()
  await origin.publish({ provider, version: '1.0.0' })
  origin.fault({ kind: 'versions', provider }, behavior)
  const expected = { index: status, version: status, archive: status, ...(code === undefined ? {} : { code }) }
  await expectRouteStatuses(mirror, { provider }, expected)
  const statusOfOrigin = behavior.status
  if (statusOfOrigin === undefined) return
  const { upstream_status, upstream_url } = (await mirror.index(provider)).json()
  expect(upstream_status).toBe(statusOfOrigin)
  expect(upstream_url).toBe(`https://registry.example.test/v1/providers/${provider}/versions`)
}

// These tests mostly wait for retries and deadlines, so they run concurrently.
describe.concurrent('an origin outage with an empty cache', () => {
  // A rate limit applies to the whole host.
  test.each<[string, FaultBehavior]>([
    ['429 with a long Retry-After', { status: 429, headers: { 'retry-after': '30' } }],
    [
      '403 with an exhausted rate limit',
      { status: 403, headers: { 'x-ratelimit-remaining': '0', 'x-ratelimit-reset': '30' } },
    ],
  ])("an origin's %s returns 503, not 404", async (_situation, behavior) => {
    await using origin = await startOrigin()
    await using mirror = await startMirror({ origin })
    await expectOutage({ origin, mirror }, behavior, 503, 'UPSTREAM_RATE_LIMITED')
  })

  test('an unresponsive origin returns 504 before the origin request times out', async () => {
    await using origin = await startOrigin()
    await using mirror = await startMirror({ origin })
    origin.fault({}, { hang: true })
    await expectRouteStatuses(mirror, {}, { index: 504, version: 504, archive: 504, code: 'UPSTREAM_TIMEOUT' })
    expect(origin.inFlight).toBeGreaterThan(0)
  })

  const discoveryRows: [string, FaultBehavior, number][] = [
    ['500', { status: 500 }, 502],
    ['403', { status: 403 }, 502],
    ['a web page', { body: '<html/>', contentType: 'text/html' }, 502],
    ['429', { status: 429, headers: { 'retry-after': '30' } }, 503],
  ]
  test.each(discoveryRows)(
    'service discovery that returns %s is reported as an outage, not as 404',
    async (_situation, behavior, status) => {
      await using origin = await startOrigin()
      await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
      await using mirror = await startMirror({ origin })
      origin.fault({ kind: 'discovery' }, behavior)
      await expectRouteStatuses(mirror, {}, { index: status, version: status, archive: status })
    },
  )

  const rows: [string, FaultBehavior, number, string?][] = [
    ['500 for everything', { status: 500 }, 502, 'UPSTREAM_STATUS'],
    ['503 for everything', { status: 503 }, 502, 'UPSTREAM_STATUS'],
    ['401 for everything', { status: 401 }, 502, 'UPSTREAM_STATUS'],
    ['403 for everything', { status: 403 }, 502, 'UPSTREAM_STATUS'],
    ['410 for everything', { status: 410 }, 502, 'UPSTREAM_STATUS'],
    ['broken connections', { drop: true }, 502, 'UPSTREAM_UNREACHABLE'],
    ['a web page', { body: '<html>Welcome</html>', contentType: 'text/html' }, 502],
    ['something that is not JSON', { body: 'it works!', contentType: 'application/json' }, 502],
    ['JSON that is not a version list', { body: '[]', contentType: 'application/json' }, 502],
    ['a body that ends early', { torn: 0.5 }, 502],
    ['a redirect loop', { redirect: ({ url }) => url }, 502],
  ]
  test.each(rows)('an origin that responds with %s causes a 502, not a 404', (_situation, behavior, status, code) =>
    expectOutage({ origin, mirror }, behavior, status, code),
  )

  test('an origin that refuses connections causes a 502, not a 404', async () => {
    await using lost = await startOrigin()
    await using mirror = await startMirror({ origin: lost })
    await lost.stop()
    const code = 'UPSTREAM_UNREACHABLE'
    await expectRouteStatuses(mirror, {}, { index: 502, version: 502, archive: 502, code })
  })
})

// Not concurrent, because the last retry comes shortly before the deadline.
test("a persistent 429 without Retry-After returns 503 at the request's deadline", async () => {
  await using origin = await startOrigin()
  await using mirror = await startMirror({ origin })
  await expectOutage({ origin, mirror }, { status: 429 }, 503, 'UPSTREAM_RATE_LIMITED')
})
