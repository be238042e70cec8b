import { createPrivateKey, hash, X509Certificate } from 'node:crypto'
import { writeFile } from 'node:fs/promises'
import { SignJWT } from 'jose'
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest'
import { silentLog } from '../../../src/base/log.ts'
import type { AuthConfig, OidcIdentityConfig } from '../../../src/config/auth-schema.ts'
import { findUnmatchedClaims } from '../../../src/server/access/claims.ts'
import { IssuerKeyCache } from '../../../src/server/access/issuer-key-cache.ts'
import { JwtVerifier } from '../../../src/server/access/jwt-verifier.ts'
import {
  OidcVerifierAndLoginFactory,
  type OidcVerifierAndLoginFactoryParts,
} from '../../../src/server/access/oidc-issuer-connector.ts'
import { JsonWebKeySet } from '../../../src/server/upstream/openid-issuer.ts'
import { type InProcessTestMirror, startMirror } from '../../fixtures/mirror-fixture.ts'
import type { TestOrigin } from '../../fixtures/origin/origin.ts'
import { jsonReply } from '../../fixtures/origin/reply.ts'
import { stubOf } from '../../fixtures/stub.ts'
import { createTestCa } from '../../fixtures/tls-fixture.ts'
import { createIdentityConfig, TEST_ISSUER_URL, TEST_JWT_AUDIENCE, TestJwtSigningKey } from './issuer.ts'
import { getStatusAndErrorCode, ISSUER_HOST, startTwoTeamsOrigin, twoTeamsConfig, withTestToken } from './two-teams.ts'

/*
 * Tokens and key sets in the forms that real issuers use.
 */

const key = new TestJwtSigningKey('RS256')
const jwk = { ...key.publicKey.export({ format: 'jwk' }), kid: key.id }
const other = { ...new TestJwtSigningKey('RS256').publicKey.export({ format: 'jwk' }), kid: key.id }
const VERIFIER_PARTS = { now: Date.now, isStrict: false, log: undefined }
const FETCHED_KEYS = { isFile: false, findShared: undefined }
const inSeconds = (seconds: number) => Math.floor(Date.now() / 1_000) + seconds

/** Identities of one issuer, which publishes these key sets one after the other. */
function identitiesWith(keySets: unknown[][], configs: Partial<OidcIdentityConfig>[] = [{}]): JwtVerifier {
  const next = () => JsonWebKeySet.parse({ keys: keySets.length > 1 ? keySets.shift() : keySets[0] })
  const parts = { issuer: TEST_ISSUER_URL, known: undefined, load: async () => next(), now: Date.now, log: silentLog() }
  const keys = new IssuerKeyCache({ ...FETCHED_KEYS, ...parts })
  const usual = { name: 'ci', issuer: TEST_ISSUER_URL, audience: TEST_JWT_AUDIENCE, claims: {}, leeway: 60_000 }
  const all = configs.map((each) => ({ config: { ...usual, allowPrivateAddresses: false, ...each }, keys }))
  return new JwtVerifier(all, VERIFIER_PARTS)
}

async function verify(identities: JwtVerifier, token: string) {
  const decision = await identities.verify(token)
  if (decision?.result !== 'yes') throw decision?.error
  return decision
}

