import { LRUCache } from 'lru-cache'
import { SingleFlight } from '../../base/concurrency/single-flight.ts'
import { isMirrorError } from '../../base/errors.ts'
import { maxEntries } from '../../base/max-entries.ts'
import { formatReleaseId, type ProviderReleaseId } from '../cache/item-name.ts'
import { chooseOriginOrBucketError } from '../mirror/fleet-failure.ts'
import type { FleetReleaseSync } from '../mirror/providers/provider-fleet.ts'
import { addResponseCacheDeadline, type RequestContext, type ValueWithCacheOutcome } from '../mirror/request-context.ts'
import { isBucketFailure } from '../store/bucket/bucket.ts'
import type { ReleaseBucketSync, ReleaseBucketSyncParts } from './release-sync.ts'

/**
 * Decides when a metadata request needs the bucket, and how long it waits. A frozen release needs the bucket only if
 * its origin is sealed.
 */
export class FleetReleaseLookup implements FleetReleaseSync {
  readonly #parts: ReleaseBucketSyncParts
  readonly #sync: ReleaseBucketSync
  readonly #pulls = new SingleFlight<boolean>()
  readonly #recent: LRUCache<string, true>
  readonly #invalidated = new LRUCache<string, true>({ max: 1_000 })
  /** Releases whose last read failed. */
  readonly #unread = new LRUCache<string, true>(maxEntries(5_000))
  /** How many exchanges run or wait, by release. */
  readonly #exchanges = new Map<string, number>()

  constructor(parts: ReleaseBucketSyncParts, sync: ReleaseBucketSync) {
    this.#parts = parts
    this.#sync = sync
    this.#recent = new LRUCache({ max: 1_000, ttl: Math.ceil(parts.store.timing.syncEvery) })
  }

  async syncAndLookUp<T>(
    id: ProviderReleaseId,
    context: RequestContext,
    lookUp: () => Promise<ValueWithCacheOutcome<T>>,
  ): Promise<ValueWithCacheOutcome<T>> {
    const { providerStore, store, sources } = this.#parts
    const name = formatReleaseId(id)
    const { release, frozen } = await providerStore.find(id)
    const isFrozen = release !== undefined && frozen !== undefined
    const isInvalidated = this.#invalidated.delete(name)
    // Only the bucket knows which platforms a sealed fleet has, and which checksums another replica has referenced.
    const needsBucket = isInvalidated || sources.isSealed(id.address.hostname)
    if (isFrozen && release.complete && !needsBucket) return await lookUp()
    const until = performance.now() + store.timing.syncEvery
    const isRecent = release !== undefined && !isInvalidated && this.#recent.has(name)
    const wasRead = isRecent || (await this.#tryPull(id, { isFrozen }))
    let first: ValueWithCacheOutcome<T>
    try {
      first = await lookUp()
    } catch (error) {
      if (wasRead || !isMirrorError(error)) throw error
      // The bucket is the last chance now, so it gets the rest of the time.
      const isShared = await store.retryPolicy
        .withTimeout(context.deadline.remainingMs(), () => this.#pull(id))
        .catch((failure: unknown) => Promise.reject(chooseOriginOrBucketError(error, failure)))
      if (!isShared) throw error
      return addResponseCacheDeadline(until, await lookUp())
    }
    if (wasRead || (isFrozen && !needsBucket)) return addResponseCacheDeadline(until, first)
    // Try the bucket again: by now, the origin may have different bytes than the fleet serves.
    const late = await store.retryPolicy
      .retryWithin(() => this.#pull(id), context.deadline.remainingMs())
      .catch((error: unknown) => (isBucketFailure(error) ? error : skipUnusable(error, { isFrozen })))
    if (!isBucketFailure(late)) return addResponseCacheDeadline(until, late ? await lookUp() : first)
    this.#unread.set(name, true)
    return { value: first.value, outcome: 'stale', reason: late }
  }

  invalidate(id: ProviderReleaseId): true {
    this.#invalidated.set(formatReleaseId(id), true)
    return true
  }

  checked(id: ProviderReleaseId): void {
    this.#parts.store.retryPolicy.runInBackground(`compare ${formatReleaseId(id)} with the bucket`, this.#exchange(id))
  }

  hasArchive(id: ProviderReleaseId, platform: string): boolean {
    return this.#unread.has(formatReleaseId(id)) || this.storedPlatforms(id).includes(platform)
  }

  storedPlatforms(id: ProviderReleaseId): readonly string[] {
    return this.#sync.storedPlatforms(id)
  }

  /** False if the bucket was not read. */
  async #tryPull(id: ProviderReleaseId, cached: { isFrozen: boolean }): Promise<boolean> {
    const pulling = this.#parts.store.retryPolicy.tryOnce(() => this.#pull(id))
    return (await pulling.catch((error: unknown) => skipUnusable(error, cached))) !== undefined
  }

  async #pull(id: ProviderReleaseId): Promise<boolean> {
    const name = formatReleaseId(id)
    const isShared = await this.#pulls.run(name, () => this.#sync.pull(id)).done
    this.#recent.set(name, true)
    this.#unread.delete(name)
    return isShared
  }

  /** A queued exchange will see all new changes, so one running and one queued exchange are enough. */
  async #exchange(id: ProviderReleaseId): Promise<void> {
    const name = formatReleaseId(id)
    const count = (): number => this.#exchanges.get(name) ?? 0
    if ((await this.#parts.providerStore.find(id)).frozen === undefined || count() >= 2) return
    this.#exchanges.set(name, count() + 1)
    await this.#sync
      .repair(id)
      .finally(() => (count() > 1 ? this.#exchanges.set(name, 1) : this.#exchanges.delete(name)))
  }
}

/** A full disk never fails a metadata request. An invalid record does, unless the release is frozen here. */
function skipUnusable(error: unknown, { isFrozen }: { isFrozen: boolean }): undefined {
  if (!isMirrorError(error) || (error.is('BUCKET_RECORD_INVALID') && !isFrozen)) throw error
}
