import { decodeJwt, type JWTPayload } from 'jose'
import { type MirrorError, tryOrUndefined } from '../../base/errors.ts'
import { silentLog } from '../../base/log.ts'
import type { OidcIdentityConfig } from '../../config/auth-schema.ts'
import { findJwtClaim, findUnmatchedClaims, matchesIssuerAndAudience } from '../../server/access/claims.ts'
import { IssuerKeyCache } from '../../server/access/issuer-key-cache.ts'
import { JwtVerifier, type OidcIdentityWithIssuerKeys } from '../../server/access/jwt-verifier.ts'
import { MAX_HEADER_BYTES } from '../../server/listener/malformed-requests.ts'
import { JWT_LACKS_CLAIM_MESSAGE, summarizeJwtError } from '../../terraform/protocol/login.ts'
import type { DoctorContext } from '../doctor-context.ts'
import type { DoctorFinding, DoctorFindingFactory } from '../finding.ts'
import type { DoctorOidcIssuerResult } from './issuers.ts'

/** The result of checking a token against the configuration, and the `auth` entry whose policy applies. */
export interface DoctorTokenAccountMatch {
  readonly finding: DoctorFinding
  readonly account?: { readonly policy?: string }
  /** True if the mirror would not treat its holder as anonymous either. */
  readonly isRejected?: boolean
}

/**
 * Reports which identity a JWT matches, or why none does. Returns undefined if the token is not a JWT. Claims are
 * compared first, so a token that expired on its way to the operator still shows what its job would see.
 */
export async function diagnoseJwtIdentityMatch(
  token: string,
  identities: readonly DoctorOidcIssuerResult[],
  { config, now }: DoctorContext,
  report: DoctorFindingFactory,
): Promise<DoctorTokenAccountMatch | undefined> {
  const claims = tryOrUndefined(() => decodeJwt(token))
  if (claims === undefined) return undefined
  if (token.length >= MAX_HEADER_BYTES.withJwts) {
    const text = `the JWT has ${token.length} bytes, but request headers are limited to ${MAX_HEADER_BYTES.withJwts}`
    return { finding: report.problem(text, 'Have the issuer include fewer groups or roles.') }
  }
  const parts = { now: () => now().getTime(), isStrict: config.strictAccess, log: undefined }
  const decision = await new JwtVerifier(identities.map(withLoadedKeys), parts).verify(token)
  const isRejected = decision?.result === 'undecided'
  const match = identities.find(
    ({ config }) => config === decision?.identity && matchesIssuerAndAudience(config, claims),
  )
  if (decision === undefined || match === undefined) {
    const reasons = identities.map(
      ({ config }) =>
        `${config.name} requires ${findMismatches(config, claims).join(' and ') || 'another signing key or a verified email address'}`,
    )
    const text = `the JWT matches no identity: ${reasons.join('; ') || 'none is configured'}`
    return {
      isRejected,
      finding: report.problem(text, 'Correct auth.identities, or the token that the job requests from its issuer.'),
    }
  }
  const { config: account, keys } = match
  const text = `the claims of ${formatClaim(claims.sub)} ${findMismatches(account, claims).length === 0 ? 'match' : 'may match'} the identity ${account.name}`
  if (keys === undefined) return { account, finding: report.skipped(`${text}; without keys, the JWT was not verified`) }
  if (decision.result === 'yes') return { account, finding: report.ok(`${text}, and the JWT is valid`) }
  const error: MirrorError = decision.error
  const reason = summarizeJwtError(error)
  const remedy = reason.includes(JWT_LACKS_CLAIM_MESSAGE)
    ? 'Have the issuer include the claim, or require another one, such as an app role.'
    : "Get a new JWT; check the clock and the issuer's keys."
  const finding = report.problem(`${text}, but ${reason}`, remedy)
  return error.is('TOKEN_EXPIRED') ? { account, finding } : { isRejected, finding }
}

/** Reuses the loaded keys, so that the issuer is not contacted again. */
function withLoadedKeys({ config, keys: known, finding }: DoctorOidcIssuerResult): OidcIdentityWithIssuerKeys {
  const load = async () => (known && finding.verdict !== 'warning' ? known : Promise.reject(new Error(finding.text)))
  const parts = { issuer: config.issuer, isFile: config.keys !== undefined, now: Date.now, log: silentLog() }
  return { config, keys: new IssuerKeyCache({ ...parts, known, load, findShared: undefined }) }
}

function findMismatches({ issuer, audience, claims: patterns }: OidcIdentityConfig, claims: JWTPayload): string[] {
  const describe = (name: string, expected: string) =>
    `${name} "${expected}" (it has ${formatClaim(findJwtClaim(claims, name))})`
  if (claims.iss !== issuer) return [describe('iss', issuer)]
  return [
    ...([claims.aud].flat().includes(audience) ? [] : [describe('aud', audience)]),
    ...findUnmatchedClaims(patterns, claims).map(([name, pattern]) => describe(name, pattern)),
  ]
}

/** Claims are not verified yet, so they may be long or contain control characters. */
function formatClaim(claim: unknown): string {
  return claim === undefined ? 'none' : JSON.stringify(claim).replaceAll(/\p{C}/gu, '?').slice(0, 200)
}
