import cliProgress, { type MultiBar, type SingleBar } from 'cli-progress'
import type { Job } from '../../admin-api/jobs.ts'
import { formatByteProgress, formatProgressBar, formatRateAndEta } from '../../command-line/terminal/progress.ts'
import { sanitizeForTerminal } from '../../command-line/terminal/sanitize.ts'
import { CliProgressRateMeter } from '../../command-line/terminal/transfer-rate-meter.ts'
import type { JobProgressDisplay } from './job-display.ts'

const CLEAR_REST_OF_LINE = '\u001b[K'

/** Shows two bars, for items and bytes, at the bottom of the terminal. Disposal clears them. */
export class JobProgressBars implements JobProgressDisplay {
  readonly #bars: MultiBar
  readonly #both: readonly SingleBar[]
  readonly #rate = new CliProgressRateMeter()
  #job: Job | undefined
  #isOpen = true

  constructor(terminal: NodeJS.WriteStream) {
    this.#bars = new cliProgress.MultiBar({
      stream: terminal,
      clearOnComplete: true,
      // The caller handles signals, which cancel the job.
      gracefulExit: false,
      // Otherwise a bar with unchanged text is not drawn again below lines that were written over it.
      forceRedraw: true,
      format: (_options, _params, payload: { readonly format: () => string }) => payload.format(),
    })
    this.#both = [() => this.#formatItems(), () => this.#formatBytes()].map((format) =>
      this.#bars.create(1, 0, { format }),
    )
  }

  update(job: Job): void {
    this.#job = job
    this.#rate.add(job.progress.bytes, performance.now())
  }

  reportItem(line: string): void {
    this.printMessage(line)
  }

  printMessage(text: string): void {
    this.#bars.log(`${sanitizeForTerminal(text)}${CLEAR_REST_OF_LINE}\n`)
    this.#bars.update()
  }

  [Symbol.dispose](): void {
    if (!this.#isOpen) return
    this.#isOpen = false
    for (const bar of this.#both) bar.stop()
    this.#bars.stop()
  }

  #formatItems(): string {
    if (this.#job === undefined) return 'waiting for the mirror'
    const { kind, state, progress } = this.#job
    if (state === 'queued') return `${kind}: waiting for other jobs to finish`
    return `items ${formatProgressBar(progress.done, progress.total)} ${progress.done} of ${progress.total}`
  }

  #formatBytes(): string {
    if (this.#job === undefined || this.#job.state === 'queued') return ''
    const { progress } = this.#job
    const pace = formatRateAndEta(progress, this.#rate.perSecond(performance.now()))
    const bar = formatProgressBar(progress.bytes, progress.totalBytes ?? 0)
    return `bytes ${bar} ${formatByteProgress(progress)}${pace === '' ? '' : `, ${pace}`}`
  }
}
