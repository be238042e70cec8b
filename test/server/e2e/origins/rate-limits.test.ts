import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { requestAdmin } from '../../../fixtures/admin-client.ts'
import { startMirror } from '../../../fixtures/mirror-fixture.ts'
import type { FaultBehavior } from '../../../fixtures/origin/fault.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { cacheProviderArchive, fetchListedVersions } from '../../../fixtures/route-statuses.ts'
import { TestClock } from '../../../fixtures/test-clock.ts'

const HOST = 'registry.example.test'
const MINUTE = 60_000
const INFO = { log: { format: 'json', level: 'info' } }

let origin: TestOrigin
let clock: TestClock

beforeAll(async () => {
  origin = await startWidgetOrigin()
})
beforeEach(() => {
  clock = new TestClock()
  origin.reset()
})
afterAll(() => origin[Symbol.asyncDispose]())

async function startWidgetOrigin(): Promise<TestOrigin> {
  const origin = await startOrigin()
  for (const version of ['1.0.0', '1.1.0']) await origin.publish({ provider: 'acme/widget', version })
  return origin
}

describe("an origin's rate limit", () => {
  test('until Retry-After has passed, cached items are served, others get 503, and the origin is not contacted', async () => {
    await using mirror = await startMirror({ origin, now: clock.now, config: INFO })
    await cacheProviderArchive(mirror)
    clock.advance(10 * MINUTE)
    const limit = origin.fault({}, { status: 429, headers: { 'retry-after': '60' } })
    expect((await mirror.index('acme/widget')).headers['terramirror-cache']).toBe('stale')
    expect(limit.hitCount).toBe(1)

    const expectOnlyCachedServed = async (): Promise<void> => {
      for (const response of [
        await mirror.index('acme/unheld'),
        await mirror.version('acme/widget', '7.7.7'),
        await mirror.archive('acme/widget', '1.1.0', 'linux_amd64'),
      ]) {
        expect([response.status, response.json().code]).toEqual([503, 'UPSTREAM_RATE_LIMITED'])
        expect(response.json().error).toContain('upstream 429')
        expect(response.json().upstream_status).toBe(429)
        expect(Number(response.headers['retry-after'])).toBeGreaterThan(0)
        expect(Number(response.headers['retry-after'])).toBeLessThanOrEqual(3)
      }
      expect(await fetchListedVersions(mirror)).toContain('1.0.0')
      expect((await mirror.version('acme/widget', '1.0.0')).status).toBe(200)
      expect((await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')).status).toBe(200)
    }
    await expectOnlyCachedServed()
    clock.advance(20_000)
    await expectOnlyCachedServed()
    expect(limit.hitCount).toBe(1)
    expect(mirror.logText).toContain('upstream 429')

    limit.clear()
    clock.advance(40_000)
    expect((await mirror.index('acme/widget')).headers['terramirror-cache']).toBe('miss')
    expect((await mirror.archive('acme/widget', '1.1.0', 'linux_amd64')).status).toBe(200)
  })

  test('a long Retry-After for an archive returns 503, and the archive is not requested again until then', async () => {
    await using mirror = await startMirror({ origin, now: clock.now })
    const limit = origin.fault({ kind: 'archive' }, { status: 429, headers: { 'retry-after': '300' } })
    for (let round = 0; round < 3; round++) {
      const archive = await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')
      expect([archive.status, archive.json().code]).toEqual([503, 'UPSTREAM_RATE_LIMITED'])
      expect(Number(archive.headers['retry-after'])).toBeLessThanOrEqual(3)
    }
    expect(limit.hitCount).toBe(1)
    limit.clear()
    clock.advance(301_000)
    expect((await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')).status).toBe(200)
  })

  test.each([
    ['429 on service discovery', 'discovery', { status: 429, headers: { 'retry-after': '30' } }],
    [
      '429 with a Retry-After date',
      'versions',
      { status: 429, headers: { 'retry-after': 'Fri, 31 Dec 2100 23:59:59 GMT' } },
    ],
    ['403 with Retry-After', 'versions', { status: 403, headers: { 'retry-after': '60' } }],
  ] as [string, 'discovery' | 'versions', FaultBehavior][])(
    'a %s returns 503 and pauses requests to the origin',
    async (_situation, kind, behavior) => {
      await using mirror = await startMirror({ origin, now: clock.now })
      const limit = origin.fault({ kind }, behavior)
      for (let round = 0; round < 3; round++) {
        const response = await mirror.index('acme/widget')
        expect([response.status, response.json().upstream_status]).toEqual([503, behavior.status])
        expect(Number(response.headers['retry-after'])).toBeLessThanOrEqual(3)
      }
      expect(limit.hitCount).toBe(1)
    },
  )

  test('a 429 without Retry-After is retried until the version list arrives', async () => {
    await using mirror = await startMirror({ origin })
    const limit = origin.fault({ kind: 'versions', times: 2 }, { status: 429 })
    expect((await mirror.index('acme/widget')).status).toBe(200)
    expect(limit.hitCount).toBe(2)
  })

  test('a rate limit at one host does not affect another host', async () => {
    await origin.publish({ provider: 'other.example.test/acme/widget', version: '1.0.0' })
    await using mirror = await startMirror({ origin })
    origin.fault({ host: HOST }, { status: 429, headers: { 'retry-after': '30' } })
    expect((await mirror.index('acme/widget')).status).toBe(503)
    expect((await mirror.index('other.example.test/acme/widget')).status).toBe(200)
  })
})

// These tests each wait longer than a client's deadline, so they run concurrently.
describe.concurrent('waiting out a rate limit', () => {
  test('an archive request waits out a short rate limit and succeeds', async () => {
    await using origin = await startWidgetOrigin()
    await using mirror = await startMirror({ origin })
    const limit = origin.fault({ kind: 'archive', times: 1 }, { status: 429, headers: { 'retry-after': '9' } })
    expect((await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')).status).toBe(200)
    expect(limit.hitCount).toBe(1)
  })

  test("an archive request waits out a rate limit on the archive's download metadata", async ({ expect }) => {
    await using origin = await startWidgetOrigin()
    await using mirror = await startMirror({ origin })
    const hanging = origin.fault({ kind: 'download', platform: 'windows_amd64' }, { hang: true })
    // The response comes shortly before the deadline, or with the next request.
    await expect
      .poll(async () => (await mirror.version('acme/widget', '1.0.0')).json())
      .toHaveProperty('archives.windows_amd64')
    hanging.clear()
    const limit = origin.fault({ kind: 'download', times: 1 }, { status: 429, headers: { 'retry-after': '9' } })
    expect((await mirror.archive('acme/widget', '1.0.0', 'windows_amd64')).status).toBe(200)
    expect(limit.hitCount).toBe(1)
  })

  test('a warm job waits out a rate limit that is too long for clients', async ({ expect }) => {
    await using origin = await startWidgetOrigin()
    await using mirror = await startMirror({ origin })
    const limit = origin.fault({ kind: 'versions', times: 1 }, { status: 429, headers: { 'retry-after': '10' } })
    const body = { providers: [{ source: `${HOST}/acme/widget`, version: '1.0.0' }], platforms: ['linux_amd64'] }
    const { json: job } = await requestAdmin(mirror, '/warm', { method: 'POST', body })
    await expect.poll(async () => (await requestAdmin(mirror, `/jobs/${job.id}`)).json.state).toBe('done')
    expect(limit.hitCount).toBe(1)
  })
})
