import { MirrorError } from '../../base/errors.ts'
import {
  formatItemAddress,
  formatItemName,
  type ItemAddress,
  type ItemVersion,
} from '../../terraform/protocol/item-address.ts'
import type { CacheInventory } from '../cache/inventory/inventory.ts'
import type { ItemCacheValidityEpochTracker } from './epochs.ts'

/**
 * The items of an export that never reached the seed. A sealed mirror lists their versions and fails their downloads,
 * so that a job which would select one cannot silently install an older version.
 */
export class LostItemIndex {
  readonly #inventory: Pick<CacheInventory, 'has'>
  readonly #epochs: ItemCacheValidityEpochTracker
  #gapsByAddress = new Map<string, ItemVersion[]>()

  /** `epochs` are those of providers. */
  constructor(inventory: Pick<CacheInventory, 'has'>, epochs: ItemCacheValidityEpochTracker) {
    this.#inventory = inventory
    this.#epochs = epochs
  }

  /** What `setGaps` got last. */
  get gaps(): ItemVersion[] {
    return [...this.#gapsByAddress.values()].flat()
  }

  /** Replaces the items that a file of the seed omits, and that no file has. Each is lost while the cache lacks it. */
  setGaps(gaps: readonly ItemVersion[]): void {
    const before = this.#gapsByAddress
    this.#gapsByAddress = Map.groupBy(gaps, (gap) => formatItemAddress(gap))
    for (const address of [...before.keys(), ...this.#gapsByAddress.keys()]) this.#epochs.end(address)
  }

  /** The lost versions of a module, or the lost packages of a provider. */
  list(item: ItemAddress): ItemVersion[] {
    const gaps = this.#gapsByAddress.get(formatItemAddress(item)) ?? []
    return gaps.filter((gap) => !this.#inventory.has(formatItemName(gap)))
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
}
