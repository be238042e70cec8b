import { LRUCache } from 'lru-cache'
import { settledWithin } from '../../../base/concurrency/deadline.ts'
import type { Log } from '../../../base/log.ts'
import { maxEntries } from '../../../base/max-entries.ts'
import type { PackageHash, Sha256 } from '../../../terraform/protocol/package-hash.ts'
import type { H1HashResult } from '../../../terraform/verify/package-h1.ts'
import type { BlobStore } from '../../store/blob-store.ts'
import type { RecordStore } from '../../store/record-store.ts'
import { PackageHashRecord } from './release-record.ts'

/** Hashing waits this long at most for an archive's transfers. A slower transfer is not limited by the CPU. */
const MAX_DELAY_MS = 10_000
/** Stored reasons that the machine may have caused, and not the archive. Each process tries those archives once. */
const RETRIED_REASON = /^no h1: (?:E[A-Z]+:|took longer |the worker )/

/** Computes a zip's `h1:` hashes. `terraform/verify/h1-worker.ts` does so in a worker thread, one zip at a time. */
export interface ZipHasher extends AsyncDisposable {
  hash(path: string): Promise<H1HashResult>
}

/** The `h1:` hashes of cached archives. Each is computed once in the background, and again if its record is lost. */
export class PackageHashCache {
  readonly #records: RecordStore
  readonly #blobs: BlobStore
  readonly #hasher: ZipHasher
  readonly #log: Log
  readonly #known = new LRUCache<string, Promise<PackageHashRecord | undefined>>(maxEntries(20_000))
  readonly #running = new Map<string, Promise<void>>()
  readonly #isOnDemand: boolean
  readonly #hasParent: boolean
  readonly #isInUse: (digest: Sha256) => boolean
  /** Computations that no one waits for, each with the function that ends its delay. */
  readonly #delayed = new Map<Sha256, () => void>()
  #closed = false

  constructor(parts: {
    records: RecordStore
    blobs: BlobStore
    hasher: ZipHasher
    /** Makes `ensure` skip an archive unless there is a declared `h1:` to check. */
    isOnDemand: boolean
    hasParent: boolean
    isInUse: (digest: Sha256) => boolean
    log: Log
  }) {
    this.#isOnDemand = parts.isOnDemand
    this.#hasParent = parts.hasParent
    this.#isInUse = parts.isInUse
    this.#records = parts.records
    this.#blobs = parts.blobs
    this.#hasher = parts.hasher
    this.#log = parts.log
  }

  /** The hashes of an archive; undefined if they are not computed yet. */
  async find(digest: Sha256): Promise<readonly PackageHash[] | undefined> {
    return (await this.#find(digest))?.h1
  }

  /**
   * Returns immediately, and computes missing hashes after the archive's current transfers. `declared` are the origin's
   * unsigned hashes. A mismatch with them is logged.
   */
  ensure(digest: Sha256, declared: readonly PackageHash[], name: string): void {
    const claimed = declared.filter((hash) => hash.startsWith('h1:'))
    if (!this.#isOnDemand || claimed.length > 0) this.#start(digest, claimed, name)
  }

  /**
   * Like `ensure`, but a sidecar leaves the check to the next metadata request. Its parent checks the declared hashes
   * too, its client already has them, and most sidecars never see another client.
   */
  ensureAfterDownload(digest: Sha256, declared: readonly PackageHash[], name: string): void {
    const isDeferred = this.#isOnDemand && this.#hasParent
    if (!isDeferred) this.ensure(digest, declared, name)
  }

  #start(digest: Sha256, claimed: readonly PackageHash[], name: string): void {
    if (this.#closed || this.#running.has(digest)) return
    const work = this.#compute(digest, claimed, name)
      .catch((error: unknown) =>
        this.#log.warn({ archive: name, err: error }, 'could not compute the h1 of an archive'),
      )
      .finally(() => this.#running.delete(digest))
    this.#running.set(digest, work)
  }

  /**
   * Deletes the hashes of an archive, if there are any.
   * @throws MirrorError `STORAGE_FAILED`
   */
  async forget(digest: Sha256): Promise<void> {
    this.#known.delete(digest)
    await this.#records.delete(['hashes', digest])
  }

  /**
   * Like `find`, but waits until the hashes are computed; empty if that is impossible.
   * @throws MirrorError `STORAGE_FAILED`
   */
  async get(digest: Sha256, name: string): Promise<readonly PackageHash[]> {
    const known = await this.find(digest)
    if (known !== undefined) return known
    this.#start(digest, [], name)
    this.#delayed.get(digest)?.()
    await this.#running.get(digest)
    return (await this.find(digest)) ?? []
  }

  /** Starts the computations whose archives are no longer in use. */
  resume(): void {
    for (const [digest, start] of this.#delayed) if (!this.#isInUse(digest)) start()
  }

  /** Stops computing and closes the hasher. Missing hashes are computed when they are next needed. */
  async close(): Promise<void> {
    this.#closed = true
    for (const start of this.#delayed.values()) start()
    await this.#hasher[Symbol.asyncDispose]()
    await Promise.allSettled(this.#running.values())
  }

  /** Leaves the CPU to the clients that are downloading the archive. */
  async #delay(digest: Sha256): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>()
    this.#delayed.set(digest, resolve)
    await settledWithin(promise, MAX_DELAY_MS)
    this.#delayed.delete(digest)
  }

  async #compute(digest: Sha256, claimed: readonly PackageHash[], name: string): Promise<void> {
    if (this.#isInUse(digest)) await this.#delay(digest)
    if (this.#closed || (await this.#find(digest)) !== undefined) return
    await using file = await this.#blobs.localFile(digest)
    if (file === undefined) return
    const { hashes, reason, isUnreadable } = await this.#hasher.hash(file.path)
    if (this.#closed) return
    if (isUnreadable) throw new Error(reason)
    const record: PackageHashRecord = { format: 1, h1: [...hashes], ...(reason === undefined ? {} : { reason }) }
    this.#known.set(digest, Promise.resolve(record))
    await this.#records.put(['hashes', digest], record)
    if (reason !== undefined) this.#log.warn({ archive: name, reason }, 'an archive has no h1')
    const contradicted = hashes.length > 0 && claimed.some((hash) => !hashes.includes(hash))
    if (contradicted) {
      this.#log.error({ archive: name, claimed, computed: hashes }, 'ignored an incorrect h1 hash from an origin')
    }
  }

  #find(digest: Sha256): Promise<PackageHashRecord | undefined> {
    const known = this.#known.get(digest)
    if (known !== undefined) return known
    const reading = this.#records.get(['hashes', digest]).then((stored) => {
      const record = PackageHashRecord.safeParse(stored).data
      return RETRIED_REASON.test(record?.reason ?? '') ? undefined : record
    })
    this.#known.set(digest, reading)
    reading.then(
      (record) => record === undefined && this.#known.delete(digest),
      () => this.#known.delete(digest),
    )
    return reading
  }
}
