import type { Job } from '../../admin-api/jobs.ts'
import { printNotice } from '../../command-line/terminal/output.ts'
import { formatByteProgress, formatRateAndEta } from '../../command-line/terminal/progress.ts'
import { CliProgressRateMeter } from '../../command-line/terminal/transfer-rate-meter.ts'
import type { JobProgressDisplay } from './job-display.ts'

const MIN_INTERVAL_MS = 1_000
const MAX_INTERVAL_MS = 10_000

/**
 * Shows progress as plain lines, for logs. The interval grows from one second to ten, so that a long job does not flood
 * the log. No line is repeated within ten seconds.
 */
export class PlainTextJobProgressDisplay implements JobProgressDisplay {
  readonly #now: () => number
  readonly #write: (line: string) => void
  readonly #startedAt: number
  readonly #rate = new CliProgressRateMeter()
  /** A job that waits sends no events. */
  readonly #repeatTimer = setInterval(() => this.#current && this.update(this.#current), MIN_INTERVAL_MS).unref()
  #current: Job | undefined
  #lastAt: number
  #lastLine = ''

  /** `now` returns milliseconds. `write` receives one line per call. */
  constructor(now: () => number = () => performance.now(), write: (line: string) => void = printNotice) {
    this.#now = now
    this.#write = write
    this.#startedAt = now()
    this.#lastAt = now()
  }

  update(job: Job): void {
    const now = this.#now()
    this.#current = job
    this.#rate.add(job.progress.bytes, now)
    const pause = Math.min(Math.max((now - this.#startedAt) / 10, MIN_INTERVAL_MS), MAX_INTERVAL_MS)
    if (now - this.#lastAt < pause) return
    const line = this.#format(job, now)
    if (line === this.#lastLine && now - this.#lastAt < MAX_INTERVAL_MS) return
    this.#lastAt = now
    this.#lastLine = line
    this.#write(line)
  }

  reportItem(line: string): void {
    this.#write(line)
  }

  printMessage(text: string): void {
    // After a lost connection or a cancellation, the job's last state may be outdated.
    this.#current = undefined
    this.#write(text)
  }

  [Symbol.dispose](): void {
    clearInterval(this.#repeatTimer)
  }

  #format({ kind, state, progress }: Job, now: number): string {
    if (state === 'queued') return `${kind}: waiting for other jobs to finish`
    const parts = [
      `${progress.done} of ${progress.total} items`,
      formatByteProgress(progress),
      formatRateAndEta(progress, this.#rate.perSecond(now)),
    ]
    return `${kind}: ${parts.filter((part) => part !== '').join(', ')}`
  }
}
