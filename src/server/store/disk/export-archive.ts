import { packTar, readTarEntries, type TarEntry, type TarInputFile } from '../../../base/files/tar.ts'
import {
  type ExportEntry,
  invalidExportError,
  MAX_EXPORT_RECORD_BYTES,
  parseExportJson,
  unsupportedImportFileError,
} from '../export-entry.ts'
import { DATA_FORMAT_VERSION } from './data-directory.ts'
import { decompressExport } from './export-wrappers.ts'
import { parseRecordFilePath, recordFilePath } from './record-path.ts'

/**
 * An export is a tar with the layout of a data directory, so unpacking it into an empty directory creates a valid data
 * directory. The file `format` comes last, so an archive without it is incomplete.
 */

const FORMAT_FILE = 'format'
const RECORD = /^records\/(.+)$/
const BLOB = /^blobs\/sha256\/(?<prefix>[0-9a-f]{2})\/(?<digest>\k<prefix>[0-9a-f]{62})$/
/** Blobs are read-only. */
const BLOB_MODE = 0o444
const RECORD_MODE = 0o644

type Content = TarEntry['content']

/**
 * Packs entries as fast as the result is read.
 * @throws what `entries` throws
 */
export function packExportArchive(entries: AsyncIterable<ExportEntry>): AsyncGenerator<Uint8Array, void, undefined> {
  return packTar(toFiles(entries))
}

async function* toFiles(entries: AsyncIterable<ExportEntry>): AsyncGenerator<TarInputFile, void, undefined> {
  for await (const entry of entries) {
    if (entry.kind === 'record') {
      yield textFile(`records/${recordFilePath(entry.key)}`, JSON.stringify(entry.document, null, 2))
    } else {
      const { digest, size, bytes: content } = entry
      yield { name: `blobs/sha256/${digest.slice(0, 2)}/${digest}`, size, mode: BLOB_MODE, content }
    }
  }
  yield textFile(FORMAT_FILE, String(DATA_FORMAT_VERSION))
}

function textFile(name: string, line: string): TarInputFile {
  const bytes = Buffer.from(`${line}\n`)
  return { name, size: bytes.length, mode: RECORD_MODE, content: [bytes] }
}

/**
 * Reads the entries of an export, in order. It may be compressed with gzip or zstd.
 * @throws MirrorError `REQUEST_INVALID`, after the last complete entry, if `archive` is not an export, is damaged or is
 *   truncated; the errors of `archive`
 */
export function unpackExportArchive(archive: AsyncIterable<Uint8Array>): AsyncGenerator<ExportEntry, void, undefined> {
  return readExportEntries(readTarEntries(decompressExport(archive), damagedExportError))
}

export function damagedExportError(cause?: unknown): Error {
  return invalidExportError('it is damaged or incomplete', cause)
}

/** @throws the same errors as `unpackExportArchive` */
export async function* readExportEntries(
  tar: Iterable<TarEntry> | AsyncIterable<TarEntry>,
): AsyncGenerator<ExportEntry, void, undefined> {
  let isComplete = false
  let isFirst = true
  for await (const { name, isFile, isDirectory, size, content } of tar) {
    if (isFirst && isFile) {
      assertStartsExport(name)
      isFirst = false
    }
    isComplete = isFile && name === FORMAT_FILE
    if (isComplete) assertOurFormat(await readText(name, size, content))
    else if (isFile) yield await toEntry({ name, size }, content)
    else if (!isDirectory)
      throw invalidExportError(`${JSON.stringify(name.slice(0, 200))} in it is a link or a special file`)
  }
  if (!isComplete) throw invalidExportError('it ends early, so it was not written or copied completely')
}

function assertStartsExport(name: string): void {
  if (name === FORMAT_FILE || RECORD.test(name) || BLOB.test(name)) return
  const advice =
    'If it contains the export, extract that with "tar -xf FILE". If the export was unpacked and packed again, import the original file'
  throw unsupportedImportFileError(
    `it is a tar archive that starts with ${JSON.stringify(name.slice(0, 200))}, not an export. ${advice}`,
  )
}

async function toEntry({ name, size }: { name: string; size: number }, content: Content): Promise<ExportEntry> {
  const digest = BLOB.exec(name)?.groups?.digest
  if (digest !== undefined) {
    return { kind: 'blob', digest, size, bytes: { [Symbol.asyncIterator]: () => content } }
  }
  const key = parseRecordFilePath(RECORD.exec(name)?.[1] ?? '')
  if (key === undefined)
    throw invalidExportError(
      `it contains ${JSON.stringify(name.slice(0, 200))}, which does not belong in a data directory`,
    )
  return { kind: 'record', key, document: parseExportJson(name, await readText(name, size, content)) }
}

async function readText(name: string, size: number, content: Content): Promise<string> {
  if (size > MAX_EXPORT_RECORD_BYTES) throw invalidExportError(`${name} is too large for a record`)
  return Buffer.concat(await Array.fromAsync(content)).toString('utf8')
}

function assertOurFormat(text: string): void {
  if (text.trim() === String(DATA_FORMAT_VERSION)) return
  throw invalidExportError(
    `it has format ${JSON.stringify(text.trim().slice(0, 20))}, and this version reads format ${DATA_FORMAT_VERSION}`,
  )
}
