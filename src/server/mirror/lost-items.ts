import { MirrorError } from '../../base/errors.ts'
import {
  formatItemAddress,
  formatItemName,
  type ItemAddress,
  type ItemKind,
  type ItemVersion,
} from '../../terraform/protocol/item-address.ts'
import type { CacheInventory } from '../cache/inventory/inventory.ts'
import type { PurgeRecordStore } from '../cache/inventory/purge-records.ts'
import type { ItemCacheValidityEpochTracker } from './epochs.ts'

interface LostItemIndexParts {
  readonly inventory: Pick<CacheInventory, 'has'>
  readonly purges: Pick<PurgeRecordStore, 'has' | 'set'>
  readonly epochs: Readonly<Record<ItemKind, ItemCacheValidityEpochTracker>>
}

/**
 * The items of an export that never reached the seed. A sealed mirror lists their versions and fails their downloads,
 * so that a job which would select one cannot silently install an older version.
 */
export class LostItemIndex {
  readonly #parts: LostItemIndexParts
  #gapsByAddress = new Map<string, ItemVersion[]>()

  constructor(parts: LostItemIndexParts) {
    this.#parts = parts
  }

  /** What `setGaps` got last. */
  get gaps(): ItemVersion[] {
    return [...this.#gapsByAddress.values()].flat()
  }

  /**
   * Replaces the items that a file of the seed omits, and that no file has. Each is lost while the cache lacks it,
   * unless an operator has purged it. The caller loads the records of those purges first.
   */
  setGaps(gaps: readonly ItemVersion[]): void {
    const before = this.gaps
    this.#gapsByAddress = Map.groupBy(gaps, (gap) => formatItemAddress(gap))
    for (const gap of [...before, ...gaps]) this.#endEpoch(gap)
  }

  /** The lost versions of a module, or the lost packages of a provider. */
  list(item: ItemAddress): ItemVersion[] {
    const { inventory, purges } = this.#parts
    const gaps = this.#gapsByAddress.get(formatItemAddress(item)) ?? []
    return gaps.filter((gap) => {
      const name = formatItemName(gap)
      return !inventory.has(name) && !purges.has(name)
    })
  }

  /** Counts what is lost of a version as purged. Otherwise, a platform that never arrived would keep it listed. */
  async purgeVersion(item: ItemVersion): Promise<void> {
    const { purges } = this.#parts
    for (const lost of this.list(item).filter(({ version }) => version === item.version))
      await purges.set(formatItemName(lost), { isPurged: true })
    this.#endEpoch(item)
  }

  /**
   * A provider's version without a platform counts as lost if any of its packages is.
   * @throws MirrorError `STORAGE_FAILED`, because clients blame the platform for a 404
   */
  assertNotLost(item: ItemVersion): void {
    const name = formatItemName(item)
    if (!this.list(item).some((lost) => `${formatItemName(lost)} `.startsWith(`${name} `))) return
    // Clients print only the first 200 characters, and a name can be longer.
    const message = `this version is in an export that is missing from the mirror's seed; restore that file, or ban the version: ${name}`
    throw new MirrorError('STORAGE_FAILED', message, { operation: 'read' })
  }

  #endEpoch(item: ItemAddress): void {
    this.#parts.epochs[item.kind].end(formatItemAddress(item))
  }
}
