import type { BlobHoldTracker } from './blob-holds.ts'
import type { BlobReader, BlobStat, BlobStore, IncomingBlob, OpenBlobHandle } from './blob-store.ts'
import { IncomingBlobDecorator } from './incoming-blob-decorator.ts'
import { SlowClientTracker } from './slow-client-tracker.ts'

/**
 * A blob store that holds every blob in use: open blobs, local files, and new blobs until they and all their followers
 * are disposed of. `delete` leaves a blob that a record needs.
 */
export class EvictionSafeBlobStore implements BlobStore {
  readonly #inner: BlobStore
  readonly #holds: BlobHoldTracker

  constructor(inner: BlobStore, holds: BlobHoldTracker) {
    this.#inner = inner
    this.#holds = holds
  }

  async create(): Promise<IncomingBlob> {
    return new HeldIncomingBlob(await this.#inner.create(), this.#holds)
  }

  put(bytes: Uint8Array): Promise<BlobStat> {
    return this.#inner.put(bytes)
  }

  stat(digest: string): Promise<BlobStat | undefined> {
    return this.#inner.stat(digest)
  }

  async open(digest: string): Promise<OpenBlobHandle | undefined> {
    await using stack = new AsyncDisposableStack()
    const clients = new SlowClientTracker()
    stack.use(await this.#holds.hold(digest, 'reading', clients))
    const blob = stack.use(await this.#inner.open(digest))
    if (blob === undefined) return undefined
    const { size, fileId } = blob
    return Object.assign(stack.move(), { digest, size, fileId, clients, read: blob.read.bind(blob) })
  }

  async read(digest: string): Promise<Buffer | undefined> {
    await using _hold = await this.#holds.hold(digest, 'reading')
    return await this.#inner.read(digest)
  }

  async localFile(digest: string): Promise<(AsyncDisposable & { readonly path: string }) | undefined> {
    await using stack = new AsyncDisposableStack()
    stack.use(await this.#holds.hold(digest, 'reading'))
    const file = stack.use(await this.#inner.localFile(digest))
    return file && Object.assign(stack.move(), { path: file.path })
  }

  quarantine(digest: string): Promise<void> {
    return this.#inner.quarantine(digest)
  }

  async delete(digest: string): Promise<void> {
    await this.#holds.deleteIfUnused(digest, { despiteReaders: true })
  }

  list(prefix?: string): AsyncIterable<BlobStat> {
    return this.#inner.list(prefix)
  }
}

class HeldIncomingBlob extends IncomingBlobDecorator {
  readonly #holds: BlobHoldTracker
  readonly #clients = new SlowClientTracker()
  #hold: AsyncDisposable | undefined
  /** This object, until it is disposed of, and all followers. */
  #users = 1
  #disposed = false

  constructor(inner: IncomingBlob, holds: BlobHoldTracker) {
    super(inner)
    this.#holds = holds
  }

  /** A reader keeps the hold, because the disk frees the file only when no one reads it. */
  override follow(): BlobReader {
    const reader = super.follow()
    this.#users += 1
    let open = true
    return {
      clients: this.#clients,
      read: (buffer, position, length) => reader.read(buffer, position, length),
      [Symbol.asyncDispose]: async () => {
        await reader[Symbol.asyncDispose]()
        if (!open) return
        open = false
        await this.#releaseUser()
      },
    }
  }

  override async commit(): Promise<BlobStat> {
    this.#hold ??= await this.#holds.hold(this.digest(), 'reading', this.#clients)
    return await super.commit()
  }

  override async [Symbol.asyncDispose](): Promise<void> {
    await super[Symbol.asyncDispose]()
    if (this.#disposed) return
    this.#disposed = true
    await this.#releaseUser()
  }

  async #releaseUser(): Promise<void> {
    this.#users -= 1
    if (this.#users === 0) await this.#hold?.[Symbol.asyncDispose]()
  }
}
