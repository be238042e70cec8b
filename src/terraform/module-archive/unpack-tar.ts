import { open } from 'node:fs/promises'
import { pipeline, Readable } from 'node:stream'
import { createGunzip } from 'node:zlib'
import xz from 'xz-decompress'
import { ByteReader } from '../../base/files/byte-reader.ts'
import { decompress } from '../../base/files/decompress.ts'
import { padToTarBlocks, TAR_BLOCK_BYTES, TAR_HEADER_WINDOW_BYTES } from '../../base/files/tar.ts'
import type { DetectedArchiveFormat } from './archive-format.ts'
import { decompressBzip2File } from './bzip2-blocks.ts'
import { quoteRawName } from './entry-names.ts'
import type { FileOrLinkEntry } from './entry-tree.ts'
import { invalidModuleError } from './invalid-module.ts'
import { findSparseFile, restoreSparseFile } from './sparse-file.ts'
import type { ModuleUnpackLimits, UnpackSpoolFile, UnpackSpoolFileOffset } from './spool.ts'
import { type ModuleTarHeader, readModuleTarHeader, readTarBytes, streamTarBytes, TAR_TYPES } from './tar-header.ts'

export interface UnpackedModuleArchive {
  readonly entries: FileOrLinkEntry<UnpackSpoolFileOffset>[]
  /** True for a plain tar that may be cut off between two files. Other formats cannot be unpacked without their end. */
  readonly lacksEndMarker: boolean
  /** What was left out or renamed, and why. */
  readonly notes: readonly string[]
}

/** An entry with the name, size and contents that clients unpack. */
interface OpenedEntry extends ModuleTarHeader {
  readonly size: number
  readonly content: AsyncIterable<Uint8Array>
}

const READ_BYTES = 256 * 1024
/** What a tar may have besides its files and their headers. Real tars have at most a few megabytes of padding. */
const MAX_OTHER_BYTES = 32_000_000
/** Clients unpack pipes, devices and volume labels as empty files. */
const FILE_TYPES = new Set<string>([
  TAR_TYPES.file,
  TAR_TYPES.v7File,
  TAR_TYPES.contiguousFile,
  TAR_TYPES.pipe,
  TAR_TYPES.characterDevice,
  TAR_TYPES.blockDevice,
  TAR_TYPES.volumeLabel,
])

/**
 * Unpacks a tar, plain or compressed, into the spool. Paths and link targets have one character for each byte.
 * @throws MirrorError `MODULE_INVALID`; the errors of the disk and of a decoder; Error if the tar is damaged
 */
export async function unpackModuleTar(
  path: string,
  format: Exclude<DetectedArchiveFormat, 'zip'>,
  { spool, limits }: { spool: UnpackSpoolFile; limits: ModuleUnpackLimits },
): Promise<UnpackedModuleArchive> {
  const entries: FileOrLinkEntry<UnpackSpoolFileOffset>[] = []
  let count = 0
  // The spool limits only the files, but skipping gigabytes of compressed zeros takes minutes too.
  let allowedBytes = MAX_OTHER_BYTES

  async function* decodeWithinLimit(): AsyncGenerator<Uint8Array> {
    for await (const chunk of decode(path, format)) {
      allowedBytes -= chunk.length
      if (allowedBytes < 0) {
        const remedy = 'ask its publisher to pack it again without padding'
        throw invalidModuleError(`it has more than ${MAX_OTHER_BYTES} bytes that belong to no file; ${remedy}`)
      }
      yield chunk
    }
  }

  using reader = new ByteReader(decodeWithinLimit())
  for (let header = await readModuleTarHeader(reader); header; header = await readModuleTarHeader(reader)) {
    const entry = openEntry(reader, header)
    // The map of a sparse file is not part of the file.
    allowedBytes += TAR_HEADER_WINDOW_BYTES + Math.min(entry.size, header.storedBytes)
    const found = await readEntry(entry, spool)
    await readTarBytes(reader, padToTarBlocks(header.storedBytes) - header.storedBytes)
    if (found !== undefined) entries.push(found)
    if (entries.length > limits.files) throw invalidModuleError(`it has more than ${limits.files} files`)
    // Directories count too: they create no file, but take time.
    if (++count > 2 * limits.files) throw invalidModuleError(`it has more than ${limits.files} files and directories`)
  }
  const { hasEndMarker, hasDataAfterIt } = await readEnd(reader)
  const notes = hasDataAfterIt ? ["left out the data after the tar's end marker, as clients do"] : []
  return { entries, lacksEndMarker: format === 'tar' && !hasEndMarker, notes }
}

/** Consumes all that follows the last entry, because a decoder checks its checksum only at the end. */
async function readEnd(reader: ByteReader): Promise<{ hasEndMarker: boolean; hasDataAfterIt: boolean }> {
  const marker = await reader.peek(2 * TAR_BLOCK_BYTES)
  if (hasData(marker)) throw new Error('data follows a single block of zeros')
  let hasDataAfterIt = false
  for await (const chunk of reader.read()) hasDataAfterIt ||= hasData(chunk)
  return { hasEndMarker: marker.length > 0, hasDataAfterIt }
}

function hasData(bytes: Buffer): boolean {
  return bytes.some((byte) => byte !== 0)
}

async function* decode(path: string, format: Exclude<DetectedArchiveFormat, 'zip'>): AsyncGenerator<Uint8Array> {
  if (format === 'bzip2') return yield* decompressBzip2File(path)
  await using file = await open(path)
  const source = file.createReadStream({ highWaterMark: READ_BYTES })
  if (format === 'tar') return yield* source
  if (format === 'xz') return yield* unpackXz(source)
  // The reader gets the pipeline's errors.
  if (format === 'gzip') return yield* pipeline(source, createGunzip({ chunkSize: READ_BYTES }), () => undefined)
  using reader = new ByteReader(source)
  yield* decompress(reader, { ignoresTrailingData: true })
}

function unpackXz(source: Readable): Readable {
  const packed = Readable.toWeb(source) as unknown as ConstructorParameters<typeof xz.XzReadableStream>[0]
  return Readable.fromWeb(new xz.XzReadableStream(packed) as unknown as Parameters<typeof Readable.fromWeb>[0])
}

function openEntry(reader: ByteReader, header: ModuleTarHeader): OpenedEntry {
  const { storedBytes } = header
  const sparse = findSparseFile(header)
  if (sparse === undefined) return { ...header, size: storedBytes, content: streamTarBytes(reader, storedBytes) }
  return { ...header, ...sparse, content: restoreSparseFile(reader, { size: sparse.size, storedBytes }) }
}

/** Returns undefined for a directory, because the paths of files imply directories. */
async function readEntry(
  { name: path, type, mode, linkTarget, size, content }: OpenedEntry,
  spool: UnpackSpoolFile,
): Promise<FileOrLinkEntry<UnpackSpoolFileOffset> | undefined> {
  if (FILE_TYPES.has(type)) {
    spool.assertRoomFor(size)
    const { offset } = await spool.add(content)
    return { kind: 'file', path, executable: (mode & 0o111) !== 0, size, content: { offset } }
  }
  if (type === TAR_TYPES.directory) return undefined
  if (type === TAR_TYPES.symbolicLink) return { kind: 'link', path, target: linkTarget, from: 'folder' }
  if (type === TAR_TYPES.hardLink) return { kind: 'link', path, target: linkTarget, from: 'root' }
  throw invalidModuleError(`${quoteRawName(path)} is neither a file nor a link (type ${JSON.stringify(type)})`)
}
