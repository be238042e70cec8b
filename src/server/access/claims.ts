import type { TokenHolder } from '../../base/token-holder.ts'
import { matchesGlob } from '../../terraform/protocol/glob.ts'

/**
 * The value of a claim, or undefined. `name` is a top-level name, a dotted path (`realm_access.roles`) or a JSON pointer
 * (`/realm_access/roles`). Names may contain dots themselves (`kubernetes.io.namespace`); the longest one wins.
 */
export function findClaim(claims: unknown, name: string): unknown {
  const whole = child(claims, name)
  if (whole !== undefined) return whole
  if (name.startsWith('/')) {
    const steps = name.split('/').slice(1)
    return steps.reduce((parent, step) => child(parent, step.replaceAll('~1', '/').replaceAll('~0', '~')), claims)
  }
  for (let dot = name.lastIndexOf('.'); dot > 0; dot = name.lastIndexOf('.', dot - 1)) {
    const parent = child(claims, name.slice(0, dot))
    if (parent !== undefined) return findClaim(parent, name.slice(dot + 1))
  }
  return undefined
}

/** Where GitHub, GitLab, HCP Terraform, Buildkite, Spacelift and Kubernetes name what a job belongs to. */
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
export function findHolder(claims: unknown): TokenHolder {
  const findText = (names: readonly string[]): string =>
    toName(
      names
        .map((name) => findClaim(claims, name))
        .find((value): value is string => typeof value === 'string' && value !== ''),
    )
  const user = findText(USER_CLAIMS.filter((name) => name !== 'email' || !hasUnverifiedEmail(claims)))
  const project = findText(PROJECT_CLAIMS)
  const subject = toName(findClaim(claims, 'sub'))
  return { subject, ...(project && { project }), ...(user && { user }) }
}

/** Where people enter their own address, an unverified one may be that of a colleague. */
export function hasUnverifiedEmail(claims: unknown): boolean {
  return String(findClaim(claims, 'email_verified')) === 'false'
}

function toName(claim: unknown): string {
  return String(claim ?? '')
    .slice(0, MAX_NAME_LENGTH)
    .replaceAll(/[\p{Cc}\p{Bidi_Control}]/gu, '?')
}

/** Directories keep an address in the case in which someone typed it. */
const ADDRESS_CLAIMS = ['email', 'upn']

/** The entries of `patterns` that the claims do not match. Of a list, such as `groups`, one element must match. */
export function findUnmatched(patterns: Readonly<Record<string, string>>, claims: unknown): [string, string][] {
  return Object.entries(patterns).filter(([name, pattern]) => {
    const values = [findClaim(claims, name)].flat().filter((each) => each !== undefined && typeof each !== 'object')
    const normalize = ADDRESS_CLAIMS.includes(name) ? toAsciiLowerCase : String
    return !values.some((each) => matchesGlob(normalize(pattern), normalize(`${each}`)))
  })
}

/** `toLowerCase` would also turn the Kelvin sign into the `k` of someone else's address. */
function toAsciiLowerCase(text: string): string {
  return text.replaceAll(/[A-Z]/g, (letter) => letter.toLowerCase())
}

function child(parent: unknown, name: string): unknown {
  return typeof parent === 'object' && parent !== null && Object.hasOwn(parent, name)
    ? Reflect.get(parent, name)
    : undefined
}
