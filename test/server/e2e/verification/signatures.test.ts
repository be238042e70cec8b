import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { createOriginKey } from '../../../fixtures/origin/origin-key.ts'
import type { JsonDocument, Publication } from '../../../fixtures/origin/release.ts'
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

/** Refused as a whole: listed, but neither described nor served, nor even downloaded. */
async function expectRefused(mirror: TestMirror, code: string, version = '1.0.0'): Promise<void> {
  expect((await mirror.index(provider)).status).toBe(200)
  for (const answer of [
    await mirror.version(provider, version),
    await mirror.archive(provider, version, 'linux_amd64'),
  ]) {
    expect([answer.status, answer.json().code]).toEqual([502, code])
  }
  expect(origin.count(`archive ${provider} ${version}`)).toBe(0)
}

async function countUnsignedVerdicts(): Promise<number> {
  const series = /^terramirror_verification_verdicts_total\{verdict="unsigned-checksums"\} (\d+)$/m
  return Number(series.exec(await lenient.metrics())?.[1] ?? 0)
}

/** Replaces what the documents list as keys. */
function listing(keys: unknown): Partial<Publication> {
  return { document: (document: JsonDocument) => ({ ...document, signing_keys: keys }) }
}

describe('keys that have expired or are revoked are judged at the time of signing', () => {
  test('a key that has expired since: accepted with a warning, refused if the operator says so', async () => {
    await origin.publish({ provider, version: '1.0.0', key: await createOriginKey({ expired: true }) })
    await expectServed(strict)
    expect(strict.logLines.filter(({ level, msg }) => level === 'warn' && /expired/.test(String(msg)))).toHaveLength(1)
    origin.reset()
    await using mirror = await startMirror({ origin, config: { verification: { expiredKeys: 'refuse' } } })
    await expectRefused(mirror, 'SIGNATURE_INVALID')
  })

  test('the strictness can be that of one origin', async () => {
    await origin.publish({ provider, version: '1.0.0', key: await createOriginKey({ expired: true }) })
    const origins = { 'registry.example.test': { verification: { expiredKeys: 'refuse' } } }
    await using mirror = await startMirror({ origin, config: { origins } })
    await expectRefused(mirror, 'SIGNATURE_INVALID')
  })

  test('a key that was revoked: refused always', async () => {
    await origin.publish({ provider, version: '1.0.0', key: await createOriginKey({ revoked: true }) })
    for (const mirror of [strict, lenient]) await expectRefused(mirror, 'SIGNATURE_INVALID')
  })
})

describe('an origin that lists no key', () => {
  const absences: [string, Partial<Publication>][] = [
    ['an empty list', {}],
    ['gpg_public_keys: null', listing({ gpg_public_keys: null })],
    ['signing_keys: null', listing(null)],
    ['signing_keys: {}', listing({})],
    ['no signing_keys', { document: ({ signing_keys: _, ...rest }) => rest }],
  ]
  test.each(absences)('%s: refused by default, checksums are enough where the operator says so', async (_what, how) => {
    await origin.publish({ provider, version: '1.0.0', key: null, ...how })
    await expectRefused(strict, 'SIGNATURE_REQUIRED')
    const before = await countUnsignedVerdicts()
    await expectServed(lenient)
    expect(await countUnsignedVerdicts()).toBe(before + 4)
    expect(origin.count(`signature ${provider}`)).toBe(0)
  })

  test('the permission can be that of one origin', async () => {
    for (const host of ['registry.example.test', 'other.example.test']) {
      await origin.publish({ provider: `${host}/${provider}`, version: '1.0.0', key: null })
    }
    const origins = { 'other.example.test': { verification: { signatures: 'whenListed' } } }
    await using mirror = await startMirror({ origin, config: { origins } })
    expect((await mirror.version(`registry.example.test/${provider}`, '1.0.0')).status).toBe(502)
    expect((await mirror.version(`other.example.test/${provider}`, '1.0.0')).status).toBe(200)
  })

  test('a provider that was once signed is never accepted unsigned again, not after a restart either', async () => {
    await origin.publish({ provider, version: '1.0.0' })
    await origin.publish({ provider, version: '2.0.0', key: null })
    const clock = new TestClock()
    await using mirror = await startMirror({ origin, now: clock.now, config: WHEN_LISTED })
    await expectServed(mirror)
    await expectRefused(mirror, 'SIGNATURE_REQUIRED', '2.0.0')
    await mirror.restart()
    clock.advance(DAY)
    await expectRefused(mirror, 'SIGNATURE_REQUIRED', '2.0.0')
  })

  test('one platform without keys beside signed ones is left out', async () => {
    const document = (each: JsonDocument, platform: string): JsonDocument =>
      platform === 'linux_amd64' ? { ...each, signing_keys: null } : each
    await origin.publish({ provider, version: '1.0.0', document })
    const { archives } = (await lenient.version(provider, '1.0.0')).json()
    expect(Object.keys(archives)).toEqual(['darwin_arm64', 'linux_arm64', 'windows_amd64'])
    const refused = await lenient.archive(provider, '1.0.0', 'linux_amd64')
    expect([refused.status, refused.json().code]).toEqual([502, 'SIGNATURE_REQUIRED'])
  })
})

describe('an origin that lists keys', () => {
  test.each([1, 2])('of which none signed (%i): refused always', async (count) => {
    const listedKeys = await Promise.all(Array.from({ length: count }, () => createOriginKey()))
    await origin.publish({ provider, version: '1.0.0', listedKeys })
    for (const mirror of [strict, lenient]) await expectRefused(mirror, 'SIGNATURE_INVALID')
  })

  const unreadable: [string, unknown][] = [
    ['a damaged armor', { ascii_armor: '-----BEGIN PGP PUBLIC KEY BLOCK-----\n\nnot a key\n-----END-----' }],
    ['an empty armor', { ascii_armor: '' }],
    ['no armor', { key_id: 'ABCD' }],
    ['an armor that is a number', { ascii_armor: 7 }],
  ]
  test.each(unreadable)('of which one has %s: the good one counts', async (_what, bad) => {
    const good = { key_id: origin.key.keyId, ascii_armor: origin.key.asciiArmor }
    for (const keys of [
      [bad, good],
      [good, bad],
    ]) {
      provider = origin.unusedProvider()
      await origin.publish({ provider, version: '1.0.0', ...listing({ gpg_public_keys: keys }) })
      await expectServed(strict)
    }
  })

  test.each(unreadable)('of which the only one has %s: refused always', async (_what, bad) => {
    await origin.publish({ provider, version: '1.0.0', ...listing({ gpg_public_keys: [bad] }) })
    for (const mirror of [strict, lenient]) await expectRefused(mirror, 'KEY_UNREADABLE')
  })

  test.each(['a text', 7, { gpg_public_keys: 'a text' }, { gpg_public_keys: ['a text'] }])(
    'in a form that is none (%j): refused, not taken for a list without keys',
    async (keys) => {
      await origin.publish({ provider, version: '1.0.0', ...listing(keys) })
      const answer = await lenient.version(provider, '1.0.0')
      expect(answer.status).toBe(502)
      expect((await lenient.archive(provider, '1.0.0', 'linux_amd64')).status).toBe(502)
    },
  )
})
