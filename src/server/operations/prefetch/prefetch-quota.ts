import type { Log } from '../../../base/log.ts'
import type { ItemVersion } from '../../../terraform/protocol/item-address.ts'
import type { CachedItem } from '../../cache/inventory/cached-item.ts'
import type { ItemRemover } from '../../cache/inventory/item-remover.ts'
import type { ItemUsageTracker } from '../../cache/inventory/item-usage-tracker.ts'
import { parseItemName } from '../../cache/item-name.ts'
import type { PinSetStore } from '../../cache/pins/pin-set-store.ts'
import type { NewReleasePrefetchTracker } from './prefetch-tracker.ts'
import { isNewerInSameSeries } from './watch-list.ts'

export interface PrefetchDiskQuotaParts {
  /** May be infinite. */
  readonly maxBytes: number
  readonly usedWithinMs: number
  readonly prefetched: NewReleasePrefetchTracker
  readonly usage: ItemUsageTracker
  readonly removal: ItemRemover
  readonly pins: PinSetStore
  readonly now: () => number
  readonly log: Log
}

/** The space that unused prefetched items may take. Its methods throw MirrorError `STORAGE_*`. */
export class PrefetchDiskQuota {
  readonly #parts: PrefetchDiskQuotaParts

  constructor(parts: PrefetchDiskQuotaParts) {
    this.#parts = parts
  }

  /** Negative if the quota is exceeded. */
  get freeBytes(): number {
    return this.#parts.maxBytes - this.#parts.prefetched.statistics().unusedBytes
  }

  /**
   * Makes room for `bytes` by evicting old items, and items that `id` supersedes unless they are `wanted`. If that
   * would not be enough, evicts nothing and returns false.
   */
  async makeRoom(id: ItemVersion, bytes: number, wanted: { has(name: string): boolean }): Promise<boolean> {
    const { prefetched, usedWithinMs, now } = this.#parts
    const isSuperseded = ({ name }: CachedItem): boolean =>
      !wanted.has(name) && isNewerInSameSeries(id, parseItemName(name) ?? id)
    const outdated = prefetched
      .unused()
      .filter((item) => !this.#mayBePinned(item) && (item.cachedAt < now() - usedWithinMs || isSuperseded(item)))
    if (outdated.reduce((sum, { size }) => sum + size, this.freeBytes) < bytes) return false
    for (const item of outdated) {
      if (this.freeBytes >= bytes) break
      await this.#evict(item)
      // Its successor may be withdrawn.
      if (isSuperseded(item)) prefetched.allowAgain(item.name)
    }
    return this.freeBytes >= bytes
  }

  /** Evicts the newest items while the quota is exceeded. */
  async trim(): Promise<void> {
    for (const item of this.#parts.prefetched.unused().reverse()) {
      if (this.freeBytes >= 0) return
      await this.#evict(item)
    }
  }

  #mayBePinned({ name }: CachedItem): boolean {
    const { pins } = this.#parts
    return pins.damaged.length > 0 || pins.isPinned(name)
  }

  async #evict(item: CachedItem): Promise<void> {
    const { usage, removal, log } = this.#parts
    if (this.#mayBePinned(item) || usage.of(item.name).hits > 0) return
    log.info({ item: item.name, bytes: await removal.remove(item, 'dropped') }, 'evicted an unused prefetched item')
  }
}
