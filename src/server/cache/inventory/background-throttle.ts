import { setTimeout as delay } from 'node:timers/promises'

const WORK_MS = 25
const PAUSE_MS = 75

/** Slows long background work down: after each 25 ms of work, the disk is left to others for 75 ms. */
export class BackgroundThrottle {
  readonly #signal: AbortSignal
  #since = performance.now()

  /** `signal` ends a pause early. */
  constructor(signal: AbortSignal) {
    this.#signal = signal
  }

  /**
   * Call this often.
   * @throws the reason of the signal
   */
  async pauseIfDue(): Promise<void> {
    if (performance.now() - this.#since < WORK_MS) return
    await delay(PAUSE_MS, undefined, { signal: this.#signal, ref: false })
    this.#since = performance.now()
  }
}
