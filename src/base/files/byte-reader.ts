/** Reads a stream in chunks of any length. Reads must not overlap, and they rethrow the stream's errors. */
export class ByteReader implements Disposable {
  readonly #source: AsyncIterator<Uint8Array>
  #buffered: Buffer = Buffer.alloc(0)
  /** How many bytes have come from the stream. */
  received = 0

  constructor(source: AsyncIterable<Uint8Array>) {
    this.#source = source[Symbol.asyncIterator]()
  }

  /** The next bytes, without consuming them. Shorter than `length` only at the end of the stream. */
  async peek(length: number): Promise<Buffer> {
    while (this.#buffered.length < length) {
      const { done, value } = await this.#source.next()
      if (done) break
      this.received += value.length
      const chunk = Buffer.from(value.buffer, value.byteOffset, value.length)
      this.#buffered = this.#buffered.length === 0 ? chunk : Buffer.concat([this.#buffered, chunk])
    }
    return this.#buffered.subarray(0, length)
  }

  /** Consumes `length` bytes, or the rest of the stream. Returns false if the stream ends before `length`. */
  async *read(length = Number.POSITIVE_INFINITY): AsyncGenerator<Buffer, boolean> {
    for (let left = length; left > 0; ) {
      if ((await this.peek(1)).length === 0) return false
      const chunk = this.#buffered.subarray(0, left)
      this.#buffered = this.#buffered.subarray(chunk.length)
      left -= chunk.length
      yield chunk
    }
    return true
  }

  /** Puts back the bytes that were read last. */
  unread(bytes: Buffer): void {
    this.#buffered = this.#buffered.length === 0 ? bytes : Buffer.concat([bytes, this.#buffered])
  }

  [Symbol.dispose](): void {
    // Not awaited, because it waits for a pending read, and the sender may have stalled.
    this.#source.return?.().catch(() => undefined)
  }
}
