import { createReadStream } from 'node:fs'
import { open } from 'node:fs/promises'
import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { createGunzip } from 'node:zlib'
import { extract as createExtract, type Extract } from 'tar-stream'
import xz from 'xz-decompress'
import { isMirrorError } from '../../base/errors.ts'
import { ByteReader } from '../../base/files/byte-reader.ts'
import { decompress } from '../../base/files/decompress.ts'
import { padToTarBlocks, TAR_BLOCK_BYTES } from '../../base/files/tar.ts'
import type { DetectedArchiveFormat } from './archive-format.ts'
import { decompressBzip2File } from './bzip2-blocks.ts'
import type { ModuleUnpackLimits, UnpackSpoolFile, UnpackSpoolFileOffset } from './spool.ts'
import { type FileOrLinkEntry, invalidModuleError } from './tree-links.ts'

type TarEntry = Extract extends AsyncIterable<infer Entry> ? Entry : never

export interface UnpackedModuleArchive {
  readonly entries: FileOrLinkEntry<UnpackSpoolFileOffset>[]
  /** True for a plain tar that may be cut off between two files. Other formats cannot be unpacked without their end. */
  readonly lacksEndMarker: boolean
}

const READ_BYTES = 256 * 1024
/** Clients unpack pipes and devices as empty files. */
const FILE_TYPES = new Set(['file', 'contiguous-file', 'fifo', 'character-device', 'block-device'])

/**
 * Unpacks a tar, plain or compressed, into the spool.
 * @throws MirrorError `MODULE_INVALID`
 */
export async function unpackModuleTar(
  path: string,
  format: Exclude<DetectedArchiveFormat, 'zip'>,
  { spool, limits }: { spool: UnpackSpoolFile; limits: ModuleUnpackLimits },
): Promise<UnpackedModuleArchive> {
  const extract = createExtract()
  const done = decode(path, format, extract)
  done.catch(() => undefined)
  const entries: FileOrLinkEntry<UnpackSpoolFileOffset>[] = []
  let end = 0
  try {
    let count = 0
    for await (const entry of extract) {
      const { type, size } = entry.header
      end = entry.offset + TAR_BLOCK_BYTES + (type === 'directory' ? 0 : padToTarBlocks(size))
      const found = await readEntry(entry, spool)
      if (found !== undefined) entries.push(found)
      if (entries.length > limits.files) throw invalidModuleError(`it has more than ${limits.files} files`)
      // Directories count too: they create no file, but take time.
      if (++count > 2 * limits.files) throw invalidModuleError(`it has more than ${limits.files} files and directories`)
    }
    await done
  } catch (error) {
    extract.destroy()
    // The decoders' own messages about damaged archives are not helpful.
    throw isMirrorError(error) ? error : invalidModuleError(`its archive (${format}) is damaged`, error)
  }
  return { entries, lacksEndMarker: format === 'tar' && !(await hasEndMarkerAt(path, end)) }
}

/** The standard marker is two blocks of zeros. Some writers emit only one, which also shows that no entry follows. */
async function hasEndMarkerAt(path: string, position: number): Promise<boolean> {
  await using file = await open(path, 'r')
  const { buffer, bytesRead } = await file.read(Buffer.alloc(TAR_BLOCK_BYTES), { position })
  return bytesRead === TAR_BLOCK_BYTES && buffer.every((byte) => byte === 0)
}

async function decode(path: string, format: Exclude<DetectedArchiveFormat, 'zip'>, extract: Extract): Promise<void> {
  if (format === 'bzip2') return await pipeline(Readable.from(decompressBzip2File(path), { highWaterMark: 1 }), extract)
  const source = createReadStream(path, { highWaterMark: READ_BYTES })
  if (format === 'tar') return await pipeline(source, extract)
  if (format === 'xz') return await pipeline(unpackXz(source), extract)
  if (format === 'gzip') return await pipeline(source, createGunzip(), extract)
  using reader = new ByteReader(source)
  await pipeline(Readable.from(decompress(reader, { ignoresTrailingData: true }), { highWaterMark: 1 }), extract)
}

function unpackXz(source: Readable): Readable {
  const packed = Readable.toWeb(source) as unknown as ConstructorParameters<typeof xz.XzReadableStream>[0]
  return Readable.fromWeb(new xz.XzReadableStream(packed) as unknown as Parameters<typeof Readable.fromWeb>[0])
}

/** Returns undefined for a directory, because the paths of files imply directories. */
async function readEntry(
  entry: TarEntry,
  spool: UnpackSpoolFile,
): Promise<FileOrLinkEntry<UnpackSpoolFileOffset> | undefined> {
  const { name: path, type, mode, linkname } = entry.header
  if (FILE_TYPES.has(type)) {
    const { offset, size } = await spool.add(entry as AsyncIterable<Uint8Array>)
    return { kind: 'file', path, executable: (mode & 0o111) !== 0, size, content: { offset } }
  }
  entry.resume()
  if (type === 'directory') return undefined
  if (type === 'symlink' || type === 'link') {
    return { kind: 'link', path, target: linkname, from: type === 'link' ? 'root' : 'folder' }
  }
  throw invalidModuleError(`${JSON.stringify(path.slice(0, 120))} is neither a file nor a link (${String(type)})`)
}
