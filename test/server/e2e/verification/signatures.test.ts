import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { createOriginSigningKey } from '../../../fixtures/origin/origin-key.ts'
import type { JsonResponseBody, PublishProviderOptions } from '../../../fixtures/origin/release.ts'
import { TestClock } from '../../../fixtures/test-clock.ts'

const MINUTE = 60_000
const DAY = 24 * 60 * MINUTE
const WHEN_LISTED = { verification: { signatures: 'whenListed' } }

const opened = new AsyncDisposableStack()
let origin: TestOrigin
/** With the default settings. */
let strict: TestMirror
/** Accepts releases without keys. */
let lenient: TestMirror
let provider: string

beforeAll(async () => {
  origin = opened.use(await startOrigin())
  strict = opened.use(await startMirror({ origin }))
  lenient = opened.use(await startMirror({ origin, config: WHEN_LISTED }))
})
beforeEach(() => {
  origin.reset()
  strict.clearLog()
  provider = origin.unusedProvider()
})
afterAll(() => opened.disposeAsync())

async function expectServed(mirror: TestMirror, version = '1.0.0'): Promise<void> {
  const document = await mirror.version(provider, version)
  expect(document.status).toBe(200)
  expect(Object.keys(document.json().archives)).toHaveLength(4)
  expect((await mirror.archive(provider, version, 'linux_amd64')).status).toBe(200)
}

/** Expects the provider to be listed, but the version to be rejected without a download of its archive. */
async function expectRejected(mirror: TestMirror, code: string, version = '1.0.0'): Promise<void> {
  expect((await mirror.index(provider)).status).toBe(200)
  for (const response of [
    await mirror.version(provider, version),
    await mirror.archive(provider, version, 'linux_amd64'),
  ]) {
    expect([response.status, response.json().code]).toEqual([502, code])
  }
  expect(origin.count(`archive ${provider} ${version}`)).toBe(0)
}

async function countUnsignedVerdicts(): Promise<number> {
  const series = /^terramirror_verification_verdicts_total\{verdict="unsigned-checksums"\} (\d+)$/m
  return Number(series.exec(await lenient.metrics())?.[1] ?? 0)
}

/** Replaces `signing_keys` in the download metadata. */
function withSigningKeys(keys: unknown): Partial<PublishProviderOptions> {
  return { document: (document: JsonResponseBody) => ({ ...document, signing_keys: keys }) }
}

describe('expired and revoked signing keys', () => {
  test('a key that expired after signing is accepted with a warning, or rejected with expiredKeys: refuse', async () => {
    await origin.publish({ provider, version: '1.0.0', key: await createOriginSigningKey({ expired: true }) })
    await expectServed(strict)
    expect(strict.logLines.filter(({ level, msg }) => level === 'warn' && /expired/.test(String(msg)))).toHaveLength(1)
    origin.reset()
    await using mirror = await startMirror({ origin, config: { verification: { expiredKeys: 'refuse' } } })
    await expectRejected(mirror, 'SIGNATURE_INVALID')
  })

  test('expiredKeys can be set for a single origin', async () => {
    await origin.publish({ provider, version: '1.0.0', key: await createOriginSigningKey({ expired: true }) })
    const origins = { 'registry.example.test': { verification: { expiredKeys: 'refuse' } } }
    await using mirror = await startMirror({ origin, config: { origins } })
    await expectRejected(mirror, 'SIGNATURE_INVALID')
  })

  test('a release that is signed with a revoked key is always rejected', async () => {
    await origin.publish({ provider, version: '1.0.0', key: await createOriginSigningKey({ revoked: true }) })
    for (const mirror of [strict, lenient]) await expectRejected(mirror, 'SIGNATURE_INVALID')
  })
})

