import type { PinnedCopyEvictor } from './pinned-copy-evictor.ts'

/** Sizes are in bytes. */
export interface EvictionResult {
  /** Zero if nothing can be evicted now. */
  readonly freed: number
  /** True if something may be evicted later: it is in use now, or not loaded yet. */
  readonly mayFreeMore: boolean
  /** Set while it is not known yet which archives were used least recently. */
  readonly isLoading?: boolean
  /** Set if nothing was evicted because space was freed meanwhile. The caller measures again. */
  readonly isOutdated?: boolean
  /** Why loading cannot finish. */
  readonly failure?: Error
  /** The bytes of pinned items and of known only copies. */
  readonly kept: number
}

export interface EvictionRequest {
  /** True if a download is waiting. */
  readonly urgent: boolean
  readonly bytes: number
  /** True once space was freed after `bytes` was measured. A trim and a download can react to the same shortage. */
  readonly isOutdated?: () => boolean
}

/**
 * Evicts at least one item, and more as needed to free `bytes`.
 * @throws MirrorError `STORAGE_FAILED`
 */
export type EvictFunction = (request: EvictionRequest) => Promise<EvictionResult>

/** Ways to free space apart from archives. Each evicts one thing, and returns its bytes, or 0. */
export interface NonArchiveEvictors {
  /** Before archives are evicted. */
  readonly first: () => Promise<number>
  /** If no archive can be evicted. */
  readonly last: () => Promise<number>
  /** True if `last` may find more once it is no longer in use. */
  readonly isBusy?: () => boolean
  /** As in `EvictionResult`. */
  readonly kept?: () => number
}

/** Blobs that only use space that nothing else needs. */
export interface EvictFirstBlobs {
  /** The bytes of evicted blobs that the disk frees as soon as their readers have finished. */
  readonly almostFree: number
  /** Evicts one, even if it is being read. Returns its bytes, or 0. */
  evict(): Promise<number>
}

interface TrimOptions {
  /** Measures by how many bytes usage is above a water mark. */
  readonly excess: (mark: 'high' | 'low') => Promise<number>
  /** The bytes above `maxSize` itself. A water mark is no reason to evict a pinned copy. */
  readonly overMaxSize: () => number
  readonly mayContinue: () => boolean
}

/** The ways to free space, in the order in which they are tried. Until they are set, nothing can be evicted. */
export class EvictorChain {
  archives: EvictFunction = async () => ({ freed: 0, mayFreeMore: false, kept: 0 })
  others: NonArchiveEvictors | undefined
  evictFirstBlobs: EvictFirstBlobs | undefined
  /** Only in a fleet. */
  pinnedCopies: PinnedCopyEvictor | undefined
  readonly #mayEvictItems: () => boolean
  #isTrimming = false
  #timesFreed = 0

  /** `evictFirstBlobs` can be rebuilt, so they are evicted even while `mayEvictItems` returns false. */
  constructor(mayEvictItems = () => true) {
    this.#mayEvictItems = mayEvictItems
  }

  get isTrimming(): boolean {
    return this.#isTrimming
  }

  /** Call this whenever the stored archives shrink. */
  spaceWasFreed(): void {
    this.#timesFreed += 1
  }

  /** Uses the first evictor that has something to evict. */
  readonly evict: EvictFunction = async ({ urgent, bytes }) => {
    const timesFreed = this.#timesFreed
    const request = { urgent, bytes, isOutdated: () => this.#timesFreed > timesFreed }
    const { others, evictFirstBlobs } = this
    const freed = evictFirstBlobs && (await evictFirstBlobs.evict())
    if (freed) return { freed, mayFreeMore: true, kept: 0 }
    if (!this.#mayEvictItems()) return { freed: 0, mayFreeMore: false, kept: 0 }
    if (others === undefined) return await this.archives(request)
    const first = await others.first()
    if (first > 0) return { freed: first, mayFreeMore: true, kept: 0 }
    const eviction = await this.archives(request)
    const mayHaveArchives = eviction.freed > 0 || eviction.isLoading || eviction.isOutdated
    if (mayHaveArchives) return eviction
    const lastFreed = await others.last()
    return { ...eviction, freed: lastFreed, kept: eviction.kept + (others.kept?.() ?? 0) }
  }

  /** See `PinnedCopyEvictor.evict`. */
  async evictPinnedCopies(excess: () => number, options?: { mayWait: boolean }): Promise<boolean> {
    if (!this.#mayEvictItems()) return false
    return (await this.pinnedCopies?.evict(excess, options)) ?? false
  }

  /** Evicts until usage has fallen from the high to the low water mark. Does nothing while an earlier call runs. */
  async trim({ excess, overMaxSize, mayContinue }: TrimOptions): Promise<void> {
    if (this.#isTrimming) return
    this.#isTrimming = true
    try {
      // These blobs are never the reason to evict anything else.
      while (this.evictFirstBlobs && (await this.evictFirstBlobs.evict()) > 0) if ((await excess('high')) <= 0) return
      while (mayContinue()) {
        const bytes = await excess('low')
        if (bytes <= 0) return
        const eviction = await this.evict({ urgent: false, bytes })
        if (eviction.freed > 0 || eviction.isOutdated) continue
        const mayFreeOthers = eviction.mayFreeMore || eviction.isLoading || this.others?.isBusy?.()
        if (!mayFreeOthers && mayContinue()) await this.evictPinnedCopies(overMaxSize, { mayWait: true })
        return
      }
    } finally {
      this.#isTrimming = false
    }
  }
}
