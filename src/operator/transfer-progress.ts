import { note } from '../command-line/terminal/output.ts'
import { formatBytes, formatPace } from './job/progress-text.ts'
import { Rate } from './job/rate.ts'

const REDRAW_MS = 200
const LINE_MS = 10_000
const TO_START_OF_LINE = '\r\u001b[K'

/** How to tell of something large that comes or goes. */
export interface TransferProgressOptions {
  /** What is done, as `exporting`. */
  readonly what: string
  /** In bytes, as far as it is known. */
  readonly total: number | undefined
  /** Say nothing. */
  readonly quiet: boolean
}

/** Shows the progress of a transfer on standard error: one line that is redrawn on a terminal, else a line every ten seconds. */
export class TransferProgress implements Disposable {
  readonly #options: TransferProgressOptions
  readonly #rate = new Rate()
  readonly #redraws = process.stderr.isTTY && process.env.TERM !== 'dumb'
  #bytes = 0
  #toldAt = performance.now()

  constructor(options: TransferProgressOptions) {
    this.#options = options
  }

  /** Hands on what comes or goes, and tells of it. @throws what `bytes` throws */
  async *watch(bytes: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array, void, undefined> {
    for await (const piece of bytes) {
      this.#bytes += piece.length
      this.#tell()
      yield piece
    }
  }

  #tell(): void {
    const now = performance.now()
    this.#rate.add(this.#bytes, now)
    if (this.#options.quiet || now - this.#toldAt < (this.#redraws ? REDRAW_MS : LINE_MS)) return
    this.#toldAt = now
    const { what, total } = this.#options
    // What a tar adds makes it a little more than the whole.
    const progress = { bytes: this.#bytes, totalBytes: total === undefined ? null : Math.max(total, this.#bytes) }
    const parts = [formatBytes(progress), formatPace(progress, this.#rate.perSecond(now))]
    const line = `${what}: ${parts.filter((part) => part !== '').join(', ')}`
    if (this.#redraws) process.stderr.write(`${TO_START_OF_LINE}${line}`)
    else note(line)
  }

  [Symbol.dispose](): void {
    if (this.#redraws && !this.#options.quiet) process.stderr.write(TO_START_OF_LINE)
  }
}
