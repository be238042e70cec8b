import type { ServerResponse } from 'node:http'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { MirrorError } from '../../../base/errors.ts'
import type { BlobReader } from '../../store/blob-store.ts'
import type { ByteRange } from '../requests/byte-range.ts'
import { BufferPool } from './buffer-pool.ts'
import { type PooledChunk, SharedChunkCache } from './shared-chunk-cache.ts'

/** The bytes to write, and what to call as they are sent. */
export interface ResponseBodyRange extends ByteRange {
  /** Called with the size of each completed write to the socket. */
  readonly onSent: (bytes: number) => void
}

export interface ResponseBodySource extends BlobReader {
  /** For a stored blob, as in `OpenBlobHandle`: downloads of the same file share their reads. */
  readonly fileId?: string
  /** For a blob that is still growing: resolves when a `read` at `position` would wait only for the disk. */
  whenReadable?(position: number): Promise<void>
}

/** Fits the second-level cache of common processors; larger ones measured slower. */
const CHUNK_BYTES = 256 * 1024
/** Up to this many downloads read their next chunk while they send one. More keep the CPU busy without that. */
const MAX_READING_AHEAD = 2
/**
 * A TLS connection retains buffers for its largest write until it closes, so above this many downloads, writes are kept
 * small.
 */
const MAX_WHOLE_CHUNKS = 8
/** In measurements, half this size took a sixth more CPU time. */
const SMALL_WRITE_BYTES = 64 * 1024

const CLIENT_DISCONNECTED = new Error('the client disconnected')

const chunks = new SharedChunkCache(new BufferPool({ buffers: 48, bufferBytes: CHUNK_BYTES }), { maxReserved: 32 })
/** The running downloads of each file. A later group gets a new `id`, so it never sees chunks read long ago. */
const groups = new Map<string | Download, Group>()
let nextGroupId = 0
let downloads = 0

interface Group {
  readonly id: number
  downloads: number
}

/**
 * Writes a range of a blob as a response body, at the client's pace. All downloads share one 12 MB pool, and none waits
 * for another download's client or origin. An `end` of Infinity means the end of `blob`.
 * If the blob is too short or unreadable, the connection is closed, so that the client cannot mistake a partial body
 * for a complete one. Returns early if the client disconnects.
 * @throws the errors of `blob`, or MirrorError `STORAGE_FAILED` if it is too short
 */
export async function streamBlobToResponse(
  outgoing: ServerResponse,
  blob: ResponseBodySource,
  range: ResponseBodyRange,
): Promise<void> {
  try {
    using download = new Download(outgoing, blob, range)
    await download.send()
    outgoing.end()
  } catch (error) {
    outgoing.destroy()
    if (error !== CLIENT_DISCONNECTED) throw error
  }
}

/** One body on its way to a client. Its methods reject with `CLIENT_DISCONNECTED` if the connection closes. */
class Download implements Disposable {
  readonly #outgoing: ServerResponse
  readonly #blob: ResponseBodySource
  readonly #range: ResponseBodyRange
  readonly #group: Group
  #position: number
  #copy: Buffer | undefined

