import { createHash } from 'node:crypto'
import { EventEmitter, once } from 'node:events'
import { createWriteStream } from 'node:fs'
import { type FileHandle, open } from 'node:fs/promises'
import { pipeline } from 'node:stream/promises'
import { crc32, createInflateRaw } from 'node:zlib'

const CHUNK_BYTES = 1024 * 1024
const LOCAL_HEADER = Buffer.from('PK\x03\x04', 'latin1')
const LOCAL_HEADER_BYTES = 30
/** The largest gap between two entries: a Zip64 data descriptor with its signature. */
const MAX_DESCRIPTOR_BYTES = 24
/** Providers have a handful of files. */
const MAX_ENTRIES_AHEAD = 1_000
const STORED = 0
const DEFLATED = 8

/** One entry of a zip, written to a file. */
export interface ExtractedZipEntry {
  readonly file: string
  readonly method: number
  /** Offset of the first byte after its data. */
  readonly end: number
  readonly compressedSize: number
  readonly size: number
  readonly crc32: number
  readonly sha256: string
}

/**
 * A zip whose entries are inflated while it is still being downloaded. The table of contents comes last, so until then
 * entries are known only by their offsets, and nothing in them is trusted. Files are created beside the zip.
 */
export class StreamingZipExtractor implements AsyncDisposable {
  readonly #path: string
  readonly #file: FileHandle
  readonly #extracted = new Map<number, ExtractedZipEntry>()
  readonly #progress = new EventEmitter<{ change: [] }>()
  readonly #signal: AbortSignal
  #size = 0
  #isComplete = false
  #remainingBytes: number

  private constructor(path: string, file: FileHandle, limits: { maxBytes: number; signal: AbortSignal }) {
    this.#path = path
    this.#file = file
    this.#remainingBytes = limits.maxBytes
    this.#signal = limits.signal
  }

  /** `maxBytes` limits all that is inflated. The caller disposes of the result. */
  static async create(path: string, limits: { maxBytes: number; signal: AbortSignal }): Promise<StreamingZipExtractor> {
    return new StreamingZipExtractor(path, await open(path, 'wx+'), limits)
  }

  /** Writes the zip, and inflates as much as its local headers allow. Resolves to its SHA-256. */
  async receive(source: AsyncIterable<Buffer>): Promise<string> {
    const failed = new AbortController()
    // After a failure here, `extract` tries again with the values from the table of contents.
    const inflating = this.#extractAhead(AbortSignal.any([failed.signal, this.#signal])).catch(() => undefined)
    const digest = createHash('sha256')
    try {
      let batch: Buffer[] = []
      let length = 0
      const flush = async (): Promise<void> => {
        await this.#file.writeFile(Buffer.concat(batch))
        this.#size += length
        batch = []
        length = 0
        this.#progress.emit('change')
      }
      for await (const chunk of source) {
        digest.update(chunk)
        batch.push(chunk)
        length += chunk.length
        if (length >= CHUNK_BYTES) await flush()
      }
      await flush()
    } catch (error) {
      failed.abort()
      throw error
    } finally {
      this.#isComplete = true
      this.#progress.emit('change')
      await inflating
    }
    return digest.digest('hex')
  }

  /** The entry whose local header is at `offset`. `storedSize` counts only for an entry that is not compressed. */
  async extract(offset: number, storedSize?: number, signal = this.#signal): Promise<ExtractedZipEntry> {
    const known = this.#extracted.get(offset)
    if (known !== undefined) return known
    const header = await this.#readExactly(offset, LOCAL_HEADER_BYTES)
    if (header.length < LOCAL_HEADER_BYTES || !header.subarray(0, 4).equals(LOCAL_HEADER))
      throw new Error('an entry has no header')
    const method = header.readUInt16LE(8)
    const start = offset + LOCAL_HEADER_BYTES + header.readUInt16LE(26) + header.readUInt16LE(28)
    if (method !== STORED && method !== DEFLATED) throw new Error(`unsupported compression method ${method}`)
    const isDirectory =
      (await this.#readExactly(offset + LOCAL_HEADER_BYTES - 1 + header.readUInt16LE(26), 1)).toString() === '/'
    const length = method === DEFLATED ? Number.POSITIVE_INFINITY : (storedSize ?? header.readUInt32LE(18))
    if (length === 0 && storedSize === undefined && !isDirectory) throw new Error('the size follows the data')
    const file = `${this.#path}.${offset}`
    const digest = createHash('sha256')
    const totals = { size: 0, crc32: 0 }
    const measure = async function* (this: StreamingZipExtractor, chunks: AsyncIterable<Buffer>) {
      for await (const chunk of chunks) {
        this.#remainingBytes -= chunk.length
        if (this.#remainingBytes < 0) throw new Error('it is larger than the cache')
        totals.size += chunk.length
        totals.crc32 = crc32(chunk, totals.crc32)
        digest.update(chunk)
        yield chunk
      }
    }.bind(this)
    const inflate = method === DEFLATED ? createInflateRaw({ chunkSize: CHUNK_BYTES }) : undefined
    // The reader can be ahead of the inflater, waiting for data that this entry does not need.
    const ended = new AbortController()
    const raw = this.#read(start, start + length, ended.signal)
    const output = createWriteStream(file, { highWaterMark: 4 * CHUNK_BYTES })
    // Not part of the pipeline: the compressed data ends where the inflater says so, in the middle of the zip.
    const feeding = inflate && pipeline(raw, inflate).catch(() => undefined)
    await pipeline(inflate ?? raw, measure, output, { signal }).finally(() => {
      ended.abort()
      inflate?.destroy()
    })
    await feeding
    const compressedSize = inflate?.bytesWritten ?? totals.size
    const extracted = {
      file,
      method,
      end: start + compressedSize,
      compressedSize,
      ...totals,
      sha256: digest.digest('hex'),
    }
    this.#extracted.set(offset, extracted)
    return extracted
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#file.close()
  }

  async #extractAhead(signal: AbortSignal): Promise<void> {
    for (let offset = 0; this.#extracted.size < MAX_ENTRIES_AHEAD; ) {
      const { end } = await this.extract(offset, undefined, signal)
      const gap = (await this.#readExactly(end, MAX_DESCRIPTOR_BYTES + LOCAL_HEADER.length)).indexOf(LOCAL_HEADER)
      if (gap < 0) return
      offset = end + gap
    }
  }

  /** Shorter only at the end of the zip. */
  async #readExactly(start: number, length: number): Promise<Buffer> {
    return Buffer.concat(await Array.fromAsync(this.#read(start, start + length)))
  }

  async *#read(start: number, end: number, signal?: AbortSignal): AsyncGenerator<Buffer> {
    for (let position = start; position < end; ) {
      while (position >= this.#size && !this.#isComplete) await once(this.#progress, 'change', { signal })
      const length = Math.min(CHUNK_BYTES, end - position, this.#size - position)
      if (length <= 0) return
      const { buffer, bytesRead } = await this.#file.read(Buffer.allocUnsafe(length), 0, length, position)
      if (bytesRead === 0) throw new Error('the download was truncated on disk')
      position += bytesRead
      yield buffer.subarray(0, bytesRead)
    }
  }
}
