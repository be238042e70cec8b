import type { ExplainFinding, ExplainResult } from '../../../admin-api/explain.ts'
import type { PolicyHiddenItem } from '../../../admin-api/policy.ts'
import { withEventLoopYields } from '../../../base/concurrency/event-loop.ts'
import { endSentence } from '../../../base/end-sentence.ts'
import { isMirrorError, MirrorError } from '../../../base/errors.ts'
import {
  dispatchByItemKind,
  type ItemAddress,
  type ItemVersion,
  parseFullItemAddress,
  parseItemVersionOrThrow,
} from '../../../terraform/protocol/item-address.ts'
import { hasGitSourcePrefix, parseRepositoryFromGitSource } from '../../../terraform/protocol/repository-address.ts'
import { sortVersions, type Version } from '../../../terraform/protocol/versions/version.ts'
import type { CursorPage } from '../../cache/cursor-page.ts'
import { createInternalRequestContext, type RequestContext } from '../../mirror/request-context.ts'
import { getVersionsFromCachedList } from '../../mirror/version-list-cache.ts'
import type { PolicyFilter } from '../../mirror/visibility/policy-filter.ts'
import { formatPolicyViolation, isAboutAddress, type PolicyViolation } from '../../policy/policy.ts'
import { formatNewestVersions } from '../kinds/explain-findings.ts'
import type { OperationsByItemKind } from '../kinds/kind.ts'
import { addNamedPolicies, type NamedPolicyViolations, violationToFinding } from './policy-findings.ts'

export interface PolicyExplainerParts {
  /** The current view of each named policy, and under `undefined` that of the global policy. */
  readonly views: () => ReadonlyMap<string | undefined, { readonly filter?: PolicyFilter }>
  readonly kinds: OperationsByItemKind
  readonly fetchReleaseDate: (item: ItemVersion, context: RequestContext) => Promise<void>
  /** The names of what clients requested, each with the last time in milliseconds since 1970. */
  readonly listRequested: () => Promise<Iterable<readonly [string, number]>>
  readonly now: () => number
}

/** Why clients cannot install an item, although it is cached. */
export interface HiddenItemReason {
  readonly reason: string
  /** Set if the cause is an error, and not a rule. */
  readonly code?: string
  /** True if a policy hides it now, and does not only report it. */
  readonly isHidden?: boolean
}

/** Reports what policies hide, and why. Only `findHiddenReason` and `reviewPublished` may query an origin. */
export class PolicyExplainer {
  readonly #parts: PolicyExplainerParts

  constructor(parts: PolicyExplainerParts) {
    this.#parts = parts
  }

  /**
   * Extends an explanation with what a policy's callers see. Without `policy`, it also names the policies that hide the
   * item from their own callers.
   * @throws MirrorError `ITEM_NOT_FOUND`, `STORAGE_FAILED`
   */
  async explain(explanation: ExplainResult, policy: string | undefined): Promise<ExplainResult> {
    const applied = await this.#apply(explanation, policy)
    if (policy !== undefined) return applied
    const name = [applied.address, applied.version ?? ''].join(' ').trim()
    return addNamedPolicies(applied, await this.#evaluateNamedPolicies(name))
  }

  async #apply(explanation: ExplainResult, policy: string | undefined): Promise<ExplainResult> {
    const filter = this.#filterOf(policy)
    if (filter === undefined) return explanation
    const { address, version, summary, findings } = explanation
    const name = version === null ? address : `${address} ${version}`
    const violations = await findViolations(filter, name)
    const facts = violations.map((violation) => violationToFinding(violation))
    const enforcedViolation = violations.find(({ enforced }) => enforced)
    if (enforcedViolation !== undefined) {
      return {
        address,
        version,
        summary: endSentence(`${name} ${describeViolationEffect(enforcedViolation)}`),
        findings: [...facts, ...findings],
      }
    }
    const callers = policy === undefined ? 'Callers without a named policy' : `Callers with the policy ${policy}`
    if (version === null && !hasGitSourcePrefix(address)) {
      const list = await this.#explainList(filter, address, callers)
      const headline = list.hidesAll ? `Every version of ${address} is hidden by a policy.` : summary
      return { address, version, summary: headline, findings: [...facts, ...list.facts, ...findings] }
    }
    facts.push({ about: 'policy', verdict: 'ok', text: `${callers} may see it.` })
    if (!hasGitSourcePrefix(address)) {
      const item = parseFullItemAddress(address)
      const known = (await this.listKnownVersions(item)).filter((each) => each === version)
      facts.push(...(await explainUndated(filter, item, known)))
    }
    return { address, version, summary, findings: [...facts, ...findings] }
  }

