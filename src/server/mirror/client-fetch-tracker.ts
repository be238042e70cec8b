import { awaitUnlessAborted } from '../../base/concurrency/await-unless-aborted.ts'
import { settledWithin } from '../../base/concurrency/deadline.ts'

/** Counts the origin fetches that clients are waiting for, so that jobs can yield to them. */
export class ForegroundOriginFetchCounter {
  #running = 0
  #idle = Promise.withResolvers<void>()

  /** A fetch has started (1) or ended (-1). */
  count(change: 1 | -1): void {
    this.#running += change
    if (this.#running > 0) return
    this.#idle.resolve()
    this.#idle = Promise.withResolvers()
  }

  /**
   * Waits at most `maxMs`, so that a mirror that is always busy still gets its jobs done.
   * @throws the reason of `signal`
   */
  async waitUntilIdle({ maxMs, signal }: { maxMs: number; signal: AbortSignal }): Promise<void> {
    signal.throwIfAborted()
    if (this.#running === 0) return
    await awaitUnlessAborted(settledWithin(this.#idle.promise, maxMs), signal)
  }
}
