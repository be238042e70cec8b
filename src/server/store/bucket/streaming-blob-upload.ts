import { createHash, type Hash } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import type { BlobReader } from '../blob-store.ts'
import type { MultipartUpload } from './bucket.ts'

/** S3 demands at least 5 MiB for each part but the last. */
export const UPLOAD_PART_BYTES = 8 * 1024 * 1024
const CHUNK_BYTES = 256 * 1024
const POLL_MS = 25

/** A blob that is still being written. */
export interface GrowingBlob {
  /** The expected digest. */
  readonly digest: string
  readonly size: number
  /** The upload disposes of it. */
  readonly reader: BlobReader
}

/** Uploads a blob in parts while it downloads. It appears in the bucket after `complete`, if its digest matches. */
export class StreamingBlobUpload implements Disposable {
  readonly #blob: GrowingBlob
  /** True for `complete`, false for a disposal before it. */
  readonly #decision = Promise.withResolvers<boolean>()
  readonly #done: Promise<void>
  #state: 'growing' | 'whole' | 'dropped' = 'growing'
  #onBytes: ((count: number) => void) | undefined

  constructor(blob: GrowingBlob, begin: () => Promise<MultipartUpload>) {
    this.#blob = blob
    this.#done = this.#run(begin)
    this.#done.catch(() => undefined)
  }

  /**
   * Call it when the blob is complete and accepted. Does nothing if the parts do not match the blob because its
   * download restarted. `onBytes` gets the size of each remaining chunk.
   * @throws MirrorError `BUCKET_*`, `STORAGE_FAILED`
   */
  complete(onBytes?: (count: number) => void): Promise<void> {
    this.#onBytes = onBytes
    this.#decide('whole')
    return this.#done
  }

  /** Discards the parts, unless `complete` was called. */
  [Symbol.dispose](): void {
    this.#decide('dropped')
  }

  #decide(state: 'whole' | 'dropped'): void {
    if (this.#state === 'growing') this.#state = state
    this.#decision.resolve(state === 'whole')
  }

  async #run(begin: () => Promise<MultipartUpload>): Promise<void> {
    const { digest, size } = this.#blob
    await using _reader = this.#blob.reader
    await using upload = await begin()
    let hash = createHash('sha256')
    for (let start = 0; start < size; start += UPLOAD_PART_BYTES) {
      const end = Math.min(size, start + UPLOAD_PART_BYTES)
      if (!(await this.#waitForByte(end - 1))) return
      const before = hash
      const read = () => {
        hash = before.copy()
        return this.#read(start, end, hash)
      }
      await upload.add({ size: end - start, read })
    }
    if (hash.digest('hex') === digest && (await this.#decision.promise)) await upload.complete()
  }

  /** False if the byte will never arrive. The download has its own timeouts, and ends this wait. */
  async #waitForByte(position: number): Promise<boolean> {
    for (let state = this.#state; state !== 'dropped'; state = this.#state) {
      if ((await this.#blob.reader.read(Buffer.alloc(1), position, 1)) > 0) return true
      if (state === 'whole') break
      await sleep(POLL_MS)
    }
    return false
  }

  async *#read(start: number, end: number, hash: Hash): AsyncIterable<Uint8Array> {
    for (let position = start; position < end; ) {
      const buffer = Buffer.allocUnsafe(Math.min(CHUNK_BYTES, end - position))
      const chunk = buffer.subarray(0, await this.#blob.reader.read(buffer, position, buffer.length))
      if (chunk.length === 0) throw new Error('the file was truncated')
      hash.update(chunk)
      this.#onBytes?.(chunk.length)
      position += chunk.length
      yield chunk
    }
  }
}
