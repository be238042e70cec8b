import type { JWTPayload } from 'jose'
import type { OidcTokenHolder } from '../../base/token-holder.ts'
import { isClaimAlwaysIssued } from '../../config/auth-rules.ts'
import type { OidcIdentityConfig } from '../../config/auth-schema.ts'
import { matchesGlob } from '../../terraform/protocol/glob.ts'
import { claimMatchesLoosely } from '../../terraform/protocol/login.ts'

/** Unless the result is yes, `mismatch` says why, for operators. `missing` names a claim that the token lacks. */
export type OidcClaimsMatchResult = Readonly<{
  result: 'yes' | 'no' | 'undecided'
  mismatch?: string
  missing?: string
}>

/** Compares the issuer, the audience and the claims of a token with an identity. */
export function matchClaims(identity: OidcIdentityConfig, claims: JWTPayload, isStrict = false): OidcClaimsMatchResult {
  const { name, issuer, audience, admin } = identity
  // Some providers mark every email address as unverified, so only an admin role requires verification.
  const verified = admin && trustsUnverifiedEmail(identity, claims) && { email_verified: 'true' }
  const unmatched = findUnmatchedClaims({ ...identity.claims, ...verified }, claims)
  const differing = unmatched.find(([claim]) => !isClaimOmitted(claims, claim, isStrict))
  const misdirected = claims.iss === issuer ? ['aud', audience] : ['iss', issuer]
  const certain = matchesIssuerAndAudience(identity, claims) ? differing : misdirected
  const [claim, pattern] = certain ?? unmatched[0] ?? []
  if (claim === undefined) return { result: 'yes' }
  const value = quoteClaim(findJwtClaim(claims, claim))
  const mismatch = `${name} requires ${claim} to match "${pattern}", but the claim is ${value ?? 'missing'} for ${toPrintableName(claims.sub)}`
  return { result: certain ? 'no' : 'undecided', mismatch, ...(!(certain && value) && { missing: claim }) }
}

/** A claim as printable JSON, with a note if it is too long to show. Undefined for a missing claim. */
export function quoteClaim(claim: unknown): string | undefined {
  const json: string | undefined = JSON.stringify(claim)
  if (json === undefined) return undefined
  const shown = toPrintableName(json).replaceAll(/[\p{Zl}\p{Zp}]/gu, '?')
  return json.length <= MAX_NAME_LENGTH ? shown : `${shown}... (truncated)`
}

/** `_claim_names` is from OpenID Connect Core 5.6.2, and `hasgroups` from Entra ID. */
function isClaimOmitted(claims: JWTPayload, name: string, isStrict: boolean): boolean {
  const names = Object.keys(Object(claims._claim_names))
  if (claims.hasgroups === true || claims.hasgroups === 'true') names.push('groups')
  if (isStrict && !claims[name] && isClaimAlwaysIssued(`${claims.iss}`, name)) return true
  return names.some((each) => each === name || each === /[^/.]+/.exec(name)?.[0])
}

/** True if the token would match the identity, but for the spelling of its audience or issuer. */
export function hasMisspelledIssuerOrAudience(identity: OidcIdentityConfig, claims: JWTPayload): boolean {
  const { result } = matchClaims(identity, { ...claims, iss: identity.issuer, aud: identity.audience })
  return (
    result !== 'no' && claimMatchesLoosely(claims.aud, identity.audience) && !matchesIssuerAndAudience(identity, claims)
  )
}

/** The settings that an identity's links and sessions are bound to. */
export function getOidcSessionBindingSettings({ issuer, audience, claims }: OidcIdentityConfig): unknown[] {
  return [issuer, audience, Object.entries(claims).sort()]
}

export function matchesIssuerAndAudience({ issuer, audience }: OidcIdentityConfig, { iss, aud }: JWTPayload): boolean {
  return iss === issuer && [aud].flat().includes(audience)
}

