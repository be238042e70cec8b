import { awaitUnlessAborted } from '../../base/concurrency/await-unless-aborted.ts'
import { settledWithin } from '../../base/concurrency/deadline.ts'

/** Counts the archive downloads that clients have started, so that jobs and prefetching can yield to them. */
export class ForegroundOriginFetchCounter {
  readonly #idleListeners: (() => void)[] = []
  #running = 0
  #idle = Promise.withResolvers<void>()

  get isIdle(): boolean {
    return this.#running === 0
  }

  /** Calls `listener` whenever the last download ends, for the lifetime of this counter. */
  onIdle(listener: () => void): void {
    this.#idleListeners.push(listener)
  }

  /** A fetch has started (1) or ended (-1). */
  count(change: 1 | -1): void {
    this.#running += change
    if (this.#running > 0) return
    this.#idle.resolve()
    this.#idle = Promise.withResolvers()
    for (const listener of this.#idleListeners) listener()
  }

  /**
   * Waits at most `maxMs`, so that a mirror that is always busy still gets its background work done.
   * @throws the reason of `signal`
   */
  async waitUntilIdle({ maxMs, signal }: { maxMs: number; signal: AbortSignal }): Promise<void> {
    signal.throwIfAborted()
    if (this.isIdle) return
    await awaitUnlessAborted(settledWithin(this.#idle.promise, maxMs), signal)
  }
}
