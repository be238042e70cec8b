import { isMirrorError, isNotFoundAtOriginError, type MirrorError } from '../../../base/errors.ts'
import { dispatchByItemKind, type ItemVersion } from '../../../terraform/protocol/item-address.ts'
import type { CachedFile } from '../../cache/inventory/item-records.ts'
import type { ItemRemover } from '../../cache/inventory/item-remover.ts'
import type { AllowedUpstreamSources } from '../../mirror/upstreams.ts'
import type { BlobStore } from '../../store/blob-store.ts'
import type { OperationsByItemKind } from '../kinds/kind.ts'

export interface LostFileRestorerParts {
  readonly kinds: OperationsByItemKind
  readonly sources: AllowedUpstreamSources
  readonly blobs: Pick<BlobStore, 'stat'>
  readonly removal: Pick<ItemRemover, 'remove'>
}

export type FileRestoreResult =
  | { readonly restored: true }
  /** `isGone`: the origin does not have these bytes any more, so the item was removed. */
  | { readonly restored: false; readonly isGone: boolean; readonly reason: string; readonly code?: string }

/** Fetches lost files from their origins again, and verifies them as always. */
export class LostFileRestorer {
  readonly #parts: LostFileRestorerParts

  constructor(parts: LostFileRestorerParts) {
    this.#parts = parts
  }

  /**
   * Fetches a file again. If the origin is unreachable, the record stays, because a copy of the file may exist
   * elsewhere. If the origin has removed or changed the file, the item is removed.
   * @throws MirrorError `STORAGE_*`, or the reason of `signal`
   */
  async restore({ digest, use }: CachedFile, signal: AbortSignal): Promise<FileRestoreResult> {
    const { sources, blobs, removal } = this.#parts
    // A seed that was left in place may still have it.
    if (!sources.canFetch(use.id.address.hostname) && (await blobs.stat(digest)) === undefined) {
      return { restored: false, isGone: false, reason: 'this mirror is sealed: import it again' }
    }
    try {
      await this.fetch(use.id, signal)
    } catch (error) {
      signal.throwIfAborted()
      if (!isMirrorError(error)) throw error
      const isGone = isWithdrawn(error) && use.kind === 'item'
      if (isGone) await removal.remove(use.item, 'invalid')
      return { restored: false, isGone, reason: error.message, code: error.code }
    }
    if ((await blobs.stat(digest)) !== undefined) return { restored: true }
    return { restored: false, isGone: false, reason: 'the origin has a different file now' }
  }

  /**
   * Fetches an item's files, or a version's checksums and signatures.
   * @throws the same errors as `ProviderArchiveCache.open` and `ModuleArchiveCache.get`
   */
  async fetch(id: ItemVersion, cancelSignal: AbortSignal): Promise<void> {
    await dispatchByItemKind(this.#parts.kinds, id).restore(id, cancelSignal)
  }
}

/** True if the origin responded, but does not have these bytes any more. */
function isWithdrawn(error: MirrorError): boolean {
  return isNotFoundAtOriginError(error) || error.is('RELEASE_CHANGED', 'CHECKSUM_MISMATCH')
}