describe('JWT claim matching', () => {
  const kubernetes = { 'kubernetes.io': { namespace: 'ci', serviceaccount: { name: 'runner' } } }
  test.each([
    ['GitHub Actions', 'sub', 'repo:acme@1/*:ref:**', { sub: 'repo:acme@1/shop@2:ref:refs/heads/main' }],
    ['GitLab CI', 'namespace_id', '12', { namespace_id: '12' }],
    ['Buildkite', 'build_number', '7', { build_number: 7 }],
    ['CircleCI', 'oidc.circleci.com/project-id', 'a1', { 'oidc.circleci.com/project-id': 'a1' }],
    ['Keycloak', 'realm_access.roles', 'terraform', { realm_access: { roles: ['a', 'terraform'] } }],
    ['Keycloak', '/resource_access/a~1b/roles', 'x', { resource_access: { 'a/b': { roles: ['x'] } } }],
    ['Kubernetes', 'kubernetes.io.serviceaccount.name', 'runner', kubernetes],
    ['Kubernetes', '/kubernetes.io/namespace', 'ci', kubernetes],
  ])('finds the %s claim %s', (_, name, pattern, claims) => {
    expect(findUnmatchedClaims({ [name]: pattern }, claims)).toEqual([])
    expect(findUnmatchedClaims({ [name]: 'other' }, claims)).toHaveLength(1)
  })

  test.each(['a', 'a.b.c', 'a.b.length', 'constructor.name', '/a/toString', '/', '.', 'nothing.x'])(
    'matches no pattern if the claim is missing or an object: %s',
    (name) => expect(findUnmatchedClaims({ [name]: '**' }, { a: { b: 'text' }, nothing: null })).toHaveLength(1),
  )

  test('ignores case only for ASCII letters in the email and upn claims', () => {
    const patterns = { email: 'kim@*.Example', upn: 'kim@*.Example', sub: 'kim@*.Example' }
    const unmatched = (text: string) =>
      findUnmatchedClaims(patterns, { email: text, upn: text, sub: text }).map(([name]) => name)
    expect(unmatched('Kim@ACME.example')).toEqual(['sub'])
    expect(unmatched('\u212Aim@acme.example')).toEqual(['email', 'upn', 'sub'])
  })

  test('prefers a top-level claim with a dotted name to a nested claim', () => {
    expect(findUnmatchedClaims({ 'a.b': 'nested' }, { 'a.b': 'top', a: { b: 'nested' } })).toHaveLength(1)
  })
})

describe('JSON Web Key Sets', () => {
  const modulus = Buffer.from(jwk.n ?? '', 'base64url')
  test.each<[string, unknown[]]>([
    ['the same key twice', [jwk, jwk]],
    ['two keys with one id', [other, jwk]],
    ['one id for several algorithms', ['RS512', 'RS256'].map((alg) => ({ ...jwk, alg }))],
    ['unusable entries', [null, { kid: 'a' }, { kty: 'AKP' }, { kty: 'oct', k: 'AA' }, jwk]],
    ['empty members', [{ ...jwk, alg: '', use: null, key_ops: null, x5c: [], crv: null }]],
    ['the operations of the private key', [{ ...jwk, key_ops: ['sign', 'verify'] }]],
    [
      'a padded modulus with a leading zero',
      [{ ...jwk, n: Buffer.concat([Buffer.of(0), modulus]).toString('base64') }],
    ],
  ])('a JWT is verified against a key set with %s', async (_, keys) => {
    const identities = identitiesWith([keys])
    for (const header of [{}, { kid: undefined }]) expect(await verify(identities, key.jwt({}, header))).toBeDefined()
    const forged = key.jwt().replace(/[^.]*$/, key.jwt().split('.')[2] ?? '')
    await expect(verify(identities, forged)).rejects.toThrow('signature is not valid')
    await expect(verify(identities, key.jwt({ aud: 'other' }))).rejects.toThrow('another audience')
  })

  test('a JWT is verified against a key that is published only as an x5c certificate', async () => {
    const issued = await (await createTestCa()).issue(['issuer.test'])
    const x5c = [new X509Certificate(issued.cert).raw.toString('base64')]
    const unsigned = new SignJWT({
      iss: TEST_ISSUER_URL,
      aud: TEST_JWT_AUDIENCE,
      exp: inSeconds(60),
    }).setProtectedHeader({
      alg: 'ES256',
    })
    expect(
      await verify(identitiesWith([[{ kty: 'EC', x5c }]]), await unsigned.sign(createPrivateKey(issued.key))),
    ).toBeDefined()
  })

  test.each([{ use: 'enc' }, { key_ops: ['encrypt'] }, { alg: 'RS512' }, { d: 'AQAB' }])(
    'a key that has %j is never used to verify a JWT',
    async (more) => {
      const identities = identitiesWith([[other, { ...jwk, ...more }]])
      await expect(verify(identities, key.jwt())).rejects.toMatchObject({ code: 'TOKEN_REFUSED' })
    },
  )

  test('the key set is reloaded if the issuer has replaced a key but kept its id', async () => {
    const before = new TestJwtSigningKey()
    const identities = identitiesWith([[other, before.publicKey.export({ format: 'jwk' })], [jwk]])
    expect(await verify(identities, before.jwt({}, { kid: undefined }))).toBeDefined()
    expect(await verify(identities, key.jwt())).toBeDefined()
  })
})

