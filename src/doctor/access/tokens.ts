import { hash } from 'node:crypto'
import type { AuthConfig } from '../../config/auth-schema.ts'
import { TOKEN_PREFIX } from '../../terraform/protocol/client-configuration.ts'
import type { DoctorContext } from '../doctor-context.ts'
import { createDoctorFindingFactory, type DoctorFinding, type DoctorFindingFactory } from '../finding.ts'
import type { DoctorClientToken } from './client-token.ts'
import type { DoctorOidcIssuerResult } from './issuers.ts'
import { type DoctorTokenAccountMatch, diagnoseJwtIdentityMatch } from './jwt.ts'
import { reportDoctorPolicyAccess } from './policies.ts'

const WARNING_DAYS = 14
const CREATE_TOKEN_REMEDY = 'Create a new one: terramirror token NAME, with the same --policy as before.'

/** Reports client and admin tokens that have expired or will expire soon. */
export function diagnoseTokenExpiry({ config: { auth, admin }, now }: DoctorContext): DoctorFinding[] {
  const report = createDoctorFindingFactory('tokens')
  const sections = { auth: auth?.tokens, admin: admin === 'off' ? undefined : admin.tokens }
  const tokens = Object.entries(sections).flatMap(([section, entries = {}]) =>
    Object.entries<{ expires?: number; revoked?: boolean }>(entries)
      .filter(([, { revoked }]) => !revoked)
      .map(([name, { expires = Number.POSITIVE_INFINITY }]) => ({ key: `${section}.tokens.${name}`, expires })),
  )
  const findings = tokens.flatMap(({ key, expires }) => {
    const daysLeft = (expires - now().getTime()) / 86_400_000
    if (daysLeft > WARNING_DAYS) return []
    const text = `${key} ${daysLeft > 0 ? 'expires' : 'expired'} at ${new Date(expires).toISOString()}`
    const remedy =
      'Give its holder a new one from "terramirror token", with the same --policy or --role. Then remove the entry.'
    return [report.warning(text, remedy)]
  })
  if (findings.length > 0 || tokens.length === 0) return findings
  return [report.ok(`${tokens.length} configured, and none expires within ${WARNING_DAYS} days`)]
}

/** Who the holder of a token is according to the configuration, and what that caller would see. */
export async function diagnoseTokenAgainstConfig(
  token: DoctorClientToken,
  identities: readonly DoctorOidcIssuerResult[],
  context: DoctorContext,
): Promise<DoctorFinding[]> {
  const { auth } = context.config
  if (auth === undefined) return []
  const report = createDoctorFindingFactory(`token of ${token.source}`)
  const listed = matchStaticToken(token, auth, context.now(), report)
  const jwt =
    listed || token.isInPath ? undefined : await diagnoseJwtIdentityMatch(token.value, identities, context, report)
  const unknown: DoctorTokenAccountMatch = {
    finding: report.problem('it is not in auth.tokens', CREATE_TOKEN_REMEDY),
    isRejected: context.config.strictAccess && token.value.startsWith(TOKEN_PREFIX),
  }
  const { finding, account, isRejected } = listed ?? jwt ?? unknown
  if (account !== undefined)
    return [finding, ...reportDoctorPolicyAccess(jwt ? 'this job' : 'its holder', account.policy, context, report)]
  if (listed || isRejected || auth.anonymous === 'refuse') return [finding]
  return [
    token.isUnderOrigin ? report.skipped(`${finding.text}; it may be the origin's own token`) : finding,
    ...reportDoctorPolicyAccess('as an anonymous caller, its holder', auth.anonymous, context, report),
  ]
}

/** True if a mirror with this configuration would not accept the token in a header. */
export async function isTokenRejectedByConfig(
  { value, source }: DoctorClientToken,
  identities: () => Promise<readonly DoctorOidcIssuerResult[]>,
  context: DoctorContext,
): Promise<boolean> {
  const { auth } = context.config
  if (auth === undefined) return false
  const report = createDoctorFindingFactory(source)
  const match =
    matchStaticToken({ value, source }, auth, context.now(), report) ??
    (await diagnoseJwtIdentityMatch(value, await identities(), context, report))
  return match === undefined || match.finding.verdict === 'problem'
}

function matchStaticToken(
  token: DoctorClientToken,
  auth: AuthConfig,
  now: Date,
  report: DoctorFindingFactory,
): DoctorTokenAccountMatch | undefined {
  const digest = hash('sha256', token.value)
  const [name, account] = Object.entries(auth.tokens).find(([, { sha256 }]) => sha256 === digest) ?? []
  if (account === undefined) return undefined
  const text = `it is auth.tokens.${name}`
  const { revoked, expires, inPath } = account
  if (revoked) return { finding: report.problem(`${text}, which is revoked`, CREATE_TOKEN_REMEDY) }
  if (expires !== undefined && expires <= now.getTime()) {
    return {
      finding: report.problem(`${text}, which expired at ${new Date(expires).toISOString()}`, CREATE_TOKEN_REMEDY),
    }
  }
  if (token.isInPath && !inPath) {
    return {
      finding: report.problem(
        `${text}, which is rejected in a path`,
        'Use a credentials block. Setting inPath works too, but errors and logs can then reveal the token.',
      ),
    }
  }
  return { account, finding: report.ok(text) }
}
