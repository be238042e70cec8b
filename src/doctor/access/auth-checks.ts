import type { DoctorCheck } from '../check.ts'
import type { DoctorContext } from '../doctor-context.ts'
import { createDoctorFindingFactory, type DoctorFinding } from '../finding.ts'
import type { CliConfigMirrorRoute } from './client-credentials.ts'
import type { DoctorClientToken } from './client-token.ts'
import { type DoctorOidcIssuerResult, diagnoseOidcIssuers } from './issuers.ts'
import { diagnosePolicyAccess } from './policies.ts'
import { type DoctorTokenProbeInput, probeMirrorAuthRequirement, runDoctorTokenProbe } from './token-probe.ts'
import { diagnoseTokenAgainstConfig, diagnoseTokenExpiry, isTokenRejectedByConfig } from './tokens.ts'

export interface DoctorAuthCheckInputs {
  /** From a file or the environment. */
  readonly given: DoctorClientToken | undefined
  /** From the configuration of a client. */
  readonly routes: readonly CliConfigMirrorRoute[]
  /** Where clients reach the mirror, if that is known. */
  readonly clientUrl: URL | undefined
}

interface AuthCheckContext extends DoctorContext {
  /** Queries the issuers once for all checks. */
  readonly identities: () => Promise<readonly DoctorOidcIssuerResult[]>
}

/** The checks of tokens, identities and policies. They report nothing where none of those exist. */
export function createDoctorAuthChecks(inputs: DoctorAuthCheckInputs, common: DoctorContext): DoctorCheck[] {
  let identities: Promise<readonly DoctorOidcIssuerResult[]> | undefined
  const context = { ...common, identities: () => (identities ??= diagnoseOidcIssuers(common)) }
  return [
    { name: 'policies', run: async () => diagnosePolicyAccess(context) },
    { name: 'tokens', run: async () => diagnoseTokenExpiry(context) },
    { name: 'identities', run: () => checkByConfiguration(inputs, context) },
    { name: 'token', run: (signal) => tryGivenToken(inputs, context, signal) },
    { name: 'client file', run: (signal) => tryRoutes(inputs.routes, context, signal) },
  ]
}

async function checkByConfiguration(
  { given, routes }: DoctorAuthCheckInputs,
  context: AuthCheckContext,
): Promise<DoctorFinding[]> {
  const identities = await context.identities()
  const all = [given, ...routes.map(({ token }) => token)].filter((token) => token !== undefined)
  const tokens = uniqueBy(all, ({ value, isInPath }) => `${value} ${isInPath}`)
  const tokenFindings = await Promise.all(tokens.map((token) => diagnoseTokenAgainstConfig(token, identities, context)))
  return [...identities.map(({ finding }) => finding), ...tokenFindings.flat()]
}

async function tryGivenToken(
  inputs: DoctorAuthCheckInputs,
  context: AuthCheckContext,
  signal: AbortSignal,
): Promise<DoctorFinding[]> {
  const { given: token, routes, clientUrl: mirror = routes[0]?.mirror } = inputs
  if (token === undefined) return []
  const report = createDoctorFindingFactory(`token of ${token.source}`)
  const mode = mirror && (await probeMirrorAuthRequirement(mirror, signal))
  if (!mirror || !mode)
    return [report.skipped("it was not tested against a running mirror; pass the mirror's URL with --base-url")]
  if (mode === 'none') return [report.skipped(`${mirror.href} does not require a token`)]
  return [await tryToken({ mirror, mode, token }, context, signal)]
}

async function tryRoutes(
  routes: readonly CliConfigMirrorRoute[],
  context: AuthCheckContext,
  signal: AbortSignal,
): Promise<DoctorFinding[]> {
  const distinct = uniqueBy(routes, ({ mirror, token, label }) => `${mirror.href} ${token?.value ?? label}`)
  const tried = distinct.map(async ({ mirror, token, label, location }) => {
    const mode = await probeMirrorAuthRequirement(mirror, signal)
    if (mode === undefined || mode === 'none') return []
    if (token !== undefined) return [await tryToken({ mirror, mode, token }, context, signal)]
    if (mode === 'optional') return []
    const text = `${location}: ${mirror.href} needs a token, and neither this file nor TF_TOKEN_… has one for ${label}`
    const remedy = `Add credentials "${label}", unless a credentials helper or credentials.tfrc.json provides them.`
    return [createDoctorFindingFactory('client file').warning(text, remedy)]
  })
  return (await Promise.all(tried)).flat()
}

async function tryToken(
  attempt: DoctorTokenProbeInput,
  context: AuthCheckContext,
  signal: AbortSignal,
): Promise<DoctorFinding> {
  const { finding, login } = await runDoctorTokenProbe(attempt, context, signal)
  if (login === undefined || !(await isTokenRejectedByConfig(attempt.token, context.identities, context)))
    return finding
  return createDoctorFindingFactory(finding.check).problem(
    `${finding.text}, although the configuration rejects it`,
    'The mirror runs with a different configuration: "terramirror stats" shows its last reload.',
  )
}

function uniqueBy<Item>(items: readonly Item[], getKey: (item: Item) => string): Item[] {
  return [...Map.groupBy(items, getKey).values()].flatMap((group) => group.slice(0, 1))
}
