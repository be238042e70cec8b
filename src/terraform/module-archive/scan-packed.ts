import { createHash } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { open, stat } from 'node:fs/promises'
import { pipeline } from 'node:stream/promises'
import { crc32, createInflateRaw } from 'node:zlib'
import { packTar, readTarEntries, type TarInputFile } from '../../base/files/tar.ts'
import { assertModulePath } from './entry-tree.ts'
import { getPackedFileMode } from './module-tree.ts'
import { assertUnpackedSize, type ModuleUnpackLimits } from './spool.ts'
import type { UnpackedModuleArchive } from './unpack-tar.ts'

/** Without optional fields, some of which zlib accepts and clients reject. */
const GZIP_HEADER = Buffer.from('1f8b0800000000000003', 'hex')
const GZIP_TRAILER_BYTES = 8
const CHUNK_BYTES = 64 * 1024
/** More than the streams buffer, so only padding or headers that we would not write can reach it. */
const MAX_PENDING_BYTES = 16 * CHUNK_BYTES

export interface ScannedModuleArchive extends UnpackedModuleArchive {
  readonly tarDigest: string
  /** Bytes of the archive. */
  readonly size: number
}

/**
 * Lists a `.tar.gz` as `unpackModuleArchive` would, without a thread or a spool, if packing its entries again gives the
 * same tar byte for byte. Returns undefined for any other archive and after any error, which unpacking then reports.
 */
export async function scanPackedModule(
  path: string,
  limits: ModuleUnpackLimits,
  signal: AbortSignal,
): Promise<ScannedModuleArchive | undefined> {
  const entries: UnpackedModuleArchive['entries'] = []
  const hash = createHash('sha256')
  /** The part of the tar that has been read, but not yet packed again. */
  let pending = Buffer.alloc(0)

  async function* readTar(): AsyncGenerator<Uint8Array> {
    for await (const bytes of gunzipStrictly(path, limits, signal)) {
      pending = Buffer.concat([pending, bytes])
      if (pending.length > MAX_PENDING_BYTES) throw notPackedError()
      yield bytes
    }
  }

  async function* readFiles(): AsyncGenerator<TarInputFile> {
    let offset = 0
    for await (const { name, isFile, mode, size, content } of readTarEntries(readTar(), notPackedError)) {
      if (!isFile || entries.length === limits.files) throw notPackedError()
      // Overlong names would fill the heap before the tree is checked.
      assertModulePath(name)
      const executable = mode === getPackedFileMode({ executable: true })
      entries.push({ kind: 'file', path: name, executable, size, content: { offset } })
      offset += size
      yield { name, size, mode: getPackedFileMode({ executable }), content }
    }
  }

  try {
    for await (const bytes of packTar(readFiles())) {
      if (!pending.subarray(0, bytes.length).equals(bytes)) return undefined
      pending = pending.subarray(bytes.length)
      hash.update(bytes)
    }
  } catch {
    return undefined
  }
  if (pending.length > 0) return undefined
  return { entries, lacksEndMarker: false, notes: [], tarDigest: hash.digest('hex'), size: (await stat(path)).size }
}

/** Unlike `createGunzip`, requires our header, a single member, and nothing after it. */
async function* gunzipStrictly(path: string, limits: ModuleUnpackLimits, signal: AbortSignal): AsyncGenerator<Buffer> {
  const { header, trailer, packedBytes } = await readGzipEnds(path)
  if (!header.equals(GZIP_HEADER)) throw notPackedError()
  const inflate = createInflateRaw({ chunkSize: CHUNK_BYTES })
  // The loop below fails with the same error.
  pipeline(createReadStream(path, { start: header.length }), inflate, { signal }).catch(() => undefined)
  let size = 0
  let checksum = 0
  for await (const bytes of inflate as AsyncIterable<Buffer>) {
    size += bytes.length
    assertUnpackedSize(size, packedBytes, limits)
    checksum = crc32(bytes, checksum)
    yield bytes
  }
  if (header.length + inflate.bytesWritten + trailer.length !== packedBytes) throw notPackedError()
  if (trailer.readUInt32LE(0) !== checksum || trailer.readUInt32LE(4) !== size) throw notPackedError()
}

async function readGzipEnds(path: string): Promise<{ header: Buffer; trailer: Buffer; packedBytes: number }> {
  await using file = await open(path, 'r')
  const { size } = await file.stat()
  const header = await file.read(Buffer.alloc(GZIP_HEADER.length), { position: 0 })
  const trailer = await file.read(Buffer.alloc(GZIP_TRAILER_BYTES), { position: size - GZIP_TRAILER_BYTES })
  return { header: header.buffer, trailer: trailer.buffer, packedBytes: size }
}

function notPackedError(): Error {
  return new Error('a mirror did not pack this archive')
}
