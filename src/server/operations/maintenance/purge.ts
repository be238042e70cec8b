import type { PurgeResult } from '../../../admin-api/changes.ts'
import { MirrorError } from '../../../base/errors.ts'
import { forAddress, formatItemName, type ItemScope } from '../../../terraform/protocol/item-address.ts'
import type { ItemRemoval } from '../../cache/inventory/item-removal.ts'
import type { PinnedSets } from '../../cache/pins/pinned-sets.ts'
import type { Kinds, Purging } from '../kinds/kind.ts'

export interface PurgeParts {
  readonly kinds: Kinds
  readonly pins: Pick<PinnedSets, 'isPinned'>
  readonly removal: Pick<ItemRemoval, 'remove'>
}

/** Removes cached items when an operator says so. Pinned items stay. */
export class Purge {
  readonly #parts: PurgeParts

  constructor(parts: PurgeParts) {
    this.#parts = parts
  }

  /**
   * Removes packages or modules. When a client requests them again, they are fetched again, and must be the same. With
   * `forget`, the evidence of each version without pinned items is removed too, so that its files may change; for a whole
   * provider without pinned items, also the record that it was signed.
   * @throws MirrorError `ITEM_NOT_FOUND` if nothing in the scope is cached or could be forgotten; `REQUEST_INVALID` for
   *   `forget` with a platform; `STORAGE_*`: what was removed until then stays removed
   */
  async purge(scope: ItemScope, { forget }: { forget: boolean }): Promise<PurgeResult> {
    const { kinds, pins, removal } = this.#parts
    if (forget && scope.platform !== undefined) throw forgetsVersions()
    const result: PurgeResult = { removed: [], pinned: [], bytes: 0 }
    const remove: Purging['remove'] = async (items) => {
      const pinnedBefore = result.pinned.length
      for (const item of items) {
        const isPinned = pins.isPinned(item.name)
        if (!isPinned) result.bytes += await removal.remove(item)
        result[isPinned ? 'pinned' : 'removed'].push(item.name)
      }
      return result.pinned.length > pinnedBefore
    }
    const hasForgotten = await forAddress(kinds, scope).purge(scope, { forget, remove })
    if (hasForgotten || result.removed.length + result.pinned.length > 0) return result
    const item = formatItemName(scope)
    throw new MirrorError('ITEM_NOT_FOUND', `nothing is cached for ${item}`, { item })
  }
}

function forgetsVersions(): MirrorError<'REQUEST_INVALID'> {
  const problem = 'checksums and signatures belong to a whole version: forget a version or a provider, not a platform'
  return new MirrorError('REQUEST_INVALID', problem, { problems: [problem] })
}
