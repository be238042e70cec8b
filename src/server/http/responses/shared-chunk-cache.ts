import type { BufferPool } from './buffer-pool.ts'

/** Bytes in a buffer of the pool. They stay valid until this is disposed of; doing that again has no effect. */
export interface PooledChunk extends Disposable {
  readonly bytes: Buffer
  /** Tries to reserve the chunk for as long as a client takes. If it fails, dispose of the chunk before waiting. */
  reserve(): boolean
}

/** Fills a buffer from its start, and returns the number of bytes. */
export type FillChunkBufferCallback = (buffer: Buffer) => Promise<number>

interface Entry {
  readonly key: string | undefined
  readonly filled: Promise<Filled>
  users: number
}

interface Filled {
  readonly buffer: Buffer
  readonly length: number
}

/**
 * Lets concurrent downloads of one file share their reads, as when all jobs of a pipeline install the same provider. An
 * unused chunk stays until its buffer is needed, so that clients that lag a little can catch up.
 */
export class SharedChunkCache {
  readonly #pool: BufferPool
  readonly #maxReserved: number
  readonly #byKey = new Map<string | undefined, Entry>()
  /** Oldest first. */
  readonly #unused = new Map<Entry, Buffer>()
  readonly #reserved = new Set<Entry>()

  /** `maxReserved` must be less than the size of the pool, so that slow clients cannot occupy all buffers. */
  constructor(pool: BufferPool, { maxReserved }: { maxReserved: number }) {
    this.#pool = pool
    this.#maxReserved = maxReserved
  }

  /**
   * Returns the chunk with this key, and calls `fill` if there is none. Equal keys must mean equal bytes. Without a
   * key, the chunk is not shared. The caller must dispose of it.
   * @throws the errors of `fill`
   */
  async get(key: string | undefined, fill: FillChunkBufferCallback): Promise<PooledChunk> {
    const entry = this.#byKey.get(key) ?? { key, filled: this.#fill(key, fill), users: 0 }
    if (key !== undefined) this.#byKey.set(key, entry)
    this.#unused.delete(entry)
    entry.users++
    const { buffer, length } = await entry.filled
    let isOpen = true
    return {
      bytes: buffer.subarray(0, length),
      reserve: () => this.#reserve(entry),
      [Symbol.dispose]: () => {
        if (isOpen) this.#release(entry, buffer)
        isOpen = false
      },
    }
  }

  async #fill(key: string | undefined, fill: FillChunkBufferCallback): Promise<Filled> {
    const [oldest] = this.#pool.available > 0 ? [] : this.#unused
    if (oldest !== undefined) this.#drop(...oldest)
    const buffer = await this.#pool.acquire()
    try {
      return { buffer, length: await fill(buffer) }
    } catch (error) {
      this.#byKey.delete(key)
      this.#pool.release(buffer)
      throw error
    }
  }

  #reserve(entry: Entry): boolean {
    if (this.#reserved.size < this.#maxReserved) this.#reserved.add(entry)
    return this.#reserved.has(entry)
  }

  #release(entry: Entry, buffer: Buffer): void {
    if (--entry.users > 0) return
    this.#reserved.delete(entry)
    if (entry.key === undefined || this.#pool.available < 0) this.#drop(entry, buffer)
    else this.#unused.set(entry, buffer)
  }

  #drop(entry: Entry, buffer: Buffer): void {
    this.#unused.delete(entry)
    this.#byKey.delete(entry.key)
    this.#pool.release(buffer)
  }
}
