import { open } from 'node:fs/promises'
import { pipeline, Readable } from 'node:stream'
import { createGunzip } from 'node:zlib'
import xz from 'xz-decompress'
import { toError } from '../../base/errors.ts'
import { ByteReader } from '../../base/files/byte-reader.ts'
import { decompress } from '../../base/files/decompress.ts'
import { readTarEntries, TAR_HEADER_WINDOW_BYTES, type TarEntry } from '../../base/files/tar.ts'
import type { DetectedArchiveFormat } from './archive-format.ts'
import { decompressBzip2File } from './bzip2-blocks.ts'
import type { ModuleUnpackLimits, UnpackSpoolFile, UnpackSpoolFileOffset } from './spool.ts'
import { type FileOrLinkEntry, invalidModuleError } from './tree-links.ts'

export interface UnpackedModuleArchive {
  readonly entries: FileOrLinkEntry<UnpackSpoolFileOffset>[]
  /** True for a plain tar that may be cut off between two files. Other formats cannot be unpacked without their end. */
  readonly lacksEndMarker: boolean
}

const READ_BYTES = 256 * 1024
/** What a tar may have besides its files and their headers. Real tars have at most a few megabytes of padding. */
const MAX_OTHER_BYTES = 32_000_000
/** Clients unpack pipes and devices as empty files. */
const FILE_TYPES = new Set<TarEntry['type']>(['file', 'contiguous-file', 'fifo', 'character-device', 'block-device'])

/**
 * Unpacks a tar, plain or compressed, into the spool.
 * @throws MirrorError `MODULE_INVALID`; the errors of the disk and of a decoder
 */
export async function unpackModuleTar(
  path: string,
  format: Exclude<DetectedArchiveFormat, 'zip'>,
  { spool, limits }: { spool: UnpackSpoolFile; limits: ModuleUnpackLimits },
): Promise<UnpackedModuleArchive> {
  const entries: FileOrLinkEntry<UnpackSpoolFileOffset>[] = []
  let hasEndMarker = false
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

  for await (const entry of readTarEntries(decodeWithinLimit(), toError, () => (hasEndMarker = true))) {
    allowedBytes += TAR_HEADER_WINDOW_BYTES + (FILE_TYPES.has(entry.type) ? entry.size : 0)
    const found = await readEntry(entry, spool)
    if (found !== undefined) entries.push(found)
    if (entries.length > limits.files) throw invalidModuleError(`it has more than ${limits.files} files`)
    // Directories count too: they create no file, but take time.
    if (++count > 2 * limits.files) throw invalidModuleError(`it has more than ${limits.files} files and directories`)
  }
  return { entries, lacksEndMarker: format === 'tar' && !hasEndMarker }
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

/** Returns undefined for a directory, because the paths of files imply directories. */
async function readEntry(
  { name: path, type, mode, linkTarget, content }: TarEntry,
  spool: UnpackSpoolFile,
): Promise<FileOrLinkEntry<UnpackSpoolFileOffset> | undefined> {
  if (FILE_TYPES.has(type)) {
    const { offset, size } = await spool.add(content)
    return { kind: 'file', path, executable: (mode & 0o111) !== 0, size, content: { offset } }
  }
  if (type === 'directory') return undefined
  if (type === 'symlink' || type === 'link') {
    return { kind: 'link', path, target: linkTarget, from: type === 'link' ? 'root' : 'folder' }
  }
  throw invalidModuleError(`${JSON.stringify(path.slice(0, 120))} is neither a file nor a link (${String(type)})`)
}
