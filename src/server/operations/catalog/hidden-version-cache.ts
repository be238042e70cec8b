import { LRUCache } from 'lru-cache'
import { maxEntries } from '../../../base/max-entries.ts'
import { parseFullItemAddress } from '../../../terraform/protocol/item-address.ts'
import type { Version } from '../../../terraform/protocol/versions/version.ts'
import { createInternalRequestContext } from '../../mirror/request-context.ts'
import type { PolicyFilter } from '../../mirror/visibility/policy-filter.ts'
import { type CatalogEntry, getVersionOfCatalogItem, isCatalogItemCached } from './catalog-entry.ts'

/** The date and the signer of a cached version almost never change. */
const TTL_MS = 600_000
const RETRY_MS = 30_000
const MAX_ADDRESSES = 20_000
/** The time limit for looking up the dates and signers of one address's in-house versions. */
const LOOKUP_TIMEOUT_MS = 2_000

interface Evaluation {
  /** Changes with the items. */
  readonly state: string
  readonly hidden: ReadonlySet<Version>
  /** Milliseconds since 1970. */
  readonly validUntil: number
}

/** Caches which versions a policy hides, because checking them reads a record for each version. */
export class HiddenVersionCache {
  readonly #now: () => number
  /** A reload creates new filters. */
  readonly #known = new WeakMap<PolicyFilter, LRUCache<string, Evaluation>>()

  constructor(now: () => number) {
    this.#now = now
  }

  /** The last result of `evaluate`, if it still applies. */
  find(filter: PolicyFilter, group: CatalogEntry): ReadonlySet<Version> | undefined {
    const evaluation = this.#known.get(filter)?.get(group.address)
    return evaluation?.state === fingerprintItems(group) && this.#now() < evaluation.validUntil
      ? evaluation.hidden
      : undefined
  }

  /**
   * Finds the hidden versions of a provider or module. Contacts only in-house origins.
   * @throws MirrorError `STORAGE_FAILED`
   */
  async evaluate(filter: PolicyFilter, group: CatalogEntry): Promise<ReadonlySet<Version>> {
    const item = parseFullItemAddress(group.address)
    const context = createInternalRequestContext(LOOKUP_TIMEOUT_MS)
    const hidden = new Set<Version>()
    // No client has requested these, so nothing is known about them yet, and a policy would allow them.
    const unknown = [...new Set(group.items.filter((each) => !isCatalogItemCached(each)).map(getVersionOfCatalogItem))]
    // The version list has all dates. Only signers must be looked up for each version.
    for (const version of item.kind === 'provider' ? unknown : unknown.slice(-1)) {
      if (context.deadline.remainingMs() > 0) await filter.fetchProvenance({ ...item, version }, context)
    }
    // As in a client's version list, a version stays visible until its signer is known. A later run looks up more.
    let validUntil = this.#now() + (context.deadline.remainingMs() > 0 ? TTL_MS : RETRY_MS)
    for (const [version, violations] of await filter.evaluateVersions(item, [
      ...new Set(group.items.map(getVersionOfCatalogItem)),
    ])) {
      for (const { until = Infinity } of violations.filter(({ enforced }) => enforced)) {
        hidden.add(version)
        validUntil = Math.min(validUntil, until)
      }
    }
    const known = this.#known.get(filter) ?? new LRUCache<string, Evaluation>(maxEntries(MAX_ADDRESSES))
    this.#known.set(filter, known.set(group.address, { state: fingerprintItems(group), hidden, validUntil }))
    return hidden
  }
}

function fingerprintItems({ items }: CatalogEntry): string {
  return `${items.length} ${items.reduce((sum, each) => sum + (isCatalogItemCached(each) ? each.cachedAt : each.publishedAt), 0)}`
}
