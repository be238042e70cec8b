import { isDeepStrictEqual } from 'node:util'
import { LRUCache } from 'lru-cache'
import { type FleetVersionDateSync, VersionDatesRecord } from '../mirror/visibility/version-date-store.ts'
import { isBucketFailure } from '../store/bucket/bucket.ts'
import type { RecordKey } from '../store/record-store.ts'
import type { FleetParts } from './fleet-parts.ts'

/**
 * Records when any replica first saw each version, so that a new replica neither restarts nor skips the wait for
 * `minimumAge`.
 */
export class SharedVersionDateStore implements FleetVersionDateSync {
  readonly #parts: FleetParts
  readonly #recent = new LRUCache<string, true>({ max: 1_000 })

  constructor(parts: FleetParts) {
    this.#parts = parts
  }

  isDue(key: RecordKey): boolean {
    return !this.#recent.has(key.join('/'))
  }

  async exchange(
    key: RecordKey,
    own: VersionDatesRecord,
    { change, isNeeded }: Parameters<FleetVersionDateSync['exchange']>[2],
  ): Promise<VersionDatesRecord> {
    const { store, sources, freshForMs } = this.#parts
    const { records, retryPolicy, timing } = store
    // Clients wait only for the read. If another replica writes first, the dates differ slightly until the next
    // exchange.
    const update = (): Promise<VersionDatesRecord> => {
      const read = Promise.withResolvers<VersionDatesRecord>()
      const join = (shared: VersionDatesRecord = { format: 1, published: {} }): VersionDatesRecord | undefined => {
        const joined = change(mergeHistories(shared, own))
        read.resolve(joined)
        return isDeepStrictEqual(joined, shared) ? undefined : joined
      }
      const updating = records.update(key, VersionDatesRecord, join, { repair: own.appeared !== undefined })
      retryPolicy.runInBackground(`share ${key.join('/')}`, updating)
      updating.catch(read.reject)
      return read.promise
    }
    const history = await retryPolicy.retryWithin(update).catch((error: unknown) => {
      if (isNeeded || !isBucketFailure(error)) throw error
      return change(own)
    })
    const [, , host = ''] = key
    const ttl = Math.ceil(Math.max(timing.syncEvery, sources.isSealed(host) ? 0 : freshForMs))
    this.#recent.set(key.join('/'), true, { ttl })
    return history
  }
}

function mergeHistories(shared: VersionDatesRecord, own: VersionDatesRecord): VersionDatesRecord {
  return {
    ...shared,
    published: { ...own.published, ...shared.published },
    ...(own.undated && { undated: { ...shared.undated, ...own.undated } }),
    ...(own.appeared && { appeared: mergeDates(shared.appeared, own.appeared) }),
    ...(own.seen && { seen: mergeDates(shared.seen, own.seen) }),
  }
}

/** The earliest date wins. But 0 only means that a version was in a replica's first list, so any real date beats it. */
function mergeDates(shared: Record<string, number> | undefined, own: Record<string, number>): Record<string, number> {
  const merged = { ...shared }
  for (const [version, at] of Object.entries(own)) {
    const other = merged[version] ?? 0
    merged[version] = Math.min(at, other) || Math.max(at, other)
  }
  return merged
}