  /**
   * Lists the items requested in the last `days` that a policy hides or would hide, sorted by name.
   * @throws MirrorError `ITEM_NOT_FOUND`, `STORAGE_FAILED`
   */
  async listHidden(query: {
    policy?: string | undefined
    days: number
    after?: string
    limit: number
  }): Promise<CursorPage<PolicyHiddenItem>> {
    const { policy, days, after = '', limit } = query
    const filter = this.#filterOf(policy)
    if (filter === undefined) {
      const [first] = this.#names()
      const advice = first === undefined ? '' : `, so name one, as in "terramirror policy ${first}"`
      throw this.#unknown(`no global policy is configured${advice}`)
    }
    const since = this.#parts.now() - days * 86_400_000
    const requested = new Map<string, number>()
    for (const [name, at] of await this.#parts.listRequested()) {
      // Policies do not look at platforms.
      const item = name.split(' ', 2).join(' ')
      if (item > after && at >= (requested.get(item) ?? since)) requested.set(item, at)
    }
    const items: PolicyHiddenItem[] = []
    for await (const [item, at] of withEventLoopYields([...requested].sort(([a], [b]) => (a < b ? -1 : 1)))) {
      const violations = await findViolations(filter, item)
      if (violations.length === 0) continue
      if (items.length === limit) return { items, next: items.at(-1)?.item }
      const enforced = violations.some((each) => each.enforced)
      items.push({
        item,
        lastRequestedAt: new Date(at).toISOString(),
        enforced,
        reasons: violations.map(formatPolicyViolation),
      })
    }
    return { items }
  }

  /**
   * Whether the minimum age of this policy itself holds a version back, or may do so once the version's date is known.
   * @throws MirrorError `ITEM_NOT_FOUND`, `STORAGE_FAILED`
   */
  async mayHoldBack(address: string, version: Version, policy: string | undefined): Promise<boolean> {
    const filter = this.#filterOf(policy)
    if (filter === undefined) return false
    const key = policy === undefined ? 'policy' : `policies.${policy}`
    const violations = await findViolations(filter, `${address} ${version}`)
    if (violations.some((each) => each.policy === key && each.rule === 'minimumAge')) return true
    return (await filter.listUndated(parseFullItemAddress(address), [version])).length > 0
  }

  /**
   * Returns why the global policy hides an item, or why a minimum age cannot admit it. Undefined if neither applies.
   * @throws MirrorError `STORAGE_FAILED`
   */
  async findHiddenReason(
    name: string,
    { queriesOrigin }: { queriesOrigin: boolean },
  ): Promise<HiddenItemReason | undefined> {
    const context = queriesOrigin ? createInternalRequestContext() : undefined
    const dateProblem = context && (await this.#findDateProblem(name, context))
    const filter = this.#filterOf(undefined)
    const violations = filter === undefined ? [] : await findViolations(filter, name, context)
    const violation = violations.find(({ enforced }) => enforced) ?? violations[0]
    if (violation === undefined) return dateProblem
    return { reason: `it ${describeViolationEffect(violation)}`, isHidden: violation.enforced }
  }

  async #findDateProblem(name: string, context: RequestContext): Promise<HiddenItemReason | undefined> {
    const [address = '', version] = name.split(' ')
    if (hasGitSourcePrefix(address) || version === undefined) return undefined
    const item = parseFullItemAddress(address)
    try {
      await this.#parts.fetchReleaseDate({ ...item, version: parseItemVersionOrThrow(item.kind, version) }, context)
      return undefined
    } catch (error) {
      if (!isMirrorError(error)) throw error
      return { reason: `it cannot be installed under a minimum age yet: ${error.message}`, code: error.code }
    }
  }

  /**
   * Returns warnings about policies that hide a newly published version. A named policy that excludes the whole address
   * usually belongs to another team, so that is reported only if all named policies do.
   * @throws MirrorError `STORAGE_FAILED`
   */
  async reviewPublished(address: string, version: string): Promise<string[]> {
    const name = `${address} ${version}`
    const context = createInternalRequestContext()
    const filter = this.#filterOf(undefined)
    const global = filter === undefined ? [] : await findViolations(filter, name, context)
    const named = await this.#evaluateNamedPolicies(name, context)
    const inside = named.filter(({ violations }) => !violations.some(isAboutAddress))
    const warnings = [...global, ...inside.flatMap(({ violations }) => violations)].map((violation) => {
      const remedy = `; to release it now, add "${name}": 0s to ${violation.policy}.minimumAgeFor`
      return `${name} ${describeViolationEffect(violation)}${violation.rule === 'minimumAge' ? remedy : ''}`
    })
    const isInNoPolicy = named.length > 0 && inside.length === 0
    return isInNoPolicy ? [...warnings, `no named policy includes ${address}`] : warnings
  }

