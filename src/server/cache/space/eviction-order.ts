import { setImmediate } from 'node:timers/promises'
import type { Sha256 } from '../../../terraform/protocol/package-hash.ts'
import type { CachedItem } from '../inventory/cached-item.ts'

/** A blob that may be evicted. */
export interface EvictionCandidate {
  readonly digest: Sha256
  readonly size: number
  /** When any of its items was last used. Milliseconds since 1970. */
  readonly usedAt: number
}

export interface Survey {
  /** The least recently used first. Not necessarily all. */
  readonly candidates: EvictionCandidate[]
  /** True if more could be evicted once it is no longer in use. */
  readonly isBusy: boolean
  /** Bytes that sets of pins protect. */
  readonly pinned: number
}

/** What a survey needs to know about items. */
export interface SurveyRules {
  /** All items that share the blob of this one. */
  ownersOf(item: CachedItem): readonly CachedItem[]
  lastUsed(item: CachedItem): number
  isPinned(item: CachedItem): boolean
  isBusy(item: CachedItem): boolean
}

/** Candidates of one survey. More of them make surveys rarer. */
const MAX_CANDIDATES = 512
/** Requests get a turn after this many items. */
const ITEMS_AT_ONCE = 1_000

/**
 * Finds the least recently used blobs. A blob that several items share counts once: its last use is that of the item used
 * last, and it is pinned if any of them is.
 */
export async function survey(items: readonly CachedItem[], rules: SurveyRules): Promise<Survey> {
  let candidates: EvictionCandidate[] = []
  let isBusy = false
  let pinned = 0
  for (const [index, item] of items.entries()) {
    if (index % ITEMS_AT_ONCE === ITEMS_AT_ONCE - 1) await setImmediate()
    const { digest, size } = item
    const owners = rules.ownersOf(item)
    // Looks at each blob once. Items that were deleted meanwhile have no owners.
    if (owners[0]?.name !== item.name) continue
    if (owners.some((owner) => rules.isPinned(owner))) {
      pinned += size
    } else if (owners.some((owner) => rules.isBusy(owner))) {
      isBusy = true
    } else {
      candidates.push({ digest, size, usedAt: Math.max(...owners.map((owner) => rules.lastUsed(owner))) })
      if (candidates.length >= 2 * MAX_CANDIDATES) candidates = oldest(candidates)
    }
  }
  return { candidates: oldest(candidates), isBusy, pinned }
}

function oldest(candidates: EvictionCandidate[]): EvictionCandidate[] {
  return candidates.sort((a, b) => a.usedAt - b.usedAt).slice(0, MAX_CANDIDATES)
}
