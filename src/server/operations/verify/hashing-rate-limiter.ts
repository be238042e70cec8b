import { setTimeout as delay } from 'node:timers/promises'

/** Shorter waits are not worth a timer: they are added to a later one. */
const MIN_WAIT_MS = 5
/** Time without work lets later work run faster, but only for this long. */
const MAX_CREDIT_MS = 100

/** Limits the rate at which bytes are hashed, for all callers together. */
export class HashingRateLimiter {
  readonly #bytesPerSecond: number
  readonly #signal: AbortSignal
  /** The time at which the work so far should have ended. */
  #due = performance.now()

  /** `signal` ends all waiting. */
  constructor(bytesPerSecond: number, signal: AbortSignal) {
    this.#bytesPerSecond = bytesPerSecond
    this.#signal = signal
  }

  /**
   * Await this after hashing `bytes`.
   * @throws the reason of the signal
   */
  async throttle(bytes: number): Promise<void> {
    this.#signal.throwIfAborted()
    const now = performance.now()
    this.#due = Math.max(this.#due, now - MAX_CREDIT_MS) + (bytes / this.#bytesPerSecond) * 1_000
    const waitMs = this.#due - now
    if (waitMs >= MIN_WAIT_MS) await delay(waitMs, undefined, { signal: this.#signal })
  }
}
