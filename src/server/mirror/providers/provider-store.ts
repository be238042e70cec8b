import { LRUCache } from 'lru-cache'
import { KeyedMutex } from '../../../base/concurrency/keyed-mutex.ts'
import type { Log } from '../../../base/log.ts'
import { maxEntries } from '../../../base/max-entries.ts'
import { formatProviderAddress, type ProviderAddress } from '../../../terraform/protocol/provider-address.ts'
import { sortVersions, type Version } from '../../../terraform/protocol/versions/version.ts'
import type { CacheInventory } from '../../cache/inventory/inventory.ts'
import { formatReleaseId, type ProviderReleaseId } from '../../cache/item-name.ts'
import type { RecordStore } from '../../store/record-store.ts'
import { ItemCacheValidityEpochTracker } from '../epochs.ts'
import {
  EMPTY_VERSION_RECORDS,
  getSignedOnlyTrustRecordKey,
  ProviderRecordReader,
  type ProviderVersionRecords,
} from './provider-records.ts'
import type { SignedOnlyTrustRecord } from './release-record.ts'
import { ProviderVersionWriteLock } from './version-write-lock.ts'

export const MAX_PROVIDER_RECORDS_IN_MEMORY = 500

/**
 * Stores the records of provider versions, with a bounded cache in memory. No other process writes to the data
 * directory, so the cache is never older than the disk.
 */
export class ProviderStore {
  /** By address. Every change of a record, of a version list or of a check with the origin ends the epoch. */
  readonly epochs = new ItemCacheValidityEpochTracker()
  /** The records on disk, for bulk reads that should not displace the cache in memory. */
  readonly records: ProviderRecordReader
  /** Called when all records of a version were deleted, while it is still locked. */
  onForgotten: (id: ProviderReleaseId) => void = () => undefined
  readonly #store: RecordStore
  readonly #inventory: CacheInventory
  readonly #locks = new KeyedMutex()
  readonly #versions = new LRUCache<string, Promise<ProviderVersionRecords>>(maxEntries(MAX_PROVIDER_RECORDS_IN_MEMORY))
  readonly #installable = new LRUCache<string, Promise<Set<Version>>>(maxEntries(5_000))
  readonly #trust = new LRUCache<string, Promise<SignedOnlyTrustRecord | undefined>>(maxEntries(5_000))

  /** Reports changes of items to `inventory`. */
  constructor(records: RecordStore, inventory: CacheInventory, log: Log, { hasParent = false } = {}) {
    this.records = new ProviderRecordReader(records, log, { hasParent })
    this.#store = records
    this.#inventory = inventory
  }

  /**
   * What is recorded of a version; every part of it may be missing.
   * @throws MirrorError `STORAGE_FAILED`
   */
  find(id: ProviderReleaseId): Promise<ProviderVersionRecords> {
    return loadOnce(this.#versions, formatReleaseId(id), () => this.records.readVersion(id))
  }

  /**
   * Like `find`, but keeps no copy in memory: for code that reads many versions.
   * @throws MirrorError `STORAGE_FAILED`
   */
  read(id: ProviderReleaseId): Promise<ProviderVersionRecords> {
    return this.#versions.peek(formatReleaseId(id)) ?? this.records.readVersion(id)
  }

  /**
   * The versions with at least one cached archive, ascending.
   * @throws MirrorError `STORAGE_FAILED`
   */
  async installableVersions(address: ProviderAddress): Promise<Version[]> {
    return sortVersions(await this.#installableSet(address))
  }

  /**
   * Set once the publisher has signed a release of this provider.
   * @throws MirrorError `STORAGE_FAILED`
   */
  findTrust(address: ProviderAddress): Promise<SignedOnlyTrustRecord | undefined> {
    return loadOnce(this.#trust, formatProviderAddress(address), () => this.records.readTrust(address))
  }

  /** @throws MirrorError `STORAGE_FULL`, `STORAGE_FAILED` */
  async saveTrust(address: ProviderAddress, record: SignedOnlyTrustRecord): Promise<void> {
    await this.#store.put(getSignedOnlyTrustRecordKey(address), record)
    this.#trust.set(formatProviderAddress(address), Promise.resolve(record))
  }

  /**
   * From then on, unsigned releases of the provider may be accepted again.
   * @throws MirrorError `STORAGE_FAILED`
   */
  async deleteTrust(address: ProviderAddress): Promise<void> {
    await this.#store.delete(getSignedOnlyTrustRecordKey(address))
    this.#trust.delete(formatProviderAddress(address))
  }

  /** Waits for exclusive write access to a version. The caller disposes of the result. */
  async lock(id: ProviderReleaseId): Promise<ProviderVersionWriteLock> {
    using lock = new DisposableStack()
    lock.use(await this.#locks.lock(formatReleaseId(id)))
    return new ProviderVersionWriteLock(id, await this.find(id), {
      lock: lock.move(),
      store: this.#store,
      records: this.records,
      inventory: this.#inventory,
      onWrite: (cached) => this.#updateCaches(id, cached),
    })
  }

  async #updateCaches(id: ProviderReleaseId, cached: ProviderVersionRecords | undefined): Promise<void> {
    const provider = formatProviderAddress(id.address)
    const installable = await this.#installable.peek(provider)?.catch(() => undefined)
    this.#versions.set(formatReleaseId(id), cached && Promise.resolve(cached))
    if (cached === undefined) this.#installable.delete(provider)
    else if (cached.archives.size > 0) installable?.add(id.version)
    else installable?.delete(id.version)
    if (cached === EMPTY_VERSION_RECORDS) this.onForgotten(id)
    this.epochs.end(provider)
  }

  #installableSet(address: ProviderAddress): Promise<Set<Version>> {
    return loadOnce(this.#installable, formatProviderAddress(address), async () => {
      const found = new Set<Version>()
      for (const version of await this.records.versions(address)) {
        if ((await this.records.platforms({ address, version })).length > 0) found.add(version)
      }
      return found
    })
  }
}

/** Loads a value once, however many callers request it. A failure is not cached. */
function loadOnce<T>(cache: LRUCache<string, Promise<T>>, name: string, read: () => Promise<T>): Promise<T> {
  const known = cache.get(name)
  if (known !== undefined) return known
  const loading = read()
  cache.set(name, loading)
  loading.catch(() => {
    if (cache.peek(name) === loading) cache.delete(name)
  })
  return loading
}
