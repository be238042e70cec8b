import { createExportRecordReader, type ExportedItemRecord } from '../../admin-api/export-records.ts'
import { ByteReader } from '../../base/files/byte-reader.ts'
import { padToTarBlocks, parseTarHeader, TAR_HEADER_WINDOW_BYTES } from '../../base/files/tar.ts'
import { hasGitSourcePrefix } from '../../terraform/protocol/repository-address.ts'

/** The limit of an import. */
const MAX_RECORD_BYTES = 4_000_000
const BUNDLE_HEADER_WINDOW_BYTES = 16_000
/** Room for about half a million refs. */
const MAX_BUNDLE_HEADER_BYTES = 32_000_000

export interface ScannedExportItem extends ExportedItemRecord {
  /** For a repository: the objects in its bundle's header, by the full names of their refs. */
  readonly bundledRefs?: ReadonlyMap<string, string>
}

export interface ExportVisitor {
  onItem(item: ScannedExportItem): void
  /** Called before the last file passes. Without that file, the tar is not a complete export. */
  beforeEnd?(): void
  /** The error for a tar that is damaged, incomplete or not an export. */
  invalid(cause?: unknown): Error
}

/**
 * Passes an uncompressed export through unchanged, and reports its items.
 * @throws the errors of `tar` and `visitor`
 */
export async function* scanExport(tar: AsyncIterable<Uint8Array>, visitor: ExportVisitor): AsyncGenerator<Uint8Array> {
  const { invalid } = visitor
  using reader = new ByteReader(tar)
  const readRecord = createExportRecordReader(invalid)
  /** The record whose archive comes next. */
  let record: ExportedItemRecord | undefined
  let isComplete = false
  for (;;) {
    const header = await parseTarHeader(await reader.peek(TAR_HEADER_WINDOW_BYTES), invalid)
    if (header === undefined) break
    const { name, isFile, size } = header
    isComplete = name === 'format'
    if (isComplete) visitor.beforeEnd?.()
    yield* reader.read(header.length)
    if (isFile && name.startsWith('records/')) {
      record = readRecord(await peekJson(reader, size, invalid))
    } else if (isFile && record !== undefined) {
      const isBundle = hasGitSourcePrefix(record.address)
      visitor.onItem(isBundle ? { ...record, bundledRefs: await peekBundledRefs(reader, size) } : record)
      record = undefined
    }
    if (!(yield* reader.read(padToTarBlocks(size)))) throw invalid()
  }
  if (!isComplete) throw invalid()
  yield* reader.read()
}

async function peekJson(reader: ByteReader, size: number, invalid: ExportVisitor['invalid']): Promise<unknown> {
  if (size > MAX_RECORD_BYTES) throw invalid()
  const text = (await reader.peek(size)).toString()
  try {
    return JSON.parse(text)
  } catch (cause) {
    throw invalid(cause)
  }
}

/** A bundle starts with one line for each ref, and then an empty line. */
async function peekBundledRefs(reader: ByteReader, size: number): Promise<Map<string, string>> {
  const limit = Math.min(size, MAX_BUNDLE_HEADER_BYTES)
  for (let length = BUNDLE_HEADER_WINDOW_BYTES; ; length *= 2) {
    const start = await reader.peek(Math.min(length, limit))
    const end = start.indexOf('\n\n')
    if (end === -1 && length < limit) continue
    const lines = start.toString('utf8', 0, end === -1 ? undefined : end + 1).matchAll(/^([0-9a-f]{40,64}) (.+)\n/gm)
    return new Map(Array.from(lines, ([, id = '', ref = '']) => [ref, id]))
  }
}