describe('stored issuer keys', () => {
  const usual = {
    issuer: TEST_ISSUER_URL,
    audience: TEST_JWT_AUDIENCE,
    claims: {},
    leeway: 0,
    allowPrivateAddresses: false,
  }
  function issuersWith(
    stored: Map<string, unknown>,
    published?: () => object,
    fleet?: OidcVerifierAndLoginFactoryParts['fleet'],
  ): OidcVerifierAndLoginFactory {
    const records = {
      get: async (name: string[]) => stored.get(name.join()),
      put: async (name: string[], value: unknown) => void stored.set(name.join(), value),
    }
    const upstreams = published && { withClient: async () => published() }
    return new OidcVerifierAndLoginFactory({
      records,
      upstreams,
      fleet,
      now: Date.now,
      log: silentLog(),
    } as OidcVerifierAndLoginFactoryParts)
  }

  test.each([
    [{ keysUrl: 'https://red.test/keys' }, { keysUrl: 'https://blue.test/keys' }],
    [{ address: 'red.test:443' }, { address: 'blue.test:443' }],
    [{}, { address: 'blue.test:443' }],
  ])(
    'the keys of two clusters with the same issuer name stay separate after a restart: %j, %j',
    async (first, second) => {
      const [red, blue] = [
        { ...usual, name: 'red', ...first },
        { ...usual, name: 'blue', ...second },
      ]
      const stored = new Map()
      await issuersWith(stored, () => ({ keys: [other] })).loadKeys(red, [red, blue])
      await issuersWith(stored, () => ({ keys: [jwk] })).loadKeys(blue, [red, blue])
      const restarted = await issuersWith(stored).createVerifier([red, blue])
      expect(await verify(restarted, key.jwt())).toMatchObject({ identity: { name: 'blue' } })
    },
  )

  test.each([undefined, { keys: [other] }])(
    "one cluster's outage blocks another cluster's JWT only if it matches both identities (%#)",
    async (stored) => {
      const withKeys = (config: OidcIdentityConfig, known?: JsonWebKeySet) => {
        const load = () => Promise.reject(new Error('down'))
        return {
          config,
          keys: new IssuerKeyCache({
            ...FETCHED_KEYS,
            issuer: TEST_ISSUER_URL,
            known,
            load,
            now: Date.now,
            log: silentLog(),
          }),
        }
      }
      const red = withKeys({ ...usual, name: 'red', claims: { sub: 'red' } }, stored)
      const clusters = new JwtVerifier([red, withKeys({ ...usual, name: 'blue' }, { keys: [jwk] })], VERIFIER_PARTS)
      expect(await verify(clusters, key.jwt())).toMatchObject({ identity: { name: 'blue' } })
      const error = { code: stored ? 'TOKEN_REFUSED' : 'ISSUER_UNAVAILABLE' }
      expect(await clusters.verify(key.jwt({ sub: 'red' }))).toMatchObject({ result: 'undecided', error })
    },
  )

  test.each([
    ['another cluster', [jwk], { result: 'yes', identity: { name: 'blue' } }],
    ['the same signer', [other, jwk], { result: 'undecided', identity: { name: 'red' } }],
  ])('a sealed mirror compares its stored issuer keys with the key file of %s', async (_, keys, decision) => {
    const red = { ...usual, name: 'red' }
    const all = [red, { ...usual, name: 'blue', keys: 'blue.json' }]
    await writeFile('blue.json', JSON.stringify({ keys }))
    const stored = new Map()
    await issuersWith(stored, () => ({ keys: [other] })).loadKeys(red, all)
    expect(await (await issuersWith(stored).createVerifier(all)).verify(key.jwt())).toMatchObject(decision)
  })

  test("a cluster's keys are reloaded once when another cluster has a new key, not for each JWT", async () => {
    const [red, blue] = [vi.fn(async () => ({ keys: [other] })), vi.fn(async () => ({ keys: [jwk] }))]
    const parts = { issuer: TEST_ISSUER_URL, known: undefined, now: () => 1e12, log: silentLog() }
    const all = Object.entries({ red, blue }).map(([name, load]) => ({
      config: { ...usual, name },
      keys: new IssuerKeyCache({ ...FETCHED_KEYS, ...parts, load }),
    }))
    const clusters = new JwtVerifier(all, { ...VERIFIER_PARTS, ...parts })
    for (const each of [key, new TestJwtSigningKey(), key])
      expect((await clusters.verify(each.jwt()))?.result).toBe(each === key ? 'yes' : 'undecided')
    expect(red).toHaveBeenCalledTimes(2)
  })

  test('issuer keys that another replica shared are used only while the issuer is down', async () => {
    let inBucket: JsonWebKeySet | undefined
    const fleet = {
      find: async () => inBucket,
      share: (_: unknown, keys: JsonWebKeySet) => {
        inBucket = keys
      },
    }
    const verifyAtNewReplica = async (published: () => object) =>
      verify(await issuersWith(new Map(), published, fleet).createVerifier([{ ...usual, name: 'ci' }]), key.jwt())
    const down = () => Promise.reject(new Error('down'))
    await expect(verifyAtNewReplica(down)).rejects.toMatchObject({ code: 'ISSUER_UNAVAILABLE' })
    await verifyAtNewReplica(() => ({ keys: [jwk] }))
    expect(await verifyAtNewReplica(down)).toBeDefined()
    for (const withdrawn of [() => ({ keys: [other] }), down])
      await expect(verifyAtNewReplica(withdrawn)).rejects.toMatchObject({ code: 'TOKEN_REFUSED' })
  })

  test('a sealed replica does not use issuer keys from the bucket, because it would miss their withdrawal', async () => {
    const fleet = { find: async () => ({ keys: [jwk] }), share() {} }
    const verifyAtNewReplica = async (published?: () => object) =>
      verify(await issuersWith(new Map(), published, fleet).createVerifier([{ ...usual, name: 'ci' }]), key.jwt())
    expect(await verifyAtNewReplica(() => Promise.reject(new Error('down')))).toBeDefined()
    await expect(verifyAtNewReplica()).rejects.toMatchObject({ code: 'ISSUER_UNAVAILABLE' })
  })

  test('a sealed mirror offers no browser login, and says why it fetches no keys', async () => {
    const identity = { ...usual, name: 'people' }
    const login = { identity: identity.name, clientId: 'terramirror', browser: {} }
    const auth = stubOf<AuthConfig>({ identities: [identity], login })
    const [online, sealed] = [issuersWith(new Map(), () => ({ keys: [jwk] })), issuersWith(new Map())]
    expect(await online.createBrowserLogin(auth, identitiesWith([]))).toBeDefined()
    expect(await sealed.createBrowserLogin(auth, identitiesWith([]))).toBeUndefined()
    await expect(sealed.loadKeys(identity, [identity])).rejects.toThrow('a sealed mirror contacts no issuer')
  })

  test("keys stored under the issuer's name alone are used only if all its identities share one address", async () => {
    const issuers = issuersWith(new Map([[`issuers,${hash('sha256', TEST_ISSUER_URL)}`, { keys: [jwk] }]]))
    const red = { ...usual, name: 'red', address: 'red.test:443' }
    expect(await issuers.findStoredKeys(red, [red])).toBeDefined()
    expect(await issuers.findStoredKeys(red, [red, { ...red, address: 'blue.test:443' }])).toBeUndefined()
  })
})

