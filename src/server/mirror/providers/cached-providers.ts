import { LRUCache } from 'lru-cache'
import { SerialByKey } from '../../../base/concurrency/serial-by-key.ts'
import type { Log } from '../../../base/log.ts'
import { formatPlatform } from '../../../terraform/protocol/platform.ts'
import { formatProviderAddress, type ProviderAddress } from '../../../terraform/protocol/provider-address.ts'
import { sortVersions, type Version } from '../../../terraform/protocol/versions/version.ts'
import type { Inventory } from '../../cache/inventory/inventory.ts'
import { formatPackageName, formatReleaseName, type PackageId, type ReleaseId } from '../../cache/item-name.ts'
import type { RecordStore } from '../../store/record-store.ts'
import { Epochs } from './epochs.ts'
import { type CachedVersion, inService, NOTHING_CACHED, ProviderRecords } from './provider-records.ts'
import {
  type ArchiveRecord,
  evidenceOf,
  type FreezeRecord,
  packageItem,
  type Release,
  type TrustRecord,
} from './release-record.ts'

/**
 * What is recorded of each version of each provider, with a bounded number of copies in memory. This process is the only
 * one that writes to its data directory, so a copy is never older than the disk.
 */
export class CachedProviders {
  /** Every change of a record ends the epoch of its provider. */
  readonly epochs = new Epochs()
  /** The records on disk, for code that reads many of them: reading here replaces no copy in memory. */
  readonly records: ProviderRecords
  readonly #inventory: Inventory
  /** Orders changes of one version, so that the copy in memory follows the disk. */
  readonly #changes = new SerialByKey()
  readonly #versions = new LRUCache<string, Promise<CachedVersion>>({ max: 500 })
  readonly #installable = new LRUCache<string, Promise<Set<Version>>>({ max: 5_000 })
  readonly #trust = new LRUCache<string, Promise<TrustRecord | undefined>>({ max: 5_000 })

  /** Reports changes of items to `inventory`. */
  constructor(records: RecordStore, inventory: Inventory, log: Log) {
    this.records = new ProviderRecords(records, log)
    this.#inventory = inventory
  }

