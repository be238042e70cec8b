import { setImmediate } from 'node:timers/promises'
import type { Sha256 } from '../../../terraform/protocol/package-hash.ts'
import type { CachedItem } from '../inventory/cached-item.ts'

/** An archive, or a git repository, which has no digest. */
export type EvictableItem = CachedItem | { readonly name: string }

/** Finds the only copies: items that cannot be fetched again, and are therefore never evicted. */
export interface OnlyCopyLookup<T = CachedItem> {
  /** False if the item can be fetched again, as far as the mirror has noticed. Reads records. */
  check(item: T): Promise<boolean>
  /** What `check` has last found. Undefined if the item was not checked, or if the result may have changed. */
  peek(item: T): boolean | undefined
}

/** A blob that may be evicted. */
export interface EvictionCandidate {
  readonly digest: Sha256
  readonly size: number
  /** When any of its items was last used. Milliseconds since 1970. */
  readonly usedAt: number
}

export interface EvictionScanResult {
  /** Least recently used first. The list may be truncated. */
  readonly candidates: EvictionCandidate[]
  /** True if more could be evicted once it is no longer in use. */
  readonly isBusy: boolean
  /** The bytes of pinned items and of known only copies. */
  readonly kept: number
}

/** The information about items that a scan needs. */
export interface EvictionItemLookups {
  /** All items that share the blob of this one. */
  ownersOf(item: CachedItem): readonly CachedItem[]
  lastUsed(item: CachedItem): number
  /** True for a pinned item, and for a known only copy. */
  isKept(item: CachedItem): boolean
  isBusy(item: CachedItem): boolean
}

/** The maximum number of candidates per scan. A higher number means fewer scans. */
const MAX_CANDIDATES = 512
/** The maximum number of small items that are evicted concurrently. */
const MAX_BATCH_SIZE = 8
/** The scan yields to the event loop after this many items. */
const ITEMS_PER_TICK = 1_000

/**
 * Finds the least recently used blobs. A blob that several items share counts once. It has the latest use of those
 * items, and is kept if any of them is.
 */
export async function findEvictionCandidates(
  items: readonly CachedItem[],
  lookups: EvictionItemLookups,
  limit = MAX_CANDIDATES,
): Promise<EvictionScanResult> {
  let candidates: EvictionCandidate[] = []
  let isBusy = false
  let kept = 0
  for (const [index, item] of items.entries()) {
    if (index % ITEMS_PER_TICK === ITEMS_PER_TICK - 1) await setImmediate()
    const { digest, size } = item
    const owners = lookups.ownersOf(item)
    // Looks at each blob once. Items that were deleted meanwhile have no owners.
    if (owners[0]?.name !== item.name) continue
    if (owners.some((owner) => lookups.isKept(owner))) {
      kept += size
      continue
    }
    if (owners.some((owner) => lookups.isBusy(owner))) {
      isBusy = true
    } else {
      candidates.push({ digest, size, usedAt: Math.max(...owners.map((owner) => lookups.lastUsed(owner))) })
      if (candidates.length >= 2 * limit) candidates = oldest(candidates, limit)
    }
  }
  return { candidates: oldest(candidates, limit), isBusy, kept }
}

/** Removes enough candidates from the start of the list to total `bytes`, up to `MAX_BATCH_SIZE`. */
export function takeEvictionBatch<T extends { readonly size: number }>(candidates: T[], bytes: number): T[] {
  let count = 0
  let sum = 0
  for (const { size } of candidates.slice(0, MAX_BATCH_SIZE)) {
    if (sum >= bytes) break
    count += 1
    sum += size
  }
  return candidates.splice(0, Math.max(1, count))
}

function oldest(candidates: EvictionCandidate[], limit: number): EvictionCandidate[] {
  return candidates.sort((a, b) => a.usedAt - b.usedAt).slice(0, limit)
}