  #evaluateNamedPolicies(name: string, context?: RequestContext): Promise<NamedPolicyViolations[]> {
    const evaluated = this.#names().map(async (policy) => {
      const filter = this.#filterOf(policy)
      const all = filter === undefined ? [] : await findViolations(filter, name, context)
      return { policy, violations: all.filter((each) => each.policy === `policies.${policy}`) }
    })
    return Promise.all(evaluated)
  }

  async #explainList(
    filter: PolicyFilter,
    address: string,
    callers: string,
  ): Promise<{ hidesAll: boolean; facts: ExplainFinding[] }> {
    const item = parseFullItemAddress(address)
    const evaluated = [...(await filter.evaluateVersions(item, await this.listKnownVersions(item)))]
    const visible = evaluated
      .filter(([, violations]) => !violations.some(({ enforced }) => enforced))
      .map(([version]) => version)
    const all = evaluated.flatMap(([version, violations]) => violations.map((violation) => ({ version, violation })))
    const hidden = [...Map.groupBy(all, ({ violation }) => formatPolicyViolation(violation)).values()].flatMap(
      (group) =>
        group
          .slice(0, 1)
          .map(({ violation }) =>
            violationToFinding(violation, formatNewestVersions(group.map(({ version }) => version))),
          ),
    )
    const hidesAll = evaluated.length > 0 && visible.length === 0
    const seen: ExplainFinding = hidesAll
      ? { about: 'policy', verdict: 'hidden', text: `${callers} see no version of it.` }
      : { about: 'policy', verdict: 'ok', text: `${callers} may see ${formatNewestVersions(visible) || 'it'}.` }
    const others = hidden.map(
      (finding): ExplainFinding => (hidesAll || finding.verdict === 'ok' ? finding : { ...finding, isPartial: true }),
    )
    return { hidesAll, facts: [seen, ...others, ...(await explainUndated(filter, item, visible))] }
  }

  /** The versions that are cached or in the last list of the origin, ascending. */
  async listKnownVersions(item: ItemAddress): Promise<Version[]> {
    const versions = dispatchByItemKind(this.#parts.kinds, item)
    const listed = getVersionsFromCachedList(await versions.peekList()) ?? []
    return sortVersions(new Set([...listed, ...(await versions.cachedVersions())]))
  }

  #filterOf(policy: string | undefined): PolicyFilter | undefined {
    const view = this.#parts.views().get(policy)
    if (view === undefined) throw this.#unknown(`there is no policy ${policy}`)
    return view.filter
  }

  #names(): string[] {
    return [...this.#parts.views().keys()].filter((name) => name !== undefined)
  }

  #unknown(problem: string): MirrorError {
    const names = this.#names().join(', ')
    return new MirrorError('ITEM_NOT_FOUND', `${problem}; named policies: ${names || 'none'}`, { item: 'policy' })
  }
}

/** `name` is a full address, with or without a version. With `context`, the origin is queried for missing facts. */
export async function findViolations(
  filter: PolicyFilter,
  name: string,
  context?: RequestContext,
): Promise<PolicyViolation[]> {
  const [address = '', version] = name.split(' ')
  if (hasGitSourcePrefix(address)) return filter.evaluateRepository(parseRepositoryFromGitSource(address))
  const item = parseFullItemAddress(address)
  if (version !== undefined && context !== undefined)
    await filter.fetchProvenance({ ...item, version: parseItemVersionOrThrow(item.kind, version) }, context)
  const evaluated =
    version === undefined
      ? []
      : (await filter.evaluateVersions(item, [parseItemVersionOrThrow(item.kind, version)])).values()
  return [filter.evaluateAddress(item), ...evaluated].flat()
}

async function explainUndated(
  filter: PolicyFilter,
  item: ItemAddress,
  versions: readonly Version[],
): Promise<ExplainFinding[]> {
  const undated = await filter.listUndated(item, versions)
  if (undated.length === 0) return []
  const text = `No date is known for ${formatNewestVersions(undated)}. For minimumAge, a version counts as old until the mirror learns its date.`
  return [{ about: 'policy', verdict: 'ok', text }]
}

function describeViolationEffect(violation: PolicyViolation): string {
  return `${violation.enforced ? 'is' : 'would be'} hidden by ${formatPolicyViolation(violation)}`
}
