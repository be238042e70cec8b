import { setTimeout as sleep } from 'node:timers/promises'
import { awaitUnlessAborted } from '../../../base/concurrency/await-unless-aborted.ts'
import { forEachConcurrently } from '../../../base/concurrency/for-each-concurrently.ts'
import { hasErrorCode } from '../../../base/errors.ts'
import type { RecordStore } from '../record-store.ts'
import type { Bucket } from './bucket.ts'
import { BucketBlobStore, type BucketBlobStoreParts } from './bucket-blobs.ts'
import { claimBucketForFleet, probeBucket } from './bucket-probe.ts'
import { BucketRetryPolicy } from './bucket-retry-policy.ts'
import { FleetChangeFeed } from './change-feed.ts'
import { BucketDeletionCoordinator } from './deletion-coordinator.ts'
import { FetchLeaseCoordinator } from './fetch-leases.ts'
import type { FleetKeyring } from './fleet-keys.ts'
import { BucketRecordGenerationTracker } from './record-generation-tracker.ts'
import { SignedRecordStore } from './signed-records.ts'

/** How long a stopping replica tries to release its leases. */
const RELEASE_MS = 4_000
/** How long a starting replica waits for an unresponsive bucket. */
const JOIN_MS = 3_000

/** Scans that only catch what the change feed missed run once in this many intervals: every 10 minutes by default. */
const INTERVALS_PER_SCAN = 120

/** The intervals of a fleet, in milliseconds, as the configuration names them. */
export interface FleetTimingSettings {
  readonly syncEvery: number
  readonly takeoverAfter: number
  readonly outageTimeout: number
}

/** The store disposes of the bucket. */
export interface FleetStoreParts extends Omit<BucketBlobStoreParts, 'deletions' | 'retryPolicy'> {
  readonly keys: FleetKeyring
  readonly timing: FleetTimingSettings
  /** The records of this replica alone. */
  readonly state: RecordStore
  readonly shutdown: AbortSignal
}

/**
 * All state that the replicas of a fleet share. It knows nothing about Terraform. Its creator disposes of it after
 * `shutdown` has fired.
 */
export class FleetStore implements AsyncDisposable {
  readonly bucket: Bucket
  readonly keys: FleetKeyring
  readonly timing: FleetTimingSettings
  /** The pause between runs of work that lists the bucket. */
  readonly scanEveryMs: number
  readonly records: SignedRecordStore
  readonly deletions: BucketDeletionCoordinator
  readonly blobs: BucketBlobStore
  readonly leases: FetchLeaseCoordinator
  readonly changes: FleetChangeFeed
  readonly retryPolicy: BucketRetryPolicy
  readonly #parts: FleetStoreParts
  readonly #loops: Promise<void>[] = []
  #probe: Promise<void> | undefined

  constructor(parts: FleetStoreParts) {
    const { bucket, keys, timing, state, observer, shutdown, log } = parts
    const generations = new BucketRecordGenerationTracker(state, log)
    this.#parts = parts
    this.bucket = bucket
    this.keys = keys
    this.timing = timing
    this.scanEveryMs = INTERVALS_PER_SCAN * timing.syncEvery
    this.records = new SignedRecordStore({
      bucket,
      keys,
      generations,
      assertUsable: () => this.#assertUsable(),
      observer,
      log,
    })
    this.leases = new FetchLeaseCoordinator({ bucket, takeoverAfterMs: timing.takeoverAfter, log })
    this.changes = new FleetChangeFeed(this.records, state, () =>
      this.#assertUsable().then(() => claimBucketForFleet(bucket, keys)),
    )
    this.retryPolicy = new BucketRetryPolicy({ bucket, outageTimeoutMs: timing.outageTimeout, shutdown, log })
    this.deletions = new BucketDeletionCoordinator({
      bucket,
      records: this.records,
      retryPolicy: this.retryPolicy,
      shutdown,
      log,
    })
    this.blobs = new BucketBlobStore({ ...parts, deletions: this.deletions, retryPolicy: this.retryPolicy })
  }

  /**
   * Checks the bucket at startup. A replica also starts during an outage, but writes no record until the check has
   * passed.
   * @throws MirrorError `BUCKET_REFUSED`
   */
  async join(): Promise<void> {
    try {
      await this.retryPolicy.withIdleTimeout(JOIN_MS, () => this.#assertUsable().then(() => this.changes.create()))
    } catch (err) {
      if (!hasErrorCode(err, 'BUCKET_UNAVAILABLE')) throw err
      this.#parts.log.warn({ err }, 'starting without the bucket')
    }
  }

  /**
   * Runs `work` now and after each pause, until the process stops. A failure is retried within `syncEvery`, and logged
   * once as "could not" followed by `action`.
   */
  repeat(action: string, pauseMs: number, work: () => Promise<void>): void {
    const { shutdown: signal, log } = this.#parts
    const retryMs = Math.min(pauseMs, this.timing.syncEvery)
    const loop = async (): Promise<void> => {
      let isFailing = false
      do {
        try {
          await work()
          if (isFailing) log.info(`can ${action} again`)
          isFailing = false
        } catch (err) {
          if (!isFailing && !signal.aborted) log.warn({ err }, `could not ${action}`)
          isFailing = true
        }
      } while (await sleep(isFailing ? retryMs : pauseMs, true, { signal }).catch(() => false))
    }
    this.#loops.push(loop())
  }

  /** While the fleet's key is being rotated, signs every record with the new key. */
  async signAgain(signal: AbortSignal): Promise<void> {
    if (!this.keys.isRotating) return
    await forEachConcurrently(await this.records.list([]), { concurrency: 8, signal }, ({ key }) =>
      this.retryPolicy.retryUntilOutageTimeout(() => this.records.signAgain(key), signal),
    )
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await awaitUnlessAborted(this.leases.releaseAll(), AbortSignal.timeout(RELEASE_MS)).catch(() => undefined)
    this.bucket[Symbol.dispose]()
    await Promise.all([...this.#loops, this.retryPolicy.idle()])
  }

  #assertUsable(): Promise<void> {
    this.#probe ??= probeBucket(this.bucket, this.keys, { join: true }).catch((error: unknown) => {
      this.#probe = undefined
      throw error
    })
    return this.#probe
  }
}
