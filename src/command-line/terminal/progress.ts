import prettyBytes from 'pretty-bytes'
import { formatSeconds } from './time-format.ts'

const BAR_WIDTH = 30

interface ByteProgress {
  readonly bytes: number
  readonly totalBytes: number | null
}

/** `1.2 GB of 3.4 GB`, or only `1.2 GB` if the total is unknown. */
export function formatByteProgress({ bytes, totalBytes }: ByteProgress): string {
  return totalBytes === null ? prettyBytes(bytes) : `${prettyBytes(bytes)} of ${prettyBytes(totalBytes)}`
}

/** `45 MB/s, 48 s left`. Unknown parts are omitted, so the result may be empty. */
export function formatRateAndEta({ bytes, totalBytes }: ByteProgress, perSecond: number | undefined): string {
  if (perSecond === undefined || perSecond <= 0) return ''
  const rate = `${prettyBytes(Math.round(perSecond))}/s`
  const left = totalBytes === null ? 0 : (totalBytes - bytes) / perSecond
  return left > 0 ? `${rate}, ${formatSeconds(left)} left` : rate
}

export function formatProgressBar(value: number, total: number): string {
  const filled = total === 0 ? 0 : Math.min(BAR_WIDTH, Math.floor((BAR_WIDTH * value) / total))
  return `[${'='.repeat(filled)}${'-'.repeat(BAR_WIDTH - filled)}]`
}
