import { setTimeout as sleep } from 'node:timers/promises'
import { settledWithin } from '../../../base/concurrency/deadline.ts'
import { untilAborted } from '../../../base/concurrency/until-aborted.ts'
import { isMirrorError, MirrorError } from '../../../base/errors.ts'
import type { Log } from '../../../base/log.ts'
import { type Bucket, isBucketFailure } from './bucket.ts'

/** How long a document waits for the bucket, if there is another way to respond. */
const BRIEF_MS = 1_000
/** After that has failed, documents do without the bucket for this long. */
const PAUSE_MS = 5_000
/** How long it waits if the response may be wrong or incomplete without the bucket. */
const FIRM_MS = 5_000
/** After that has failed, the bucket counts as down until it responds, or for this long after its last failure. */
const DOWN_MS = 30_000
/** Enough for a bucket that has just come back. */
const MIN_TRY_MS = 200
const MAX_RETRY_DELAY_MS = 2_000

export interface BucketWaitsParts {
  readonly bucket: Pick<Bucket, 'name' | 'silentForMs'>
  readonly outageTimeoutMs: number
  readonly shutdown: AbortSignal
  readonly log: Log
}

/** The ways to wait for work with the bucket. Work continues when its caller stops waiting. */
export class BucketWaits {
  readonly #parts: BucketWaitsParts
  readonly #running = new Set<Promise<unknown>>()
  #pausedUntil = 0
  #downUntil = 0

  constructor(parts: BucketWaitsParts) {
    this.#parts = parts
  }

  /**
   * For responses that can do without the bucket: one try of a second, behind a circuit breaker. Undefined if the bucket failed,
   * was slow, or was not queried. @throws other errors of `work`, such as `BUCKET_RECORD_INVALID`
   */
  async briefly<T>(work: () => Promise<T>): Promise<{ readonly value: T } | undefined> {
    if (performance.now() < this.#pausedUntil) return undefined
    try {
      return { value: await this.within(BRIEF_MS, work) }
    } catch (error) {
      if (!isBucketFailure(error)) throw error
      this.#pausedUntil = performance.now() + PAUSE_MS
      return undefined
    }
  }

  /**
   * For responses that may be wrong or incomplete without the bucket: several tries within 5 seconds or `maxMs`. While the bucket
   * is down, one short try. @throws as `within`
   */
  async firmly<T>(work: () => Promise<T>, maxMs = FIRM_MS): Promise<T> {
    const over = new AbortController()
    try {
      const value = await (performance.now() < this.#downUntil
        ? this.within(0, work)
        : this.within(Math.min(maxMs, FIRM_MS), () => this.patiently(work, over.signal)))
      this.#downUntil = 0
      return value
    } catch (error) {
      if (isBucketFailure(error)) this.#downUntil = performance.now() + DOWN_MS
      throw error
    } finally {
      over.abort()
    }
  }

  /**
   * For documents that need the bucket: one try of `ms`. It gets at least a second, unless the bucket is already silent.
   * @throws MirrorError `BUCKET_UNAVAILABLE`; what `work` throws
   */
  within<T>(ms: number, work: () => Promise<T>): Promise<T> {
    const limitMs = Math.ceil(Math.max(ms, BRIEF_MS - this.#parts.bucket.silentForMs(), MIN_TRY_MS))
    return untilAborted(this.#track(work()), AbortSignal.timeout(limitMs), () => this.#timedOut())
  }

  /**
   * One try, for as long as the bucket responds. Gives up after `ms` of silence, at least a second, even if `work` is still queued
   * behind other work. A late result is disposed of. @throws MirrorError `BUCKET_UNAVAILABLE`; what `work` throws
   */
  async unlessSilent<T>(ms: number, work: () => Promise<T>): Promise<T> {
    const limitMs = Math.max(ms, BRIEF_MS)
    const running = this.#track(work())
    for (let leftMs = limitMs; leftMs > 0; leftMs = limitMs - this.#parts.bucket.silentForMs())
      if (await settledWithin(running, leftMs)) return await running
    running.then((late) => (late as Partial<Disposable> | undefined)?.[Symbol.dispose]?.()).catch(() => undefined)
    throw this.#timedOut({ silentMs: limitMs })
  }

  /**
   * For archives, which clients wait for without a limit: repeats `work` while the bucket is unavailable, until the outage timeout.
   * @throws what `work` throws last; the reason of the signal
   */
  async patiently<T>(work: () => Promise<T>, signal = this.#parts.shutdown): Promise<T> {
    const { outageTimeoutMs } = this.#parts
    let end: number | undefined
    for (let delayMs = 100; ; delayMs = Math.min(2 * delayMs, MAX_RETRY_DELAY_MS)) {
      signal.throwIfAborted()
      try {
        return await this.unlessSilent(end === undefined ? outageTimeoutMs : end - performance.now(), work)
      } catch (error) {
        if (!isMirrorError(error) || !error.is('BUCKET_UNAVAILABLE')) throw error
        // The outage began with the silence, and the next try may be silent for as long.
        const { silentMs = 0 } = error.fields
        end ??= performance.now() - silentMs + outageTimeoutMs
        if (performance.now() + delayMs + silentMs > end) throw error
      }
      await sleep(delayMs, undefined, { signal }).catch(() => undefined)
    }
  }

  /** Lets work finish in the background. If it fails, the log says "could not" and `what`. */
  later(what: string, work: Promise<unknown>): void {
    const { shutdown, log } = this.#parts
    this.#track(work).catch((err: unknown) => {
      if (!shutdown.aborted) log.warn({ err }, `could not ${what}`)
    })
  }

  /** Waits until no work is running. */
  async idle(): Promise<void> {
    while (this.#running.size > 0) await Promise.allSettled(this.#running)
  }

  #timedOut(silence?: { silentMs: number }): MirrorError {
    const message = `the bucket ${this.#parts.bucket.name} did not respond in time; try again later`
    return new MirrorError('BUCKET_UNAVAILABLE', message, { operation: 'read', ...silence })
  }

  #track<T>(work: Promise<T>): Promise<T> {
    const running = work.finally(() => this.#running.delete(running))
    this.#running.add(running)
    return running
  }
}
