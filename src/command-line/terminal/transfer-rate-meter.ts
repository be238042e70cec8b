const WINDOW_MS = 10_000

/** Measures how fast a byte count grows, over a sliding window. */
export class CliProgressRateMeter {
  readonly #samples: { readonly at: number; readonly bytes: number }[] = []

  /** `at` is in milliseconds on a monotonic clock. A lower count or a long pause restarts the measurement. */
  add(bytes: number, at: number): void {
    const last = this.#samples.at(-1)
    if (last !== undefined && (bytes < last.bytes || at - last.at > WINDOW_MS)) this.#samples.length = 0
    this.#samples.push({ at, bytes })
    this.#dropOldSamples(at)
  }

  /** The current bytes per second, or undefined until there is enough data. */
  perSecond(at: number): number | undefined {
    this.#dropOldSamples(at)
    const [first] = this.#samples
    const last = this.#samples.at(-1)
    if (first === undefined || last === undefined || at - first.at < 500) return undefined
    return ((last.bytes - first.bytes) * 1000) / (at - first.at)
  }

  /** Keeps the last sample from before the window. Also keeps the newest sample, which marks the start of a stall. */
  #dropOldSamples(at: number): void {
    while (this.#samples.length > 1 && (this.#samples[1]?.at ?? at) <= at - WINDOW_MS) this.#samples.shift()
  }
}
