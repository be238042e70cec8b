import type { Check } from '../check.ts'
import type { CheckContext } from '../check-context.ts'
import { type Finding, findingsAbout } from '../finding.ts'
import type { ClientRoute } from './client-credentials.ts'
import type { ClientToken } from './client-token.ts'
import { type CheckedIdentity, checkIssuers } from './issuers.ts'
import { checkPolicies } from './policies.ts'
import { type Attempt, findAuthMode, signIn } from './sign-in.ts'
import { checkExpiry, isRefused, judgeToken } from './tokens.ts'

export interface AccessSubject {
  /** From a file or the environment. */
  readonly given: ClientToken | undefined
  /** From the configuration of a client. */
  readonly routes: readonly ClientRoute[]
  /** Where clients reach the mirror, if that is known. */
  readonly clientUrl: URL | undefined
}

interface AccessContext extends CheckContext {
  /** Queries the issuers once for all checks. */
  readonly identities: () => Promise<readonly CheckedIdentity[]>
}

/** The checks of tokens, identities and policies. They report nothing where none of those exist. */
export function createAccessChecks(inputs: AccessSubject, common: CheckContext): Check[] {
  let identities: Promise<readonly CheckedIdentity[]> | undefined
  const context = { ...common, identities: () => (identities ??= checkIssuers(common)) }
  return [
    { name: 'policies', run: async () => checkPolicies(context) },
    { name: 'tokens', run: async () => checkExpiry(context) },
    { name: 'identities', run: () => checkByConfiguration(inputs, context) },
    { name: 'token', run: (signal) => tryGivenToken(inputs, context, signal) },
    { name: 'client file', run: (signal) => tryRoutes(inputs.routes, context, signal) },
  ]
}

async function checkByConfiguration({ given, routes }: AccessSubject, context: AccessContext): Promise<Finding[]> {
  const identities = await context.identities()
  const all = [given, ...routes.map(({ token }) => token)].filter((token) => token !== undefined)
  const tokens = uniqueBy(all, ({ value, isInPath }) => `${value} ${isInPath}`)
  const tokenFindings = await Promise.all(tokens.map((token) => judgeToken(token, identities, context)))
  return [...identities.map(({ finding }) => finding), ...tokenFindings.flat()]
}

async function tryGivenToken(inputs: AccessSubject, context: AccessContext, signal: AbortSignal): Promise<Finding[]> {
  const { given: token, routes, clientUrl: mirror = routes[0]?.mirror } = inputs
  if (token === undefined) return []
  const report = findingsAbout(`token of ${token.source}`)
  const mode = mirror && (await findAuthMode(mirror, signal))
  if (!mirror || !mode)
    return [report.skipped("it was not tested against a running mirror; pass the mirror's URL with --base-url")]
  if (mode === 'none') return [report.skipped(`${mirror.href} does not require a token`)]
  return [await tryToken({ mirror, mode, token }, context, signal)]
}

async function tryRoutes(
  routes: readonly ClientRoute[],
  context: AccessContext,
  signal: AbortSignal,
): Promise<Finding[]> {
  const distinct = uniqueBy(routes, ({ mirror, token, label }) => `${mirror.href} ${token?.value ?? label}`)
  const tried = distinct.map(async ({ mirror, token, label, location }) => {
    const mode = await findAuthMode(mirror, signal)
    if (mode === undefined || mode === 'none') return []
    if (token !== undefined) return [await tryToken({ mirror, mode, token }, context, signal)]
    if (mode === 'optional') return []
    const text = `${location}: ${mirror.href} needs a token, and neither this file nor TF_TOKEN_… has one for ${label}`
    const remedy = `Add credentials "${label}", unless a credentials helper or credentials.tfrc.json provides them.`
    return [findingsAbout('client file').warning(text, remedy)]
  })
  return (await Promise.all(tried)).flat()
}

async function tryToken(attempt: Attempt, context: AccessContext, signal: AbortSignal): Promise<Finding> {
  const { finding, login } = await signIn(attempt, context, signal)
  if (login === undefined || !(await isRefused(attempt.token, context.identities, context))) return finding
  return findingsAbout(finding.check).problem(
    `${finding.text}, although the configuration rejects it`,
    'The mirror runs with a different configuration: "terramirror stats" shows its last reload.',
  )
}

function uniqueBy<Item>(items: readonly Item[], getKey: (item: Item) => string): Item[] {
  return [...Map.groupBy(items, getKey).values()].flatMap((group) => group.slice(0, 1))
}
