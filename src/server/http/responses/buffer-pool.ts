/** A fixed number of equal-sized buffers, allocated lazily. When all are in use, callers wait in FIFO order. */
export class BufferPool {
  readonly #bufferBytes: number
  /** The last one is used first, because it is probably still in the CPU cache. */
  readonly #idle: Buffer[] = []
  readonly #waiting: PromiseWithResolvers<Buffer>[] = []
  #unallocated: number

  constructor({ buffers, bufferBytes }: { buffers: number; bufferBytes: number }) {
    this.#unallocated = buffers
    this.#bufferBytes = bufferBytes
  }

  /** How many buffers can be acquired without waiting. Negative while callers wait. */
  get available(): number {
    return this.#idle.length + this.#unallocated - this.#waiting.length
  }

  /** A buffer with arbitrary content. The caller must `release` it exactly once. */
  async acquire(): Promise<Buffer> {
    const idle = this.#idle.pop()
    if (idle !== undefined) return idle
    if (this.#unallocated > 0) {
      this.#unallocated--
      return Buffer.allocUnsafeSlow(this.#bufferBytes)
    }
    const waiter = Promise.withResolvers<Buffer>()
    this.#waiting.push(waiter)
    return await waiter.promise
  }

  /** Returns a buffer that nothing reads or writes any more. */
  release(buffer: Buffer): void {
    const next = this.#waiting.shift()
    if (next === undefined) this.#idle.push(buffer)
    else next.resolve(buffer)
  }
}
