/** A stretch of real time, in milliseconds of `performance.now()`. */
export interface TimeSpan {
  readonly from: number
  readonly to: number
}

/**
 * When a condition was true: certainly from `certainFrom` to `certainTo`, and possibly from `from` to `to`. Each change
 * takes time, during which both states are valid. The end is Infinity while the condition lasts.
 */
export interface FuzzyTimePeriod {
  from: number
  certainFrom: number
  certainTo: number
  to: number
}

/** Begins a period by running `change`. `record` is called first, because a response may reflect the change early. */
export async function beginTimePeriod(record: (period: FuzzyTimePeriod) => void, change: () => unknown): Promise<void> {
  const end = Number.POSITIVE_INFINITY
  const period = { from: performance.now(), certainFrom: end, certainTo: end, to: end }
  record(period)
  await change()
  period.certainFrom = performance.now()
}

/** Ends a period by running `change`. */
export async function endTimePeriod(period: FuzzyTimePeriod, change: () => unknown): Promise<void> {
  period.certainTo = performance.now()
  await change()
  period.to = performance.now()
}

export function overlapsAnySpan(period: TimeSpan, spans: readonly TimeSpan[]): boolean {
  return spans.some((span) => period.from <= span.to && span.from <= period.to)
}

/** Subtracts only the certain part of each period. */
export function subtractPeriodsFromSpans(spans: readonly TimeSpan[], periods: readonly FuzzyTimePeriod[]): TimeSpan[] {
  let left = [...spans]
  for (const { certainFrom, certainTo } of periods) {
    left = left.flatMap(({ from, to }) => {
      if (certainFrom > to || certainTo < from) return [{ from, to }]
      return [
        ...(from < certainFrom ? [{ from, to: certainFrom }] : []),
        ...(certainTo < to ? [{ from: certainTo, to }] : []),
      ]
    })
  }
  return left
}

interface Setting {
  readonly from: number
  to: number
  readonly aheadMs: number
}

/** The latency of messages to the mirror's process. */
const TOLERANCE_MS = 50

/** Records how far the mirror's clock was ahead of or behind the real clock. */
export class ClockOffsetHistory {
  readonly #settings: Setting[] = [{ from: Number.NEGATIVE_INFINITY, to: Number.POSITIVE_INFINITY, aheadMs: 0 }]

  /** By how much the mirror's clock is ahead of the real one now. */
  get aheadMs(): number {
    return this.#settings.at(-1)?.aheadMs ?? 0
  }

  /** Records that the clock is set at some time while `apply` runs. */
  async set(aheadMs: number, apply: () => Promise<unknown>): Promise<void> {
    const last = this.#settings.at(-1)
    this.#settings.push({ from: performance.now(), to: Number.POSITIVE_INFINITY, aheadMs })
    await apply()
    if (last !== undefined) last.to = performance.now()
  }

  /**
   * The times at which the mirror may have fetched data that it still uses during `span`, including `span` itself. Data
   * is cached for `limitMs` by the mirror's clock, and expires if that clock puts it in the future.
   */
  getCacheWindows(span: TimeSpan, limitMs: number): TimeSpan[] {
    const spans = [span]
    for (const now of this.#settings) {
      const until = Math.min(now.to, span.to)
      const since = Math.max(now.from, span.from)
      if (since > until) continue
      for (const then of this.#settings) {
        const shift = now.aheadMs - then.aheadMs
        const from = Math.max(then.from, since + shift - limitMs - TOLERANCE_MS)
        const to = Math.min(then.to, until + shift + TOLERANCE_MS, until)
        if (from <= to) spans.push({ from, to })
      }
    }
    return spans
  }

  /** The latest offsets for failure reports, each with the real time in seconds at which it was set. */
  toString(): string {
    const last = this.#settings.slice(-8)
    return last.map(({ from, aheadMs }) => `${(from / 1_000).toFixed(2)}: ${Math.round(aheadMs / 1_000)} s`).join(', ')
  }
}
