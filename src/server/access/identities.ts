import { decodeJwt, errors, type JWTPayload } from 'jose'
import { isMirrorError, MirrorError } from '../../base/errors.ts'
import type { Log } from '../../base/log.ts'
import { redactUrl } from '../../base/redaction.ts'
import type { TokenHolder } from '../../base/token-holder.ts'
import type { IdentityConfig } from '../../config/auth-schema.ts'
import { CLOCK_SKEW_SECONDS } from '../../terraform/protocol/login.ts'
import { findClaim, findHolder, findUnmatched, hasUnverifiedEmail } from './claims.ts'
import type { IdentityMatch } from './gate.ts'
import type { IssuerKeys } from './issuer-keys.ts'

/** Only asymmetric ones: with any other, the public key would be enough to forge a token. */
const ALGORITHMS = ['RS256', 'RS384', 'RS512', 'PS256', 'PS384', 'PS512', 'ES256', 'ES384', 'ES512', 'EdDSA', 'Ed25519']
/** A long-lived token is verified again after this time, because its issuer may have withdrawn the key. */
const VERIFY_AGAIN_MS = 3_600_000
const MAX_SHOWN_CLAIM = 120
const NO_MATCH = 'its claims match no identity'
const UNVERIFIED_EMAIL =
  'an identity accepted an unverified email address; add email_verified: true to its claims, or "*" if people cannot choose their address'
const MISSING_CLAIMS =
  'a JWT lacks claims that earlier identities require; if it should match one of them, have the issuer put these claims into its tokens'

/** A configured identity with the keys of its issuer. */
export interface Identity {
  readonly config: IdentityConfig
  readonly keys: Pick<IssuerKeys, 'verify'>
}

/** A JWT that matches an identity. */
export interface VerifiedJwt extends IdentityMatch {
  /** Until when it needs no new verification, in milliseconds since 1970. */
  readonly validUntil: number
}

/** `payload` is set if the signature is valid. Without a `problem`, the token is for the identity's audience, but may have expired. */
type Reading = { payload: JWTPayload; problem?: undefined } | { payload?: JWTPayload; problem: string }

/** Verifies the JWTs of jobs, pods and people. */
export class Identities {
  readonly #identities: readonly Identity[]
  readonly #now: () => number
  readonly #log: Log | undefined

  constructor(identities: readonly Identity[], now: () => number, log?: Log) {
    this.#identities = identities
    this.#now = now
    this.#log = log
  }

