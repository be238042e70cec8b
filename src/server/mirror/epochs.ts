import { LRUCache } from 'lru-cache'
import { maxEntries } from '../../base/max-entries.ts'
import { createFreshnessCheck } from './freshness.ts'
import { addResponseCacheCondition, type ValueWithCacheOutcome } from './request-context.ts'

/** The time between two changes of a provider, a module or a module version. */
export interface ItemCacheValidityEpoch {
  /** False after the next change, whatever it is. */
  readonly isCurrent: boolean
}

const MAX_NAMES = 5_000
/** No epoch ends when someone deletes or damages a stored file, so a result that needs one is checked this often. */
const FILE_CHECK_INTERVAL_MS = 1_000

/**
 * Invalidates values that are derived from shared data, such as rendered responses. A reader gets the epoch first, and
 * then reads the data. A writer ends the epoch as soon as readers can see its change. That way, nothing that was read
 * before a change counts as current after it.
 */
export class ItemCacheValidityEpochTracker {
  readonly #current = new LRUCache<string, { isCurrent: boolean }>({
    ...maxEntries(MAX_NAMES),
    // No one could end an epoch that is no longer in this map.
    dispose: (epoch) => {
      epoch.isCurrent = false
    },
  })

  of(name: string): ItemCacheValidityEpoch {
    const current = this.#current.get(name)
    if (current !== undefined) return current
    const epoch = { isCurrent: true }
    this.#current.set(name, epoch)
    return epoch
  }

  end(name: string): void {
    this.#current.delete(name)
  }
}

/** A result that is current at most until its epoch ends. */
export function limitToEpoch<T>(
  epoch: ItemCacheValidityEpoch,
  result: ValueWithCacheOutcome<T>,
): ValueWithCacheOutcome<T> {
  return addResponseCacheCondition(result, () => epoch.isCurrent)
}

/** Like `limitToEpoch`, for a result that has just found its files in the store. It also expires after a second. */
export function limitToEpochAndFiles<T>(
  epoch: ItemCacheValidityEpoch,
  now: () => number,
  result: ValueWithCacheOutcome<T>,
): ValueWithCacheOutcome<T> {
  const isRecent = createFreshnessCheck(now(), FILE_CHECK_INTERVAL_MS, now)
  return limitToEpoch(epoch, addResponseCacheCondition(result, isRecent))
}
