import { settledWithin } from '../../../base/concurrency/deadline.ts'
import {
  isMirrorError,
  isNotFoundAtOriginError,
  isRejectedByParent,
  isVerificationError,
} from '../../../base/errors.ts'
import { hasBanNotice } from '../../../terraform/protocol/ban-reason.ts'
import {
  formatItemAddress,
  type ItemAddress,
  type ItemSelector,
  type ItemVersion,
} from '../../../terraform/protocol/item-address.ts'
import { findMirroredProgramByAddress } from '../../../terraform/protocol/programs.ts'
import { formatRepositoryAddress, type RepositoryAddress } from '../../../terraform/protocol/repository-address.ts'
import { narrowRepositoryGlob } from '../../../terraform/protocol/repository-patterns.ts'
import type { Version } from '../../../terraform/protocol/versions/version.ts'
import {
  findExactVersionInConstraint,
  intersectConstraints,
  lowestPossibleVersion,
  type VersionConstraint,
} from '../../../terraform/protocol/versions/version-constraint.ts'
import {
  type DisclosedBan,
  findDisclosedBan,
  findDisclosedBanOfRequest,
  listBanNotices,
} from '../../policy/disclosed-bans.ts'
import {
  type AddressPolicy,
  findAddressPolicyViolations,
  findRepositoryPolicyViolations,
  findUnknownAgeViolations,
  findVersionPolicyViolations,
  getMinimumVersionAge,
  isViolationEnforced,
  type Policy,
  type PolicyViolation,
  selectPolicyRules,
  type VersionDateAndSigners,
  type VersionPolicyRule,
} from '../../policy/policy.ts'
import type { RequestContext, ValueWithCacheOutcome } from '../request-context.ts'
import type { AllowedUpstreamSources } from '../upstreams.ts'
import type { CallerPolicyFilter, FilterableVersionList } from '../view.ts'
import { describeHiddenVersions } from './hidden-versions.ts'
import { checkPolicyOnLikelyVersions } from './likely-versions.ts'
import {
  addressOrVersionNotFoundError,
  disclosedBanError,
  formatAddressAndVersion,
  formatTooNewNotice,
  HiddenByPolicy,
  hiddenOrMissingError,
} from './not-found-errors.ts'
import type { VersionDateAndSignerLookup, VersionFactsNeededByPolicy } from './version-date-and-signer-lookup.ts'
import type { PolicyViolationReporter } from './violation-reporter.ts'

export interface PolicyFilterParts {
  readonly provenance: VersionDateAndSignerLookup
  readonly report: PolicyViolationReporter
  readonly sources: AllowedUpstreamSources
  readonly now: () => number
}

/** Allows what all of its policies allow. Rules about names apply before anything is looked up. */
export class PolicyFilter implements CallerPolicyFilter {
  readonly isEnforced: boolean
  readonly #policies: readonly Policy[]
  readonly #parts: PolicyFilterParts

  constructor(policies: readonly Policy[], parts: PolicyFilterParts) {
    this.isEnforced = policies.some(isPolicyEnforced)
    this.#policies = policies
    this.#parts = parts
  }

