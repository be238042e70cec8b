import { parsePlatform } from '../../../terraform/protocol/platform.ts'
import type { CachedItem } from '../../cache/inventory/cached-item.ts'
import type { CacheInventory } from '../../cache/inventory/inventory.ts'
import type { VersionWriteLock } from '../../cache/inventory/item-records.ts'
import { formatPackageId, formatReleaseId, type ProviderReleaseId } from '../../cache/item-name.ts'
import type { RecordStore } from '../../store/record-store.ts'
import {
  EMPTY_VERSION_RECORDS,
  getArchiveRecordKey,
  getProviderFreezeRecordKey,
  getReleaseRecordKey,
  omitSupersededProviderArchives,
  type ProviderRecordReader,
  type ProviderVersionRecords,
} from './provider-records.ts'
import {
  getVerificationFileDigests,
  type ProviderArchiveRecord,
  type ProviderReleaseRecord,
  type ProviderVersionFrozenMarker,
  toCachedPackageItem,
} from './release-record.ts'

interface ProviderVersionWriteLockParts {
  readonly lock: DisposableStack
  readonly store: RecordStore
  readonly records: ProviderRecordReader
  readonly inventory: CacheInventory
  /** Called after each write. The argument is undefined after a failed write, which may still have reached the disk. */
  readonly onWrite: (cached: ProviderVersionRecords | undefined) => Promise<void>
}

/**
 * The only way to write the records of a provider version. `ProviderStore.lock` provides it. Do not keep it during a
 * download. Methods throw MirrorError `STORAGE_FULL` and `STORAGE_FAILED`.
 */
export class ProviderVersionWriteLock implements VersionWriteLock {
  readonly id: ProviderReleaseId
  readonly #parts: ProviderVersionWriteLockParts
  #cached: ProviderVersionRecords

  constructor(id: ProviderReleaseId, cached: ProviderVersionRecords, parts: ProviderVersionWriteLockParts) {
    this.id = id
    this.#cached = cached
    this.#parts = parts
  }

  get cached(): ProviderVersionRecords {
    return this.#cached
  }

  get items(): CachedItem[] {
    const name = formatReleaseId(this.id)
    return Array.from(this.#cached.archives, ([platform, archive]) =>
      toCachedPackageItem(`${name} ${platform}`, archive),
    )
  }

  /**
   * The caller must hold the verification files. Archives of an earlier generation with different bytes are no longer
   * served afterward.
   */
  saveRelease(release: ProviderReleaseRecord): Promise<void> {
    const archives = omitSupersededProviderArchives(this.#cached.archives, release)
    return this.#write({ ...this.#cached, release, archives }, ({ store, inventory }) =>
      // After the write, because reconciling the inventory drops verification files that have no record.
      store
        .put(getReleaseRecordKey(this.id), release)
        .finally(() => inventory.addVerificationFiles(getVerificationFileDigests(release))),
    )
  }

  /** From then on, no known file of the version may change. */
  freeze(generation: number, pinnedAt: string): Promise<void> {
    const frozen: ProviderVersionFrozenMarker = { format: 1, generation, pinnedAt }
    return this.#write({ ...this.#cached, frozen }, ({ store }) =>
      store.put(getProviderFreezeRecordKey(this.id), frozen),
    )
  }

  /** The caller must hold the archive's blob. */
  saveArchive(archive: ProviderArchiveRecord): Promise<void> {
    return this.#setArchive(archive.platform, archive)
  }

  async deleteItem(name: string): Promise<void> {
    const { frozen } = this.#cached
    // If the freeze record was lost, this archive may be all that shows that the version is frozen.
    if (frozen && !(await this.#parts.records.readFreeze(this.id)))
      await this.freeze(frozen.generation, frozen.pinnedAt)
    await this.#setArchive(name.slice(name.lastIndexOf(' ') + 1), undefined)
  }

  async clear({ forget }: { forget: boolean }): Promise<boolean> {
    const { release, frozen } = this.#cached
    for (const platform of await this.#parts.records.platforms(this.id)) {
      await this.deleteItem(formatPackageId({ ...this.id, platform }))
    }
    if (!forget) return false
    await this.#write(EMPTY_VERSION_RECORDS, async ({ store }) => {
      await store.delete(getReleaseRecordKey(this.id))
      await store.delete(getProviderFreezeRecordKey(this.id))
    })
    return release !== undefined || frozen !== undefined
  }

  [Symbol.dispose](): void {
    this.#parts.lock.dispose()
  }

  #setArchive(platform: string, archive: ProviderArchiveRecord | undefined): Promise<void> {
    const id = { ...this.id, platform: parsePlatform(platform) }
    const archives = new Map(this.#cached.archives)
    if (archive === undefined) archives.delete(platform)
    else archives.set(platform, archive)
    return this.#write({ ...this.#cached, archives }, ({ store, inventory }) =>
      inventory.change(formatPackageId(id), async () => {
        await (archive === undefined
          ? store.delete(getArchiveRecordKey(id))
          : store.put(getArchiveRecordKey(id), archive))
        return archive && toCachedPackageItem(formatPackageId(id), archive)
      }),
    )
  }

  async #write(
    next: ProviderVersionRecords,
    write: (parts: ProviderVersionWriteLockParts) => Promise<void>,
  ): Promise<void> {
    if (this.#parts.lock.disposed) throw new Error(`${formatReleaseId(this.id)} is no longer locked`)
    try {
      await write(this.#parts)
      this.#cached = next
    } finally {
      await this.#parts.onWrite(this.#cached === next ? next : undefined)
    }
  }
}
