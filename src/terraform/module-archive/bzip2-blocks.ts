import { closeSync, fstatSync, openSync, readSync } from 'node:fs'
import readBits from '@openpgp/unbzip2-stream/lib/bit_iterator.js'
import bzip2 from '@openpgp/unbzip2-stream/lib/bzip2.js'

const READ_BYTES = 256 * 1024

/**
 * Decompresses a bzip2 file on demand, one block (at most 46 MB) at a time, so that a bomb cannot fill the memory.
 * Reads the file synchronously, so call it in a worker thread.
 * @throws Error of any kind if the file is damaged
 */
export function* decompressBzip2File(path: string): Generator<Buffer> {
  const file = openSync(path, 'r')
  try {
    const { size } = fstatSync(file)
    const bits = readBits(() => readNext(file))
    // Some programs write several streams, one after the other.
    while (bits.bytesRead < size) yield* readStream(bits)
  } finally {
    closeSync(file)
  }
}

function* readStream(bits: ReturnType<typeof readBits>): Generator<Buffer> {
  const blockBytes = 100_000 * bzip2.header(bits)
  for (let checksum: number | null = 0; ; ) {
    const output = new GrowingBuffer(blockBytes)
    const work = new Int32Array(blockBytes)
    checksum = bzip2.decompress(bits, (byte) => output.add(byte), work, blockBytes, checksum)
    if (checksum === null) return
    yield output.bytes()
  }
}

function readNext(file: number): Buffer {
  const bytes = Buffer.allocUnsafe(READ_BYTES)
  const length = readSync(file, bytes)
  if (length === 0) throw new Error('the file ends too early')
  return bytes.subarray(0, length)
}

/** Collects single bytes. */
class GrowingBuffer {
  #buffer: Buffer
  #length = 0

  constructor(expectedBytes: number) {
    this.#buffer = Buffer.allocUnsafeSlow(expectedBytes)
  }

  add(byte: number): void {
    if (this.#length === this.#buffer.length) {
      const larger = Buffer.allocUnsafeSlow(2 * this.#length)
      this.#buffer.copy(larger)
      this.#buffer = larger
    }
    this.#buffer[this.#length++] = byte
  }

  bytes(): Buffer {
    return this.#buffer.subarray(0, this.#length)
  }
}