  constructor(outgoing: ServerResponse, blob: ResponseBodySource, range: ResponseBodyRange) {
    this.#outgoing = outgoing
    this.#blob = blob
    this.#range = range
    this.#position = range.start
    this.#group = groups.get(blob.fileId ?? this) ?? { id: nextGroupId++, downloads: 0 }
    groups.set(blob.fileId ?? this, this.#group)
    this.#group.downloads++
    downloads++
  }

  [Symbol.dispose](): void {
    downloads--
    if (--this.#group.downloads === 0) groups.delete(this.#blob.fileId ?? this)
  }

  async send(): Promise<void> {
    const { end } = this.#range
    let written: Promise<void> | undefined
    while (this.#position < end) {
      const chunk = await (this.#group.downloads > 1 ? this.#readShared() : this.#read())
      try {
        if (chunk.bytes.length === 0 && end !== Number.POSITIVE_INFINITY) throw truncatedFileError(this.#position, end)
        await written
      } catch (error) {
        chunk[Symbol.dispose]()
        throw error
      }
      const isReserved = chunk.reserve()
      written = isReserved ? this.#sendDirectly(chunk) : this.#sendCopies(chunk)
      if (chunk.bytes.length === 0) break
      if (downloads > MAX_READING_AHEAD || !isReserved) await written
      else written.catch(() => undefined)
    }
    await written
  }

  /** The next bytes; none at the end of the blob. */
  async #read(): Promise<PooledChunk> {
    const blob = this.#blob
    const position = this.#position
    const readable = blob.whenReadable?.(position)
    if (readable !== undefined) await this.#unlessDisconnected((done) => readable.then(() => done(), done))
    const length = Math.min(CHUNK_BYTES, this.#range.end - position)
    return await chunks.get(undefined, (buffer) => blob.read(buffer, position, length))
  }

  /** Like `#read`, but from an aligned chunk that other downloads can share. */
  async #readShared(): Promise<PooledChunk> {
    // If neither the disk nor the plain socket causes a wait, one download would monopolize the event loop.
    if (!this.#isEncrypted) await nextTurn()
    const offset = this.#position % CHUNK_BYTES
    const start = this.#position - offset
    const chunk = await chunks.get(`${this.#group.id} ${start}`, (buffer) =>
      this.#blob.read(buffer, start, CHUNK_BYTES),
    )
    if (offset < chunk.bytes.length) return { ...chunk, bytes: chunk.bytes.subarray(offset, this.#range.end - start) }
    // A read may return less than there is.
    chunk[Symbol.dispose]()
    return await this.#read()
  }

  get #isEncrypted(): boolean {
    return 'encrypted' in this.#outgoing.req.socket
  }

  /** Advances the position synchronously. */
  async #sendDirectly(chunk: PooledChunk): Promise<void> {
    using _chunk = chunk
    const { bytes } = chunk
    const step = this.#isEncrypted && downloads > MAX_WHOLE_CHUNKS ? SMALL_WRITE_BYTES : CHUNK_BYTES
    this.#position += bytes.length
    for (let offset = 0; offset < bytes.length; offset += step) await this.#write(bytes.subarray(offset, offset + step))
  }

  /** Releases the chunk as soon as the socket is full. The rest is read again later. */
  async #sendCopies(chunk: PooledChunk): Promise<void> {
    using _chunk = chunk
    this.#copy ??= Buffer.allocUnsafeSlow(SMALL_WRITE_BYTES)
    for (let offset = 0; offset < chunk.bytes.length; offset += SMALL_WRITE_BYTES) {
      const count = chunk.bytes.copy(this.#copy, 0, offset)
      this.#position += count
      const written = this.#write(this.#copy.subarray(0, count))
      if (await completesImmediately(written)) continue
      chunk[Symbol.dispose]()
      return await written
    }
  }

  /** Settles when the socket no longer needs `bytes`. */
  #write(bytes: Buffer): Promise<void> {
    return this.#unlessDisconnected((done) =>
      this.#outgoing.write(bytes, (error) => {
        if (!error) this.#range.onSent(bytes.length)
        done(error && CLIENT_DISCONNECTED)
      }),
    )
  }

  #unlessDisconnected(start: (done: (error?: unknown) => void) => void): Promise<void> {
    // The response to a pipelined request has no socket yet, and is not told when the connection closes.
    const { socket } = this.#outgoing.req
    return new Promise((resolve, reject) => {
      const onClose = (): void => reject(CLIENT_DISCONNECTED)
      socket.on('close', onClose)
      start((error) => {
        socket.off('close', onClose)
        if (error) reject(error)
        else resolve()
      })
      if (socket.destroyed) onClose()
    })
  }
}

/**
 * Whether a write completes without waiting for the client. Even then, TLS reports it only in the next event loop
 * iteration.
 */
function completesImmediately(written: Promise<void>): Promise<boolean> {
  return new Promise((resolve, reject) => {
    written.then(() => resolve(true), reject)
    setImmediate(() => setImmediate(resolve, false))
  })
}

function truncatedFileError(position: number, end: number): MirrorError {
  const message = `the file ends at ${position} of ${end} bytes: it was truncated while it was served`
  return new MirrorError('STORAGE_FAILED', message, { operation: 'read' })
}
