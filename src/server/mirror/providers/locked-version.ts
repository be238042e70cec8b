import { parsePlatform } from '../../../terraform/protocol/platform.ts'
import type { CachedItem } from '../../cache/inventory/cached-item.ts'
import type { Inventory } from '../../cache/inventory/inventory.ts'
import type { LockedItems } from '../../cache/inventory/item-records.ts'
import { formatPackageName, formatReleaseName, type ReleaseId } from '../../cache/item-name.ts'
import type { RecordStore } from '../../store/record-store.ts'
import {
  archiveKey,
  type CachedVersion,
  freezeKey,
  inService,
  NOTHING_CACHED,
  type ProviderRecords,
  releaseKey,
} from './provider-records.ts'
import { type ArchiveRecord, evidenceOf, type FreezeRecord, packageItem, type Release } from './release-record.ts'

interface LockedVersionParts {
  readonly lock: DisposableStack
  readonly store: RecordStore
  readonly records: ProviderRecords
  readonly inventory: Inventory
  /** Called after each write. The argument is undefined after a failed write, which may still have reached the disk. */
  readonly onWrite: (cached: CachedVersion | undefined) => Promise<void>
}

/**
 * The only way to write the records of a provider version. `ProviderStore.lock` provides it. Do not keep it during a
 * download. Methods throw MirrorError `STORAGE_FULL` and `STORAGE_FAILED`.
 */
export class LockedVersion implements LockedItems {
  readonly id: ReleaseId
  readonly #parts: LockedVersionParts
  #cached: CachedVersion

  constructor(id: ReleaseId, cached: CachedVersion, parts: LockedVersionParts) {
    this.id = id
    this.#cached = cached
    this.#parts = parts
  }

  get cached(): CachedVersion {
    return this.#cached
  }

  get items(): CachedItem[] {
    const name = formatReleaseName(this.id)
    return Array.from(this.#cached.archives, ([platform, archive]) => packageItem(`${name} ${platform}`, archive))
  }

  /**
   * The caller must hold the verification files. Archives of an earlier generation with different bytes are no longer
   * served afterward.
   */
  saveRelease(release: Release): Promise<void> {
    const archives = inService(this.#cached.archives, release)
    return this.#write({ ...this.#cached, release, archives }, ({ store, inventory }) =>
      // After the write, because reconciling the inventory drops verification files that have no record.
      store.put(releaseKey(this.id), release).finally(() => inventory.addVerificationFiles(evidenceOf(release))),
    )
  }

  /** From then on, no known file of the version may change. */
  freeze(generation: number, pinnedAt: string): Promise<void> {
    const frozen: FreezeRecord = { format: 1, generation, pinnedAt }
    return this.#write({ ...this.#cached, frozen }, ({ store }) => store.put(freezeKey(this.id), frozen))
  }

  /** The caller must hold the archive's blob. */
  saveArchive(archive: ArchiveRecord): Promise<void> {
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
      await this.deleteItem(formatPackageName({ ...this.id, platform }))
    }
    if (!forget) return false
    await this.#write(NOTHING_CACHED, async ({ store }) => {
      await store.delete(releaseKey(this.id))
      await store.delete(freezeKey(this.id))
    })
    return release !== undefined || frozen !== undefined
  }

  [Symbol.dispose](): void {
    this.#parts.lock.dispose()
  }

  #setArchive(platform: string, archive: ArchiveRecord | undefined): Promise<void> {
    const id = { ...this.id, platform: parsePlatform(platform) }
    const archives = new Map(this.#cached.archives)
    if (archive === undefined) archives.delete(platform)
    else archives.set(platform, archive)
    return this.#write({ ...this.#cached, archives }, ({ store, inventory }) =>
      inventory.change(formatPackageName(id), async () => {
        await (archive === undefined ? store.delete(archiveKey(id)) : store.put(archiveKey(id), archive))
        return archive && packageItem(formatPackageName(id), archive)
      }),
    )
  }

  async #write(next: CachedVersion, write: (parts: LockedVersionParts) => Promise<void>): Promise<void> {
    if (this.#parts.lock.disposed) throw new Error(`${formatReleaseName(this.id)} is no longer locked`)
    try {
      await write(this.#parts)
      this.#cached = next
    } finally {
      await this.#parts.onWrite(this.#cached === next ? next : undefined)
    }
  }
}
