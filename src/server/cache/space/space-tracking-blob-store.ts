import type { BlobStat, BlobStore, IncomingBlob, OpenBlobHandle } from '../../store/blob-store.ts'
import { sha256Hex } from '../../store/digest.ts'
import { IncomingBlobDecorator } from '../../store/incoming-blob-decorator.ts'
import type { DiskSpaceLedger } from './space-ledger.ts'
import type { DiskSpaceReservation } from './space-reservation.ts'
import { StoredBytesCounter } from './stored-bytes.ts'

/**
 * A blob store that tracks its total size, and reserves space in a `DiskSpaceLedger` for each new blob. Only `put`
 * needs no reservation: it stores small verification files, without which nothing could be recorded.
 */
export class SpaceTrackingBlobStore implements BlobStore {
  readonly stored: StoredBytesCounter
  readonly #inner: BlobStore
  readonly #ledger: DiskSpaceLedger

  /** `onChange` is called after every change of the sum. */
  constructor(inner: BlobStore, ledger: DiskSpaceLedger, onChange: () => void = () => undefined) {
    this.#inner = inner
    this.#ledger = ledger
    this.stored = new StoredBytesCounter(inner, () => {
      const { diskBytes, sum, isMeasured } = this.stored
      ledger.setUsed(diskBytes ?? sum.diskBytes, { isWhole: diskBytes !== undefined, isExact: isMeasured })
      onChange()
    })
  }

  /**
   * Waits for an initial reservation, which `append` extends.
   * @throws MirrorError `STORAGE_FULL`, `STORAGE_FAILED`, `SHUTTING_DOWN`
   */
  async create(): Promise<IncomingBlob> {
    return await this.#create(await this.#ledger.reserve())
  }

  /**
   * Starts a blob of this size, if `DiskSpaceLedger.reserveSpare` has room for it.
   * @throws the same errors as `create`
   */
  async createSpare(size: number): Promise<IncomingBlob | undefined> {
    const reservation = await this.#ledger.reserveSpare(size)
    return reservation && (await this.#create(reservation))
  }

  async #create(reservation: DiskSpaceReservation): Promise<IncomingBlob> {
    using stack = new DisposableStack()
    stack.use(reservation)
    const incoming = await this.#inner.create()
    stack.move()
    return new SpaceTrackingIncomingBlob(incoming, { reservation, stored: this.stored })
  }

  put(bytes: Uint8Array): Promise<BlobStat> {
    return this.stored.change(sha256Hex(bytes), () => this.#inner.put(bytes))
  }

  stat(digest: string): Promise<BlobStat | undefined> {
    return this.#inner.stat(digest)
  }

  open(digest: string): Promise<OpenBlobHandle | undefined> {
    return this.#inner.open(digest)
  }

  read(digest: string): Promise<Buffer | undefined> {
    return this.#inner.read(digest)
  }

  localFile(digest: string): Promise<(AsyncDisposable & { readonly path: string }) | undefined> {
    return this.#inner.localFile(digest)
  }

  quarantine(digest: string): Promise<void> {
    return this.stored.change(digest, () => this.#inner.quarantine(digest))
  }

  delete(digest: string): Promise<void> {
    return this.stored.change(digest, () => this.#inner.delete(digest))
  }

  list(prefix?: string): AsyncIterable<BlobStat> {
    return this.#inner.list(prefix)
  }
}

class SpaceTrackingIncomingBlob extends IncomingBlobDecorator {
  readonly #reservation: DiskSpaceReservation
  readonly #stored: StoredBytesCounter

  constructor(inner: IncomingBlob, parts: { reservation: DiskSpaceReservation; stored: StoredBytesCounter }) {
    super(inner)
    this.#reservation = parts.reservation
    this.#stored = parts.stored
  }

  override async expect(bytes: number): Promise<void> {
    await this.#reservation.expect(bytes)
    await super.expect(bytes)
  }

  override async append(bytes: Uint8Array): Promise<void> {
    const size = this.size + bytes.length
    if (size > this.#reservation.bytes) await this.#reservation.growTo(size)
    await super.append(bytes)
    this.#reservation.wrote(this.size)
  }

  override async restart(): Promise<void> {
    await super.restart()
    this.#reservation.wrote(0)
  }

  /**
   * Converts reserved bytes to stored bytes within one event loop tick. After a failure, the reservation is released on
   * disposal.
   */
  override async commit(): Promise<BlobStat> {
    let done = false
    const commit = async (): Promise<BlobStat> => {
      const stat = await super.commit()
      done = true
      return stat
    }
    return await this.#stored.change(this.digest(), commit, () => {
      if (done) this.#reservation[Symbol.dispose]()
    })
  }

  override async [Symbol.asyncDispose](): Promise<void> {
    using _reservation = this.#reservation
    await super[Symbol.asyncDispose]()
  }
}
