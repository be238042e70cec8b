import { withEventLoopYields } from '../../../base/concurrency/event-loop.ts'
import type { CacheInventory } from '../inventory/inventory.ts'
import type { PinSetStore } from '../pins/pin-set-store.ts'
import type { DiskSpaceLedger } from './space-ledger.ts'
import { getArchiveSpaceLimits } from './space-limits.ts'
import { roundUpToDiskBlocks } from './space-reservation.ts'

export interface FullOfPinsParts {
  readonly ledger: Pick<DiskSpaceLedger, 'limits' | 'used'>
  readonly inventory: Pick<CacheInventory, 'all' | 'ownersOf' | 'isComplete'>
  readonly pins: Pick<PinSetStore, 'isPinned'>
  readonly listRepositories: () => Promise<readonly { readonly name: string; readonly bytes: number }[]>
}

/**
 * True if a single mirror would reject new downloads even after evicting all that is not pinned. A cache that is only
 * waiting for an eviction is not full in this sense. Reads the inventory only while the limit is exceeded.
 */
export async function isCacheFullOfPins({
  ledger,
  inventory,
  pins,
  listRepositories,
}: FullOfPinsParts): Promise<boolean> {
  const { maxSize = Number.POSITIVE_INFINITY } = getArchiveSpaceLimits(ledger.limits)
  if (!inventory.isComplete || (ledger.used ?? 0) <= maxSize) return false
  const repositories = await listRepositories()
  let excess = (ledger.used ?? 0) - maxSize
  let hasPinned = false
  const count = (isPinned: boolean, bytes: number): void => {
    if (isPinned) hasPinned = true
    else excess -= bytes
  }
  for (const { name, bytes } of repositories) count(pins.isPinned(name), bytes)
  for await (const item of withEventLoopYields(inventory.all())) {
    const owners = inventory.ownersOf(item.digest)
    const isShared = owners.length > 0 && owners[0]?.name !== item.name
    const isPinned = owners.some(({ name }) => pins.isPinned(name))
    if (!isShared) count(isPinned, roundUpToDiskBlocks(item.size))
    if (excess <= 0) break
  }
  return hasPinned && excess > 0
}
