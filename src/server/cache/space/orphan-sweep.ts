import type { Log } from '../../../base/log.ts'
import type { BlobHoldTracker } from '../../store/blob-holds.ts'
import type { BlobStore } from '../../store/blob-store.ts'
import type { CacheInventory } from '../inventory/inventory.ts'
import type { CacheEvictionObserver } from '../observer.ts'

export interface OrphanBlobSweeperParts {
  readonly inventory: Pick<CacheInventory, 'whenReconciled'>
  readonly blobs: Pick<BlobStore, 'list'>
  readonly holds: BlobHoldTracker
  readonly observer: Pick<CacheEvictionObserver, 'evicted'>
  readonly log: Log
}

/** Deletes blobs that no record names: those that a crash has left, and the checksums of replaced releases. */
export class OrphanBlobSweeper {
  readonly #parts: OrphanBlobSweeperParts

  constructor(parts: OrphanBlobSweeperParts) {
    this.#parts = parts
  }

  /**
   * Checks every blob, after the inventory has read all records. Returns the freed bytes.
   * @throws MirrorError `STORAGE_FAILED`; the reason of the signal
   */
  async run(signal: AbortSignal): Promise<number> {
    const { inventory, blobs, holds, observer, log } = this.#parts
    await inventory.whenReconciled(signal)
    let files = 0
    let bytes = 0
    for await (const { digest, diskBytes } of blobs.list()) {
      signal.throwIfAborted()
      if ((await holds.deleteIfUnused(digest)) === 0) continue
      files += 1
      bytes += diskBytes
      observer.evicted({ reason: 'orphan', bytes: diskBytes })
    }
    if (files > 0) log.info({ files, bytes }, 'deleted files without a record')
    return bytes
  }
}
