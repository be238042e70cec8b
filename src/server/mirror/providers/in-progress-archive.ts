import { MirrorError } from '../../../base/errors.ts'
import { redactUrl } from '../../../base/redaction.ts'
import type { BlobReader, IncomingBlob } from '../../store/blob-store.ts'

/** An archive's end is withheld until it is verified and recorded, so clients can tell that a copy is incomplete. */
const WITHHELD_BYTES = 64 * 1024
/** Readers are woken after this many bytes or after `WAKE_MS`, rather than for every packet. */
const WAKE_BYTES = 256 * 1024
const WAKE_MS = 20

/** The bytes of one attempt to download an archive. */
export interface ProviderArchiveDownloadAttempt {
  readonly incoming: IncomingBlob
  /** The name of the package, for messages. */
  readonly name: string
  readonly archiveUrl: string
  /** The published digest of the whole archive. */
  readonly digest: string
  /** In bytes; undefined if the origin does not say. */
  readonly size: number | undefined
}

/** How far a download is. In bytes; `size` is undefined if the origin does not say. */
export interface DownloadByteCount {
  bytes: number
  readonly size: number | undefined
}

/**
 * Lets clients read an archive while it is being downloaded, except for the last 64 KB that have arrived. Any number of
 * readers start at the first byte, each at its own pace.
 * The download calls `begin`, `grow` and `abandon` while it runs, and `release` or `fail` when it ends. Readers call
 * `follow`.
 */
export class InProgressArchiveDownload {
  /** Set by the download, even if no byte may be served yet. */
  arrived: DownloadByteCount = { bytes: 0, size: undefined }
  /** When the last caller requested the archive, as `performance.now()`. */
  requestedAt = performance.now()
  /** The download calls these with the archive's minimum size, before it reserves that space. */
  readonly sizeListeners = new Set<(bytes: number) => void>()
  readonly #changes = new ChangeNotifier()
  #attempt: Attempt | undefined
  #ended = false
  #readyAtLastWake = 0
  #timer: NodeJS.Timeout | undefined

  /** Starts an attempt whose bytes may be read. Readers of an earlier attempt fail. */
  begin(info: ProviderArchiveDownloadAttempt): void {
    this.#attempt?.abandon('the origin restarted the download')
    this.#attempt = new Attempt(info, this.#changes)
    this.#wake()
  }

  /** Bytes were appended. */
  grow(): void {
    const ready = this.#attempt?.grow() ?? 0
    if (ready === 0) return
    if (this.#readyAtLastWake === 0 || ready - this.#readyAtLastWake >= WAKE_BYTES) this.#wake()
    else this.#timer ??= setTimeout(() => this.#wake(), WAKE_MS)
  }

  /** The attempt failed. Its readers fail with `error`; others may get the next attempt. */
  abandon(error: unknown): void {
    this.#attempt?.abandon(error)
    this.#attempt = undefined
    this.#wake()
  }

  /** The archive with this digest is verified and recorded, so its end may be read too. */
  release(digest: string): void {
    this.#ended = true
    this.#attempt?.complete(digest)
    this.#wake()
  }

  /** The download has failed for good. */
  fail(error: unknown): void {
    this.#ended = true
    this.abandon(error)
  }

  /**
   * Waits for bytes that may be served. The caller disposes of the reader. Returns undefined if the download ends
   * first, in which case its result applies. With `sized`, the length must be known from the start.
   */
  async follow({ sized }: { sized: boolean }): Promise<InProgressArchiveReader | undefined> {
    while (!this.#ended) {
      const attempt = this.#attempt
      if (attempt !== undefined && attempt.ready > 0 && !(sized && attempt.size === undefined)) {
        return new InProgressArchiveReader(attempt)
      }
      await this.#changes.next
    }
    return undefined
  }

  #wake(): void {
    clearTimeout(this.#timer)
    this.#timer = undefined
    this.#readyAtLastWake = this.#attempt?.ready ?? 0
    this.#changes.notify()
  }
}

/** An archive that is read while it is being downloaded. Its end can be read only after all bytes were verified. */
export class InProgressArchiveReader implements BlobReader {
  /** In bytes; undefined if the origin did not say. */
  readonly size: number | undefined
  readonly clients: BlobReader['clients']
  readonly #attempt: Attempt
  #closed = false

