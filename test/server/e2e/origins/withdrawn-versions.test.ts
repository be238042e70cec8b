import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { startMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { cacheProviderArchive, fetchListedVersions } from '../../../fixtures/route-statuses.ts'
import { TestClock } from '../../../fixtures/test-clock.ts'

const MINUTE = 60_000

let origin: TestOrigin
let clock: TestClock

beforeEach(async () => {
  clock = new TestClock()
  origin = await startOrigin()
  await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
  await origin.publish({ provider: 'acme/widget', version: '1.1.0' })
})
afterEach(() => origin[Symbol.asyncDispose]())

describe('a version that the origin lists but cannot deliver', () => {
  test.each([404, 403, 410])(
    'if the checksums return %i, an uncached version gets 502 and a cached version is still served',
    async (status) => {
      await using mirror = await startMirror({ origin, now: clock.now })
      await cacheProviderArchive(mirror)
      clock.advance(10 * MINUTE)
      origin.fault({ kind: ['sums', 'signature', 'archive'] }, { status })
      const uncached = await mirror.version('acme/widget', '1.1.0')
      expect(uncached.status).toBe(502)
      expect(uncached.json().error).toContain(`checksums ${status}`)
      expect((await mirror.archive('acme/widget', '1.1.0', 'linux_amd64')).json().error).toContain(
        `checksums ${status}`,
      )
      expect((await mirror.version('acme/widget', '1.0.0')).json().archives).toHaveProperty('linux_amd64')
      expect((await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')).status).toBe(200)
      expect(await fetchListedVersions(mirror)).toEqual(['1.0.0', '1.1.0'])
    },
  )
})

describe('a version that the origin has withdrawn', () => {
  test('a withdrawn version stays listed and served only if its archive is cached', async () => {
    await using mirror = await startMirror({ origin, now: clock.now })
    await cacheProviderArchive(mirror)
    await mirror.version('acme/widget', '1.1.0')
    origin.withdraw('acme/widget', '1.0.0')
    origin.withdraw('acme/widget', '1.1.0')
    await origin.publish({ provider: 'acme/widget', version: '1.2.0' })
    clock.advance(10 * MINUTE)
    expect(await fetchListedVersions(mirror)).toEqual(['1.0.0', '1.2.0'])
    await mirror.restart()
    expect(await fetchListedVersions(mirror)).toEqual(['1.0.0', '1.2.0'])
    expect((await mirror.version('acme/widget', '1.0.0')).json().archives).toHaveProperty('linux_amd64')
    expect((await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')).status).toBe(200)
    expect((await mirror.archive('acme/widget', '1.1.0', 'linux_amd64')).status).toBe(404)
  })

  test('the cached versions of a withdrawn provider are still served, with a stale version list', async () => {
    await using mirror = await startMirror({ origin, now: clock.now })
    await cacheProviderArchive(mirror)
    origin.withdraw('acme/widget')
    clock.advance(10 * MINUTE)
    const index = await mirror.index('acme/widget')
    expect([index.json(), index.headers['terramirror-cache']]).toEqual([{ versions: { '1.0.0': {} } }, 'stale'])
    expect((await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')).status).toBe(200)
    expect((await mirror.version('acme/widget', '1.1.0')).json()).toEqual({ archives: {} })
  })
})
