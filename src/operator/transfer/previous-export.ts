import { createReadStream } from 'node:fs'
import { realpath } from 'node:fs/promises'
import { json } from 'node:stream/consumers'
import { readExportRecords } from '../../admin-api/export-records.ts'
import { MAX_PREVIOUS_ITEMS, type PreviousExportItem } from '../../admin-api/incremental-export.ts'
import { getErrorMessage } from '../../base/errors.ts'
import { ByteReader } from '../../base/files/byte-reader.ts'
import { decompress, startsWithGzipOrZstd } from '../../base/files/decompress.ts'
import { readTarEntries } from '../../base/files/tar.ts'
import { CommandError, cliUsageError } from '../../command-line/command-error.ts'

/** The limit of an import. */
const MAX_RECORD_BYTES = 4_000_000

/**
 * The items that the export `file` contains or lists as omitted. `output` is the export that follows it.
 * @throws CommandError
 */
export async function readPreviousExport(file: string, output: string): Promise<PreviousExportItem[]> {
  const [previous, next] = await Promise.all([file, output].map((path) => realpath(path).catch(() => undefined)))
  if (previous !== undefined && previous === next)
    throw cliUsageError(`${output} would replace the export that has its omitted items; give the new file another name`)
  const items: PreviousExportItem[] = []
  try {
    for await (const item of listItems(file)) if (items.length < MAX_PREVIOUS_ITEMS) items.push(item)
  } catch (cause) {
    const advice = 'name a complete export, which may be compressed with gzip or zstd, or leave out --after'
    throw new CommandError(`cannot read the previous export ${file}: ${getErrorMessage(cause)}; ${advice}`, { cause })
  }
  return items
}

async function* listItems(file: string): AsyncGenerator<PreviousExportItem> {
  for await (const { item, omitted = [] } of readExportRecords(readDocuments(file), invalid)) {
    yield* omitted
    if (item !== undefined) yield item
  }
}

async function* readDocuments(file: string): AsyncGenerator<unknown> {
  using reader = new ByteReader(createReadStream(file))
  const tar = (await startsWithGzipOrZstd(reader)) ? decompress(reader) : reader.read()
  let last: string | undefined
  for await (const { name, isFile, size, content } of readTarEntries(tar, invalid)) {
    last = name
    if (!isFile || !name.startsWith('records/')) continue
    if (size > MAX_RECORD_BYTES) throw invalid()
    yield await json(content).catch((cause: unknown) => Promise.reject(invalid(cause)))
  }
  if (last !== 'format') throw invalid()
}

function invalid(cause?: unknown): Error {
  return new Error('it is damaged, incomplete or not an export', { cause })
}
