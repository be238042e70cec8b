import type { BufferPool } from './buffer-pool.ts'

/** Bytes in a buffer of the pool. They stay valid until this is disposed of; doing that again has no effect. */
export interface Chunk extends Disposable {
  readonly bytes: Buffer
  /** Asks to keep the chunk for as long as a client takes. If the result is false, dispose of it before any such wait. */
  reserve(): boolean
}

/** Fills a buffer from its start, and returns the number of bytes. */
export type Fill = (buffer: Buffer) => Promise<number>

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
 * Lets downloads of one file share what they read, as when all jobs of a pipeline install the same provider. A chunk that
 * no one uses stays until its buffer is needed, so clients that are a little behind catch up with the first one.
 */
export class SharedChunks {
  readonly #pool: BufferPool
  readonly #maxReserved: number
  readonly #byKey = new Map<string | undefined, Entry>()
  /** Oldest first. */
  readonly #unused = new Map<Entry, Buffer>()
  readonly #reserved = new Set<Entry>()

  /** `maxReserved` must be less than the size of the pool: the rest is what slow clients can never occupy. */
  constructor(pool: BufferPool, { maxReserved }: { maxReserved: number }) {
    this.#pool = pool
    this.#maxReserved = maxReserved
  }

  /**
   * The chunk with this key; `fill` is called if there is none. Equal keys must mean equal bytes. Without a key, the chunk is
   * not shared. The caller disposes of it. @throws what `fill` throws
   */
  async get(key: string | undefined, fill: Fill): Promise<Chunk> {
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
        if (isOpen) this.#leave(entry, buffer)
        isOpen = false
      },
    }
  }

  async #fill(key: string | undefined, fill: Fill): Promise<Filled> {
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

  #leave(entry: Entry, buffer: Buffer): void {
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
