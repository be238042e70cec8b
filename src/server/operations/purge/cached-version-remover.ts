import type { UnpublishRemoval } from '../../../admin-api/publish.ts'
import type { Hostname } from '../../../terraform/protocol/hostname.ts'
import { dispatchByItemKind, ITEM_KINDS, type ItemVersion } from '../../../terraform/protocol/item-address.ts'
import type { Sha256 } from '../../../terraform/protocol/package-hash.ts'
import type { CacheInventory } from '../../cache/inventory/inventory.ts'
import type { ItemRemover } from '../../cache/inventory/item-remover.ts'
import { createInternalRequestContext } from '../../mirror/request-context.ts'
import type { BlobHoldTracker } from '../../store/blob-holds.ts'
import type { BlobStore } from '../../store/blob-store.ts'
import type { OperationsByItemKind } from '../kinds/kind.ts'

export interface CachedVersionRemoverParts {
  readonly kinds: OperationsByItemKind
  readonly inventory: CacheInventory
  readonly removal: ItemRemover
  readonly holds: BlobHoldTracker
  readonly blobs: Pick<BlobStore, 'stat'>
  /** True if the quarantine had this blob. */
  readonly deleteQuarantined: (digest: Sha256) => Promise<boolean>
  readonly shutdown: AbortSignal
}

/**
 * Finds and deletes all copies of a version in the data directory, in any spelling, even if pinned. Methods throw
 * MirrorError `STORAGE_*`.
 */
export class CachedVersionRemover {
  readonly #parts: CachedVersionRemoverParts

  constructor(parts: CachedVersionRemoverParts) {
    this.#parts = parts
  }

  /** The names of the cached items of an origin. */
  listItemNames(origin: Hostname): string[] {
    const { inventory } = this.#parts
    return ITEM_KINDS.flatMap((kind) => inventory.page({ kind, origin, limit: Infinity }).items.map(({ name }) => name))
  }

  /** The digests of a version's archives, including evicted ones. */
  async findDigests(item: ItemVersion): Promise<Sha256[]> {
    return (await dispatchByItemKind(this.#parts.kinds, item).findRecorded(item.version)).flatMap(
      ({ digests }) => digests,
    )
  }

  /** Deletes a version's records, so that it is no longer served. Returns the names of the items that were cached. */
  async forget(item: ItemVersion): Promise<string[]> {
    const { kinds, removal } = this.#parts
    const forget = async (id: ItemVersion) => (await removal.removeVersion(id, 'invalid', { forget: true })).removed
    // Even without a record, because a running fetch may be about to write one.
    const names = await forget(item)
    for (const { id } of await dispatchByItemKind(kinds, item).findRecorded(item.version))
      names.push(...(await forget(id)))
    return names
  }

  /** Deletes archives whose records are gone. Waits until the inventory is complete. */
  async deleteArchives(digests: readonly Sha256[]): Promise<UnpublishRemoval> {
    const { inventory, holds, blobs, deleteQuarantined, shutdown } = this.#parts
    const result: UnpublishRemoval = { removed: [], remaining: [] }
    await inventory.whenComplete(shutdown)
    for (const digest of digests) {
      await holds.deleteIfUnused(digest, { despiteReaders: true })
      if (await deleteQuarantined(digest)) result.removed.push(`quarantine/${digest} in the cache`)
      if ((await blobs.stat(digest)) === undefined) continue
      const owners = inventory.ownersOf(digest).map(({ name }) => name)
      const reason =
        owners.length > 0
          ? `it is also the content of ${owners.join(', ')}; unpublish or purge that too`
          : 'it is in use; run this command again'
      result.remaining.push({ place: `the archive ${digest} in the cache`, reason })
    }
    return result
  }

  /** Replaces the cached version list, and with it the cached responses. */
  async refreshList(item: ItemVersion): Promise<void> {
    // It fails if this was the last version. Whatever the reason, the old list expires within seconds.
    await dispatchByItemKind(this.#parts.kinds, item)
      .fetchList(createInternalRequestContext())
      .catch(() => undefined)
  }
}
