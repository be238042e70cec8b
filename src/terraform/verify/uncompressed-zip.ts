import { createHash } from 'node:crypto'
import { pipeline } from 'node:stream'
import { createInflateRaw } from 'node:zlib'
import { type ZipEntry, ZipReader } from '../../base/files/zip.ts'
import type { PackageHash } from '../protocol/package-hash.ts'
import { computeH1Hash } from './package-h1.ts'

/** Without zip64. */
const MAX_BYTES = 0xfffffffe
/** Headers stay in memory. This is enough for hundreds of files, and providers have a few. */
const MAX_HEADER_BYTES = 128 * 1024
const INFLATED_BYTES = 256 * 1024
const STORED = 0
const UTF8_NAME = 0x800

/** Reads the original zip from `start` up to `end`. */
type ReadRange = (start: number, end: number) => AsyncIterable<Uint8Array>

/** A zip with the names, modes and contents of another one. Its bytes depend only on that original. */
export interface UncompressedZip {
  readonly size: number
  /** @throws Error before the zip's directory, unless the files have the original's `h1:` */
  bytes(read: ReadRange): AsyncGenerator<Uint8Array, void>
}

interface Member {
  readonly name: string
  readonly header: Buffer
  readonly start: number
  readonly end: number
  readonly isStored: boolean
}

/**
 * Plans the copy from the zip's headers alone. `hashPackageZip` must have returned only `h1` for the zip, which proves
 * its sizes and checksums. Returns undefined if the copy would be too large, or if nothing is compressed.
 */
export async function planUncompressedZip(path: string, h1: PackageHash): Promise<UncompressedZip | undefined> {
  await using zip = await ZipReader.open(path)
  const members: Member[] = []
  const records: Buffer[] = []
  let [offset, headerBytes] = [0, 0]
  for await (const entry of zip.entries()) {
    if (offset + entry.uncompressedSize + 2 * MAX_HEADER_BYTES > MAX_BYTES) return undefined
    const { header, record } = formatHeaders(entry, offset)
    headerBytes += header.length + record.length
    if (headerBytes > MAX_HEADER_BYTES) return undefined
    const name = entry.fileNameRaw.toString('latin1')
    const isStored = entry.compressionMethod === STORED
    members.push({ name, header, ...(await zip.locate(entry)), isStored })
    records.push(record)
    offset += header.length + entry.uncompressedSize
  }
  if (members.every(({ isStored }) => isStored)) return undefined
  const directory = formatDirectory(records, offset)
  return {
    size: offset + directory.length,
    async *bytes(read) {
      const actual = yield* unpack(members, read)
      if (actual !== h1) throw new Error(`the uncompressed files have ${actual} instead of ${h1}`)
      yield directory
    },
  }
}

/** Yields each header and its contents, and returns their `h1:`. */
async function* unpack(members: readonly Member[], read: ReadRange): AsyncGenerator<Uint8Array, PackageHash> {
  const contents = new Map<string, { sha256: string }>()
  for (const { name, header, start, end, isStored } of members) {
    yield header
    const hash = createHash('sha256')
    const raw = read(start, end)
    // The loop gets the pipeline's errors.
    const chunks = isStored ? raw : pipeline(raw, createInflateRaw({ chunkSize: INFLATED_BYTES }), () => undefined)
    for await (const chunk of chunks) {
      hash.update(chunk)
      yield chunk
    }
    contents.set(name, { sha256: hash.digest('hex') })
  }
  return computeH1Hash([...contents.keys()], contents)
}

/**
 * The local header and the directory record (APPNOTE 4.3.7 and 4.3.12). yazl is not used, because it normalizes names
 * and attributes and depends on the time zone.
 */
function formatHeaders(entry: ZipEntry, offset: number): { header: Buffer; record: Buffer } {
  const { fileNameRaw: name, uncompressedSize: size } = entry
  const common = [
    ...[20, entry.generalPurposeBitFlag & UTF8_NAME, STORED, entry.lastModFileTime, entry.lastModFileDate].map(uint16),
    ...[entry.crc32, size, size].map(uint32),
    ...[name.length, 0].map(uint16),
  ]
  const attributes = [...[0, 0, 0].map(uint16), uint32(entry.externalFileAttributes), uint32(offset)]
  return {
    header: Buffer.concat([uint32(0x04034b50), ...common, name]),
    record: Buffer.concat([uint32(0x02014b50), uint16(entry.versionMadeBy), ...common, ...attributes, name]),
  }
}

/** The records, and the end of the directory (APPNOTE 4.3.16). */
function formatDirectory(records: readonly Buffer[], offset: number): Buffer {
  const all = Buffer.concat(records)
  const counts = [0, 0, records.length, records.length].map(uint16)
  return Buffer.concat([all, uint32(0x06054b50), ...counts, uint32(all.length), uint32(offset), uint16(0)])
}

const uint16 = (value: number): Buffer => Buffer.of(value, value >>> 8)
const uint32 = (value: number): Buffer => Buffer.of(value, value >>> 8, value >>> 16, value >>> 24)
