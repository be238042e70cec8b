import { describe, expect, test } from 'vitest'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { TestClock } from '../../../fixtures/test-clock.ts'

const MINUTE = 60_000

async function startWidgetOrigin(): Promise<TestOrigin> {
  const origin = await startOrigin()
  await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
  return origin
}

async function warm(mirror: TestMirror, { archive }: { archive: boolean }): Promise<void> {
  expect((await mirror.index('acme/widget')).status).toBe(200)
  expect((await mirror.version('acme/widget', '1.0.0')).status).toBe(200)
  if (archive) expect((await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')).status).toBe(200)
}

// These tests mostly wait, so they run concurrently.
describe.concurrent('stale responses while an origin hangs', () => {
  // A mirror that waited until the client's deadline would get the late response, and would not serve a stale one.
  test.each([{ hang: true }, { delayMs: 4_000 }] as const)(
    'expired metadata without a cached archive is served stale if the origin has the fault %o',
    async (fault) => {
      const clock = new TestClock()
      await using origin = await startWidgetOrigin()
      await using mirror = await startMirror({ origin, now: clock.now })
      await warm(mirror, { archive: false })
      clock.advance(10 * MINUTE)
      origin.fault({}, fault)
      const index = await mirror.index('acme/widget')
      expect([index.status, index.headers['terramirror-cache']]).toEqual([200, 'stale'])
      expect(index.json()).toEqual({ versions: { '1.0.0': {} } })
      const version = await mirror.version('acme/widget', '1.0.0')
      expect([version.status, version.headers['terramirror-cache']]).toEqual([200, 'stale'])
      expect(Object.keys(version.json().archives)).toHaveLength(4)
      expect(origin.inFlight).toBeGreaterThan(0)
    },
  )

  test('a cached archive is still a hit, and its VERSION.json is marked stale once the refresh has failed', async ({
    expect,
  }) => {
    const clock = new TestClock()
    await using origin = await startWidgetOrigin()
    await using mirror = await startMirror({ origin, now: clock.now, config: { upstream: { idleTimeout: '5s' } } })
    await warm(mirror, { archive: true })
    clock.advance(10 * MINUTE)
    origin.fault({}, { hang: true })
    const index = await mirror.index('acme/widget')
    expect([index.status, index.headers['terramirror-cache']]).toEqual([200, 'stale'])
    const archive = await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')
    expect([archive.status, archive.headers['terramirror-cache']]).toEqual([200, 'hit'])
    expect((await mirror.version('acme/widget', '1.0.0')).status).toBe(200)
    // Waits until the background check has failed. Further requests do not start a second check.
    await expect
      .poll(async () => (await mirror.version('acme/widget', '1.0.0')).headers['terramirror-cache'])
      .toBe('stale')
    // The response is still marked stale after the backoff period.
    clock.advance(MINUTE)
    expect((await mirror.version('acme/widget', '1.0.0')).headers['terramirror-cache']).toBe('stale')
  })

  test('concurrent clients all get the stale version list, with one request to the origin', async () => {
    const clock = new TestClock()
    await using origin = await startWidgetOrigin()
    await using mirror = await startMirror({ origin, now: clock.now })
    await warm(mirror, { archive: false })
    clock.advance(10 * MINUTE)
    const hanging = origin.fault({}, { hang: true })
    const responses = await Promise.all(Array.from({ length: 30 }, () => mirror.index('acme/widget')))
    for (const response of responses) expect(response.headers['terramirror-cache']).toBe('stale')
    expect(hanging.hitCount).toBe(1)
  })

  test('a refresh that finishes after the stale response was sent still updates the cache', async ({ expect }) => {
    const clock = new TestClock()
    await using origin = await startWidgetOrigin()
    await using mirror = await startMirror({ origin, now: clock.now })
    await origin.publish({ provider: 'acme/late', version: '1.0.0' })
    expect((await mirror.index('acme/late')).status).toBe(200)
    await origin.publish({ provider: 'acme/late', version: '1.1.0' })
    clock.advance(10 * MINUTE)
    const responded = Promise.withResolvers<void>()
    const slow = origin.fault({ kind: 'versions' }, { until: responded.promise })
    const stale = await mirror.index('acme/late')
    expect([stale.headers['terramirror-cache'], stale.json()]).toEqual(['stale', { versions: { '1.0.0': {} } }])
    responded.resolve()
    await origin.until(() => origin.inFlight === 0)
    await expect.poll(async () => (await mirror.index('acme/late')).headers['terramirror-cache']).toBe('hit')
    expect((await mirror.index('acme/late')).json()).toEqual({ versions: { '1.0.0': {}, '1.1.0': {} } })
    expect(slow.hitCount).toBe(1)
  })
})

// Not concurrent, because other tests would use up the grace period.
test('the mirror waits for a slow origin that responds within the grace period', async () => {
  const clock = new TestClock()
  await using origin = await startWidgetOrigin()
  await using mirror = await startMirror({ origin, now: clock.now })
  await warm(mirror, { archive: false })
  clock.advance(10 * MINUTE)
  origin.fault({ kind: 'versions' }, { delayMs: 300 })
  expect((await mirror.index('acme/widget')).headers['terramirror-cache']).toBe('miss')
})
