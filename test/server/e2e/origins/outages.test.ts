import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import type { FaultBehavior } from '../../../fixtures/origin/fault.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { cacheProviderArchive, fetchListedVersions } from '../../../fixtures/route-statuses.ts'
import { TestClock } from '../../../fixtures/test-clock.ts'
import { repetitions } from '../../../repetitions.ts'

const HOST = 'registry.example.test'
const MINUTE = 60_000
const DAY = 24 * 60 * MINUTE
const INFO = { log: { format: 'json', level: 'info' } }

let origin: TestOrigin
let clock: TestClock

beforeEach(async () => {
  clock = new TestClock()
  origin = await startOrigin()
  await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
  await origin.publish({ provider: 'acme/widget', version: '1.1.0' })
})
afterEach(() => origin[Symbol.asyncDispose]())

/** The logged warnings, except those for client requests. */
function warningsOf(mirror: TestMirror): string {
  return JSON.stringify(mirror.logLines.filter(({ level, msg }) => level === 'warn' && msg !== 'request'))
}

describe('an origin outage', () => {
  const outages: [string, FaultBehavior | 'stopped', number][] = [
    ['refuses connections', 'stopped', 502],
    ['returns 500', { status: 500 }, 502],
    ['breaks connections', { drop: true }, 502],
    ['serves a maintenance page', { status: 503, contentType: 'text/html', body: '<h1>Soon</h1>' }, 502],
  ]
  test.each(outages)(
    'cached providers are served for days and across a restart while the origin %s',
    async (_situation, outage, uncachedStatus) => {
      await using mirror = await startMirror({ origin, now: clock.now, config: { upstream: { retries: 1 } } })
      await cacheProviderArchive(mirror)
      clock.advance(3 * DAY)
      if (outage === 'stopped') await origin.stop()
      else origin.fault({}, outage)
      const expectServed = async (): Promise<void> => {
        const index = await mirror.index('acme/widget')
        expect(Object.keys(index.json().versions)).toContain('1.0.0')
        expect(index.headers['terramirror-cache']).toBe('stale')
        expect((await mirror.version('acme/widget', '1.0.0')).json().archives).toHaveProperty('linux_amd64')
        expect((await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')).status).toBe(200)
      }
      await expectServed()
      for (const response of [
        await mirror.version('acme/widget', '1.1.0'),
        await mirror.archive('acme/widget', '1.1.0', 'linux_amd64'),
        await mirror.archive('acme/widget', '1.0.0', 'darwin_arm64'),
        await mirror.index('acme/unheld'),
      ]) {
        expect(response.status).toBe(uncachedStatus)
        expect(response.json().code).toMatch(/^UPSTREAM_/)
      }
      await mirror.restart()
      await expectServed()
    },
  )

  test('the version list is current again after the origin recovers', async () => {
    await using mirror = await startMirror({ origin, now: clock.now })
    await cacheProviderArchive(mirror)
    clock.advance(10 * MINUTE)
    await origin.stop()
    expect((await mirror.index('acme/widget')).headers['terramirror-cache']).toBe('stale')
    await origin.publish({ provider: 'acme/widget', version: '1.2.0' })
    await origin.start()
    clock.advance(MINUTE)
    expect(await fetchListedVersions(mirror)).toEqual(['1.0.0', '1.1.0', '1.2.0'])
    expect((await mirror.version('acme/widget', '1.2.0')).status).toBe(200)
  })

  test('if only the archive host is down, metadata stays current and uncached archives return 502', async () => {
    await using mirror = await startMirror({ origin, now: clock.now })
    await cacheProviderArchive(mirror)
    clock.advance(10 * MINUTE)
    origin.fault({ kind: 'archive' }, { status: 503 })
    expect((await mirror.index('acme/widget')).headers['terramirror-cache']).toBe('miss')
    expect((await mirror.version('acme/widget', '1.1.0')).status).toBe(200)
    expect((await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')).status).toBe(200)
    expect((await mirror.archive('acme/widget', '1.1.0', 'linux_amd64')).status).toBe(502)
  })
})

describe('a web page instead of JSON from the origin', () => {
  test.each([
    ['versions', { contentType: 'text/html', body: '<!doctype html><title>Welcome</title>' }],
    ['versions', { contentType: 'text/html; charset=utf-8', body: '{ Welcome }' }],
    ['discovery', { contentType: 'text/html', body: '<html>Sign in</html>' }],
    ['discovery', { contentType: 'text/plain', body: '{"providers.v1":"/v1/providers/"}' }],
  ] as ['versions' | 'discovery', FaultBehavior][])(
    'a non-JSON %s response returns 502, logs the URL and content type, and is not cached',
    async (kind, behavior) => {
      await using mirror = await startMirror({ origin, config: INFO })
      const page = origin.fault({ kind }, behavior)
      const response = await mirror.index('acme/widget')
      expect([response.status, response.json().code]).toEqual([502, 'UPSTREAM_INVALID'])
      const mediaType = behavior.contentType?.split(';')[0] ?? ''
      const url =
        kind === 'versions' ? `${HOST}/v1/providers/acme/widget/versions` : `${HOST}/.well-known/terraform.json`
      expect(response.json().upstream_url).toBe(`https://${url}`)
      const warning = mirror.logLines.find(({ level, msg }) => level === 'warn' && msg !== 'request')
      expect(JSON.stringify(warning)).toContain(url)
      expect(JSON.stringify(warning)).toContain(mediaType)
      page.clear()
      expect(await fetchListedVersions(mirror)).toEqual(['1.0.0', '1.1.0'])
    },
  )

  test('a web page from the origin never replaces cached metadata', async () => {
    await using mirror = await startMirror({ origin, now: clock.now })
    await cacheProviderArchive(mirror)
    clock.advance(10 * MINUTE)
    origin.fault({ kind: ['versions', 'download'] }, { contentType: 'text/html', body: '<html/>' })
    expect(await fetchListedVersions(mirror)).toEqual(['1.0.0', '1.1.0'])
    expect((await mirror.version('acme/widget', '1.0.0')).json().archives).toHaveProperty('linux_amd64')
  })
})

describe('an origin that blocks the mirror', () => {
  test.each([403, ...repetitions(451)])(
    "a %i from a new host's service discovery returns 502 with that status, and logs a warning",
    async (status) => {
      await using mirror = await startMirror({ origin, config: INFO })
      origin.fault({ kind: 'discovery' }, { status })
      const response = await mirror.index('acme/widget')
      expect([response.status, response.json().upstream_status]).toEqual([502, status])
      await expect.poll(() => warningsOf(mirror)).toContain(`"upstreamStatus":${status}`)
    },
  )

  test.each([403, 404, ...repetitions(500)])(
    'the mirror keeps serving a known host whose service discovery starts to return %i',
    async (status) => {
      await using mirror = await startMirror({ origin, now: clock.now, config: INFO })
      await cacheProviderArchive(mirror)
      clock.advance(2 * DAY)
      origin.fault({ kind: 'discovery' }, { status })
      expect(await fetchListedVersions(mirror)).toEqual(['1.0.0', '1.1.0'])
      expect((await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')).status).toBe(200)
      // The cached service URLs still work, so uncached versions are served too.
      expect((await mirror.version('acme/widget', '1.1.0')).status).toBe(200)
      await expect.poll(() => warningsOf(mirror)).toContain(`"upstreamStatus":${status}`)
      // They also survive a restart.
      await mirror.restart()
      clock.advance(2 * DAY)
      expect(await fetchListedVersions(mirror)).toEqual(['1.0.0', '1.1.0'])
    },
  )

  test('cached providers are still served if the origin returns 404 for everything', async () => {
    await using mirror = await startMirror({ origin, now: clock.now })
    await cacheProviderArchive(mirror)
    clock.advance(2 * DAY)
    origin.fault({}, { status: 404 })
    expect(await fetchListedVersions(mirror)).toContain('1.0.0')
    expect((await mirror.version('acme/widget', '1.0.0')).json().archives).toHaveProperty('linux_amd64')
    expect((await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')).status).toBe(200)
  })
})

test('200 concurrent requests all succeed with a single request to the origin', async () => {
  await using mirror = await startMirror({ origin })
  origin.fault({ kind: 'versions' }, { delayMs: 200 })
  const responses = await Promise.all(Array.from({ length: 200 }, () => mirror.index('acme/widget')))
  expect(new Set(responses.map(({ status, body }) => `${status} ${body}`)).size).toBe(1)
  expect(responses[0]?.status).toBe(200)
  expect(origin.count('versions')).toBe(1)
  const warm = await Promise.all(Array.from({ length: 200 }, () => mirror.index('acme/widget')))
  expect(warm.filter(({ headers }) => headers['terramirror-cache'] !== 'hit')).toEqual([])
})
