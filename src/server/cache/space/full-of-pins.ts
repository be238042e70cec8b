import { withEventLoopYields } from '../../../base/concurrency/event-loop.ts'
import type { CacheInventory } from '../inventory/inventory.ts'
import type { PinSetStore } from '../pins/pin-set-store.ts'
import type { DerivedBlobCache } from './derived-blob-cache.ts'
import type { EvictableItem, OnlyCopyLookup } from './eviction-order.ts'
import type { DiskSpaceLedger } from './space-ledger.ts'
import { roundUpToDiskBlocks } from './space-reservation.ts'

export interface FullOfPinsParts {
  readonly ledger: Pick<DiskSpaceLedger, 'used' | 'storedBytesToTrim'>
  readonly inventory: Pick<CacheInventory, 'all' | 'ownersOf' | 'isComplete'>
  readonly pins: Pick<PinSetStore, 'isPinned'>
  readonly onlyCopies: OnlyCopyLookup<EvictableItem>
  readonly derived: Pick<DerivedBlobCache, 'bytes'>
  readonly listRepositories: () => Promise<readonly { readonly name: string; readonly bytes: number }[]>
}

/**
 * True if pinned items and only copies keep a trim from reaching its low water mark. The trim then evicts all other
 * items, so the cache is useless for them even while downloads still succeed. False if emptying the cache would
 * not help, as on a disk that other programs have filled.
 */
export async function isCacheFullOfPins(parts: FullOfPinsParts): Promise<boolean> {
  const { ledger, inventory, derived, listRepositories } = parts
  let excess = ledger.storedBytesToTrim - derived.bytes
  if (!inventory.isComplete || ledger.used === undefined || excess <= 0) return false
  if (ledger.used < ledger.storedBytesToTrim) return false
  let hasKept = false
  const count = (isKept: boolean, bytes: number): void => {
    if (isKept) hasKept = true
    else excess -= bytes
  }
  for (const copy of await listRepositories()) count(await isAnyItemKept([copy], parts), copy.bytes)
  for await (const item of withEventLoopYields(inventory.all())) {
    if (excess <= 0) break
    const owners = inventory.ownersOf(item.digest)
    const isShared = owners.length > 0 && owners[0]?.name !== item.name
    if (!isShared) count(await isAnyItemKept(owners, parts), roundUpToDiskBlocks(item.size))
  }
  return hasKept && excess > 0
}

/** Every scrape calls this, so it reads an item's records only once. Eviction logs unreadable records. */
export async function isAnyItemKept(
  owners: readonly EvictableItem[],
  { pins, onlyCopies }: FullOfPinsParts,
): Promise<boolean> {
  if (owners.some(({ name }) => pins.isPinned(name))) return true
  for (const item of owners) {
    const isOnlyCopy = onlyCopies.peek(item) ?? (await onlyCopies.check(item).catch(() => false))
    if (isOnlyCopy) return true
  }
  return false
}
