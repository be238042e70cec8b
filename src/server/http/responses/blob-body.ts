import type { ServerResponse } from 'node:http'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { MirrorError } from '../../../base/errors.ts'
import type { BlobReader } from '../../store/blob-store.ts'
import type { ByteRange } from '../requests/byte-range.ts'
import { BufferPool } from './buffer-pool.ts'
import { type Chunk, SharedChunks } from './shared-chunks.ts'

/** The bytes to write, and what to call as they are sent. */
export interface BodyPart extends ByteRange {
  /** Called with the size of each piece that has left for the socket. */
  readonly onSent: (bytes: number) => void
}

/** Where the bytes of a body come from. */
export interface BodySource extends BlobReader {
  /** For a stored blob, as in `OpenBlob`: downloads of the same file share their reads. */
  readonly fileId?: string
  /** For a blob that is still growing: resolves when a `read` at `position` would wait only for the disk. */
  whenReadable?(position: number): Promise<void>
}

/** Fits the second-level cache of common processors; larger ones measured slower. */
const CHUNK_BYTES = 256 * 1024
/** Up to this many downloads read their next chunk while they send one. More keep the CPU busy without that. */
const MAX_READING_AHEAD = 2
/** A TLS connection keeps buffers for its largest write until it closes. So more downloads than this write in pieces. */
const MAX_WHOLE_CHUNKS = 8
/** Half of this measured a sixth more CPU time. */
const PIECE_BYTES = 64 * 1024

const CLIENT_LEFT = new Error('the client disconnected')

const chunks = new SharedChunks(new BufferPool({ buffers: 48, bufferBytes: CHUNK_BYTES }), { maxReserved: 32 })
/** The downloads of each file. Its next downloads get another `id`, so they never see what was read long ago. */
const groups = new Map<string | Download, Group>()
let nextGroupId = 0
let downloads = 0

interface Group {
  readonly id: number
  downloads: number
}

/**
 * Writes a range of a blob as the body of a response, at the pace of the client. All downloads share one pool of 12 MB, and
 * none waits for another one's client or origin. An `end` of Infinity means: up to where `blob` ends. Ends the response cleanly
 * only when every byte was written; if the blob is shorter than it should be or cannot be read, the connection is closed, so
 * that no client takes a part for the whole. Returns early if the client disconnects.
 * @throws what `blob` throws; MirrorError `STORAGE_FAILED` if it is too short
 */
export async function writeBlob(outgoing: ServerResponse, blob: BodySource, part: BodyPart): Promise<void> {
  try {
    using download = new Download(outgoing, blob, part)
    await download.send()
    outgoing.end()
  } catch (error) {
    outgoing.destroy()
    if (error !== CLIENT_LEFT) throw error
  }
}

/** One body on its way to a client. Its methods reject with `CLIENT_LEFT` if the connection closes. */
class Download implements Disposable {
  readonly #outgoing: ServerResponse
  readonly #blob: BodySource
  readonly #part: BodyPart
  readonly #group: Group
  #position: number
  #copy: Buffer | undefined

  constructor(outgoing: ServerResponse, blob: BodySource, part: BodyPart) {
    this.#outgoing = outgoing
    this.#blob = blob
    this.#part = part
    this.#position = part.start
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
    const { end } = this.#part
    let written: Promise<void> | undefined
    while (this.#position < end) {
      const chunk = await (this.#group.downloads > 1 ? this.#readShared() : this.#read())
      try {
        if (chunk.bytes.length === 0 && end !== Number.POSITIVE_INFINITY) throw endsEarly(this.#position, end)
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
  async #read(): Promise<Chunk> {
    const blob = this.#blob
    const position = this.#position
    const readable = blob.whenReadable?.(position)
    if (readable !== undefined) await this.#unlessLeft((done) => readable.then(() => done(), done))
    const length = Math.min(CHUNK_BYTES, this.#part.end - position)
    return await chunks.get(undefined, (buffer) => blob.read(buffer, position, length))
  }

  /** As `#read`, from a chunk that starts where those of the other downloads do. */
  async #readShared(): Promise<Chunk> {
    // With no wait for the disk and none for a plain socket, one download would keep the event loop to itself.
    if (!this.#isEncrypted) await nextTurn()
    const offset = this.#position % CHUNK_BYTES
    const start = this.#position - offset
    const chunk = await chunks.get(`${this.#group.id} ${start}`, (buffer) =>
      this.#blob.read(buffer, start, CHUNK_BYTES),
    )
    if (offset < chunk.bytes.length) return { ...chunk, bytes: chunk.bytes.subarray(offset, this.#part.end - start) }
    // A read may return less than there is.
    chunk[Symbol.dispose]()
    return await this.#read()
  }

  get #isEncrypted(): boolean {
    return 'encrypted' in this.#outgoing.req.socket
  }

  /** Advances the position at once. */
  async #sendDirectly(chunk: Chunk): Promise<void> {
    using _chunk = chunk
    const { bytes } = chunk
    const step = this.#isEncrypted && downloads > MAX_WHOLE_CHUNKS ? PIECE_BYTES : CHUNK_BYTES
    this.#position += bytes.length
    for (let offset = 0; offset < bytes.length; offset += step) await this.#write(bytes.subarray(offset, offset + step))
  }

  /** Gives the chunk back as soon as the socket is full. Its rest is read again later. */
  async #sendCopies(chunk: Chunk): Promise<void> {
    using _chunk = chunk
    this.#copy ??= Buffer.allocUnsafeSlow(PIECE_BYTES)
    for (let offset = 0; offset < chunk.bytes.length; offset += PIECE_BYTES) {
      const count = chunk.bytes.copy(this.#copy, 0, offset)
      this.#position += count
      const written = this.#write(this.#copy.subarray(0, count))
      if (await endsAtOnce(written)) continue
      chunk[Symbol.dispose]()
      return await written
    }
  }

  /** Settles when the socket no longer needs `bytes`. */
  #write(bytes: Buffer): Promise<void> {
    return this.#unlessLeft((done) =>
      this.#outgoing.write(bytes, (error) => {
        if (!error) this.#part.onSent(bytes.length)
        done(error && CLIENT_LEFT)
      }),
    )
  }

  #unlessLeft(start: (done: (error?: unknown) => void) => void): Promise<void> {
    // The response to a pipelined request has no socket yet, and is not told when the connection closes.
    const { socket } = this.#outgoing.req
    return new Promise((resolve, reject) => {
      const onClose = (): void => reject(CLIENT_LEFT)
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

/** Whether a write ends without waiting for the client. Even then, TLS reports it only in the next turn of the event loop. */
function endsAtOnce(written: Promise<void>): Promise<boolean> {
  return new Promise((resolve, reject) => {
    written.then(() => resolve(true), reject)
    setImmediate(() => setImmediate(resolve, false))
  })
}

function endsEarly(position: number, end: number): MirrorError {
  const message = `the file ends at ${position} of ${end} bytes: it was truncated while it was served`
  return new MirrorError('STORAGE_FAILED', message, { operation: 'read' })
}
