import { type FileHandle, open } from 'node:fs/promises'
import { pipeline, type TransformOptions } from 'node:stream'
import { createInflateRaw, type ZlibOptions } from 'node:zlib'
import { type Entry, fromRandomAccessReaderPromise, RandomAccessReader, type ZipFile } from 'yauzl'

/** The size of the buffers that hold inflated data. For it, `malloc` does not go to the kernel each time. */
export const ZIP_INFLATED_BYTES = 96 * 1024
/** Large reads make hashing a third faster. */
const READ_BYTES = 512 * 1024
/** Lets the next chunks inflate while earlier ones are used. */
const INFLATE: ZlibOptions & TransformOptions = { chunkSize: ZIP_INFLATED_BYTES, highWaterMark: READ_BYTES }
const STORED = 0
const DEFLATED = 8
const ENTRY_SIGNATURE = 0x02014b50

/** Names stay raw bytes, as in Go. Decoding would turn `\` into `/`, and reject a whole zip for one odd name. */
export type ZipEntry = Omit<Entry, 'fileName'>

/**
 * A zip that is read by its central directory, as clients do. An error with a `syscall` is one of the disk. Any other
 * error means that the zip is damaged.
 */
export class ZipReader implements AsyncDisposable {
  readonly #file: FileHandle
  readonly #zip: ZipFile

  private constructor(file: FileHandle, zip: ZipFile) {
    this.#file = file
    this.#zip = zip
  }

  /** The file stays open until the reader is disposed, however much of it was read. */
  static async open(path: string): Promise<ZipReader> {
    const file = await open(path)
    try {
      const { size } = await file.stat()
      const options = { decodeStrings: false, autoClose: false }
      return new ZipReader(file, await fromRandomAccessReaderPromise(new HeaderReader(file, size), size, options))
    } catch (error) {
      await file.close()
      throw error
    }
  }

  get entryCount(): number {
    return this.#zip.entryCount
  }

  get fileSize(): number {
    return this.#zip.fileSize
  }

  /** Can be called only once. */
  entries(): AsyncIterable<ZipEntry> {
    return this.#zip.eachEntry()
  }

  /**
   * Call it after the last of `entries`. Go compares their count modulo 65536 and keeps reading while there are
   * entries, so clients would see files that the mirror did not.
   */
  async hasUndeclaredEntries(): Promise<boolean> {
    // Despite its declared type (boolean), this is the offset after the last entry that was read.
    const position = Number(this.#zip.readEntryCursor)
    if (position + 4 > this.fileSize) return false
    const { buffer } = await this.#file.read(Buffer.alloc(4), { position })
    return buffer.readUInt32LE() === ENTRY_SIGNATURE
  }

  /** Where the stored or compressed data of an entry is in the file. */
  async locate(entry: ZipEntry): Promise<{ start: number; end: number }> {
    const { fileDataStart: start } = await this.#zip.readLocalFileHeaderPromise(entry as Entry, { minimal: true })
    return { start, end: start + entry.compressedSize }
  }

  /** The contents of an entry. Checks their size, but not their CRC-32. */
  async *read(entry: ZipEntry): AsyncGenerator<Buffer> {
    const { compressionMethod: method, uncompressedSize } = entry
    const name = JSON.stringify(entry.fileNameRaw.toString('latin1', 0, 100))
    if (entry.isEncrypted()) throw new Error(`encrypted entry ${name}`)
    if (method !== STORED && method !== DEFLATED) throw new Error(`unsupported compression method ${method}`)
    const raw = this.#readRange(await this.locate(entry))
    // The loop gets the pipeline's errors.
    const chunks = method === STORED ? raw : pipeline(raw, createInflateRaw(INFLATE), () => undefined)
    let size = 0
    for await (const chunk of chunks as AsyncIterable<Buffer>) {
      size += chunk.length
      if (size > uncompressedSize) throw new Error(`more contents than stated in ${name}`)
      yield chunk
    }
    if (size < uncompressedSize) throw new Error(`less contents than stated in ${name}`)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#file.close()
  }

  /** Stops early at the end of the file. */
  async *#readRange({ start, end }: { start: number; end: number }): AsyncGenerator<Buffer> {
    for (let position = start; position < end; ) {
      const chunk = Buffer.allocUnsafe(Math.min(READ_BYTES, end - position))
      const { bytesRead } = await this.#file.read(chunk, { position })
      if (bytesRead === 0) return
      position += bytesRead
      yield chunk.subarray(0, bytesRead)
    }
  }
}

/**
 * Reads headers for yauzl. Its own reader passes a zip's offsets to `fs.read` inside a callback, where one above 2^53
 * throws and ends the process.
 */
class HeaderReader extends RandomAccessReader {
  readonly #file: FileHandle
  readonly #size: number

  constructor(file: FileHandle, size: number) {
    super()
    this.#file = file
    this.#size = size
  }

  override read(
    buffer: Buffer,
    offset: number,
    length: number,
    position: number,
    callback: (error: Error | null, bytesRead?: number) => void,
  ): void {
    const reading = this.#file.read(buffer, offset, length, Math.min(position, this.#size))
    reading.then(({ bytesRead }) => callback(null, bytesRead), callback)
  }
}