  async list<Document>(
    item: ItemAddress,
    context: RequestContext,
    listing: FilterableVersionList<Document>,
  ): Promise<ValueWithCacheOutcome<Document>> {
    const { provenance, report, now } = this.#parts
    const addressViolations = this.evaluateAddress(item)
    this.#enforce(item, addressViolations)
    report.requested(formatAddressAndVersion(item), addressViolations)
    const { isCurrent, ...result } = await this.#maskNotFound(item, listing.get())
    const versions = listing.getVersions(result.value)
    const policies = this.#selectRules(item)
    const enforced = policies.filter(isPolicyEnforced)
    const unverified = new Set<Version>()
    const isFullyChecked =
      result.reason === undefined && (await this.#checkLikelyVersions(policies, item, versions, context, unverified))
    const isUnchanged = provenance.whileUnchanged()
    const violationsByVersion = await this.#evaluateVersions(policies, item, versions)
    const isProgram = findMirroredProgramByAddress(formatItemAddress(item)) !== undefined
    for (const version of isProgram ? await this.#listUndated(policies, item, [...unverified]) : [])
      violationsByVersion.get(version)?.push(...enforced.flatMap((policy) => findUnknownAgeViolations(policy, version)))
    for (const [version, violations] of violationsByVersion)
      report.listed(formatAddressAndVersion({ ...item, version }), violations.filter(isWorthLogging))
    const visible = versions.filter((version) => !violationsByVersion.get(version)?.some(isViolationEnforced))
    const waiting = findWaiting(violationsByVersion)
    const notices = waiting.map(({ version, until }) => formatTooNewNotice({ ...item, version }, until))
    const [next] = waiting
    if (visible.length === 0 && next !== undefined) {
      const denied = { ...item, version: next.version }
      const violations = violationsByVersion.get(next.version) ?? []
      report.requested(formatAddressAndVersion(denied), violations)
      const violation = violations.find(isViolationEnforced)
      throw addressOrVersionNotFoundError(
        item,
        formatTooNewNotice(denied, next.until),
        violation && new HiddenByPolicy(violation),
      )
    }
    if (visible.length === 0) this.#rejectEmptyList(item, violationsByVersion)
    // An export leaves out the banned versions, so a sealed mirror has only their rules.
    const unlisted = this.#parts.sources.isSealed(item.address.hostname) ? listRulesWithReason(enforced) : []
    notices.push(...listBanNotices(formatItemAddress(item), violationsByVersion, unlisted))
    const value = listing.filter(result.value, new Set(visible), notices)
    const filtered = { ...result, value, hidden: describeHiddenVersions(violationsByVersion) }
    if (isCurrent === undefined || !isFullyChecked || addressViolations.length > 0) return filtered
    const endsAt = waiting.reduce((earliest, { until }) => Math.min(earliest, until), Number.POSITIVE_INFINITY)
    return { ...filtered, isCurrent: allUntil([isCurrent, isUnchanged], endsAt, now) }
  }

  async version<T>(
    item: ItemVersion,
    context: RequestContext | undefined,
    work: () => Promise<ValueWithCacheOutcome<T>>,
  ): Promise<ValueWithCacheOutcome<T>> {
    const { provenance, report, now } = this.#parts
    const addressViolations = this.evaluateAddress(item)
    const policies = this.#selectRules(item)
    this.#enforce(item, [...addressViolations, ...this.#evaluate(policies, { version: item.version })])
    const required = getRequiredFacts(policies.filter(isPolicyEnforced), item.version)
    if (required !== undefined && context !== undefined) {
      const facts = await this.#maskNotFound(item, provenance.get(item, { ...required, current: true }, context))
      this.#enforce(item, this.#evaluate(policies, facts))
    }
    const { isCurrent, ...result } = await this.#maskNotFound(item, work())
    // A request never waits or fails for a report-only policy. The next request finds the facts in the cache.
    if (context !== undefined && !policies.every(isPolicyEnforced)) void this.fetchProvenance(item, context)
    const isUnchanged = provenance.whileUnchanged()
    try {
      // The work may have fetched the release again, now with another signature.
      const versionViolations = (await this.#evaluateVersions(policies, item, [item.version])).get(item.version) ?? []
      const violations = [...addressViolations, ...versionViolations]
      this.#enforce(item, violations)
      report.requested(formatAddressAndVersion(item), violations)
      // A response that is served from memory would not be reported again.
      if (isCurrent === undefined || violations.length > 0) return result
      return { ...result, isCurrent: allUntil([isCurrent, isUnchanged], Number.POSITIVE_INFINITY, now) }
    } catch (error) {
      await (result.value as Partial<AsyncDisposable> | undefined)?.[Symbol.asyncDispose]?.()
      throw error
    }
  }

  allowsRepository(address: RepositoryAddress): boolean {
    const violations = this.evaluateRepository(address)
    this.#parts.report.requested(formatRepositoryAddress(address), violations)
    return !violations.some(isViolationEnforced)
  }

  narrowRepositories(host: string, pattern: string): string[] {
    let narrowed = [pattern]
    for (const { git } of this.#policies.filter(isPolicyEnforced)) {
      const allowed = git?.include
      if (allowed) narrowed = [...new Set(narrowed.flatMap((part) => narrowRepositoryGlob(part, host, allowed)))]
    }
    return narrowed
  }

  allowsAddress(item: ItemAddress): boolean {
    return !this.evaluateAddress(item).some(isViolationEnforced)
  }

  isBanned(item: ItemSelector): boolean {
    return this.#evaluateName(item).some(({ isBan }) => isBan)
  }

  findDisclosedBan(item: ItemSelector): DisclosedBan | undefined {
    return findDisclosedBanOfRequest(this.#evaluateName(item))
  }

  findDisclosedRepositoryBan(address: RepositoryAddress): DisclosedBan | undefined {
    return findDisclosedBan(this.evaluateRepository(address))
  }

  /** The enforced entries of `versions` that have a reason. Empty if the address is hidden. */
  listDisclosedVersionRules(item: ItemAddress): VersionPolicyRule[] {
    const policies = this.allowsAddress(item) ? this.#selectRules(item).filter(isPolicyEnforced) : []
    return listRulesWithReason(policies)
  }

  narrowConstraint(item: ItemAddress, wanted: VersionConstraint): VersionConstraint | undefined {
    const policies = this.#selectRules(item)
    const rules = policies.filter(isPolicyEnforced).flatMap(({ versions }) => versions)
    const narrowed = findExactVersionInConstraint(wanted)
      ? wanted
      : intersectConstraints([wanted, ...rules.map((rule) => rule.constraint)])
    const version = lowestPossibleVersion(narrowed)
    const isAllowed = version !== undefined && !this.#evaluate(policies, { version }).some(isViolationEnforced)
    return isAllowed && this.allowsAddress(item) ? narrowed : undefined
  }

  /** Fetches the dates and signers that `evaluateVersions` needs, until the deadline. Never rejects. */
  async fetchProvenance(item: ItemVersion, context: RequestContext): Promise<void> {
    const required = getRequiredFacts(this.#selectRules(item), item.version)
    if (required !== undefined)
      await settledWithin(this.#parts.provenance.get(item, required, context), context.deadline.remainingMs())
  }

  /** The age that a version must have, in milliseconds. 0 if none is enforced, or the address is hidden anyway. */
  getMinimumAge(item: ItemVersion): number {
    if (!this.allowsAddress(item)) return 0
    return getRequiredFacts(this.#selectRules(item).filter(isPolicyEnforced), item.version)?.age ?? 0
  }

  /** The violations of a provider or module as a whole. Reports nothing. */
  evaluateAddress(item: ItemAddress): PolicyViolation[] {
    return this.#policies.flatMap((policy) => findAddressPolicyViolations(policy, item))
  }

  /** The violations of a git repository. Reports nothing. */
  evaluateRepository(address: RepositoryAddress): PolicyViolation[] {
    return this.#policies.flatMap((policy) => findRepositoryPolicyViolations(policy, address))
  }

  /**
   * The violations of each version, without those of the address. Uses only cached data, and reports nothing.
   * @throws MirrorError `STORAGE_FAILED`
   */
  evaluateVersions(item: ItemAddress, versions: readonly Version[]): Promise<Map<Version, PolicyViolation[]>> {
    return this.#evaluateVersions(this.#selectRules(item), item, versions)
  }

  /**
   * The versions that pass a minimum age only because no date is known.
   * @throws MirrorError `STORAGE_FAILED`
   */
  listUndated(item: ItemAddress, versions: readonly Version[]): Promise<Version[]> {
    return this.#listUndated(this.#selectRules(item), item, versions)
  }

  #evaluateName(item: ItemSelector): PolicyViolation[] {
    const { version } = item
    const ofVersion = version === undefined ? [] : this.#evaluate(this.#selectRules(item), { version })
    return [...this.evaluateAddress(item), ...ofVersion]
  }

  #selectRules(item: ItemAddress): AddressPolicy[] {
    const address = formatItemAddress(item)
    return this.#policies.map((policy) => selectPolicyRules(policy, address))
  }

  async #evaluateVersions(
    policies: readonly AddressPolicy[],
    item: ItemAddress,
    versions: readonly Version[],
  ): Promise<Map<Version, PolicyViolation[]>> {
    const required = getRequiredFacts(policies)
    const known =
      required === undefined
        ? versions.map((version) => ({ version }))
        : await this.#parts.provenance.find(item, versions, required)
    return new Map(known.map((facts) => [facts.version, this.#evaluate(policies, facts)]))
  }

  async #listUndated(
    policies: readonly AddressPolicy[],
    item: ItemAddress,
    versions: readonly Version[],
  ): Promise<Version[]> {
    const dated = versions.filter((version) => getRequiredFacts(policies, version)?.age)
    const required = getRequiredFacts(policies)
    const known = dated.length > 0 ? await this.#parts.provenance.find(item, dated, required) : []
    return known.filter(({ releasedAt, firstSeenAt }) => !releasedAt && !firstSeenAt).map(({ version }) => version)
  }

  #evaluate(policies: readonly AddressPolicy[], facts: VersionDateAndSigners): PolicyViolation[] {
    return policies.flatMap((policy) => findVersionPolicyViolations(policy, facts, this.#parts.now()))
  }

  /** False if the origin failed or time ran out. Adds the versions that fail verification to `unverified`. */
  async #checkLikelyVersions(
    policies: readonly AddressPolicy[],
    item: ItemAddress,
    versions: readonly Version[],
    context: RequestContext,
    unverified: Set<Version>,
  ): Promise<boolean> {
    const { provenance, sources } = this.#parts
    const enforced = policies.filter(isPolicyEnforced)
    if (getRequiredFacts(enforced) === undefined || sources.isSealed(item.address.hostname)) return true
    const candidates = versions.filter((version) => !this.#evaluate(policies, { version }).some(isViolationEnforced))
    const waiting = findWaiting(await this.#evaluateVersions(policies, item, candidates)).map(({ version }) => version)
    return await checkPolicyOnLikelyVersions({ candidates, waiting }, context, async (version) => {
      const required = getRequiredFacts(enforced, version)
      if (required === undefined) return 'passes'
      const facts = await provenance.get({ ...item, version }, required, context).catch((error: unknown) => {
        if (isVerificationError(error)) unverified.add(version)
        throw error
      })
      return this.#evaluate(policies, facts).some(isViolationEnforced) ? 'hidden' : 'passes'
    })
  }

  /** A reason shows that the address exists, so it is given only for a version that nothing else hides. */
  #rejectEmptyList(item: ItemAddress, violationsByVersion: ReadonlyMap<Version, readonly PolicyViolation[]>): void {
    const all = [...violationsByVersion]
    const [version, violations = []] = all.findLast(([, each]) => findDisclosedBan(each)) ?? all.at(-1) ?? []
    const violation = violations.find(isViolationEnforced)
    if (version === undefined || violation === undefined) return
    this.#parts.report.requested(formatAddressAndVersion(item), violations)
    const ban = findDisclosedBan(violations)
    if (ban !== undefined)
      throw disclosedBanError(item, ban, this.#parts, formatAddressAndVersion({ ...item, version }))
    throw hiddenOrMissingError(item, new HiddenByPolicy(violation), this.#parts)
  }

  #enforce(item: ItemSelector, violations: readonly PolicyViolation[]): void {
    const violation = violations.find(isViolationEnforced)
    if (violation === undefined) return
    this.#parts.report.requested(formatAddressAndVersion(item), violations)
    const ban = findDisclosedBanOfRequest(violations)
    if (ban !== undefined) throw disclosedBanError(item, ban, this.#parts)
    const [cause, until] = [new HiddenByPolicy(violation), findExpiry(violations)]
    // Installers show only this error. For providers and modules, `exec` requests an explanation.
    if (Number.isFinite(until) && findMirroredProgramByAddress(formatItemAddress(item)))
      throw addressOrVersionNotFoundError(item, formatTooNewNotice(item, until), cause)
    throw hiddenOrMissingError(item, cause, this.#parts)
  }

  /** Replaces the origin's "not found" message, which would let callers distinguish missing from hidden items. */
  async #maskNotFound<T>(item: ItemSelector, work: Promise<T>): Promise<T> {
    try {
      return await work
    } catch (error) {
      if (!this.isEnforced || !isMirrorError(error) || error.code === 'PLATFORM_NOT_FOUND') throw error
      if (isRejectedByParent(error) && hasBanNotice(error.message)) throw error
      throw error.code === 'NOT_CACHED' || isNotFoundAtOriginError(error)
        ? hiddenOrMissingError(item, error, this.#parts)
        : error
    }
  }
}

function listRulesWithReason(policies: readonly AddressPolicy[]): VersionPolicyRule[] {
  return policies.flatMap(({ versions }) => versions.filter(({ reason }) => reason !== undefined))
}

function isPolicyEnforced({ enforce }: Pick<Policy, 'enforce'>): boolean {
  return enforce
}

/** Without `version`, what any version may need. Undefined if the number of a version is enough to decide. */
function getRequiredFacts(
  policies: readonly AddressPolicy[],
  version?: Version,
): VersionFactsNeededByPolicy | undefined {
  const age = Math.max(0, ...policies.map((policy) => getMinimumVersionAge(policy, version)))
  const signers = policies.some((policy) => policy.signers.length > 0)
  const firstSeen = age > 0 && policies.some(({ ageFromFirstSeen }) => ageFromFirstSeen)
  return age > 0 || signers ? { age, firstSeen, signers } : undefined
}

/** The effect of the other rules is obvious from the configuration, and can cover hundreds of versions. */
function isWorthLogging({ rule }: PolicyViolation): boolean {
  return rule === 'minimumAge' || rule === 'signers'
}

/** The versions that are hidden only by their age, and when each appears. */
function findWaiting(
  violationsByVersion: ReadonlyMap<Version, readonly PolicyViolation[]>,
): { version: Version; until: number }[] {
  return [...violationsByVersion].flatMap(([version, violations]) => {
    const until = findExpiry(violations)
    return Number.isFinite(until) ? [{ version, until }] : []
  })
}

/** When the last enforced violation expires. Not finite if there is none, or if one is permanent. */
function findExpiry(violations: readonly PolicyViolation[]): number {
  return Math.max(...violations.filter(isViolationEnforced).map((each) => each.until ?? Number.POSITIVE_INFINITY))
}

/** A top-level function, so that the closure does not retain the response. */
function allUntil(conditions: readonly (() => boolean)[], endsAt: number, now: () => number): () => boolean {
  return () => conditions.every((holds) => holds()) && now() < endsAt
}