  /** Only `InProgressArchiveDownload.follow` creates these. */
  constructor(attempt: Attempt) {
    this.#attempt = attempt
    this.size = attempt.size
    this.clients = attempt.reader.clients
    attempt.join()
  }

  /**
   * Waits until there are bytes at `position`. Returns 0 only at the end of the verified archive.
   * @throws the error of the download: everything that was read is invalid then; MirrorError `STORAGE_FAILED`
   */
  async read(buffer: Uint8Array, position: number, length: number): Promise<number> {
    const attempt = this.#attempt
    await this.whenReadable(position)
    attempt.throwIfFailed()
    if (position >= attempt.ready) return 0
    const count = await attempt.reader.read(buffer, position, Math.min(length, attempt.ready - position))
    attempt.throwIfFailed()
    return count
  }

  /**
   * Waits as `read` does, but needs no buffer for it.
   * @throws the same errors as `read`
   */
  async whenReadable(position: number): Promise<void> {
    const attempt = this.#attempt
    for (;;) {
      attempt.throwIfFailed()
      if (this.#closed) throw new MirrorError('STORAGE_FAILED', 'this archive is closed', { operation: 'read' })
      if (position < attempt.ready || attempt.isComplete) return
      await attempt.changes.next
    }
  }

  /** Also ends a read that is waiting. */
  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#closed) return
    this.#closed = true
    this.#attempt.changes.notify()
    await this.#attempt.leave()
  }
}

/** One attempt to download an archive, from its first byte. */
class Attempt {
  readonly size: number | undefined
  readonly changes: ChangeNotifier
  readonly reader: BlobReader
  /** How many bytes from the start may be served. */
  ready = 0
  isComplete = false
  readonly #info: ProviderArchiveDownloadAttempt
  #failure: { readonly error: unknown } | undefined
  /** The download itself, until it ends, and all readers. */
  #users = 1

  constructor(info: ProviderArchiveDownloadAttempt, changes: ChangeNotifier) {
    this.#info = info
    this.size = info.size
    this.changes = changes
    this.reader = info.incoming.follow()
  }

  grow(): number {
    const { incoming, size = Number.POSITIVE_INFINITY } = this.#info
    this.ready = Math.max(0, Math.min(incoming.size, size) - WITHHELD_BYTES)
    return this.ready
  }

  /** Releases the end of the archive, if these are the bytes that were verified. */
  complete(digest: string): void {
    const { incoming, size = incoming.size } = this.#info
    if (digest !== this.#info.digest) this.abandon('the origin replaced the release during the download')
    else if (size !== incoming.size) this.abandon('the archive does not have the announced length')
    else {
      this.ready = size
      this.isComplete = true
      void this.leave()
    }
  }

  /** Closes the file at once, however slow the clients of its readers are: a full disk needs the space. */
  abandon(cause: unknown): void {
    this.#failure = { error: typeof cause === 'string' ? this.#invalid(cause) : cause }
    void this.reader[Symbol.asyncDispose]()
  }

  throwIfFailed(): void {
    if (this.#failure !== undefined) throw this.#failure.error
  }

  join(): void {
    this.#users += 1
  }

  async leave(): Promise<void> {
    this.#users -= 1
    if (this.#users === 0) await this.reader[Symbol.asyncDispose]()
  }

  #invalid(reason: string): MirrorError {
    const upstreamUrl = redactUrl(this.#info.archiveUrl)
    const message = `${this.#info.name}: the bytes served so far are invalid, because ${reason} (${upstreamUrl}); try again`
    return new MirrorError('UPSTREAM_INVALID', message, { host: new URL(upstreamUrl).host, upstreamUrl, reason })
  }
}

/** Wakes all waiting callers at each change. */
class ChangeNotifier {
  #next = Promise.withResolvers<void>()

  get next(): Promise<void> {
    return this.#next.promise
  }

  notify(): void {
    const { resolve } = this.#next
    this.#next = Promise.withResolvers<void>()
    resolve()
  }
}
