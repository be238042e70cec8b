import { setImmediate as yieldToOthers } from 'node:timers/promises'
import type { PinSet } from '../../admin-api/changes.ts'
import type { DeepReadonly } from '../../admin-api/common.ts'
import type { CachedItem } from '../cache/inventory/cached-item.ts'
import type { PinSetStore } from '../cache/pins/pin-set-store.ts'
import type { FleetInventory } from './fleet-inventory.ts'

/** How long a request waits for the first listing of the bucket. */
const INDEX_WAIT_MS = 3_000
/** Yield to the event loop after this many items. */
const ITEMS_PER_BATCH = 5_000

type Sized = Pick<CachedItem, 'name' | 'size'>

export interface FleetPinTotalsParts {
  readonly inventory: Pick<FleetInventory, 'recentContents'>
  /** The items of this replica. The latest of them may not be in the bucket's index yet. */
  readonly listLocal: () => Promise<readonly Sized[]>
  readonly pins: Pick<PinSetStore, 'setsOf'>
}

/**
 * Counts `held` and `bytes` of pin sets for the whole fleet. If the bucket cannot be listed in time, the sets keep this
 * replica's figures, and with them the key `replica`.
 */
export async function countPinnedInFleet(
  { inventory, listLocal, pins }: FleetPinTotalsParts,
  sets: readonly DeepReadonly<PinSet>[],
): Promise<DeepReadonly<PinSet>[]> {
  if (sets.length === 0) return []
  const bucket = await inventory.recentContents(AbortSignal.timeout(INDEX_WAIT_MS)).catch(() => undefined)
  if (bucket === undefined) return [...sets]
  const bundles = bucket.copies.map(({ name, bytes }) => ({ name, size: bytes }))
  const sizesBySet = new Map(sets.map(({ name }) => [name, new Map<string, number>()]))
  // If the bucket has an item too, the bucket's size wins.
  for (const items of [await listLocal(), bucket.items, bundles]) {
    for (let start = 0; start < items.length; start += ITEMS_PER_BATCH) {
      for (const { name, size } of items.slice(start, start + ITEMS_PER_BATCH))
        for (const set of pins.setsOf(name)) sizesBySet.get(set)?.set(name, size)
      await yieldToOthers()
    }
  }
  return sets.map(({ replica: _, ...set }) => {
    const sizes = [...(sizesBySet.get(set.name)?.values() ?? [])]
    return { ...set, held: sizes.length, bytes: sizes.reduce((sum, size) => sum + size, 0) }
  })
}