describe("an identity's leeway", () => {
  const identities = identitiesWith(
    [[jwk]],
    [
      { name: 'strict', claims: { ref: 'strict' }, leeway: 0 },
      { name: 'patient', leeway: 3_600_000 },
    ],
  )

  test("leeway extends a JWT's expiry for the identity that sets it", async () => {
    const exp = inSeconds(-1_800)
    const verified = await verify(identities, key.jwt({ exp }))
    expect(verified).toMatchObject({ identity: { name: 'patient' }, validUntil: (exp + 3_600) * 1_000 })
    await expect(verify(identities, key.jwt({ exp: inSeconds(-3_601) }))).rejects.toMatchObject({
      code: 'TOKEN_EXPIRED',
    })
  })

  test('leeway neither passes an expired JWT to a later identity nor accepts a JWT before its nbf', async () => {
    await expect(verify(identities, key.jwt({ ref: 'strict', exp: inSeconds(-1) }))).rejects.toThrow('has expired')
    await expect(verify(identities, key.jwt({ nbf: inSeconds(1_800) }))).rejects.toThrow('not valid yet')
  })
})

describe('a running mirror', () => {
  const opened = new AsyncDisposableStack()
  const bearer = (jwt: string) => ({ headers: { authorization: `Bearer ${jwt}` } })
  const requestIndex = (jwt: string) => getStatusAndErrorCode(mirror.index('red/widget', bearer(jwt)))
  const groups = (length: number) => ({ groups: Array.from({ length }, (_, n) => `acme/platform/team-${n}/modules`) })
  let origin: TestOrigin
  let mirror: InProcessTestMirror

  beforeAll(async () => {
    origin = opened.use(await startTwoTeamsOrigin(['1.0.0']))
    key.publishAt(origin)
    const discovery = { issuer: `${TEST_ISSUER_URL}/`, jwks_uri: `${TEST_ISSUER_URL}/keys` }
    origin.page(ISSUER_HOST, '/.well-known/openid-configuration', jsonReply(200, discovery))
    const identities = [
      createIdentityConfig(origin),
      createIdentityConfig(origin, {
        name: 'plain',
        issuer: 'not-a-url',
        keysUrl: `${TEST_ISSUER_URL}/keys`,
        leeway: '1h',
      }),
    ]
    mirror = opened.use(await startMirror({ origin, config: twoTeamsConfig() }))
    await mirror.reload(twoTeamsConfig({ identities }))
  })
  afterAll(() => opened.disposeAsync())

  test('accepts an issuer whose discovery document adds a trailing slash, and an issuer without discovery', async () => {
    expect([
      await requestIndex(key.jwt()),
      await requestIndex(key.jwt({ iss: 'not-a-url', exp: inSeconds(-600) })),
    ]).toEqual(['200', '200'])
  })

  test('accepts a JWT with 1,000 groups, and responds to a larger JWT with 431 and the header limit', async () => {
    expect(await requestIndex(key.jwt(groups(1_000)))).toBe('200')
    const { status, body } = await mirror.index('red/widget', bearer(key.jwt(groups(5_000))))
    expect([status, body.toString()]).toEqual([431, expect.stringContaining('limit is 65536 bytes')])
    expect(mirror.logLines.filter((line) => line.status === 431)).toHaveLength(1)
  })

  test("shows an identity's audience on the setup page only to that identity's team", async () => {
    const shown = async (options: object) => (await mirror.request('/', options)).body.includes(TEST_JWT_AUDIENCE)
    expect([
      await shown(withTestToken('red')),
      await shown(bearer(key.jwt())),
      await shown(withTestToken('blue')),
    ]).toEqual([true, true, false])
  })
})
