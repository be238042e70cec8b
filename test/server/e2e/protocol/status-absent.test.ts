import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import type { Behaviour } from '../../../fixtures/origin/fault.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { expectAnswers } from '../../../fixtures/status-answers.ts'

/* Statuses of answers about what does not exist, and from origins that cannot say. */

const opened = new AsyncDisposableStack()
let origin: TestOrigin
let mirror: TestMirror

beforeAll(async () => {
  origin = opened.use(await startOrigin())
  mirror = opened.use(await startMirror({ origin }))
})
afterAll(() => opened.disposeAsync())

describe('what we do not serve is absent, without asking anybody', () => {
  const rows: [string, string, number][] = [
    ['an origin that is not allowed', 'elsewhere.example/acme/widget', 404],
    ['an allowed name on another port', 'registry.example.test:8443/acme/widget', 404],
    ['a namespace outside the grammar', 'registry.example.test/ac--me/widget', 404],
    ['a type outside the grammar', 'registry.example.test/acme/-widget', 404],
    ['the legacy namespace', 'registry.example.test/-/widget', 404],
  ]
  test.each(rows)('%s: 404, an empty document, 404', async (_situation, provider, index) => {
    origin.reset()
    await expectAnswers(mirror, { provider }, { index, version: 'empty', archive: 404 })
    expect([origin.connections, origin.requests]).toEqual([0, []])
  })

  test('a version or platform outside the grammar: an empty document, 404', async () => {
    await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await expectAnswers(mirror, { version: 'latest' }, { index: 200, version: 'empty', archive: 404 })
    expect((await mirror.archive('acme/widget', '1.0.0', 'linux')).json().code).toBe('INVALID_ADDRESS')
    expect((await mirror.archive('acme/widget', '1.0.0', 'LINUX_amd64')).status).toBe(404)
  })
})

describe('absence is what the origin says', () => {
  test('a provider that the origin does not have: 404, an empty document, 404', async () => {
    const asked = { provider: 'acme/nothing' }
    await expectAnswers(mirror, asked, { index: 404, version: 'empty', archive: 404, code: 'PROVIDER_NOT_FOUND' })
    const remembered = await mirror.index('acme/nothing')
    expect(remembered.json()).toMatchObject({ code: 'PROVIDER_NOT_FOUND', upstream_status: 404 })
    expect(remembered.headers['terramirror-cache']).toBe('negative')
    expect(origin.count('versions acme/nothing')).toBe(1)
  })

  test('a host without any Terraform service: 404, an empty document, 404', async () => {
    using _fault = origin.fault({ kind: 'discovery', host: 'other.example.test' }, { status: 404 })
    const asked = { provider: 'other.example.test/acme/widget' }
    await expectAnswers(mirror, asked, { index: 404, version: 'empty', archive: 404, code: 'NO_PROVIDER_SERVICE' })
  })

  test('a host that offers modules only: 404, an empty document, 404', async () => {
    using _fault = origin.fault(
      { kind: 'discovery', host: 'cdn.example.test' },
      { body: '{"modules.v1":"/m/"}', contentType: 'application/json' },
    )
    const asked = { provider: 'cdn.example.test/acme/widget' }
    await expectAnswers(mirror, asked, { index: 404, version: 'empty', archive: 404, code: 'NO_PROVIDER_SERVICE' })
  })

  test('a version that a fresh list does not have, after one refresh: an empty document, 404', async () => {
    await origin.publish({ provider: 'acme/gear', version: '1.0.0' })
    await mirror.index('acme/gear')
    const asked = { provider: 'acme/gear', version: '9.9.9' }
    await expectAnswers(mirror, asked, { index: 200, version: 'empty', archive: 404, code: 'VERSION_NOT_FOUND' })
    expect(origin.count('versions acme/gear')).toBe(2)
  })

  test('a platform that is not published: left out, 404', async () => {
    await origin.publish({ provider: 'acme/cog', version: '1.0.0', platforms: ['linux_amd64'] })
    const asked = { provider: 'acme/cog', platform: 'windows_arm64' }
    const code = 'PLATFORM_NOT_FOUND'
    await expectAnswers(mirror, asked, { index: 200, version: 200, download: 404, archive: 404, code })
  })
})

