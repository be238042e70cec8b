import { listFirst } from '../../base/list-first.ts'
import { type AddressPattern, matchesAddressPattern } from '../../terraform/protocol/address-pattern.ts'
import { type Exclusion, expandExclusion, listExcludedPatterns } from '../../terraform/protocol/ban-reason.ts'
import { matchesGlob } from '../../terraform/protocol/glob.ts'
import { formatItemAddress, type ItemAddress, type ItemKind } from '../../terraform/protocol/item-address.ts'
import { findMirroredProgramByAddress } from '../../terraform/protocol/programs.ts'
import { decodeAndCaseFoldRepositoryPath, type RepositoryAddress } from '../../terraform/protocol/repository-address.ts'
import { isPrerelease, type Version } from '../../terraform/protocol/versions/version.ts'
import {
  formatVersionConstraint,
  satisfiesConstraint,
  type VersionConstraint,
} from '../../terraform/protocol/versions/version-constraint.ts'

const MAX_NAMED_PATTERNS = 3
const SECTIONS: Record<ItemKind, 'providers' | 'modules'> = { provider: 'providers', module: 'modules' }

/** Allows everything in `include` (by default everything), except for matches of `exclude`. */
export interface PolicyIncludeExcludePatterns<Pattern> {
  readonly include?: readonly Pattern[]
  readonly exclude: readonly Exclusion<Pattern>[]
}

/** An entry of `versions`. */
export interface VersionPolicyRule {
  readonly pattern: AddressPattern
  readonly constraint: VersionConstraint
  readonly reason?: string
}

/** A minimum age in milliseconds that replaces the policy's own for some items, or for one version of them. */
export interface PerAddressMinimumAgeRule {
  readonly pattern: AddressPattern
  readonly version?: Version
  readonly age: number
}

/** Rules that hide providers, modules, repositories and versions. A kind without a selection is hidden as a whole. */
export interface Policy {
  /** Its key in the configuration, `policy` or `policies.NAME`. Otherwise `importedBans`. */
  readonly name: string
  /** Only for the bans of another mirror. */
  readonly importedFrom?: { readonly mirror: string; readonly exportedAt: string }
  readonly providers?: PolicyIncludeExcludePatterns<AddressPattern>
  readonly modules?: PolicyIncludeExcludePatterns<AddressPattern>
  /** Patterns are the full addresses of programs. */
  readonly programs?: PolicyIncludeExcludePatterns<AddressPattern>
  /** Patterns are `HOST/PATH` in lowercase. */
  readonly git?: PolicyIncludeExcludePatterns<string>
  readonly versions: readonly VersionPolicyRule[]
  /** Milliseconds; 0 for none. */
  readonly minimumAge: number
  readonly minimumAgeFor: readonly PerAddressMinimumAgeRule[]
  readonly ageFromFirstSeen?: boolean
  readonly preReleases: boolean
  /** Keys are long ids or fingerprints in uppercase. */
  readonly signers: readonly { readonly pattern: AddressPattern; readonly keys: readonly string[] }[]
  /** If false, violations are only reported. */
  readonly enforce: boolean
}

/** A policy with only those rules about versions that apply to one provider, module or program. */
export interface AddressPolicy extends Omit<Policy, 'providers' | 'modules' | 'programs' | 'git'> {
  /** The full address. */
  readonly address: string
}

/** Why a policy hides something. */
export interface PolicyViolation {
  readonly policy: string
  readonly rule: 'providers' | 'modules' | 'git' | 'programs' | 'versions' | 'preReleases' | 'minimumAge' | 'signers'
  readonly enforced: boolean
  /** True if the cause is an entry of `versions` or of an `exclude` list, and the policy is enforced. */
  readonly isBan: boolean
  /** For operators: it may name patterns and keys that callers must not learn. */
  readonly reason: string
  /** The operator's text for callers. Missing if this policy also hides the address without one. */
  readonly banReason?: string
  /** When the violation expires, in milliseconds since 1970. */
  readonly until?: number
}

