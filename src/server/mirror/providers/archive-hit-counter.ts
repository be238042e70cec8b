import { LRUCache } from 'lru-cache'
import { maxEntries } from '../../../base/max-entries.ts'
import { findMirroredProgramByHost } from '../../../terraform/protocol/programs.ts'
import { formatPackageId, type PackageId } from '../../cache/item-name.ts'
import type { CacheOutcome, RequestContext } from '../request-context.ts'

/**
 * Counts which downloads of provider archives needed the origin. A request's own outcome does not tell: a HEAD or a
 * request for hashes may have fetched the archive a moment earlier, and a `miss` may come from a fleet's bucket.
 */
export class ArchiveHitCounter {
  readonly #count: (outcome: 'hit' | 'miss') => void
  /** The archives whose latest fetch went to the origin. */
  readonly #originFetches = new LRUCache<string, { isNextDownloadMiss: boolean }>(maxEntries(10_000))

  constructor(count: (outcome: 'hit' | 'miss') => void) {
    this.#count = count
  }

  fetchStarted(id: PackageId): void {
    this.#originFetches.delete(formatPackageId(id))
  }

  /** The context is that of the request that started the fetch. */
  originRequested(id: PackageId, { cancelSignal }: RequestContext): void {
    // Only background work, such as warming and prefetching, can be canceled.
    const isForClient = cancelSignal === undefined
    this.#originFetches.set(formatPackageId(id), { isNextDownloadMiss: isForClient })
  }

  downloaded(id: PackageId, outcome: CacheOutcome, { isProbe }: RequestContext): void {
    const fetch = this.#originFetches.get(formatPackageId(id))
    const hasWaited = outcome === 'miss' || outcome === 'coalesced'
    const isMiss = fetch !== undefined && (hasWaited || fetch.isNextDownloadMiss)
    if (fetch !== undefined) fetch.isNextDownloadMiss = false
    if (isProbe || findMirroredProgramByHost(id.address.hostname)) return
    this.#count(isMiss ? 'miss' : 'hit')
  }
}
