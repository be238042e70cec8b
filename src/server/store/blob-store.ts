import type { SlowClientTracker } from './slow-client-tracker.ts'

/** Stores bytes under their SHA-256. Independent of Terraform. One conformance suite tests every implementation. */

export interface BlobStat {
  /** Lowercase hexadecimal. */
  readonly digest: string
  readonly size: number
  /** Disk usage in whole blocks: usually more than `size`, but less if the file system compresses. */
  readonly diskBytes: number
  /** When it was stored, or last changed by another program. Milliseconds since 1970. */
  readonly modifiedAt: number
  /** Changes whenever another program writes to the file. A new owner, mode or hard link changes it too. */
  readonly fingerprint: string
  /** Set if `seedInPlace` has left the blob in this file so far. */
  readonly seedFile?: string
}

/** Reads bytes by their position. The opener disposes of it. */
export interface BlobReader extends AsyncDisposable {
  /** Set if this reader keeps the blob from eviction. Whoever sends its bytes to a client adds that client. */
  readonly clients?: SlowClientTracker | undefined
  /**
   * Reads up to `length` bytes at `position` into `buffer` from its start; returns the count, 0 at the end.
   * @throws MirrorError `STORAGE_FAILED`
   */
  read(buffer: Uint8Array, position: number, length: number): Promise<number>
}

export interface OpenBlobHandle extends BlobReader {
  readonly digest: string
  readonly size: number
  /** Identifies one copy of the blob in one state. A damaged copy and its replacement have different IDs. */
  readonly fileId: string
}

/**
 * A new blob that is being written. Its bytes are hashed on the way, and the store does not show it before `commit`.
 * Disposing without `commit` deletes it. Calls must not overlap.
 */
export interface IncomingBlob extends AsyncDisposable {
  /** Bytes written so far. */
  readonly size: number
  /**
   * Declares the final size, if it is known, so that a blob that cannot fit is rejected immediately.
   * @throws MirrorError `STORAGE_FULL`
   */
  expect(bytes: number): Promise<void>
  /** @throws MirrorError `STORAGE_FULL`, `STORAGE_FAILED` */
  append(bytes: Uint8Array): Promise<void>
  /**
   * Discards all bytes and starts again.
   * @throws MirrorError `STORAGE_FAILED`
   */
  restart(): Promise<void>
  /**
   * Returns a reader of all bytes since the last `restart`, including bytes appended later. `read` returns 0 if there
   * are no more yet. The reader works until it is disposed of, even after `restart`, `commit` or disposal of the blob.
   * It never mixes bytes from before and after a restart. The bytes are not verified.
   * @throws MirrorError `STORAGE_FAILED` after commit or disposal
   */
  follow(): BlobReader
  /** The digest of all bytes so far, lowercase hexadecimal. No `append` may follow. */
  digest(): string
  /**
   * Stores the bytes durably under their digest. An existing copy stays, unless its size is wrong: then it is replaced.
   * @throws MirrorError `STORAGE_FULL`, `STORAGE_FAILED`
   */
  commit(): Promise<BlobStat>
}

/** Blobs by digest. `put` and `commit` are idempotent: equal bytes are one blob. */
export interface BlobStore {
  /**
   * Starts a new blob. The caller disposes of it.
   * @throws MirrorError `STORAGE_FULL`, `STORAGE_FAILED`
   */
  create(): Promise<IncomingBlob>
  /**
   * Stores a small blob in one call.
   * @throws MirrorError `STORAGE_FULL`, `STORAGE_FAILED`
   */
  put(bytes: Uint8Array): Promise<BlobStat>
  /** @throws MirrorError `STORAGE_FAILED` */
  stat(digest: string): Promise<BlobStat | undefined>
  /**
   * Undefined if there is none.
   * @throws MirrorError `STORAGE_FAILED`
   */
  open(digest: string): Promise<OpenBlobHandle | undefined>
  /**
   * Reads and verifies a small blob, such as checksums or a signature. Undefined if it is missing or damaged.
   * @throws MirrorError `STORAGE_FAILED`
   */
  read(digest: string): Promise<Buffer | undefined>
  /**
   * The path of the blob's file, for workers, or undefined for a missing blob. The file is valid until the result is
   * disposed of, and must not be changed.
   */
  localFile(digest: string): Promise<(AsyncDisposable & { readonly path: string }) | undefined>
  /**
   * Moves a damaged blob to the quarantine.
   * @throws MirrorError `STORAGE_FAILED`
   */
  quarantine(digest: string): Promise<void>
  /**
   * Deletes a blob, if it exists. Only `BlobHoldTracker` calls it.
   * @throws MirrorError `STORAGE_FAILED`
   */
  delete(digest: string): Promise<void>
  /** All blobs, or those whose digest starts with `prefix`, in any order. */
  list(prefix?: string): AsyncIterable<BlobStat>
}

/**
 * Unlike `stat`, this also notices damage that left the size unchanged.
 * @throws MirrorError `STORAGE_FAILED`
 */
export async function isBlobIntact(blobs: Pick<BlobStore, 'open'>, digest: string): Promise<boolean> {
  await using blob = await blobs.open(digest)
  return blob !== undefined
}

const CHUNK_BYTES = 256 * 1024

/**
 * Reads a blob, or a range of it. The caller disposes of the reader.
 * @throws MirrorError `STORAGE_FAILED`
 */
export async function* readBlobChunks(
  blob: BlobReader,
  start = 0,
  end = Infinity,
): AsyncGenerator<Uint8Array, void, undefined> {
  for (let position = start; position < end; ) {
    const chunk = Buffer.allocUnsafe(Math.min(CHUNK_BYTES, end - position))
    const count = await blob.read(chunk, position, chunk.length)
    if (count === 0) return
    yield chunk.subarray(0, count)
    position += count
  }
}
