import type { ImportItemResult } from '../../admin-api/transfer.ts'
import { listFirst } from '../../base/list-first.ts'
import type { Log } from '../../base/log.ts'
import { pluralize } from '../../base/plural.ts'
import type { SeedFile } from './files.ts'

const PROGRESS_MS = 5_000
/** How many different reasons are reported for one file. */
const MAX_REASONS = 5

/** Passes the bytes of a file on, and logs how far it has been read. */
export async function* logSeedProgress(
  bytes: AsyncIterable<Buffer>,
  options: { file: SeedFile; message: string; log: Log; onChunk?: ((chunk: Buffer) => void) | undefined },
): AsyncGenerator<Buffer> {
  const { file, message, log, onChunk } = options
  const { path, size } = file
  let position = 0
  const show = () => log.info({ file: path, size, percent: Math.floor((100 * position) / (size || 1)) }, message)
  show()
  using _timer = setInterval(show, PROGRESS_MS).unref()
  for await (const chunk of bytes) {
    position += chunk.length
    onChunk?.(chunk)
    yield chunk
  }
}

/** One line for each reason, because thousands of items can share one. */
export function summarizeImportReasons(items: readonly ImportItemResult[]): string[] {
  const groups = [...Map.groupBy(items, ({ reason }) => reason)]
  const lines = groups.slice(0, MAX_REASONS).map(([reason, alike]) => {
    const names = alike.map(({ item }) => item)
    return `${listFirst(names, 1)}: ${reason}`
  })
  const rest = groups.slice(MAX_REASONS).flatMap(([, alike]) => alike)
  return rest.length === 0 ? lines : [...lines, pluralize(rest.length, 'more item')]
}