describe('an origin that lists no key', () => {
  const absences: [string, Partial<PublishProviderOptions>][] = [
    ['an empty list', {}],
    ['gpg_public_keys: null', withSigningKeys({ gpg_public_keys: null })],
    ['signing_keys: null', withSigningKeys(null)],
    ['signing_keys: {}', withSigningKeys({})],
    ['no signing_keys', { document: ({ signing_keys: _, ...rest }) => rest }],
  ]
  test.each(absences)(
    'a release without keys (%s) is rejected by default, and accepted with signatures: whenListed',
    async (_what, how) => {
      await origin.publish({ provider, version: '1.0.0', key: null, ...how })
      await expectRejected(strict, 'SIGNATURE_REQUIRED')
      const before = await countUnsignedVerdicts()
      await expectServed(lenient)
      expect(await countUnsignedVerdicts()).toBe(before + 4)
      expect(origin.count(`signature ${provider}`)).toBe(0)
    },
  )

  test('unsigned releases can be allowed for a single origin', async () => {
    for (const host of ['registry.example.test', 'other.example.test']) {
      await origin.publish({ provider: `${host}/${provider}`, version: '1.0.0', key: null })
    }
    const origins = { 'other.example.test': { verification: { signatures: 'whenListed' } } }
    await using mirror = await startMirror({ origin, config: { origins } })
    expect((await mirror.version(`registry.example.test/${provider}`, '1.0.0')).status).toBe(502)
    expect((await mirror.version(`other.example.test/${provider}`, '1.0.0')).status).toBe(200)
  })

  test('a provider that was once signed is never accepted unsigned again, even after a restart', async () => {
    await origin.publish({ provider, version: '1.0.0' })
    await origin.publish({ provider, version: '2.0.0', key: null })
    const clock = new TestClock()
    await using mirror = await startMirror({ origin, now: clock.now, config: WHEN_LISTED })
    await expectServed(mirror)
    await expectRejected(mirror, 'SIGNATURE_REQUIRED', '2.0.0')
    await mirror.restart()
    clock.advance(DAY)
    await expectRejected(mirror, 'SIGNATURE_REQUIRED', '2.0.0')
  })

  test("a platform without keys is omitted if the release's other platforms are signed", async () => {
    const document = (each: JsonResponseBody, platform: string): JsonResponseBody =>
      platform === 'linux_amd64' ? { ...each, signing_keys: null } : each
    await origin.publish({ provider, version: '1.0.0', document })
    const { archives } = (await lenient.version(provider, '1.0.0')).json()
    expect(Object.keys(archives)).toEqual(['darwin_arm64', 'linux_arm64', 'windows_amd64'])
    const rejected = await lenient.archive(provider, '1.0.0', 'linux_amd64')
    expect([rejected.status, rejected.json().code]).toEqual([502, 'SIGNATURE_REQUIRED'])
  })
})

describe('an origin that lists keys', () => {
  test.each([1, 2])('a release is always rejected if none of its %i listed keys signed it', async (count) => {
    const listedKeys = await Promise.all(Array.from({ length: count }, () => createOriginSigningKey()))
    await origin.publish({ provider, version: '1.0.0', listedKeys })
    for (const mirror of [strict, lenient]) await expectRejected(mirror, 'SIGNATURE_INVALID')
  })

  const unreadable: [string, unknown][] = [
    ['a damaged armor', { ascii_armor: '-----BEGIN PGP PUBLIC KEY BLOCK-----\n\nnot a key\n-----END-----' }],
    ['an empty armor', { ascii_armor: '' }],
    ['no armor', { key_id: 'ABCD' }],
    ['an armor that is a number', { ascii_armor: 7 }],
  ]
  test.each(unreadable)(
    'a listed key with %s is ignored if another listed key verifies the signature',
    async (_what, bad) => {
      const good = { key_id: origin.key.keyId, ascii_armor: origin.key.asciiArmor }
      for (const keys of [
        [bad, good],
        [good, bad],
      ]) {
        provider = origin.unusedProvider()
        await origin.publish({ provider, version: '1.0.0', ...withSigningKeys({ gpg_public_keys: keys }) })
        await expectServed(strict)
      }
    },
  )

  test.each(unreadable)('a release is always rejected if its only key has %s', async (_what, bad) => {
    await origin.publish({ provider, version: '1.0.0', ...withSigningKeys({ gpg_public_keys: [bad] }) })
    for (const mirror of [strict, lenient]) await expectRejected(mirror, 'KEY_UNREADABLE')
  })

  test.each(['a text', 7, { gpg_public_keys: 'a text' }, { gpg_public_keys: ['a text'] }])(
    'malformed signing_keys (%j) are rejected instead of being treated as no keys',
    async (keys) => {
      await origin.publish({ provider, version: '1.0.0', ...withSigningKeys(keys) })
      const response = await lenient.version(provider, '1.0.0')
      expect(response.status).toBe(502)
      expect((await lenient.archive(provider, '1.0.0', 'linux_amd64')).status).toBe(502)
    },
  )
})