export function isViolationEnforced({ enforced }: PolicyViolation): boolean {
  return enforced
}

export function isAboutAddress({ rule }: PolicyViolation): boolean {
  return rule === 'providers' || rule === 'modules' || rule === 'git' || rule === 'programs'
}

/** A version's release date and signers. An unknown value violates no rule. */
export interface VersionDateAndSigners {
  readonly version: Version
  /** From when its age counts, in milliseconds since 1970. 0 if it has no date. */
  readonly releasedAt?: number | undefined
  /** Only for a version without a date: when this mirror first saw it. */
  readonly firstSeenAt?: number
  /** The key that signed each of its packages; undefined for an unsigned one. */
  readonly signers?: readonly ({ readonly keyId: string; readonly fingerprint: string } | undefined)[] | undefined
}

/** Checks a provider, module or program as a whole. */
export function findAddressPolicyViolations(policy: Policy, item: ItemAddress): PolicyViolation[] {
  const address = formatItemAddress(item)
  const rule = findMirroredProgramByAddress(address) ? 'programs' : SECTIONS[item.kind]
  return findSelectionViolations(policy, rule, policy[rule], (pattern) => matchesAddressPattern(pattern, address))
}

/** Ignores letter case, because many git hosts do. */
export function findRepositoryPolicyViolations(policy: Policy, { host, path }: RepositoryAddress): PolicyViolation[] {
  const name = decodeAndCaseFoldRepositoryPath(`${host}/${path}`)
  return findSelectionViolations(policy, 'git', policy.git, (pattern) =>
    matchesGlob(decodeAndCaseFoldRepositoryPath(pattern), name),
  )
}

function findSelectionViolations<Pattern extends string>(
  policy: Policy,
  rule: PolicyViolation['rule'],
  selection: PolicyIncludeExcludePatterns<Pattern> | undefined,
  matches: (pattern: Pattern) => boolean,
): PolicyViolation[] {
  const reason = findPolicyExclusionReason(selection, matches)
  if (reason === undefined) return []
  const exclusions = (selection?.exclude ?? []).map(expandExclusion).filter(({ pattern }) => matches(pattern))
  const { banReason, ...violation } = createViolation(policy, rule, reason, exclusions[0]?.reason)
  const isDisclosed = exclusions.every((each) => each.reason) && (selection?.include?.some(matches) ?? true)
  return [
    { ...violation, isBan: policy.enforce && exclusions.length > 0, ...(isDisclosed && banReason && { banReason }) },
  ]
}

/** Matches every rule against a full address. Call it once for all versions, because a policy can have many rules. */
export function selectPolicyRules(policy: Policy, address: string): AddressPolicy {
  const applies = ({ pattern }: { readonly pattern: AddressPattern }) => matchesAddressPattern(pattern, address)
  return {
    ...policy,
    address,
    versions: policy.versions.filter(applies),
    minimumAgeFor: policy.minimumAgeFor.filter(applies),
    signers: policy.signers.filter(applies),
  }
}

/** Checks one version at the time `now`. */
export function findVersionPolicyViolations(
  policy: AddressPolicy,
  facts: VersionDateAndSigners,
  now: number,
): PolicyViolation[] {
  const { version, signers = [] } = facts
  const firstSeenAt = policy.ageFromFirstSeen ? facts.firstSeenAt : undefined
  const releasedAt = firstSeenAt ?? facts.releasedAt
  const found: PolicyViolation[] = []
  if (!policy.preReleases && isPrerelease(version))
    found.push(createViolation(policy, 'preReleases', 'it is a pre-release'))
  for (const rule of policy.versions) {
    if (satisfiesConstraint(version, rule.constraint)) continue
    const reason = `it does not satisfy "${formatVersionConstraint(rule.constraint)}"`
    found.push(createViolation(policy, 'versions', reason, findReasonForVersion(rule, version)))
  }
  for (const { keys } of policy.signers) {
    const others = signers.filter(
      (signer) => !keys.some((key) => key === signer?.keyId || key === signer?.fingerprint.toUpperCase()),
    )
    if (others.length === 0) continue
    const signed = others[0] === undefined ? 'it is not signed' : `it is signed by ${others[0].keyId}, not`
    found.push(createViolation(policy, 'signers', `${signed} by ${keys.join(' or ')}`))
  }
  const age = getMinimumVersionAge(policy, version)
  if (age > 0 && releasedAt !== undefined && now < releasedAt + age) {
    const until = releasedAt + age
    const why = firstSeenAt === undefined ? '' : ' (it has no date, and ageFromFirstSeen is set)'
    found.push({
      ...createViolation(policy, 'minimumAge', `it is too new until ${new Date(until).toISOString()}${why}`),
      until,
    })
  }
  return found
}

