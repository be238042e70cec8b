import { generateKeyPairSync, type KeyObject, randomUUID, sign } from 'node:crypto'
import type { TestOrigin } from '../../fixtures/origin/origin.ts'
import { jsonReply } from '../../fixtures/origin/reply.ts'
import { ISSUER_HOST } from './two-teams.ts'

export const TEST_ISSUER_URL = `https://${ISSUER_HOST}`
export const TEST_JWT_AUDIENCE = 'https://mirror.example.test/'

/** A signing key of an issuer. Its tokens are made without the library that the mirror verifies them with. */
export class TestJwtSigningKey {
  readonly id = randomUUID()
  readonly publicKey: KeyObject
  readonly #privateKey: KeyObject
  readonly #algorithm: string

  constructor(algorithm: 'RS256' | 'ES256' = 'ES256') {
    const { publicKey, privateKey } =
      algorithm === 'RS256'
        ? generateKeyPairSync('rsa', { modulusLength: 2048 })
        : generateKeyPairSync('ec', { namedCurve: 'P-256' })
    this.publicKey = publicKey
    this.#privateKey = privateKey
    this.#algorithm = algorithm
  }

  get keySet(): object {
    return { keys: [{ ...this.publicKey.export({ format: 'jwk' }), kid: this.id, use: 'sig' }] }
  }

  /** Makes this the only key that the issuer publishes. */
  publishAt(origin: TestOrigin): this {
    const discovery = { issuer: TEST_ISSUER_URL, jwks_uri: `${TEST_ISSUER_URL}/keys` }
    origin.page(ISSUER_HOST, '/.well-known/openid-configuration', jsonReply(200, discovery))
    origin.page(ISSUER_HOST, '/keys', jsonReply(200, this.keySet))
    return this
  }

  /** The token of a job on the main branch of `acme/shop`, valid for a day. */
  jwt(claims: object = {}, header: object = {}): string {
    const usual = {
      iss: TEST_ISSUER_URL,
      aud: TEST_JWT_AUDIENCE,
      sub: 'repo:acme/shop',
      repository: 'acme/shop',
      ref: 'refs/heads/main',
    }
    const signed = [
      { alg: this.#algorithm, kid: this.id, ...header },
      { ...usual, jti: randomUUID(), exp: Math.floor(Date.now() / 1_000) + 86_400, ...claims },
    ]
      .map((part) => Buffer.from(JSON.stringify(part)).toString('base64url'))
      .join('.')
    const signature = sign('sha256', Buffer.from(signed), { key: this.#privateKey, dsaEncoding: 'ieee-p1363' })
    return `${signed}.${signature.toString('base64url')}`
  }
}

/** The entry of `auth.identities` that gives those jobs the policy of the red team. */
export function createIdentityConfig({ address }: TestOrigin, more: object = {}): object {
  const claims = { repository: 'acme/*', ref: 'refs/heads/**' }
  const connection = { address, caFile: './origin-ca.pem' }
  return {
    name: 'ci',
    issuer: TEST_ISSUER_URL,
    audience: TEST_JWT_AUDIENCE,
    claims,
    policy: 'red',
    ...connection,
    ...more,
  }
}
