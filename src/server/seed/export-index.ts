import { createHash } from 'node:crypto'
import {
  padToTarBlocks,
  parseTarHeader,
  startsWithTarHeader,
  TAR_BLOCK_BYTES,
  TAR_HEADER_WINDOW_BYTES,
  type TarHeader,
} from '../../base/files/tar.ts'
import { damagedExportError, readExportEntries } from '../store/disk/export-archive.ts'
import { type ExportEntry, unsupportedImportFileError } from '../store/export-entry.ts'
import { type FileRange, type SeedFile, SeedFileReader } from './files.ts'

/** GNU tar pads the two closing blocks to a multiple of 20. */
const MAX_PADDING_BYTES = 22 * TAR_BLOCK_BYTES
/** Headers and records stay in memory. That is room for about 4,000 provider versions. */
const MAX_KEPT_BYTES = 100_000_000

/** An uncompressed export whose headers and records have been read, and whose blobs have not. */
export interface ExportIndex {
  /** Of the headers and records, which name the digest of each blob. */
  readonly sha256: string
  /** Where the archive of each item is, by digest. */
  readonly archives: ReadonlyMap<string, FileRange>
  /** The archive of an item can still be read after later entries. */
  entries(): AsyncIterable<ExportEntry>
  /** The whole file, with the headers and records of `entries` even if the file has changed since. */
  read(): AsyncIterable<Buffer>
}

export interface IndexedSeedFile {
  readonly file: SeedFile
  /** Undefined if the file can only be read from start to end. */
  readonly index: ExportIndex | undefined
}

interface Member extends TarHeader, FileRange {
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
  const members = await readMembers(file, signal)
  if (members === undefined) return undefined
  const entries = () => readEntries(file, members, signal)
  for await (const _ of entries());
  const archives = members.filter((member, index) => isBlob(member) && isArchive(members, index))
  return {
    sha256: members.reduce((hash, { kept }) => hash.update(kept), createHash('sha256')).digest('hex'),
    archives: new Map(archives.map(({ name, start, size }) => [name.slice(-64), { start, size }])),
    entries,
    async *read() {
      await using reader = new SeedFileReader(file, signal)
      let end = 0
      for (const { position, kept } of members) {
        yield* reader.read({ start: end, size: position - end })
        yield kept
        end = position + kept.length
      }
      yield* reader.read({ start: end, size: file.size - end })
    },
  }
}

async function readMembers(file: SeedFile, signal: AbortSignal): Promise<Member[] | undefined> {
  await using reader = new SeedFileReader(file, signal)
  const read = async (start: number, size: number) => Buffer.concat(await Array.fromAsync(reader.read({ start, size })))
  const members: Member[] = []
  for (let position = 0, room = MAX_KEPT_BYTES; ; ) {
    const window = await read(position, Math.min(TAR_HEADER_WINDOW_BYTES, file.size - position))
    if (position === 0 && !startsWithTarHeader(window)) return undefined
    const header = await parseTarHeader(window, damagedExportError)
    // Another export may follow a long run of zeros.
    if (header === undefined) return file.size - position > MAX_PADDING_BYTES ? undefined : members
    const start = position + header.length
    const next = start + padToTarBlocks(header.size)
    if (next > file.size) throw damagedExportError()
    const keptSize = header.length + (isBlob(header) ? 0 : header.size)
    room -= keptSize
    if (room < 0) throw unsupportedImportFileError('it has too many records for seedInPlace. Split it into several')
    const head = window.subarray(0, keptSize)
    const kept = Buffer.concat([head, await read(position + head.length, keptSize - head.length)])
    members.push({ ...header, position, start, kept })
    position = next
  }
}

async function* readEntries(file: SeedFile, members: readonly Member[], signal: AbortSignal) {
  await using shared = new SeedFileReader(file, signal)
  async function* contentOf(member: Member, index: number): AsyncGenerator<Buffer> {
    if (!isBlob(member)) return yield member.kept.subarray(member.length)
    await using own = isArchive(members, index) ? new SeedFileReader(file, signal) : undefined
    yield* (own ?? shared).read(member)
  }
  const tar = members.map((member, index) => ({ ...member, content: contentOf(member, index) }))
  for await (const entry of readExportEntries(tar)) yield entry.kind === 'blob' ? { ...entry, isInPlace: true } : entry
}

/** The blobs after a release are its checksums, signatures and keys. */
function isArchive(members: readonly Member[], index: number): boolean {
  return /^records\/.*(?<!\/release\.json)$/.test(members[index - 1]?.name ?? '')
}

function isBlob({ name }: TarHeader): boolean {
  return name.startsWith('blobs/')
}
