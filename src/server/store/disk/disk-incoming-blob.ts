import { createHash } from 'node:crypto'
import { MirrorError } from '../../../base/errors.ts'
import { toStorageError } from '../../../base/files/storage-error.ts'
import type { BlobReader, BlobStat, IncomingBlob } from '../blob-store.ts'
import type { DurableDirectoryTree } from './durable-directories.ts'
import { GrowingFile } from './growing-file.ts'

/** Moves a finished file to its place in the store. */
export type MoveBlobIntoStoreCallback = (file: GrowingFile, digest: string, size: number) => Promise<BlobStat>

/** A new blob of a `DiskBlobStore`, in a temporary file. */
export class DiskIncomingBlob implements IncomingBlob {
  readonly #directories: DurableDirectoryTree
  readonly #commitFile: MoveBlobIntoStoreCallback
  #file: GrowingFile | undefined
  #hash = createHash('sha256')
  #size = 0
  #digest: string | undefined
  #committed: BlobStat | undefined
  #disposed = false

  private constructor(directories: DurableDirectoryTree, file: GrowingFile, commitFile: MoveBlobIntoStoreCallback) {
    this.#directories = directories
    this.#file = file
    this.#commitFile = commitFile
  }

  static async create(
    directories: DurableDirectoryTree,
    commitFile: MoveBlobIntoStoreCallback,
  ): Promise<DiskIncomingBlob> {
    return new DiskIncomingBlob(directories, await GrowingFile.open(directories), commitFile)
  }

  get size(): number {
    return this.#size
  }

  /** Nothing to check: writes fail when the disk is full. */
  async expect(): Promise<void> {}

  async append(bytes: Uint8Array): Promise<void> {
    const file = this.#open()
    if (this.#digest !== undefined) throw closedError('its digest was taken')
    this.#hash.update(bytes)
    this.#size += bytes.length
    try {
      await file.append(bytes)
    } catch (error) {
      // Frees the space on a full disk immediately, not only when the caller disposes of this blob.
      await this.#discard()
      throw toStorageError('write', file.path, error)
    }
  }

  /** Uses another file, so that followers of the old bytes do not see new ones. */
  async restart(): Promise<void> {
    if (this.#committed !== undefined || this.#disposed) throw closedError('it is committed or disposed of')
    await this.#discard()
    try {
      this.#file = await GrowingFile.open(this.#directories)
    } catch (error) {
      throw toStorageError('restart', this.#directories.tmp, error)
    }
    this.#hash = createHash('sha256')
    this.#size = 0
    this.#digest = undefined
  }

  follow(): BlobReader {
    return this.#open().follow()
  }

  digest(): string {
    this.#digest ??= this.#hash.digest('hex')
    return this.#digest
  }

  async commit(): Promise<BlobStat> {
    if (this.#committed !== undefined) return this.#committed
    const file = this.#open()
    try {
      this.#committed = await this.#commitFile(file, this.digest(), this.#size)
      return this.#committed
    } catch (error) {
      throw toStorageError('commit', file.path, error)
    } finally {
      await this.#discard()
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#disposed = true
    await this.#discard()
  }

  #open(): GrowingFile {
    if (this.#file === undefined) throw closedError('it failed before, or is committed or disposed of')
    return this.#file
  }

  /** Deletes the file, unless it was stored under its digest. */
  async #discard(): Promise<void> {
    const file = this.#file
    this.#file = undefined
    await file?.[Symbol.asyncDispose]()
  }
}

function closedError(why: string): MirrorError {
  return new MirrorError('STORAGE_FAILED', `Cannot write to this blob: ${why}.`, { operation: 'write' })
}