/** Any constraint hides pre-releases as a side effect. The reason for `!= 5.90.0` says nothing about 6.0.0-beta1. */
function findReasonForVersion({ constraint, reason }: VersionPolicyRule, version: Version): string | undefined {
  if (reason === undefined || !isPrerelease(version)) return reason
  const isNamed = formatVersionConstraint(constraint).split(/[ ,]+/).includes(version)
  return isNamed || !satisfiesConstraint(version.replace(/-.*/, '') as Version, constraint) ? reason : undefined
}

/** Checks a version whose only date comes from an invalid signature. */
export function findUnknownAgeViolations(policy: AddressPolicy, version: Version): PolicyViolation[] {
  const reason = 'its age is unknown, because its signature cannot be verified'
  return getMinimumVersionAge(policy, version) > 0 ? [createViolation(policy, 'minimumAge', reason)] : []
}

/**
 * The most specific rule wins: first a rule with a version, then the fewest wildcards, then the longest age. Without
 * `version`, returns the longest age of any version.
 */
export function getMinimumVersionAge({ minimumAge, minimumAgeFor }: AddressPolicy, version?: Version): number {
  const ageOf = (wanted: Version | undefined): number | undefined =>
    minimumAgeFor
      .filter((rule) => rule.version === wanted)
      .sort((a, b) => countWildcards(a) - countWildcards(b) || b.age - a.age)[0]?.age
  const usual = ageOf(undefined) ?? minimumAge
  if (version !== undefined) return ageOf(version) ?? usual
  return Math.max(usual, ...minimumAgeFor.filter((rule) => rule.version !== undefined).map(({ age }) => age))
}

function countWildcards({ pattern }: PerAddressMinimumAgeRule): number {
  return pattern.split('*').length - 1
}

/** Why a selection leaves something out; undefined if it passes. */
export function findPolicyExclusionReason<Pattern extends string>(
  selection: PolicyIncludeExcludePatterns<Pattern> | undefined,
  matches: (pattern: Pattern) => boolean,
): string | undefined {
  if (selection === undefined) return 'the policy does not have this section'
  const excluded = listExcludedPatterns(selection).find(matches)
  if (excluded !== undefined) return `it is excluded by "${excluded}"`
  const { include } = selection
  if (include === undefined || include.some(matches)) return undefined
  return `no pattern includes it (${listFirst(include, MAX_NAMED_PATTERNS)})`
}

/** For example, `policies.payments.versions: it does not satisfy ">= 5.0.0"`. */
export function formatPolicyViolation({ policy, rule, reason }: PolicyViolation): string {
  return `${policy}.${rule}: ${reason}`
}

function createViolation(
  { name, enforce, importedFrom }: Pick<Policy, 'name' | 'enforce' | 'importedFrom'>,
  rule: PolicyViolation['rule'],
  reason: string,
  banReason?: string,
): PolicyViolation {
  const source = importedFrom ? ` (from mirror ${importedFrom.mirror}, exported at ${importedFrom.exportedAt})` : ''
  const violation = {
    policy: name,
    rule,
    enforced: enforce,
    isBan: enforce && rule === 'versions',
    reason: reason + source,
  }
  return banReason === undefined
    ? violation
    : { ...violation, reason: `${violation.reason}; reason: ${banReason}`, banReason }
}
