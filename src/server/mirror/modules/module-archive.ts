import { createHash } from 'node:crypto'
import { setImmediate } from 'node:timers/promises'
import { Gzip } from 'fflate'
import { pack as createPack, type Pack } from 'tar-stream'
import { addTarFile } from '../../../base/files/tar.ts'
import type { IncomingBlob } from '../../store/blob-store.ts'
import type { ModuleFileTree } from '../../upstream/module-upstream.ts'

export interface ModuleTarDigestAndUnpackedSize {
  /** SHA-256 of the tar inside, which identifies the files however they are compressed. Lowercase hexadecimal. */
  readonly tarDigest: string
  /** Bytes of all files together. */
  readonly unpackedBytes: number
}

/** The compressor gets chunks of a fixed size, so that its output does not depend on how the bytes arrive. */
const CHUNK_BYTES = 64 * 1024

/**
 * Packs a module's files into `blob` as a `.tar.gz` that is reproducible on every machine. The tar is sorted, has no
 * times or owners, and uses only modes 644 and 755. The compressor is a pinned JavaScript library, because zlib's
 * output depends on its build and on the CPU (ADR 8).
 * @throws MirrorError `STORAGE_FULL`, `STORAGE_FAILED`; any error from reading the tree
 */
export async function packModuleIntoCacheBlob(
  tree: Pick<ModuleFileTree, 'files'>,
  blob: Pick<IncomingBlob, 'append'>,
  signal: AbortSignal,
): Promise<ModuleTarDigestAndUnpackedSize> {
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
  for await (const chunk of toFixedSizeChunks(tar as AsyncIterable<Uint8Array>)) {
    hash.update(chunk)
    gzip.push(chunk)
    await flush()
    // Lets other requests run, even if reads and writes never had to wait.
    await setImmediate()
  }
  gzip.push(new Uint8Array(0), true)
  await flush()
  return { tarDigest: hash.digest('hex'), unpackedBytes: await feeding }
}

async function feed(tar: Pack, files: ModuleFileTree['files'], signal: AbortSignal): Promise<number> {
  let total = 0
  for (const [name, file] of files) {
    signal.throwIfAborted()
    await addTarFile(tar, { name, size: file.size, mode: file.executable ? 0o755 : 0o644, content: file.read() })
    total += file.size
  }
  tar.finalize()
  return total
}

async function* toFixedSizeChunks(source: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  let chunk = new Uint8Array(CHUNK_BYTES)
  let filled = 0
  for await (const bytes of source) {
    for (let start = 0; start < bytes.length; ) {
      const taken = bytes.subarray(start, start + CHUNK_BYTES - filled)
      chunk.set(taken, filled)
      filled += taken.length
      start += taken.length
      if (filled < CHUNK_BYTES) continue
      yield chunk
      chunk = new Uint8Array(CHUNK_BYTES)
      filled = 0
    }
  }
  if (filled > 0) yield chunk.subarray(0, filled)
}
