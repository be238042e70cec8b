import type { Log } from '../../../base/log.ts'
import { assertSha256, type Sha256 } from '../../../terraform/protocol/package-hash.ts'
import type { BlobLeases } from '../../store/blob-leases.ts'
import type { BlobStore } from '../../store/blob-store.ts'
import type { Inventory } from '../inventory/inventory.ts'
import type { SpaceObserver } from '../observer.ts'

export interface OrphanSweepParts {
  readonly inventory: Pick<Inventory, 'needs' | 'pending' | 'whenReconciled'>
  readonly blobs: BlobStore
  readonly leases: BlobLeases
  readonly observer: Pick<SpaceObserver, 'evicted'>
  readonly log: Log
}

/**
 * Deletes blobs that no record names. They come from crashes between the write of a blob and of its record, and from
 * replaced states of modules and releases. Blobs whose record is about to be written are pending, and stay.
 */
export class OrphanSweep {
  readonly #parts: OrphanSweepParts

  constructor(parts: OrphanSweepParts) {
    this.#parts = parts
  }

  /**
   * Checks every blob, after the inventory has read all records. Returns the freed bytes.
   * @throws MirrorError `STORAGE_FAILED`; the reason of the signal
   */
  async run(signal: AbortSignal): Promise<number> {
    const { inventory, blobs, observer, log } = this.#parts
    await inventory.whenReconciled(signal)
    let files = 0
    let bytes = 0
    for await (const { digest, diskBytes } of blobs.list()) {
      signal.throwIfAborted()
      if (!(await this.#remove(assertSha256(digest)))) continue
      files += 1
      bytes += diskBytes
      observer.evicted({ reason: 'orphan', bytes: diskBytes })
    }
    if (files > 0) log.info({ files, bytes }, 'deleted files without a record')
    return bytes
  }

  async #remove(digest: Sha256): Promise<boolean> {
    const { inventory, blobs, leases } = this.#parts
    if (inventory.needs(digest) || inventory.pending.has(digest)) return false
    using lock = leases.lockOut(digest)
    if (lock === undefined) return false
    const removed = await inventory.pending.unlessPending(digest, async () => {
      if (inventory.needs(digest)) return false
      await blobs.delete(digest)
      return true
    })
    return removed === true
  }
}
