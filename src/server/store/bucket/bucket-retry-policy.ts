import { setTimeout as sleep } from 'node:timers/promises'
import { awaitUnlessAborted } from '../../../base/concurrency/await-unless-aborted.ts'
import { settledWithin } from '../../../base/concurrency/deadline.ts'
import { hasErrorCode, MirrorError } from '../../../base/errors.ts'
import type { Log } from '../../../base/log.ts'
import { type Bucket, isBucketFailure } from './bucket.ts'

/** How long a metadata request waits for the bucket, if there is another way to respond. */
const TRY_ONCE_TIMEOUT_MS = 1_000
/** After `tryOnce` has failed, it skips the bucket for this long. */
const PAUSE_MS = 5_000
/** How long a metadata request waits if the response may be wrong or incomplete without the bucket. */
const RETRY_WINDOW_MS = 5_000
/** After `retryWithin` has failed, the bucket counts as down until it responds, or this long after the last failure. */
const DOWN_MS = 30_000
/** Enough for a bucket that has just come back. */
const MIN_TRY_MS = 200
const MAX_RETRY_DELAY_MS = 2_000

export interface BucketRetryPolicyParts {
  readonly bucket: Pick<Bucket, 'name' | 'unresponsiveForMs'>
  readonly outageTimeoutMs: number
  readonly shutdown: AbortSignal
  readonly log: Log
}

/** Timeouts and retries for work that uses the bucket. The work continues when its caller stops waiting. */
export class BucketRetryPolicy {
  readonly #parts: BucketRetryPolicyParts
  readonly #running = new Set<Promise<unknown>>()
  #pausedUntil = 0
  #downUntil = 0

  constructor(parts: BucketRetryPolicyParts) {
    this.#parts = parts
  }

  /**
   * For responses that do not require the bucket: one attempt of a second, behind a circuit breaker. Returns undefined
   * if the bucket failed, was slow, or was skipped.
   * @throws other errors of `work`, such as `BUCKET_RECORD_INVALID`
   */
  async tryOnce<T>(work: () => Promise<T>): Promise<{ readonly value: T } | undefined> {
    if (performance.now() < this.#pausedUntil) return undefined
    try {
      return { value: await this.withTimeout(TRY_ONCE_TIMEOUT_MS, work) }
    } catch (error) {
      if (!isBucketFailure(error)) throw error
      this.#pausedUntil = performance.now() + PAUSE_MS
      return undefined
    }
  }

  /**
   * For responses that may be wrong or incomplete without the bucket: retries for 5 seconds, or `maxMs` if that is
   * shorter. While the bucket is down, it makes one short attempt.
   * @throws MirrorError `BUCKET_UNAVAILABLE`; the errors of `work`
   */
  async retryWithin<T>(work: () => Promise<T>, maxMs = RETRY_WINDOW_MS): Promise<T> {
    const finished = new AbortController()
    try {
      const value = await (performance.now() < this.#downUntil
        ? this.withTimeout(0, work)
        : this.withTimeout(Math.min(maxMs, RETRY_WINDOW_MS), () => this.retryUntilOutageTimeout(work, finished.signal)))
      this.#downUntil = 0
      return value
    } catch (error) {
      if (isBucketFailure(error)) this.#downUntil = performance.now() + DOWN_MS
      throw error
    } finally {
      finished.abort()
    }
  }

  /**
   * For metadata requests that require the bucket: one attempt of `ms`. It gets at least a second, unless the bucket is
   * already unresponsive.
   * @throws MirrorError `BUCKET_UNAVAILABLE`; the errors of `work`
   */
  withTimeout<T>(ms: number, work: () => Promise<T>): Promise<T> {
    const limitMs = Math.ceil(Math.max(ms, TRY_ONCE_TIMEOUT_MS - this.#parts.bucket.unresponsiveForMs(), MIN_TRY_MS))
    return awaitUnlessAborted(this.#track(work()), AbortSignal.timeout(limitMs), () => this.#timedOut())
  }

  /**
   * Makes one attempt, for as long as the bucket responds. Gives up after `ms` (at least a second) without a response,
   * even if `work` is still queued behind other work. A late result is disposed of.
   * @throws MirrorError `BUCKET_UNAVAILABLE`; the errors of `work`
   */
  async withIdleTimeout<T>(ms: number, work: () => Promise<T>): Promise<T> {
    const limitMs = Math.max(ms, TRY_ONCE_TIMEOUT_MS)
    const running = this.#track(work())
    for (let leftMs = limitMs; leftMs > 0; leftMs = limitMs - this.#parts.bucket.unresponsiveForMs())
      if (await settledWithin(running, leftMs)) return await running
    running.then((late) => (late as Partial<Disposable> | undefined)?.[Symbol.dispose]?.()).catch(() => undefined)
    throw this.#timedOut({ silentMs: limitMs })
  }

  /**
   * For archives, which clients wait for indefinitely: retries `work` while the bucket is unavailable, for up to
   * `outageTimeoutMs`.
   * @throws the last error of `work`; the signal's abort reason
   */
  async retryUntilOutageTimeout<T>(work: () => Promise<T>, signal = this.#parts.shutdown): Promise<T> {
    const { outageTimeoutMs } = this.#parts
    let end: number | undefined
    for (let delayMs = 100; ; delayMs = Math.min(2 * delayMs, MAX_RETRY_DELAY_MS)) {
      signal.throwIfAborted()
      try {
        return await this.withIdleTimeout(end === undefined ? outageTimeoutMs : end - performance.now(), work)
      } catch (error) {
        if (!hasErrorCode(error, 'BUCKET_UNAVAILABLE')) throw error
        // The outage began when the bucket stopped responding, and the next attempt may hang just as long.
        const { silentMs = 0 } = error.fields
        end ??= performance.now() - silentMs + outageTimeoutMs
        if (performance.now() + delayMs + silentMs > end) throw error
      }
      await sleep(delayMs, undefined, { signal }).catch(() => undefined)
    }
  }

  /** If the work fails, this logs "could not" followed by `action`. */
  runInBackground(action: string, work: Promise<unknown>): void {
    const { shutdown, log } = this.#parts
    this.#track(work).catch((err: unknown) => {
      if (!shutdown.aborted) log.warn({ err }, `could not ${action}`)
    })
  }

  /** Waits until no work is running. */
  async idle(): Promise<void> {
    while (this.#running.size > 0) await Promise.allSettled(this.#running)
  }

  #timedOut(fields?: { silentMs: number }): MirrorError {
    const message = `the bucket ${this.#parts.bucket.name} did not respond in time; try again later`
    return new MirrorError('BUCKET_UNAVAILABLE', message, { operation: 'read', ...fields })
  }

  #track<T>(work: Promise<T>): Promise<T> {
    const running = work.finally(() => this.#running.delete(running))
    this.#running.add(running)
    return running
  }
}
