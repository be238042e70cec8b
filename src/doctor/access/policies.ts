import type { PolicyRules } from '../../config/policy-schema.ts'
import { formatExactDuration } from '../../config/units.ts'
import { getApplicablePolicies } from '../../server/access/policies.ts'
import {
  findAddressPolicyViolations,
  formatPolicyViolation,
  type Policy,
  type PolicyIncludeExcludePatterns,
} from '../../server/policy/policy.ts'
import { isOriginVisibleUnderPolicies } from '../../server/policy/visible-origin.ts'
import { listExcludedPatterns } from '../../terraform/protocol/ban-reason.ts'
import { matchConfiguredOrigin } from '../../terraform/protocol/origin-key.ts'
import { parseProviderAddressText } from '../../terraform/protocol/provider-address.ts'
import { formatVersionConstraint } from '../../terraform/protocol/versions/version-constraint.ts'
import type { DoctorContext } from '../doctor-context.ts'
import { createDoctorFindingFactory, type DoctorFinding, type DoctorFindingFactory } from '../finding.ts'
import { readImportedBanPolicies } from './imported-bans.ts'

type Kind = 'providers' | 'modules' | 'git' | 'programs'

/** Reports what each policy allows its callers to see. */
export function diagnosePolicyAccess(context: DoctorContext): DoctorFinding[] {
  const { config } = context
  const configured = [undefined, ...Object.keys(config.policies)].flatMap((name) => {
    const policy = getApplicablePolicies(config, name).at(-1)
    if (policy === undefined) return []
    const report = createDoctorFindingFactory(policy.name)
    const who = policy.enforce ? 'its callers' : 'it is not enforced, so its callers'
    return [report.ok(`${who} see ${summarize(name, context)}`)]
  })
  return [...configured, ...diagnoseImportedBans(context)]
}

function diagnoseImportedBans(context: DoctorContext): DoctorFinding[] {
  const { policies, failure } = readImportedBanPolicies(context)
  if (failure !== undefined) return [failure]
  return policies.map((policy) => {
    const source = `mirror ${policy.importedFrom?.mirror}, exported at ${policy.importedFrom?.exportedAt}`
    const text = `under the bans of ${source}, callers see ${describePolicies([policy], context)}`
    return createDoctorFindingFactory(policy.name).ok(text)
  })
}

/**
 * Reports what `who` would see under a named policy, or under the global policy alone, and checks each `--provider`.
 */
export function reportDoctorPolicyAccess(
  who: string,
  name: string | undefined,
  context: DoctorContext,
  report: DoctorFindingFactory,
): DoctorFinding[] {
  const { config, providers } = context
  const providerFindings = providers.map((text) => {
    const address = parseProviderAddressText(text)
    const isServed = matchConfiguredOrigin(Object.keys(config.origins), address.hostname) !== undefined
    const violations = enforcedPolicies(name, context).flatMap((each) =>
      findAddressPolicyViolations(each, { kind: 'provider', address }),
    )
    const reason = isServed ? violations.map(formatPolicyViolation).join('; ') : 'its host is not among the origins'
    if (reason === '') return report.ok(`${who} may use ${text}`)
    return report.problem(
      `${who} would not see ${text}: ${reason}`,
      'If that is not intended, change the configuration.',
    )
  })
  return [report.ok(`${who} would see ${summarize(name, context)}`), ...providerFindings]
}

function enforcedPolicies(name: string | undefined, context: DoctorContext): Policy[] {
  const configured = getApplicablePolicies(context.config, name).filter(({ enforce }) => enforce)
  return [...configured, ...readImportedBanPolicies(context).policies]
}

function summarize(name: string | undefined, context: DoctorContext): string {
  return describePolicies(enforcedPolicies(name, context), context)
}

function describePolicies(policies: readonly Policy[], { config }: DoctorContext): string {
  const { origins, git, programs } = config
  if (policies.length === 0) return 'everything that the mirror serves'
  const hidden = Object.keys(origins).filter(
    (host) => !host.startsWith('*.') && !isOriginVisibleUnderPolicies(policies, host),
  )
  return [
    describeKind(policies, 'providers'),
    describeKind(policies, 'modules'),
    ...(Object.keys(git).length === 0 ? [] : [describeKind(policies, 'git')]),
    ...(programs === undefined ? [] : [describeKind(policies, 'programs')]),
    ...(hidden.length === 0 ? [] : [`nothing from ${hidden.join(', ')}`]),
    ...new Set(policies.flatMap(describeVersionRules)),
  ].join('; ')
}

function describeKind(policies: readonly Policy[], kind: Kind): string {
  const noun = kind === 'git' ? 'git repositories' : kind
  const selections = policies.map((policy): PolicyIncludeExcludePatterns<string> | undefined => policy[kind]).reverse()
  if (selections.includes(undefined)) return `no ${noun}`
  const included = selections.flatMap((each) => each?.include?.join(', ') ?? []).join(' that are also in ')
  const excluded = selections.flatMap((each) => listExcludedPatterns(each)).join(', ')
  return `${included ? `the ${noun} ${included}` : `all ${noun}`}${excluded && ` except ${excluded}`}`
}

function describeVersionRules({ versions, minimumAge, minimumAgeFor, preReleases, signers }: Policy): string[] {
  const descriptions: Record<Exclude<keyof PolicyRules, Kind | 'enforce'>, string[]> = {
    versions: versions.map(
      ({ pattern, constraint }) => `${pattern} only in versions ${formatVersionConstraint(constraint)}`,
    ),
    signers: signers.map(({ pattern, keys }) => `${pattern} only if signed by ${keys.join(' or ')}`),
    minimumAge: minimumAge > 0 ? [`no version younger than ${formatExactDuration(minimumAge)}`] : [],
    minimumAgeFor: minimumAgeFor.map(
      ({ pattern, version, age }) =>
        `${pattern}${version ? ` ${version}` : ''} ${age > 0 ? `after ${formatExactDuration(age)}` : 'at any age'}`,
    ),
    // It changes only from when an age counts.
    ageFromFirstSeen: [],
    preReleases: preReleases ? [] : ['no pre-releases'],
  }
  return Object.values(descriptions).flat()
}
