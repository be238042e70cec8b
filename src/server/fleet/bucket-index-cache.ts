import { settledWithin } from '../../base/concurrency/deadline.ts'
import { KeyedMutex } from '../../base/concurrency/keyed-mutex.ts'
import { SingleFlight } from '../../base/concurrency/single-flight.ts'
import { isMirrorError, type MirrorError } from '../../base/errors.ts'
import type { FleetStore } from '../store/bucket/fleet-store.ts'
import { BucketIndex, type BucketRecordSummarizersByKind } from './bucket-index.ts'
import type { FleetParts } from './fleet-parts.ts'
import type { SharedUsageTracker } from './shared-usage.ts'

/** After a listing, the index stays in memory and up to date for this long. */
const KEEP_MS = 24 * 3_600_000
/** Between updates for requests, a replica pauses this many times as long as listing the bucket took. */
const PAUSE_FACTOR = 20
/** A request waits for an update only if the last listing was faster than this. It waits at most twice as long. */
const FAST_LISTING_MS = 500

/** The index of the bucket, and when its last update started, on the clock of the bucket. */
export interface TimestampedBucketIndex {
  readonly index: BucketIndex
  readonly indexedAt: number
}

/** Decides when the index of the bucket is loaded, updated and dropped. It costs nothing until it is used. */
export class BucketIndexCache {
  /** Why the last attempt to update the index failed. Undefined if it succeeded. */
  failure: MirrorError | undefined
  readonly #store: FleetStore
  readonly #summarizers: BucketRecordSummarizersByKind
  readonly #usage: SharedUsageTracker
  readonly #shutdown: AbortSignal
  readonly #serial = new KeyedMutex()
  readonly #background = new SingleFlight<TimestampedBucketIndex>()
  #index: BucketIndex | undefined
  #latest: TimestampedBucketIndex | undefined
  #triedAt = 0
  #keepUntil = 0

  constructor(
    { store, shutdown }: Pick<FleetParts, 'store' | 'shutdown'>,
    summarizers: BucketRecordSummarizersByKind,
    usage: SharedUsageTracker,
  ) {
    this.#store = store
    this.#summarizers = summarizers
    this.#usage = usage
    this.#shutdown = shutdown
    store.records.writeListeners.add((key, state) => this.#index?.applyIfNewer(key, state))
  }

  /** Milliseconds since the last successful update began. Undefined before the first one. */
  get ageMs(): number | undefined {
    return this.#latest && this.#store.bucket.now() - this.#latest.indexedAt
  }

  /**
   * For exports and deletions: includes everything that was written before the call.
   * @throws MirrorError `BUCKET_*`
   */
  current(): Promise<TimestampedBucketIndex> {
    return this.#serial.run('update', async () => {
      const { bucket, retryPolicy } = this.#store
      this.#index ??= new BucketIndex(this.#store, this.#summarizers)
      const [index, indexedAt] = [this.#index, bucket.now()]
      this.#triedAt = performance.now()
      await retryPolicy.retryUntilOutageTimeout(() => this.#attemptUpdate(index))
      this.#triedAt = performance.now()
      this.#latest = { index, indexedAt }
      return this.#latest
    })
  }

  /**
   * For listings. Only the first call waits for a large or unavailable bucket.
   * @throws MirrorError `BUCKET_*`
   */
  async recent(): Promise<TimestampedBucketIndex> {
    const { timing, retryPolicy } = this.#store
    const latest = this.#latest
    const update = () => this.#background.run('update', () => this.current()).done
    this.#keepUntil = performance.now() + KEEP_MS
    if (latest === undefined) return await update()
    const { listingMs } = latest.index
    if (performance.now() - this.#triedAt < Math.max(timing.syncEvery, PAUSE_FACTOR * listingMs)) return latest
    const updating = update()
    retryPolicy.runInBackground('update the index of the bucket', updating)
    if (listingMs < FAST_LISTING_MS) await settledWithin(updating, 2 * FAST_LISTING_MS)
    return this.#latest ?? latest
  }

  /**
   * Call it regularly. Updates the index while listings use it, and drops it when it is unused.
   * @throws MirrorError `BUCKET_*`
   */
  async maintain(): Promise<void> {
    if (performance.now() < this.#keepUntil) return void (await this.current())
    await this.#serial.run('update', async () => {
      if (performance.now() - this.#triedAt < 2 * this.#store.scanEveryMs) return
      this.#index = this.#latest = this.failure = undefined
      this.#usage.unload()
    })
  }

  async #attemptUpdate(index: BucketIndex): Promise<void> {
    try {
      await index.update(this.#shutdown)
      await this.#usage.load()
      this.failure = undefined
    } catch (error) {
      if (isMirrorError(error)) this.failure = error
      throw error
    }
  }
}
