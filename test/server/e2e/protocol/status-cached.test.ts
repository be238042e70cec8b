import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { MirrorError } from '../../../../src/base/errors.ts'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import type { FaultBehavior } from '../../../fixtures/origin/fault.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { createOriginSigningKey } from '../../../fixtures/origin/origin-key.ts'
import type { PublishProviderOptions } from '../../../fixtures/origin/release.ts'
import { fetchVerificationFiles } from '../../../fixtures/registry-client.ts'
import { cacheProviderArchive, expectRouteStatuses } from '../../../fixtures/route-statuses.ts'
import { TestClock } from '../../../fixtures/test-clock.ts'
import { repetitions } from '../../../repetitions.ts'

/** Status codes for items that are cached, are rejected, or cannot be stored. */

const METADATA_KINDS = ['discovery', 'versions', 'download', 'sums', 'signature'] as const
const ALL_KINDS = [...METADATA_KINDS, 'archive'] as const
const MINUTE = 60_000

const opened = new AsyncDisposableStack()
let origin: TestOrigin
let mirror: TestMirror
let provider: string

beforeAll(async () => {
  origin = opened.use(await startOrigin())
  mirror = opened.use(await startMirror({ origin }))
})
beforeEach(() => {
  origin.reset()
  provider = origin.unusedProvider()
})
afterAll(() => opened.disposeAsync())

