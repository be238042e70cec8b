import { MirrorError } from '../../../base/errors.ts'
import { toStorageError } from '../../../base/files/storage-error.ts'
import type { BlobReader } from '../blob-store.ts'
import type { DurableDirectoryTree } from './durable-directories.ts'
import type { RefCountedFileHandle } from './ref-counted-file-handle.ts'
import { TempFile } from './temp-file.ts'

/**
 * For larger blocks, the kernel looks for contiguous memory, which is usually untouched. On a virtual machine, the
 * hypervisor must provide that memory first, and writing takes ten times as long.
 */
const BLOCK_BYTES = 128 * 1024
/** Limits the memory of one download to 512 KB. More measured no faster. */
const MAX_BLOCKS = 4
/** The file is synced each time it has grown by this much, so that the final sync, for which clients wait, is short. */
const SYNC_BYTES = 16 * 1024 * 1024
/**
 * The process runs only one early sync at a time, because each blocks a thread that could read archives for clients.
 */
let syncing = false

/** A block that is not in the file yet. */
interface Block {
  readonly start: number
  readonly bytes: Buffer
  length: number
  /** Settles when the block is in the file. */
  written: Promise<void>
}

/**
 * A temporary file that is written in large blocks in the background. Readers see appended bytes immediately. It throws
 * plain system errors, but its readers throw `MirrorError`.
 */
export class GrowingFile implements AsyncDisposable {
  readonly #temp: TempFile
  /** In order. The last block is being filled, the others are being written. */
  readonly #blocks: Block[] = []
  readonly #spare: Buffer[] = []
  #written: Promise<void> = Promise.resolve()
  #failure: { readonly error: unknown } | undefined
  #size = 0
  #synced = 0
  #syncs: Promise<void> = Promise.resolve()

  private constructor(temp: TempFile) {
    this.#temp = temp
  }

  /** Creates an empty file. The caller disposes of it. */
  static async open(directories: DurableDirectoryTree): Promise<GrowingFile> {
    return new GrowingFile(await TempFile.open(directories))
  }

  get path(): string {
    return this.#temp.path
  }

  get size(): number {
    return this.#size
  }

  /**
   * Copies `bytes`, and waits only if too many bytes are unwritten. Calls must not overlap. An error may concern
   * earlier bytes.
   */
  async append(bytes: Uint8Array): Promise<void> {
    for (let taken = 0; taken < bytes.length; ) {
      if (this.#failure !== undefined) throw this.#failure.error
      const block = this.#blocks.at(-1)
      if (block === undefined || block.length === BLOCK_BYTES) {
        if (this.#blocks.length === MAX_BLOCKS) await this.#blocks[0]?.written
        this.#blocks.push(this.#newBlock())
        continue
      }
      const part = bytes.subarray(taken, taken + BLOCK_BYTES - block.length)
      block.bytes.set(part, block.length)
      block.length += part.length
      this.#size += part.length
      taken += part.length
      if (block.length === BLOCK_BYTES) this.#startWriting(block)
    }
  }

  /** Finishes writing, then calls `TempFile.publish`. No `append` may follow. */
  async publish(destination: string, mode: number): Promise<void> {
    const rest = this.#blocks.at(-1)
    if (rest !== undefined && rest.length < BLOCK_BYTES) this.#startWriting(rest)
    await this.#written
    await this.#syncs
    if (this.#failure !== undefined) throw this.#failure.error
    await this.#temp.publish(destination, mode)
  }

  /** A reader of all bytes, including later ones. It outlives this object. */
  follow(): BlobReader {
    return new GrowingFileReader(this, this.#temp.share())
  }

  /** Copies bytes that are still buffered. Undefined if the byte at `position` is not buffered. */
  copyUnwritten(buffer: Uint8Array, position: number, length: number): number | undefined {
    const block = this.#blocks.find(({ start, length }) => start <= position && position < start + length)
    if (block === undefined) return undefined
    const from = position - block.start
    const part = block.bytes.subarray(from, Math.min(from + length, block.length))
    buffer.set(part)
    return part.length
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#temp[Symbol.asyncDispose]()
    this.#spare.length = 0
  }

  #newBlock(): Block {
    const bytes = this.#spare.pop() ?? Buffer.allocUnsafeSlow(BLOCK_BYTES)
    return { start: this.#size, bytes, length: 0, written: Promise.resolve() }
  }

  #startWriting(block: Block): void {
    block.written = this.#written.then(() => this.#write(block))
    this.#written = block.written
    // The next `append` or `publish` throws the error.
    block.written.catch((error: unknown) => {
      this.#failure ??= { error }
    })
  }

  async #write(block: Block): Promise<void> {
    await this.#temp.write(block.bytes.subarray(0, block.length))
    this.#blocks.shift()
    this.#spare.push(block.bytes)
    if (!syncing && this.#temp.size - this.#synced >= SYNC_BYTES) this.#syncEarly()
  }

  /** A sync reports an earlier write error only once, so the error is saved for `append` and `publish`. */
  #syncEarly(): void {
    syncing = true
    this.#synced = this.#temp.size
    this.#syncs = this.#temp
      .sync()
      .catch((error: unknown) => {
        this.#failure ??= { error }
      })
      .finally(() => {
        syncing = false
      })
  }
}

class GrowingFileReader implements BlobReader {
  readonly #file: GrowingFile
  readonly #path: string
  #shared: RefCountedFileHandle | undefined

  constructor(file: GrowingFile, shared: RefCountedFileHandle) {
    this.#file = file
    this.#path = file.path
    this.#shared = shared
  }

  async read(buffer: Uint8Array, position: number, length: number): Promise<number> {
    if (this.#shared === undefined) {
      throw new MirrorError('STORAGE_FAILED', `Cannot read ${this.#path}: it is closed.`, { operation: 'read' })
    }
    const wanted = Math.min(length, buffer.length)
    const copied = this.#file.copyUnwritten(buffer, position, wanted)
    if (copied !== undefined) return copied
    try {
      const { bytesRead } = await this.#shared.handle.read(buffer, 0, wanted, position)
      return bytesRead
    } catch (error) {
      throw toStorageError('read', this.#path, error)
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const shared = this.#shared
    this.#shared = undefined
    await shared?.release()
  }
}
