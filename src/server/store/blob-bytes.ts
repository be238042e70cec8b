import type { BlobReader } from './blob-store.ts'

const PIECE_BYTES = 256 * 1024

/** Reads a whole blob in chunks. The caller disposes of the reader. @throws MirrorError `STORAGE_FAILED` */
export async function* blobBytes(blob: BlobReader): AsyncGenerator<Uint8Array, void, undefined> {
  for (let position = 0; ; ) {
    const piece = Buffer.allocUnsafe(PIECE_BYTES)
    const count = await blob.read(piece, position, piece.length)
    if (count === 0) return
    yield piece.subarray(0, count)
    position += count
  }
}
