import { LRUCache } from 'lru-cache'
import { z } from 'zod'
import { purgedDuringFetchError } from '../mirror/upstreams.ts'
import type { Bucket } from '../store/bucket/bucket.ts'

/** Replicas know the clock of the bucket only to a second. */
const CLOCK_ERROR_MS = 1_000

/** When a record was last purged, on the clock of the bucket. */
export const PurgedAtSchema = z.number().optional()

/**
 * A fetch outlives its clients, and can wait a minute for the bucket. It must not restore an item that an operator
 * purged after the last request for it. `requestedAt` is that request's `performance.now()`.
 * @throws MirrorError `ITEM_PURGED`
 */
export function assertNotPurgedDuringFetch(
  item: string,
  { purgedAt = 0, requestedAt }: { purgedAt: number | undefined; requestedAt: number },
  bucket: Pick<Bucket, 'now'>,
): void {
  if (bucket.now() - purgedAt + CLOCK_ERROR_MS < performance.now() - requestedAt) throw purgedDuringFetchError(item)
}

/** Distinguishes copies that a replica fetched before a version was forgotten from copies fetched afterward. */
export class FleetPurgeTracker {
  readonly #seen = new LRUCache<string, number>({ max: 1_000 })

  /** True once for each purge. */
  isNew(name: string, purgedAt: number | undefined): boolean {
    const seen = this.#seen.get(name)
    this.#seen.set(name, purgedAt)
    return purgedAt !== seen
  }
}