  /**
   * The first identity that a token matches. Undefined if the token is not a JWT.
   * @throws MirrorError `TOKEN_REFUSED`, `TOKEN_EXPIRED`, `ISSUER_UNAVAILABLE`. The message never says what the
   *   configuration expects; the cause of a `TOKEN_REFUSED` does, for operators.
   */
  async verify(token: string): Promise<VerifiedJwt | undefined> {
    const issuer = readIssuer(token)
    if (issuer === undefined) return undefined
    const mismatches: string[] = []
    const missing = new Set<string>()
    const outages = new Map<string, unknown>()
    let signer: string | undefined
    let holder: TokenHolder | undefined
    let isValid = false
    let isExpired = false
    let reason = 'its issuer is not configured here'
    for (const { config, keys } of this.#identities.filter(({ config }) => config.issuer === issuer)) {
      // Kubernetes clusters share an issuer name, and one that is down must not lock out the others.
      const source = `${config.keysUrl} ${config.address}`
      if (outages.has(source)) continue
      const reading = await this.#read(token, { config, keys }).catch((error) => void outages.set(source, error))
      if (reading === undefined) continue
      if (reading.payload) signer = source
      holder ??= reading.payload && findHolder(reading.payload)
      if (reading.problem !== undefined) {
        reason = reading.problem
        const actual =
          reading.payload && reason.endsWith('audience') ? `; ${describeClaim(reading.payload, 'aud')}` : ''
        mismatches.push(`${config.name}, for the audience ${config.audience}: ${reason}${actual}`)
        continue
      }
      const { payload } = reading
      const isDoubtful = 'email' in config.claims && !('email_verified' in config.claims) && hasUnverifiedEmail(payload)
      // Some providers call every address unverified, and their users must keep the access that earlier releases gave them.
      const required = isDoubtful && config.admin ? { ...config.claims, email_verified: 'true' } : config.claims
      const [[claim, pattern] = []] = findUnmatched(required, payload)
      const endsAt = (payload.exp ?? 0) * 1_000 + config.leeway
      isExpired = endsAt <= this.#now()
      // An expired token must not move on to a later identity with more leeway and another policy.
      if (claim === undefined && isExpired) break
      if (claim === undefined) {
        if (isDoubtful) this.#log?.warn({ caller: config.name, ...holder }, UNVERIFIED_EMAIL)
        if (missing.size > 0)
          this.#log?.info({ caller: config.name, ...holder, missingClaims: [...missing] }, MISSING_CLAIMS)
        const validUntil = Math.min(endsAt, this.#now() + VERIFY_AGAIN_MS)
        return { identity: config, holder: findHolder(payload), mismatches, validUntil }
      }
      isValid = true
      if (findClaim(payload, claim) === undefined) missing.add(claim)
      const fault = describeClaim(payload, claim)
      mismatches.push(`${config.name} requires ${claim} to match "${pattern}", but ${fault} for ${holder?.subject}`)
    }
    const outage = signer === undefined ? [...outages.values()][0] : outages.get(signer)
    if (outage !== undefined) throw outage
    if (isExpired) {
      const message =
        'the JWT has expired; request a new one right before the command, or have the operator raise "leeway" of the identity'
      throw new MirrorError('TOKEN_EXPIRED', message, { ...(holder && { holder }) })
    }
    const cause = new Error(mismatches.join('; ') || `no identity has the issuer ${redactUrl(issuer).slice(0, 200)}`)
    if (isValid) reason = NO_MATCH
    const message = `the JWT was rejected: ${reason}; the operator can find the details in the mirror's log`
    throw new MirrorError('TOKEN_REFUSED', message, { reason, ...(holder && { holder }) }, cause)
  }

  /** True if a token that `verify` has rejected for this `reason` was meant for an identity, but could not be verified. */
  isUnverifiable(token: string, reason: string | undefined): boolean {
    const { iss, aud } = decodeJwt(token)
    const isForUs = this.#identities.some(
      ({ config }) => config.issuer === iss && [aud].flat().includes(config.audience),
    )
    return isForUs && reason !== NO_MATCH
  }

  async #read(token: string, { config, keys }: Identity): Promise<Reading> {
    try {
      const payload = await keys.verify(token, {
        algorithms: ALGORITHMS,
        issuer: config.issuer,
        audience: config.audience,
        requiredClaims: ['exp'],
        // jose has one tolerance for both ends of the validity, but `leeway` extends only the expiry.
        clockTolerance: Number.MAX_SAFE_INTEGER,
      })
      const isEarly = ((payload.nbf ?? 0) - CLOCK_SKEW_SECONDS) * 1_000 > this.#now()
      return isEarly ? { payload, problem: 'it is not valid yet' } : { payload }
    } catch (error) {
      if (isMirrorError(error)) throw error
      // jose checks the claims only after the signature.
      const isAuthentic = error instanceof errors.JWTClaimValidationFailed
      return { problem: describeFailure(error, config), ...(isAuthentic && { payload: error.payload }) }
    }
  }
}

function describeClaim(payload: JWTPayload, name: string): string {
  const value = findClaim(payload, name)
  return value === undefined
    ? 'the claim is missing'
    : `the claim is ${JSON.stringify(value).slice(0, MAX_SHOWN_CLAIM)}`
}

function readIssuer(token: string): string | undefined {
  try {
    const { iss } = decodeJwt(token)
    return typeof iss === 'string' ? iss : undefined
  } catch {
    return undefined
  }
}

function describeFailure(error: unknown, { keys }: IdentityConfig): string {
  if (error instanceof errors.JOSEAlgNotAllowed) return 'its algorithm is not asymmetric'
  if (error instanceof errors.JWKSNoMatchingKey) {
    return keys === undefined
      ? 'its key is not among those that the mirror last loaded from its issuer'
      : 'its key is not in the identity\'s "keys" file, which may be out of date'
  }
  if (!(error instanceof errors.JWTClaimValidationFailed)) return 'its signature is not valid'
  if (error.claim === 'aud') return 'it was issued for another audience'
  return `its claim "${error.claim}" is missing or invalid`
}