  /** What is recorded of a version; every part of it may be missing. @throws MirrorError `STORAGE_FAILED` */
  find(id: ReleaseId): Promise<CachedVersion> {
    return load(this.#versions, formatReleaseName(id), () => this.records.readVersion(id))
  }

  /** As `find`, but keeps no copy in memory: for code that reads many versions. @throws MirrorError `STORAGE_FAILED` */
  read(id: ReleaseId): Promise<CachedVersion> {
    return this.#versions.peek(formatReleaseName(id)) ?? this.records.readVersion(id)
  }

  /** The versions with at least one cached archive, ascending. @throws MirrorError `STORAGE_FAILED` */
  async installableVersions(address: ProviderAddress): Promise<Version[]> {
    return sortVersions(await this.#installableSet(address))
  }

  /** Set once a release of this provider was signed. @throws MirrorError `STORAGE_FAILED` */
  findTrust(address: ProviderAddress): Promise<TrustRecord | undefined> {
    return load(this.#trust, formatProviderAddress(address), () => this.records.readTrust(address))
  }

  /** @throws MirrorError `STORAGE_FULL`, `STORAGE_FAILED` */
  async saveTrust(address: ProviderAddress, record: TrustRecord): Promise<void> {
    await this.records.saveTrust(address, record)
    this.#trust.set(formatProviderAddress(address), Promise.resolve(record))
  }

  /** From then on, unsigned releases of the provider may be accepted again. @throws MirrorError `STORAGE_FAILED` */
  async deleteTrust(address: ProviderAddress): Promise<void> {
    await this.records.deleteTrust(address)
    this.#trust.delete(formatProviderAddress(address))
  }

  /**
   * From then on, archives of an earlier generation with other bytes are not served any more.
   * @throws MirrorError `STORAGE_FULL`, `STORAGE_FAILED`
   */
  saveRelease(id: ReleaseId, release: Release): Promise<void> {
    return this.#change(id, async () => {
      this.#inventory.addEvidence(evidenceOf(release))
      await this.records.saveRelease(id, release)
      await this.#update(id, (cached) => ({ ...cached, release, archives: inService(cached.archives, release) }))
    })
  }

  /** @throws MirrorError `STORAGE_FULL`, `STORAGE_FAILED` */
  saveFreeze(id: ReleaseId, frozen: FreezeRecord): Promise<void> {
    return this.#change(id, async () => {
      await this.records.saveFreeze(id, frozen)
      await this.#update(id, (cached) => ({ ...cached, frozen }))
    })
  }

  /** @throws MirrorError `STORAGE_FULL`, `STORAGE_FAILED` */
  saveArchive(id: PackageId, archive: ArchiveRecord): Promise<void> {
    const name = formatPackageName(id)
    return this.#change(id, async () => {
      await this.#inventory.change(name, async () => {
        await this.records.saveArchive(id, archive)
        return packageItem(name, archive)
      })
      await this.#update(id, (cached) => ({
        ...cached,
        archives: new Map(cached.archives).set(formatPlatform(id.platform), archive),
      }))
      const installable = await this.#installableSet(id.address)
      installable.add(id.version)
      this.epochs.end(formatProviderAddress(id.address))
    })
  }

  /**
   * Deletes the record of one archive, if there is one. The version stays frozen: if the archive is fetched again, it must
   * be the same. The blob stays too: see `ItemRemoval`.
   * @throws MirrorError `STORAGE_FULL`, `STORAGE_FAILED`
   */
  deleteArchive(id: PackageId): Promise<void> {
    return this.#change(id, () => this.#deleteArchive(id))
  }

  /**
   * Deletes the records of all archives of a version, unreadable ones included. `forget` deletes its release record too,
   * and with it the promise that its files never change.
   * @throws MirrorError `STORAGE_FULL`, `STORAGE_FAILED`
   */
  deleteVersion(id: ReleaseId, { forget }: { forget: boolean }): Promise<void> {
    return this.#change(id, async () => {
      for (const platform of await this.records.platforms(id)) await this.#deleteArchive({ ...id, platform })
      if (!forget) return
      await this.records.deleteRelease(id)
      await this.#update(id, () => NOTHING_CACHED)
    })
  }

  async #deleteArchive(id: PackageId): Promise<void> {
    const { frozen } = await this.find(id)
    // If the freeze record was lost, this archive may be all that shows that the version is frozen.
    if (frozen !== undefined && (await this.records.readFreeze(id)) === undefined) {
      await this.records.saveFreeze(id, frozen)
    }
    await this.#inventory.change(formatPackageName(id), async () => {
      await this.records.deleteArchive(id)
      return undefined
    })
    const archives = new Map((await this.find(id)).archives)
    archives.delete(formatPlatform(id.platform))
    await this.#update(id, (cached) => ({ ...cached, archives }))
    if (archives.size === 0) (await this.#installableSet(id.address)).delete(id.version)
    this.epochs.end(formatProviderAddress(id.address))
  }

  #change(id: ReleaseId, change: () => Promise<void>): Promise<void> {
    const name = formatReleaseName(id)
    return this.#changes.run(name, async () => {
      try {
        await change()
      } catch (error) {
        // The change may have reached the disk all the same.
        this.#versions.delete(name)
        throw error
      }
    })
  }

  async #update(id: ReleaseId, change: (cached: CachedVersion) => CachedVersion): Promise<void> {
    // Without an await in between, so that of two concurrent changes the second one builds on the first.
    await keep(this.#versions, formatReleaseName(id), this.find(id).then(change))
    this.epochs.end(formatProviderAddress(id.address))
  }

  #installableSet(address: ProviderAddress): Promise<Set<Version>> {
    return load(this.#installable, formatProviderAddress(address), async () => {
      const found = new Set<Version>()
      for (const version of await this.records.versions(address)) {
        if ((await this.records.platforms({ address, version })).length > 0) found.add(version)
      }
      return found
    })
  }
}

/** Loads a value once, however many callers request it. A failure is not kept. */
function load<T>(cache: LRUCache<string, Promise<T>>, name: string, read: () => Promise<T>): Promise<T> {
  return cache.get(name) ?? keep(cache, name, read())
}

function keep<T>(cache: LRUCache<string, Promise<T>>, name: string, loading: Promise<T>): Promise<T> {
  cache.set(name, loading)
  loading.catch(() => {
    if (cache.peek(name) === loading) cache.delete(name)
  })
  return loading
}
