import { CommandError } from './command-error.ts'
import { InterruptHandler } from './interrupt-handler.ts'
import { printNotice } from './terminal/output.ts'
import { formatByteProgress, formatProgressBar, formatRateAndEta } from './terminal/progress.ts'
import { CliProgressRateMeter } from './terminal/transfer-rate-meter.ts'

const REDRAW_MS = 200
const LINE_MS = 10_000
const TO_START_OF_LINE = '\r\u001b[K'

interface TransferOptions {
  /** Such as `exporting`. */
  readonly what: string
  readonly quiet: boolean
  /** The message to show after Ctrl-C. */
  readonly ifInterrupted: string
}

/** Passes a stream through and shows its progress. `total` is its size in bytes, if known. */
type TrackProgress = (bytes: AsyncIterable<Uint8Array>, total: number | undefined) => AsyncIterable<Uint8Array>

/**
 * Runs an upload or a download, and aborts its `signal` on Ctrl-C. Progress goes to standard error: one redrawn line on
 * a terminal, otherwise a new line every ten seconds.
 * @throws CommandError with exit code 130 after Ctrl-C, or any error from `transfer`
 */
export async function withTransferProgress<T>(
  { what, quiet, ifInterrupted }: TransferOptions,
  transfer: (trackProgress: TrackProgress, signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const redraws = process.stderr.isTTY && process.env.TERM !== 'dumb'
  const trackProgress: TrackProgress = async function* (chunks, total) {
    const rate = new CliProgressRateMeter()
    let bytes = 0
    let shownAt = performance.now()
    for await (const chunk of chunks) {
      const now = performance.now()
      bytes += chunk.length
      rate.add(bytes, now)
      if (!quiet && now - shownAt >= (redraws ? REDRAW_MS : LINE_MS)) {
        shownAt = now
        // The headers of a tar make it a little larger than its files.
        const progress = { bytes, totalBytes: total === undefined ? null : Math.max(total, bytes) }
        const bar = redraws && total !== undefined ? `${formatProgressBar(bytes, total)} ` : ''
        const line = `${what}: ${bar}${[formatByteProgress(progress), formatRateAndEta(progress, rate.perSecond(now))].filter(Boolean).join(', ')}`
        if (redraws) process.stderr.write(`${TO_START_OF_LINE}${line}`)
        else printNotice(line)
      }
      yield chunk
    }
  }
  using interrupts = new InterruptHandler()
  try {
    return await transfer(trackProgress, interrupts.signal)
  } catch (cause) {
    throw interrupts.signal.aborted
      ? new CommandError(`interrupted; ${ifInterrupted}`, { exitCode: 130, cause })
      : cause
  } finally {
    if (redraws && !quiet) process.stderr.write(TO_START_OF_LINE)
  }
}
