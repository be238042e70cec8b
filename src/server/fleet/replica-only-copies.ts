import { settledWithin } from '../../base/concurrency/deadline.ts'
import type { Log } from '../../base/log.ts'
import type { EvictableItem, OnlyCopyLookup } from '../cache/space/eviction-order.ts'

/** The longest that an eviction waits for the bucket. The request continues, and a later eviction uses its result. */
const MAX_WAIT_MS = 500
/** The bucket is left alone for this long after it has failed. */
const PAUSE_MS = 5_000
/** How long the bucket's response about an item is used. */
const RESULT_LIFETIME_MS = 60_000

export interface ReplicaOnlyCopyLookupParts<T> {
  /** Finds the items that their origins no longer have, from this replica's own records. */
  readonly local: OnlyCopyLookup<T>
  /** True once the bucket has the item. See `saveItemInBucket`. */
  readonly saveInBucket: (item: T) => Promise<boolean>
  readonly log: Log
}

/**
 * Finds the only copies in a replica's directory: items that neither their origins nor the bucket have, for example
 * because an upload has failed. The eviction of an item that its origin has never depends on the bucket.
 */
export class ReplicaOnlyCopyLookup<T extends EvictableItem> implements OnlyCopyLookup<T> {
  readonly #parts: ReplicaOnlyCopyLookupParts<T>
  readonly #results = new WeakMap<T, { readonly isSaved: boolean; readonly expiresAt: number }>()
  #overdueRequests = 0
  #pausedUntil = Number.NEGATIVE_INFINITY

  constructor(parts: ReplicaOnlyCopyLookupParts<T>) {
    this.#parts = parts
  }

  peek(item: T): boolean | undefined {
    const isGoneAtOrigin = this.#parts.local.peek(item)
    if (!isGoneAtOrigin) return isGoneAtOrigin
    const isSaved = this.#isSaved(item)
    if (isSaved !== undefined) return !isSaved
    return this.#mayQueryBucket ? undefined : true
  }

  /** Uploads an archive if the bucket lacks it. An item counts as an only copy until the bucket confirms it. */
  async check(item: T): Promise<boolean> {
    if (!(await this.#parts.local.check(item))) return false
    if (this.#isSaved(item) === undefined && this.#mayQueryBucket) await this.#waitBriefly(this.#save(item))
    return this.#isSaved(item) !== true
  }

  get #mayQueryBucket(): boolean {
    return this.#overdueRequests === 0 && performance.now() >= this.#pausedUntil
  }

  #isSaved(item: T): boolean | undefined {
    const result = this.#results.get(item)
    return result !== undefined && performance.now() < result.expiresAt ? result.isSaved : undefined
  }

  async #waitBriefly(request: Promise<void>): Promise<void> {
    if (await settledWithin(request, MAX_WAIT_MS)) return
    this.#overdueRequests += 1
    void request.then(() => {
      this.#overdueRequests -= 1
    })
  }

  /** Never rejects. */
  async #save(item: T): Promise<void> {
    const { saveInBucket, log } = this.#parts
    const warn = (cause: string, err?: unknown): void =>
      log.warn({ item: item.name, err }, `this replica keeps an item that cannot be fetched again, because ${cause}`)
    try {
      const isSaved = await saveInBucket(item)
      this.#results.set(item, { isSaved, expiresAt: performance.now() + RESULT_LIFETIME_MS })
      if (!isSaved) warn('the bucket lacks it or has other files; run "terramirror verify"')
    } catch (err) {
      this.#pausedUntil = performance.now() + PAUSE_MS
      warn('it could not confirm that the bucket has it', err)
    }
  }
}
