import { createHmac } from 'node:crypto'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { type InProcessTestMirror, startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import type { TestOrigin } from '../../fixtures/origin/origin.ts'
import { TestClock } from '../../fixtures/test-clock.ts'
import { createIdentityConfig, TEST_ISSUER_URL, TestJwtSigningKey } from './issuer.ts'
import {
  fetchDownloadLinks,
  getStatusAndErrorCode,
  ISSUER_HOST,
  SHARED_REGISTRY_HOST,
  startTwoTeamsOrigin,
  twoTeamsConfig,
} from './two-teams.ts'

const opened = new AsyncDisposableStack()
const key = new TestJwtSigningKey('RS256')
const clock = new TestClock()
const inSeconds = (seconds: number) => Math.floor(clock.now() / 1_000) + seconds
const bearer = (jwt: string) => ({ headers: { authorization: `Bearer ${jwt}` } })
const requestIndex = (at: TestMirror, jwt: string, provider = 'red/widget') =>
  getStatusAndErrorCode(at.index(provider, bearer(jwt)))
const keyRequests = () => origin.requests.filter(({ url }) => url === '/keys')
let origin: TestOrigin
let mirror: InProcessTestMirror

beforeAll(async () => {
  origin = opened.use(await startTwoTeamsOrigin())
  mirror = opened.use(await start())
})
afterAll(() => opened.disposeAsync())
beforeEach(() => {
  origin.reset()
  key.publishAt(origin)
})

function start(auth: object = {}, more: object = {}): Promise<InProcessTestMirror> {
  const config = {
    ...twoTeamsConfig({ identities: [createIdentityConfig(origin)], ...auth }),
    upstream: { retries: 0 },
    ...more,
  }
  return startMirror({ origin, now: clock.now, config })
}

function withoutSignature(alg: string): string {
  return key.jwt({}, { alg }).replace(/\.[^.]*$/, '')
}

function signedWithPublicKey(): string {
  const signed = withoutSignature('HS256')
  const secret = key.publicKey.export({ type: 'spki', format: 'pem' })
  return `${signed}.${createHmac('sha256', secret).update(signed).digest('base64url')}`
}

describe('JWT authentication of CI jobs', () => {
  test("applies the identity's policy, and logs the JWT's subject with each request", async () => {
    expect(await requestIndex(mirror, key.jwt(), 'blue/widget')).toBe('404 PROVIDER_NOT_FOUND')
    for (const subject of ['one', 'one', 'one', 'two']) {
      const { headers } = await mirror.index('red/widget', bearer(key.jwt({ sub: subject })))
      const line = () => mirror.logLines.find(({ requestId }) => requestId === headers['x-request-id'])
      await expect.poll(line).toMatchObject({ status: 200, caller: 'ci', issuer: TEST_ISSUER_URL, subject })
    }
  })

  test.each([
    ['another audience', () => key.jwt({ aud: 'https://other.example/' }), /another audience/],
    ['no audience', () => key.jwt({ aud: undefined }), /audience/],
    ['another issuer', () => key.jwt({ iss: `${TEST_ISSUER_URL}/other` }), /issuer is not configured/],
    ['another owner', () => key.jwt({ repository: 'acme-evil/shop' }), /match no identity/],
    ['a slash in the claim part that * should match', () => key.jwt({ repository: 'acme/a/b' }), /match no identity/],
    ['a missing claim', () => key.jwt({ ref: undefined }), /match no identity/],
    ['the algorithm none', () => `${withoutSignature('none')}.`, /algorithm/],
    ['HS256 with the public key', signedWithPublicKey, /algorithm/],
    ['no expiry', () => key.jwt({ exp: undefined }), /"exp"/],
    ['a past expiry', () => key.jwt({ exp: inSeconds(-61) }), /has expired/],
    ['a future start', () => key.jwt({ nbf: inSeconds(300) }), /not valid yet/],
    ['an unknown key', () => new TestJwtSigningKey().jwt(), /key is not among those/],
    ['the signature of another token', () => `${withoutSignature('RS256')}.${key.jwt().split('.')[2]}`, /signature/],
  ])('rejects a JWT with %s, without revealing the expected values', async (_, jwt, reason) => {
    const response = await mirror.index('red/widget', bearer(jwt()))
    expect([response.status, response.json().error]).toEqual([401, expect.stringMatching(reason)])
    expect(response.json().error).not.toMatch(/acme|example/)
  })

  test('tolerates a small clock skew in nbf and exp', async () => {
    expect(await requestIndex(mirror, key.jwt({ nbf: inSeconds(50), exp: inSeconds(-2) }))).toBe('200')
  })

  test('rejects a cached JWT once it expires, while its signed links keep working', async () => {
    const jwt = key.jwt({ exp: inSeconds(300) })
    const { archive } = await fetchDownloadLinks(mirror, `${SHARED_REGISTRY_HOST}/red`, bearer(jwt))
    clock.advance(361_000)
    expect([await requestIndex(mirror, jwt), await getStatusAndErrorCode(mirror.request(archive))]).toEqual([
      '401 TOKEN_EXPIRED',
      '200',
    ])
  })

  test('uses the first identity that a JWT matches, or else anonymous access if that is allowed', async () => {
    const claims = { groups: 'dev', id: 7, repository: '**', ref: '**' }
    const rest = createIdentityConfig(origin, { name: 'rest', claims, policy: 'blue' })
    await using own = await start({ identities: [createIdentityConfig(origin), rest], anonymous: 'public' })
    const sees = (claims: object) =>
      Promise.all(
        ['red', 'blue', 'acme'].map(
          async (name) => (await requestIndex(own, key.jwt(claims), `${name}/widget`)) === '200',
        ),
      )
    expect(await sees({ groups: ['ops', 'dev'], id: '7' })).toEqual([true, false, true])
    expect(await sees({ groups: ['ops', 'dev'], id: '7', ref: 'tag' })).toEqual([false, true, true])
    expect(await sees({ iss: 'https://origin.example', aud: 'the origin' })).toEqual([false, false, true])
    expect(own.logText).toContain('its client is treated as anonymous')
    expect(keyRequests()).toHaveLength(1)
  })

  test('rejects an unverifiable JWT that is meant for the mirror, instead of treating it as anonymous', async () => {
    await using own = await start({ anonymous: 'public' })
    expect(await requestIndex(own, key.jwt())).toBe('200')
    origin.fault({ host: ISSUER_HOST }, { status: 500 })
    const rotated = new TestJwtSigningKey()
    for (const jwt of [rotated.jwt(), rotated.jwt({}, { kid: undefined }), key.jwt({ nbf: inSeconds(300) })])
      expect(await requestIndex(own, jwt, 'acme/widget')).toBe('401 TOKEN_REFUSED')
    for (const claims of [{ aud: 'the origin' }, { iss: `${TEST_ISSUER_URL}/other` }])
      expect(await requestIndex(own, rotated.jwt(claims), 'acme/widget')).toBe('401 TOKEN_REFUSED')
    const foreign = rotated.jwt({ aud: 'the origin', iss: `${TEST_ISSUER_URL}/other` })
    expect(await requestIndex(own, foreign, 'acme/widget')).toBe('200')
  })
})

describe('OIDC issuer keys', () => {
  test('a key rotation is picked up immediately, but unknown key ids cause only one fetch a minute', async () => {
    const now = clock.now()
    let aheadMs = 0
    const config = twoTeamsConfig({ identities: [createIdentityConfig(origin)] })
    await using own = await startMirror({ origin, now: () => now + aheadMs, config })
    expect(await requestIndex(own, key.jwt())).toBe('200')
    expect(await requestIndex(own, new TestJwtSigningKey().publishAt(origin).jwt())).toBe('200')
    const third = new TestJwtSigningKey().publishAt(origin)
    for (const each of [key, third, third]) expect(await requestIndex(own, each.jwt())).toBe('401 TOKEN_REFUSED')
    expect(keyRequests()).toHaveLength(2)
    aheadMs = 60_000
    expect(await requestIndex(own, third.jwt())).toBe('200')
  })

  test('a key that the issuer has withdrawn stops working, even for a cached JWT', async () => {
    await using own = await start()
    const jwt = key.jwt()
    expect(await requestIndex(own, jwt)).toBe('200')
    new TestJwtSigningKey().publishAt(origin)
    const later = () => {
      clock.advance(10 * 60_000)
      return requestIndex(own, jwt)
    }
    await expect.poll(later, { interval: 200 }).toBe('401 TOKEN_REFUSED')
  })

  test.each([{ status: 500 }, { hang: true as const }, { body: '{"keys":[{"kty":"EC"}]}' }])(
    'cached issuer keys stay in use while the issuer responds with %j, even after a restart',
    async (behavior) => {
      await using own = await start()
      expect(await requestIndex(own, key.jwt())).toBe('200')
      origin.fault({ host: ISSUER_HOST, when: ({ url }) => url === '/keys' }, behavior)
      clock.advance(11 * 60_000)
      expect(await requestIndex(own, key.jwt())).toBe('200')
      await own.restart()
      expect(await requestIndex(own, key.jwt())).toBe('200')
    },
  )

  test("a JWT gets 503, not 401, until the issuer's keys have been loaded once", async () => {
    await using own = await start()
    origin.fault({ host: ISSUER_HOST, times: 1 }, { status: 500 })
    expect(await requestIndex(own, key.jwt())).toBe('503 ISSUER_UNAVAILABLE')
    clock.advance(5_000)
    expect(await requestIndex(own, key.jwt())).toBe('200')
  })

  test('issuer keys are fetched with the current content of tokenFile', async () => {
    const tokenFile = join(mirror.directory, 'token')
    await writeFile(tokenFile, 'first\n')
    await using own = await start({ identities: [createIdentityConfig(origin, { tokenFile })] })
    await writeFile(tokenFile, 'second\n')
    await requestIndex(own, key.jwt())
    expect(keyRequests()[0]?.headers.authorization).toBe('Bearer second')
  })

  test('a sealed mirror reads issuer keys from a file, and never connects to the issuer', async () => {
    await using own = await start({}, { mode: 'sealed' })
    expect(await requestIndex(own, key.jwt())).toBe('503 ISSUER_UNAVAILABLE')
    await writeFile(join(own.directory, 'jwks.json'), `\uFEFF${JSON.stringify(key.keySet)}\r\n`)
    await own.reload({
      ...twoTeamsConfig({ identities: [createIdentityConfig(origin, { keys: './jwks.json' })] }),
      mode: 'sealed',
    })
    expect(await requestIndex(own, key.jwt())).toBe('404 NOT_CACHED')
    expect(await requestIndex(own, new TestJwtSigningKey().jwt())).toBe('401 TOKEN_REFUSED')
    expect(origin.connections).toBe(0)
  })
})