/** Makes the version list of a new provider fail. */
async function expectOutage(
  { origin, mirror }: { origin: TestOrigin; mirror: TestMirror },
  behaviour: Behaviour,
  status: number,
  code?: string,
): Promise<void> {
  const provider = origin.unusedProvider()
  await origin.publish({ provider, version: '1.0.0' })
  origin.fault({ kind: 'versions', provider }, behaviour)
  const expected = { index: status, version: status, archive: status, ...(code === undefined ? {} : { code }) }
  await expectAnswers(mirror, { provider }, expected)
  const statusOfOrigin = behaviour.status
  if (statusOfOrigin === undefined) return
  const { upstream_status, upstream_url } = (await mirror.index(provider)).json()
  expect(upstream_status).toBe(statusOfOrigin)
  expect(upstream_url).toBe(`https://registry.example.test/v1/providers/${provider}/versions`)
}

// Most of the time is spent waiting for retries and deadlines, so the tests wait together.
describe.concurrent('an outage is never reported as absence: with nothing cached', () => {
  // A rate limit applies to the whole host.
  test.each<[string, Behaviour]>([
    ['429 with a long pause', { status: 429, headers: { 'retry-after': '30' } }],
    [
      '403 with an exhausted limit',
      { status: 403, headers: { 'x-ratelimit-remaining': '0', 'x-ratelimit-reset': '30' } },
    ],
  ])('%s', async (_situation, behaviour) => {
    await using origin = await startOrigin()
    await using mirror = await startMirror({ origin })
    await expectOutage({ origin, mirror }, behaviour, 503, 'UPSTREAM_RATE_LIMITED')
  })

  test('silence: 504, without waiting for the request to the origin to time out', async () => {
    await using origin = await startOrigin()
    await using mirror = await startMirror({ origin })
    origin.fault({}, { hang: true })
    await expectAnswers(mirror, {}, { index: 504, version: 504, archive: 504, code: 'UPSTREAM_TIMEOUT' })
    expect(origin.inFlight).toBeGreaterThan(0)
  })

  const discoveryRows: [string, Behaviour, number][] = [
    ['500', { status: 500 }, 502],
    ['403', { status: 403 }, 502],
    ['a web page', { body: '<html/>', contentType: 'text/html' }, 502],
    ['429', { status: 429, headers: { 'retry-after': '30' } }, 503],
  ]
  test.each(discoveryRows)('service discovery gives %s', async (_situation, behaviour, status) => {
    await using origin = await startOrigin()
    await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await using mirror = await startMirror({ origin })
    origin.fault({ kind: 'discovery' }, behaviour)
    await expectAnswers(mirror, {}, { index: status, version: status, archive: status })
  })

  const rows: [string, Behaviour, number, string?][] = [
    ['500 for everything', { status: 500 }, 502, 'UPSTREAM_STATUS'],
    ['503 for everything', { status: 503 }, 502, 'UPSTREAM_STATUS'],
    ['401 for everything', { status: 401 }, 502, 'UPSTREAM_STATUS'],
    ['403 for everything', { status: 403 }, 502, 'UPSTREAM_STATUS'],
    ['410 for everything', { status: 410 }, 502, 'UPSTREAM_STATUS'],
    ['broken connections', { drop: true }, 502, 'UPSTREAM_UNREACHABLE'],
    ['a web page', { body: '<html>Welcome</html>', contentType: 'text/html' }, 502],
    ['something that is not JSON', { body: 'it works!', contentType: 'application/json' }, 502],
    ['JSON that is no list', { body: '[]', contentType: 'application/json' }, 502],
    ['a body that ends early', { torn: 0.5 }, 502],
    ['a redirect in a circle', { redirect: ({ url }) => url }, 502],
  ]
  test.each(rows)('%s', (_situation, behaviour, status, code) =>
    expectOutage({ origin, mirror }, behaviour, status, code),
  )

  test('nobody listens', async () => {
    await using lost = await startOrigin()
    await using mirror = await startMirror({ origin: lost })
    await lost.stop()
    const code = 'UPSTREAM_UNREACHABLE'
    await expectAnswers(mirror, {}, { index: 502, version: 502, archive: 502, code })
  })
})

// Not beside other tests: the last retry comes shortly before the deadline.
test('429 without a word is 503 when the time of the request is used up', async () => {
  await using origin = await startOrigin()
  await using mirror = await startMirror({ origin })
  await expectOutage({ origin, mirror }, { status: 429 }, 503, 'UPSTREAM_RATE_LIMITED')
})