describe('cached providers while the origin fails', () => {
  type Row = [string, FaultBehavior | 'stopped' | 'withdrawn' | 'version withdrawn']
  const rows: Row[] = [
    ['refuses connections', 'stopped'],
    ['returns 403', { status: 403 }],
    ...repetitions<Row>(['breaks every connection', { drop: true }], ['returns 500', { status: 500 }]),
    ['returns web pages', { body: '<html/>', contentType: 'text/html' }],
    ['returns 429', { status: 429, headers: { 'retry-after': '30' } }],
    ['is unresponsive', { hang: true }],
    ['returns 404', { status: 404 }],
    ['has withdrawn the provider', 'withdrawn'],
    ['has withdrawn the version', 'version withdrawn'],
  ]
  test.each(rows)('a cached provider is served on all routes if the origin %s', async (_situation, failure) => {
    await using failing = await startOrigin()
    await failing.publish({ provider: 'acme/widget', version: '1.0.0' })
    await failing.publish({ provider: 'acme/widget', version: '2.0.0' })
    const clock = new TestClock()
    await using mirror = await startMirror({ origin: failing, now: clock.now })
    await cacheProviderArchive(mirror, 'acme/widget', '1.0.0')

    clock.advance(10 * MINUTE)
    if (failure === 'stopped') await failing.stop()
    else if (failure === 'withdrawn') failing.withdraw('acme/widget')
    else if (failure === 'version withdrawn') failing.withdraw('acme/widget', '1.0.0')
    else failing.fault({ kind: ALL_KINDS }, failure)

    await expectRouteStatuses(mirror, {}, { index: 200, version: 200, archive: 200 })
    const index = await mirror.index('acme/widget')
    expect(Object.keys(index.json().versions)).toContain('1.0.0')
    if (failure !== 'version withdrawn') expect(index.headers['terramirror-cache']).toBe('stale')
    expect((await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')).headers['terramirror-cache']).toBe('hit')
  })

  const uncachedRows: [string, FaultBehavior, number][] = [
    ['500', { status: 500 }, 502],
    ['429', { status: 429, headers: { 'retry-after': '30' } }, 503],
  ]
  test.each(uncachedRows)(
    'a version that a stale list lacks is reported as an outage, not as 404, if the origin returns %s',
    async (...row) => {
      const [, behavior, status] = row
      await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
      const clock = new TestClock()
      await using mirror = await startMirror({ origin, now: clock.now })
      await cacheProviderArchive(mirror, 'acme/widget', '1.0.0')
      clock.advance(10 * MINUTE)
      origin.fault({ kind: METADATA_KINDS }, behavior)
      await expectRouteStatuses(mirror, { version: '7.0.0' }, { index: 200, version: status, archive: status })
      expect((await mirror.index('acme/widget')).headers['terramirror-cache']).toBe('stale')
    },
  )
})

describe('a release that fails verification', () => {
  const rows: [string, Partial<PublishProviderOptions>, string][] = [
    ['a key that did not sign', {}, 'SIGNATURE_INVALID'],
    ['two digests for every file', { sums: (text) => `${text}${text.replace(/^./gm, flip)}` }, 'CHECKSUMS_INVALID'],
    ['SHA256SUMS without a usable line', { sums: () => 'nothing here\n' }, 'CHECKSUMS_INVALID'],
    ['SHA256SUMS without the files', { sums: (text) => text.replaceAll('widget', 'other') }, 'CHECKSUM_MISSING'],
    ['no signature URL', { document: without('shasums_signature_url') }, 'SIGNATURE_MISSING'],
    ['no SHA256SUMS URL', { document: without('shasums_url') }, 'CHECKSUMS_INVALID'],
    ['no key at all', { key: null }, 'SIGNATURE_REQUIRED'],
  ]
  test.each(rows)(
    'a release with %s is listed, but its metadata and archives return 502',
    async (situation, publication, code) => {
      const otherKey = await createOriginSigningKey()
      const listedKeys = situation === 'a key that did not sign' ? { listedKeys: [otherKey] } : {}
      await origin.publish({ provider, version: '1.0.0', ...listedKeys, ...publication })
      await expectRouteStatuses(mirror, { provider }, { index: 200, version: 502, archive: 502, code })
      expect(origin.count('archive')).toBe(0)
    },
  )

  const missing: [string, 'sums' | 'signature', FaultBehavior, number, string][] = [
    ['SHA256SUMS is 404', 'sums', { status: 404 }, 502, 'CHECKSUMS_INVALID'],
    ['the signature is 404', 'signature', { status: 404 }, 502, 'SIGNATURE_MISSING'],
    ['the signature is damaged', 'signature', { wrongBytes: true }, 502, 'SIGNATURE_INVALID'],
    ['SHA256SUMS is damaged', 'sums', { wrongBytes: true }, 502, 'SIGNATURE_INVALID'],
    ['SHA256SUMS is 500', 'sums', { status: 500 }, 502, 'UPSTREAM_STATUS'],
  ]
  test.each(missing)(
    'a release is listed, but its metadata and archives return 502 if %s',
    async (_situation, kind, behavior, status, code) => {
      await origin.publish({ provider, version: '1.0.0' })
      origin.fault({ provider, kind }, behavior)
      await expectRouteStatuses(mirror, { provider }, { index: 200, version: status, archive: status, code })
    },
  )

  // A rate limit applies to the whole host, so this test has a mirror of its own.
  test("a release's metadata and archives return 503 if SHA256SUMS is rate limited", async () => {
    await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await using mirror = await startMirror({ origin })
    origin.fault({ kind: 'sums' }, { status: 429, headers: { 'retry-after': '30' } })
    await expectRouteStatuses(mirror, {}, { index: 200, version: 503, archive: 503, code: 'UPSTREAM_RATE_LIMITED' })
  })

  test('an archive with wrong bytes returns 502 with both digests, while its metadata is served', async () => {
    const release = await origin.publish({ provider, version: '1.0.0' })
    origin.fault({ provider, kind: 'archive' }, { wrongBytes: true })
    await expectRouteStatuses(
      mirror,
      { provider },
      { index: 200, version: 200, archive: 502, code: 'CHECKSUM_MISMATCH' },
    )
    const { error } = (await mirror.archive(provider, '1.0.0', 'linux_amd64')).json()
    expect(error).toContain(release.package('linux_amd64').sha256)
    expect(error.match(/[0-9a-f]{64}/g)).toHaveLength(2)
  })

  test('an archive that is missing at the origin returns 502, while its metadata is served', async () => {
    await origin.publish({ provider, version: '1.0.0' })
    origin.fault({ provider, kind: 'archive' }, { status: 404 })
    await expectRouteStatuses(mirror, { provider }, { index: 200, version: 200, archive: 502, code: 'UPSTREAM_STATUS' })
  })
})

describe('a failure of a single platform', () => {
  test('a platform whose download metadata is missing is omitted and returns 404, while others are served', async () => {
    await origin.publish({ provider, version: '1.0.0' })
    origin.fault({ provider, kind: 'download', platform: 'linux_amd64' }, { status: 404 })
    const code = 'PLATFORM_NOT_FOUND'
    await expectRouteStatuses(mirror, { provider }, { index: 200, version: 200, download: 404, archive: 404, code })
    await expectRouteStatuses(
      mirror,
      { provider, platform: 'darwin_arm64' },
      { index: 200, version: 200, archive: 200 },
    )
    const { archives } = (await mirror.version(provider, '1.0.0')).json()
    expect(Object.keys(archives)).toEqual(['darwin_arm64', 'linux_arm64', 'windows_amd64'])
  })

  test('a platform whose digest contradicts SHA256SUMS returns 502, while others are served', async () => {
    const document = (each: Record<string, unknown>, platform: string) =>
      platform === 'linux_amd64' ? { ...each, shasum: 'a'.repeat(64) } : each
    await origin.publish({ provider, version: '1.0.0', document })
    const code = 'CHECKSUM_MISMATCH'
    await expectRouteStatuses(mirror, { provider }, { index: 200, version: 200, download: 502, archive: 502, code })
    await expectRouteStatuses(
      mirror,
      { provider, platform: 'darwin_arm64' },
      { index: 200, version: 200, archive: 200 },
    )
  })

  test('a platform whose download metadata hangs returns 504, while others are served', async () => {
    await origin.publish({ provider, version: '1.0.0' })
    origin.fault({ provider, kind: 'download', platform: 'linux_amd64' }, { hang: true })
    const code = 'UPSTREAM_TIMEOUT'
    await expectRouteStatuses(mirror, { provider }, { index: 200, version: 200, download: 504, archive: 504, code })
    await expectRouteStatuses(
      mirror,
      { provider, platform: 'darwin_arm64' },
      { index: 200, version: 200, archive: 200 },
    )
  })
})

describe('storage that cannot be written', () => {
  const rows: ['STORAGE_FULL' | 'STORAGE_FAILED', number][] = [
    ['STORAGE_FULL', 507],
    ['STORAGE_FAILED', 500],
  ]
  test.each(rows)(
    'with %s, metadata and cached archives are served, and new archives return %i',
    async (code, status) => {
      await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
      let broken = false
      await using mirror = await startMirror({
        origin,
        wrapBlobs: (blobs) =>
          new Proxy(blobs, {
            get(target, name) {
              const value: unknown = Reflect.get(target, name, target)
              if (typeof value !== 'function') return value
              if (broken && (name === 'create' || name === 'put')) {
                return () => Promise.reject(new MirrorError(code, 'the disk does not take it', { operation: 'write' }))
              }
              return value.bind(target)
            },
          }),
      })
      await cacheProviderArchive(mirror, 'acme/widget', '1.0.0')
      broken = true
      await expectRouteStatuses(mirror, {}, { index: 200, version: 200, archive: 200 })
      const uncached = { platform: 'darwin_arm64' }
      await expectRouteStatuses(mirror, uncached, { index: 200, version: 200, archive: status, code })
      await origin.publish({ provider: 'acme/widget', version: '1.1.0' })
      await expectRouteStatuses(
        mirror,
        { ...uncached, version: '1.1.0' },
        { index: 200, version: 200, archive: status },
      )
      const { sums, signature } = await fetchVerificationFiles(mirror, 'acme/widget', '1.1.0', 'darwin_arm64')
      expect([sums.status, signature.status]).toEqual([200, 200])
      broken = false
      await expectRouteStatuses(mirror, { ...uncached, version: '1.1.0' }, { index: 200, version: 200, archive: 200 })
    },
  )
})

function flip(digit: string): string {
  return digit === '0' ? '1' : '0'
}

function without(key: string): NonNullable<PublishProviderOptions['document']> {
  return ({ [key]: _, ...rest }) => rest
}
