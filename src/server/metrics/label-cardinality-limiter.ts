export interface LabelCardinalityOptions {
  readonly max: number
  /** A value that was not used for this long may be replaced. */
  readonly idleMs: number
  /** Called with each replaced value, to remove its series. */
  readonly onDrop: (value: string) => void
  /** A monotonic clock, in milliseconds. */
  readonly now?: () => number
}

/**
 * Limits the number of values of a label that clients control. At the limit, a new value replaces the least recently
 * used value if that is idle. Otherwise it counts as `other`.
 */
export class LabelCardinalityLimiter {
  readonly #options: LabelCardinalityOptions
  readonly #now: () => number
  /** In order of last use, the oldest first. */
  readonly #usedAt = new Map<string, number>()

  constructor(options: LabelCardinalityOptions) {
    this.#options = options
    this.#now = options.now ?? (() => performance.now())
  }

  /** The label for a value that is used now. */
  toLabel(value: string): string {
    const now = this.#now()
    if (!this.#usedAt.delete(value) && this.#usedAt.size >= this.#options.max && !this.#makeRoom(now)) return 'other'
    this.#usedAt.set(value, now)
    return value
  }

  #makeRoom(now: number): boolean {
    const [oldest] = this.#usedAt
    if (oldest === undefined || now - oldest[1] < this.#options.idleMs) return false
    this.#usedAt.delete(oldest[0])
    this.#options.onDrop(oldest[0])
    return true
  }
}
