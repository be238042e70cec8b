import { createLocalJWKSet, decodeJwt, type JWTPayload } from 'jose'
import { attempt, isMirrorError } from '../../base/errors.ts'
import type { IdentityConfig } from '../../config/auth-schema.ts'
import { findClaim, findUnmatched } from '../../server/access/claims.ts'
import { Identities, type Identity } from '../../server/access/identities.ts'
import { verifyWithKeys } from '../../server/access/issuer-keys.ts'
import { MAX_HEADER_BYTES } from '../../server/listener/malformed-requests.ts'
import type { Finding, FindingsAbout } from '../finding.ts'
import type { CheckedIdentity } from './issuers.ts'

/** What the configuration says about a token, and the entry of `auth` whose policy applies to it. */
export interface TokenMatch {
  readonly finding: Finding
  readonly account?: { readonly policy?: string }
}

/**
 * Which identity a JWT matches, or why none. Undefined if the token is not a JWT. Claims are compared first, so that a
 * token that has expired on its way to the operator still tells what its job would see.
 */
export async function matchJwt(
  token: string,
  identities: readonly CheckedIdentity[],
  now: Date,
  about: FindingsAbout,
): Promise<TokenMatch | undefined> {
  const claims = attempt(() => decodeJwt(token))
  if (claims === undefined) return undefined
  if (token.length >= MAX_HEADER_BYTES.withJwts) {
    const text = `the JWT has ${token.length} bytes, but request headers are limited to ${MAX_HEADER_BYTES.withJwts}`
    return { finding: about.problem(text, 'Have the issuer include fewer groups or roles.') }
  }
  const match = identities.find(({ config }) => findMismatches(config, claims).length === 0)
  if (match === undefined) {
    const reasons = identities.map(
      ({ config }) => `${config.name} requires ${findMismatches(config, claims).join(' and ')}`,
    )
    const text = `the JWT matches no identity: ${reasons.join('; ') || 'none is configured'}`
    return {
      finding: about.problem(text, 'Correct auth.identities, or the token that the job requests from its issuer.'),
    }
  }
  const { config: account, keys } = match
  const text = `the claims of ${show(claims.sub)} match the identity ${account.name}`
  if (keys === undefined) return { account, finding: about.skipped(`${text}; without keys, the JWT was not verified`) }
  const verify: Identity['keys']['verify'] = (jwt, options) => verifyWithKeys(jwt, createLocalJWKSet(keys), options)
  try {
    await new Identities([{ config: account, keys: { verify } }], () => now.getTime()).verify(token)
    return { account, finding: about.ok(`${text}, and the JWT is valid`) }
  } catch (error) {
    if (!isMirrorError(error) || !error.is('TOKEN_REFUSED', 'TOKEN_EXPIRED')) throw error
    const reason = error.is('TOKEN_REFUSED') ? `the JWT was rejected: ${error.fields.reason}` : 'the JWT has expired'
    const finding = about.problem(`${text}, but ${reason}`, "Get a new JWT; check the clock and the issuer's keys.")
    return error.is('TOKEN_EXPIRED') ? { account, finding } : { finding }
  }
}

function findMismatches({ issuer, audience, claims: patterns }: IdentityConfig, claims: JWTPayload): string[] {
  const describe = (name: string, wanted: string) => `${name} "${wanted}" (it has ${show(findClaim(claims, name))})`
  if (claims.iss !== issuer) return [describe('iss', issuer)]
  return [
    ...([claims.aud].flat().includes(audience) ? [] : [describe('aud', audience)]),
    ...findUnmatched(patterns, claims).map(([name, pattern]) => describe(name, pattern)),
  ]
}

/** Claims are not verified yet, so they may be long or contain control characters. */
function show(claim: unknown): string {
  return claim === undefined ? 'none' : JSON.stringify(claim).replaceAll(/\p{C}/gu, '?').slice(0, 200)
}
