import { readFileSync } from 'node:fs'
import type { TimeSpan } from './timeline.ts'

const EVERY_MS = 500
/** A process that waited this long since the last sample may have missed the mirror's shortest timeouts (1.5 s). */
const BUSY_MS = 150
/** Busy spans that are closer than this are merged. */
const JOIN_MS = 1_000

/**
 * Detects when the mirror and its origin are starved of CPU, from Linux's run queue wait times. Late responses are
 * tolerated during those spans. If the numbers are unavailable, none are tolerated.
 */
export class CpuContentionMonitor implements Disposable {
  /** Their names in `/proc`. */
  #processes: readonly string[] = ['self']
  readonly #timer: NodeJS.Timeout
  readonly #waitedMs = new Map<string, number>()
  readonly #spans: { from: number; to: number }[] = []
  #lastSampleAt = performance.now()
  /** The total wait of all processes since the last sample. */
  #waitMs = 0

  constructor() {
    this.#timer = setInterval(() => this.#sample(), EVERY_MS)
    this.#timer.unref()
  }

  /** Monitors the test's own process and `pid`. */
  follow(pid: number): void {
    this.#processes = ['self', String(pid)]
  }

  /** When it was busy, up to this moment. */
  busySpans(): readonly TimeSpan[] {
    this.#sample()
    return this.#spans
  }

  /** For how long of a span it was busy, in ms. */
  busyMs(span: TimeSpan): number {
    const shared = ({ from, to }: TimeSpan): number => Math.max(0, Math.min(to, span.to) - Math.max(from, span.from))
    return this.busySpans().reduce((sum, stretch) => sum + shared(stretch), 0)
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer)
  }

  #sample(): void {
    const now = performance.now()
    for (const pid of this.#processes) {
      const total = totalWaitMs(pid)
      this.#waitMs += total - (this.#waitedMs.get(pid) ?? total)
      this.#waitedMs.set(pid, total)
    }
    if (this.#waitMs >= BUSY_MS) this.#recordBusy({ from: this.#lastSampleAt, to: now })
    else if (now - this.#lastSampleAt < EVERY_MS) return
    this.#lastSampleAt = now
    this.#waitMs = 0
  }

  #recordBusy({ from, to }: TimeSpan): void {
    const last = this.#spans.at(-1)
    if (last !== undefined && from - last.to < JOIN_MS) last.to = to
    else this.#spans.push({ from, to })
  }
}

/** How long the main thread has waited on the run queue, from `/proc/PID/schedstat`. 0 if unavailable. */
function totalWaitMs(pid: string): number {
  try {
    const [, waited = '0'] = readFileSync(`/proc/${pid}/schedstat`, 'latin1').split(' ')
    return Number(waited) / 1_000_000
  } catch {
    return 0
  }
}
