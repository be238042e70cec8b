import type { Sha256 } from '../../../terraform/protocol/package-hash.ts'
import type { BlobStore } from '../../store/blob-store.ts'
import { parseItemName } from '../item-name.ts'
import { blobsOf, type CachedItem } from './cached-item.ts'
import type { Inventory } from './inventory.ts'
import type { ItemRecords } from './item-records.ts'

export interface ItemRemovalParts {
  /** One for each kind of item. */
  readonly itemRecords: readonly ItemRecords[]
  readonly inventory: Inventory
  readonly blobs: BlobStore
  /** Called after a blob was deleted, to delete what was computed from its content. */
  readonly forget?: (digest: Sha256) => Promise<void>
}

/** Removes cached items. The record goes first, so that a crash leaves at worst a blob without a record. */
export class ItemRemoval {
  readonly #parts: ItemRemovalParts

  constructor(parts: ItemRemovalParts) {
    this.#parts = parts
  }

  /**
   * Removes an item. Its blobs are deleted too, unless another item or a release needs them, or a record that is about to be
   * written. Returns the bytes of the deleted blobs. Reads that are already running continue. While the inventory is not
   * complete, no blob is deleted.
   * @throws MirrorError `STORAGE_FULL`, `STORAGE_FAILED`
   */
  async remove(item: CachedItem): Promise<number> {
    await this.#deleteRecord(item.name)
    let freed = 0
    for (const digest of blobsOf(item)) freed += await this.removeBlob(digest)
    return freed
  }

  /**
   * Deletes a blob whose record is gone, by the same rules as `remove`. Returns its bytes, or 0 if it stays.
   * @throws MirrorError `STORAGE_FAILED`
   */
  async removeBlob(digest: Sha256): Promise<number> {
    const { inventory, blobs, forget } = this.#parts
    const removed = await inventory.pending.unlessPending(digest, async () => {
      if (!inventory.isComplete || inventory.needs(digest)) return 0
      const stat = await blobs.stat(digest)
      await blobs.delete(digest)
      await forget?.(digest)
      return stat?.size ?? 0
    })
    return removed ?? 0
  }

  async #deleteRecord(name: string): Promise<void> {
    const id = parseItemName(name)
    const records = this.#parts.itemRecords.find(({ kind }) => kind === id?.kind)
    if (id !== undefined) await records?.deleteItem(id)
  }
}
