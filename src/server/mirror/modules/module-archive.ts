import { createHash } from 'node:crypto'
import { setImmediate } from 'node:timers/promises'
import { Gzip } from 'fflate'
import { pack as createPack, type Pack } from 'tar-stream'
import { addTarFile } from '../../../base/files/tar.ts'
import type { IncomingBlob } from '../../store/blob-store.ts'
import type { ModuleTree } from '../../upstream/module-upstream.ts'

export interface PackingResult {
  /** SHA-256 of the tar inside, which identifies the files however they are compressed. Lowercase hexadecimal. */
  readonly tarDigest: string
  /** Bytes of all files together. */
  readonly unpackedBytes: number
}

/** The packer gets pieces of one size, so that its output does not depend on how the bytes arrive. */
const PIECE_BYTES = 64 * 1024

/**
 * Packs the files of a module as `.tar.gz` into `blob`. Equal files give equal bytes on every machine: the tar is sorted,
 * without times and owners, and has only the modes 644 and 755. The packer is plain JavaScript in one fixed version, because
 * the output of zlib depends on its build and on the CPU (ADR 8).
 * @throws MirrorError `STORAGE_FULL`, `STORAGE_FAILED`; what reading the tree throws
 */
export async function packModule(
  tree: Pick<ModuleTree, 'files'>,
  blob: Pick<IncomingBlob, 'append'>,
  signal: AbortSignal,
): Promise<PackingResult> {
  const tar = createPack()
  const feeding = feed(tar, tree.files, signal)
  // The loop below reads the tar and fails with this error.
  feeding.catch((error: unknown) => tar.destroy(error instanceof Error ? error : new Error(String(error))))
  const hash = createHash('sha256')
  const packed: Uint8Array[] = []
  const gzip = new Gzip({ level: 6, mtime: 0 }, (bytes) => packed.push(bytes))
  const flush = async (): Promise<void> => {
    for (const bytes of packed.splice(0)) await blob.append(bytes)
  }
  for await (const piece of inPieces(tar as AsyncIterable<Uint8Array>)) {
    hash.update(piece)
    gzip.push(piece)
    await flush()
    // Lets other requests run, even if reads and writes never had to wait.
    await setImmediate()
  }
  gzip.push(new Uint8Array(0), true)
  await flush()
  return { tarDigest: hash.digest('hex'), unpackedBytes: await feeding }
}

async function feed(tar: Pack, files: ModuleTree['files'], signal: AbortSignal): Promise<number> {
  let total = 0
  for (const [name, file] of files) {
    signal.throwIfAborted()
    await addTarFile(tar, { name, size: file.size, mode: file.executable ? 0o755 : 0o644, content: file.read() })
    total += file.size
  }
  tar.finalize()
  return total
}

async function* inPieces(source: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  let piece = new Uint8Array(PIECE_BYTES)
  let filled = 0
  for await (const bytes of source) {
    for (let start = 0; start < bytes.length; ) {
      const taken = bytes.subarray(start, start + PIECE_BYTES - filled)
      piece.set(taken, filled)
      filled += taken.length
      start += taken.length
      if (filled < PIECE_BYTES) continue
      yield piece
      piece = new Uint8Array(PIECE_BYTES)
      filled = 0
    }
  }
  if (filled > 0) yield piece.subarray(0, filled)
}
