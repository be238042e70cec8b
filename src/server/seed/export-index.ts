import { createHash } from 'node:crypto'
import { buffer } from 'node:stream/consumers'
import {
  padToTarBlocks,
  parseTarHeader,
  startsWithTarHeader,
  TAR_BLOCK_BYTES,
  TAR_HEADER_WINDOW_BYTES,
  type TarHeader,
} from '../../base/files/tar.ts'
import { damagedExportError, readExportEntries } from '../store/disk/export-archive.ts'
import { type ExportEntry, invalidExportError, unsupportedImportFileError } from '../store/export-entry.ts'
import { readSeedFile, type SeedFile } from './files.ts'

/** GNU tar pads the two closing blocks to a multiple of 20. */
const MAX_PADDING_BYTES = 22 * TAR_BLOCK_BYTES
/** Headers and records stay in memory. That is room for about 4,000 provider versions. */
const MAX_KEPT_BYTES = 100_000_000

/** An uncompressed export whose headers and records have been read, and whose blobs have not. */
export interface ExportIndex {
  /** Of the headers and records, which name the digest of each blob. */
  readonly sha256: string
  /** Where the archive of each item is, by digest. */
  readonly archives: ReadonlyMap<string, ExportRange>
  entries(): AsyncIterable<ExportEntry>
  /** The whole file, with the headers and records of `entries` even if the file has changed since. */
  read(): AsyncIterable<Buffer>
}

export interface ExportRange {
  readonly start: number
  readonly size: number
}

interface Member extends TarHeader, ExportRange {
  /** Where its header starts in the file. */
  readonly position: number
  /** Its header and, unless it is a blob, its content. */
  readonly kept: Buffer
}

/**
 * Seeks through an export. Undefined if the file is not one uncompressed tar.
 * @throws MirrorError `REQUEST_INVALID` if it is not a complete export, `CONFIGURATION`; the reason of `signal`
 */
export async function indexExport(file: SeedFile, signal: AbortSignal): Promise<ExportIndex | undefined> {
  const read = (start: number, size: number) => readExportRange(file, { start, size }, signal)
  const members: Member[] = []
  for (let position = 0, room = MAX_KEPT_BYTES; ; ) {
    const window = await buffer(read(position, Math.min(TAR_HEADER_WINDOW_BYTES, file.size - position)))
    if (position === 0 && !startsWithTarHeader(window)) return undefined
    const header = await parseTarHeader(window, damagedExportError)
    // Another export may follow a long run of zeros.
    if (header === undefined && file.size - position > MAX_PADDING_BYTES) return undefined
    if (header === undefined) break
    const start = position + header.length
    const next = start + padToTarBlocks(header.size)
    if (next > file.size) throw damagedExportError()
    const keptSize = isBlob(header) ? 0 : header.size
    room -= header.length + keptSize
    if (room < 0) throw unsupportedImportFileError('it has too many records for seedInPlace. Split it into several')
    const kept = Buffer.concat([window.subarray(0, header.length), await buffer(read(start, keptSize))])
    members.push({ ...header, position, start, kept })
    position = next
  }
  async function* entries(): AsyncGenerator<ExportEntry> {
    const contentOf = async function* (member: Member) {
      yield* isBlob(member) ? read(member.start, member.size) : [member.kept.subarray(member.length)]
    }
    for await (const entry of readExportEntries(members.map((member) => ({ ...member, content: contentOf(member) }))))
      yield entry.kind === 'blob' ? { ...entry, isInPlace: true } : entry
  }
  for await (const _ of entries());
  // The blobs after a release are its checksums, signatures and keys.
  const followsItem = (index: number) => /^records\/.*(?<!\/release\.json)$/.test(members[index - 1]?.name ?? '')
  const archives = members.filter((member, index) => isBlob(member) && followsItem(index))
  return {
    sha256: members.reduce((hash, { kept }) => hash.update(kept), createHash('sha256')).digest('hex'),
    archives: new Map(archives.map(({ name, start, size }) => [name.slice(-64), { start, size }])),
    entries,
    async *read() {
      let end = 0
      for (const { position, kept } of members) {
        yield* read(end, position - end)
        yield kept
        end = position + kept.length
      }
      yield* read(end, file.size - end)
    },
  }
}

/** @throws MirrorError `REQUEST_INVALID` if the file ends earlier, `CONFIGURATION`; the reason of `signal` */
export async function* readExportRange(file: SeedFile, { start, size }: ExportRange, signal: AbortSignal) {
  let missing = size
  for await (const chunk of size > 0 ? readSeedFile(file, signal, { start, end: start + size - 1 }) : []) {
    missing -= chunk.length
    yield chunk
  }
  if (missing > 0) throw invalidExportError('it was truncated while it was read')
}

function isBlob({ name }: TarHeader): boolean {
  return name.startsWith('blobs/')
}