export function trustsUnverifiedEmail({ claims: required }: OidcIdentityConfig, claims: JWTPayload): boolean {
  return 'email' in required && !('email_verified' in required) && hasUnverifiedEmail(claims)
}

/**
 * The value of a claim, or undefined. `name` is a top-level name, a dotted path (`realm_access.roles`) or a JSON
 * pointer (`/realm_access/roles`). Names may contain dots (`kubernetes.io.namespace`), and the longest name wins.
 */
export function findJwtClaim(claims: unknown, name: string): unknown {
  const whole = getOwnProperty(claims, name)
  if (whole !== undefined) return whole
  if (name.startsWith('/')) {
    const steps = name.split('/').slice(1)
    return steps.reduce(
      (parent, step) => getOwnProperty(parent, step.replaceAll('~1', '/').replaceAll('~0', '~')),
      claims,
    )
  }
  for (let dot = name.lastIndexOf('.'); dot > 0; dot = name.lastIndexOf('.', dot - 1)) {
    const parent = getOwnProperty(claims, name.slice(0, dot))
    if (parent !== undefined) return findJwtClaim(parent, name.slice(dot + 1))
  }
  return undefined
}

/** The claims in which GitHub, GitLab, HCP Terraform, Buildkite, Spacelift and Kubernetes name a job's project. */
const PROJECT_CLAIMS = [
  'repository',
  'project_path',
  'terraform_full_workspace',
  'pipeline_slug',
  'callerId',
  'kubernetes.io.namespace',
]

/** Where providers put a name that people recognize. Entra ID's version 1 tokens have only the last two. */
const USER_CLAIMS = ['email', 'preferred_username', 'upn', 'unique_name']
const MAX_NAME_LENGTH = 300

/** Whom a token was issued to. */
export function getOidcTokenHolder(claims: unknown): OidcTokenHolder {
  const findText = (names: readonly string[]): string =>
    toPrintableName(
      names.map((name) => findJwtClaim(claims, name)).find((value) => typeof value === 'string' && value !== ''),
    )
  const user = findText(USER_CLAIMS.filter((name) => name !== 'email' || !hasUnverifiedEmail(claims)))
  const project = findText(PROJECT_CLAIMS)
  const subject = toPrintableName(findJwtClaim(claims, 'sub'))
  return { subject, ...(project && { project }), ...(user && { user }) }
}

/** If people can enter their own email address, an unverified address may belong to a colleague. */
function hasUnverifiedEmail(claims: unknown): boolean {
  return findUnmatchedClaims({ email_verified: 'false' }, claims).length === 0
}

function toPrintableName(claim: unknown): string {
  return (typeof claim === 'object' ? '' : String(claim ?? ''))
    .slice(0, MAX_NAME_LENGTH)
    .replaceAll(/[\p{Cc}\p{Bidi_Control}]/gu, '?')
}

/** Compared case-insensitively, because user directories store an email address as someone typed it. */
const EMAIL_CLAIMS = ['email', 'upn']

/** The entries of `patterns` that the claims do not match. For a list, such as `groups`, one element must match. */
export function findUnmatchedClaims(patterns: Readonly<Record<string, string>>, claims: unknown): [string, string][] {
  return Object.entries(patterns).filter(([name, pattern]) => {
    const values = [findJwtClaim(claims, name)].flat().filter((each) => each !== undefined && typeof each !== 'object')
    const normalize = EMAIL_CLAIMS.includes(name) ? toAsciiLowerCase : String
    return !values.some((each) => matchesGlob(normalize(pattern), normalize(`${each}`)))
  })
}

/** `toLowerCase` would also turn the Kelvin sign into the `k` of someone else's address. */
function toAsciiLowerCase(text: string): string {
  return text.replaceAll(/[A-Z]/g, (letter) => letter.toLowerCase())
}

function getOwnProperty(parent: unknown, name: string): unknown {
  return typeof parent === 'object' && parent !== null && Object.hasOwn(parent, name)
    ? Reflect.get(parent, name)
    : undefined
}
