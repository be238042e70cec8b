import { ConcurrencyLimit } from '../../../base/concurrency/concurrency-limit.ts'
import type { Log } from '../../../base/log.ts'
import { parseSha256OrThrow } from '../../../terraform/protocol/package-hash.ts'
import type { BlobHoldTracker } from '../../store/blob-holds.ts'
import { type CachedItem, getItemBlobs } from '../inventory/cached-item.ts'
import type { CacheInventory } from '../inventory/inventory.ts'
import type { ItemRemover } from '../inventory/item-remover.ts'
import type { CacheEvictionObserver } from '../observer.ts'
import type { PinSetStore } from '../pins/pin-set-store.ts'
import {
  type EvictionCandidate,
  type EvictionItemLookups,
  type EvictionScanResult,
  findEvictionCandidates,
  type OnlyCopyLookup,
  takeEvictionBatch,
} from './eviction-order.ts'
import type { EvictionRequest, EvictionResult } from './evictor-chain.ts'
import type { OrphanBlobSweeper } from './orphan-sweep.ts'
import type { PinnedCopySource } from './pinned-copy-evictor.ts'

/** Time between two searches for orphans. The first one is at the first eviction. */
const SWEEP_EVERY_MS = 6 * 3_600_000
/** A scan is reused for this multiple of its duration. It lacks the items that were pinned or open at that time. */
const SCAN_REUSE_FACTOR = 10

/** When items were used last. Milliseconds since 1970. */
export interface LastUsedTimes {
  /** False until the times from before the start are loaded. */
  readonly isLoaded: boolean
  of(name: string): { readonly lastUsedAt: number | undefined }
}

export interface CacheEvictorParts {
  readonly inventory: Pick<CacheInventory, 'all' | 'get' | 'ownersOf' | 'isComplete' | 'isReconciled' | 'failure'>
  readonly usage: LastUsedTimes
  readonly pins: Pick<PinSetStore, 'isPinned'>
  readonly removal: Pick<ItemRemover, 'remove'>
  readonly orphans: Pick<OrphanBlobSweeper, 'run'>
  readonly holds: BlobHoldTracker
  readonly observer: Pick<CacheEvictionObserver, 'evicted'>
  readonly shutdown: AbortSignal
  readonly log: Log
}

interface ScanOptions {
  /** Also includes only copies, because the caller makes sure that the bucket has whatever it evicts. */
  readonly despitePins?: boolean
  readonly limit?: number
}

/**
 * Evicts the least recently used items and, in the background, orphans (blobs without a record). It never evicts pinned
 * items or only copies. It skips items that are being read or stored, but disconnects slow clients if a download is
 * waiting for space.
 * Release records stay, so an archive that is fetched again must have the same digest.
 */
export class CacheEvictor {
  /** Set once the use cases exist. */
  onlyCopies: OnlyCopyLookup | undefined
  readonly #parts: CacheEvictorParts
  readonly #mutex = new ConcurrencyLimit(1)
  #lastScan: EvictionScanResult = { candidates: [], isBusy: false, kept: 0 }
  #nextScanAt = Number.NEGATIVE_INFINITY
  #sweptAt = Number.NEGATIVE_INFINITY
  /** How often a candidate turned out to be an only copy. */
  #spared = 0

  constructor(parts: CacheEvictorParts) {
    this.#parts = parts
  }

  /**
   * Evicts at least one archive, and some more if they are smaller than `bytes`; or all orphans. Failures are logged.
   */
  async evict({ urgent, bytes = 1, isOutdated }: Partial<EvictionRequest>): Promise<EvictionResult> {
    const swept = urgent ? 0 : await this.#sweep()
    const { isComplete, failure } = this.#parts.inventory
    if (!isComplete && failure) return { freed: 0, mayFreeMore: false, kept: 0, isLoading: true, failure }
    // Until all usage times are loaded, this could evict the most recently used item.
    if (!this.#isReady) return { freed: swept, mayFreeMore: true, kept: 0, isLoading: true }
    const freed = swept > 0 ? swept : await this.#mutex.run(async () => (isOutdated?.() ? 0 : this.#evictNext(bytes)))
    if (freed === 0 && isOutdated?.()) return { freed, mayFreeMore: true, kept: 0, isOutdated: true }
    if (urgent && freed === 0) await this.#dropSlowClients({ despitePins: false })
    return { freed, mayFreeMore: this.#lastScan.isBusy, kept: this.#lastScan.kept }
  }

  /** The pinned archives, for a replica. `isInBucket` throws MirrorError `BUCKET_*`. */
  async listPinnedCopies(isInBucket: (item: CachedItem) => Promise<boolean>): ReturnType<PinnedCopySource> {
    const { inventory, holds } = this.#parts
    const { candidates, isBusy } = await this.#findCandidates({ despitePins: true, limit: Number.POSITIVE_INFINITY })
    const copies = candidates
      .filter(({ digest }) => this.#isAnyPinned(inventory.ownersOf(digest)))
      .map((candidate) => ({
        ...candidate,
        isInBucket: async () =>
          (await Promise.all(inventory.ownersOf(candidate.digest).map(isInBucket))).every(Boolean),
        evict: () => this.#mutex.run(() => this.#remove(candidate, { despitePins: true })),
      }))
    if (copies.length === 0) await this.#dropSlowClients({ despitePins: true })
    const isUnpinned = ({ digest }: CachedItem): boolean => !this.#isAnyPinned(inventory.ownersOf(digest))
    return { copies, isBusy, mayHaveUnpinned: holds.isRecording || [...inventory.all()].some(isUnpinned) }
  }

  /**
   * When the next archive to be evicted was last used, in milliseconds since 1970. Infinity if there is none, and 0
   * while the order is not known yet.
   */
  async findOldestUse(): Promise<number> {
    if (!this.#isReady) return 0
    return await this.#mutex.run(async () => {
      if (this.#isScanDue) await this.#scan()
      return this.#lastScan.candidates[0]?.usedAt ?? Number.POSITIVE_INFINITY
    })
  }

  /** True if `evict` can free `bytes` before it reaches any named archive. Evicts nothing, and never rejects. */
  async canFreeBefore(names: readonly string[], bytes: number): Promise<boolean> {
    if (!this.#isReady) return false
    const { inventory } = this.#parts
    const items = names.flatMap((name) => inventory.get(name) ?? [])
    const firstUse = items.reduce((first, item) => Math.min(first, this.#lastUseOf(item)), Number.POSITIVE_INFINITY)
    const { candidates } = await this.#findCandidates({ limit: Number.POSITIVE_INFINITY })
    let freeable = 0
    for (const { digest, size, usedAt } of candidates) {
      if (freeable >= bytes || usedAt >= firstUse) break
      if (!(await this.#mayBeOnlyCopy(inventory.ownersOf(digest)))) freeable += size
    }
    return freeable >= bytes
  }

  /** Makes one more blob evictable. Releasing its holds triggers the next eviction. */
  async #dropSlowClients({ despitePins }: { despitePins: boolean }): Promise<void> {
    const { inventory, holds } = this.#parts
    const dropped = await holds.dropSlowClients(async (digest) => {
      const owners = inventory.ownersOf(parseSha256OrThrow(digest))
      if (owners.length === 0) return false
      if (this.#isAnyPinned(owners)) return despitePins
      return !(await this.#mayBeOnlyCopy(owners))
    })
    if (dropped !== undefined) this.#nextScanAt = Number.NEGATIVE_INFINITY
  }

  async #sweep(): Promise<number> {
    const { inventory, orphans, shutdown, log } = this.#parts
    if (!inventory.isReconciled || performance.now() - this.#sweptAt < SWEEP_EVERY_MS) return 0
    this.#sweptAt = performance.now()
    try {
      return await orphans.run(shutdown)
    } catch (error) {
      if (!shutdown.aborted) log.warn({ err: error }, 'could not look for files without a record')
      return 0
    }
  }

  get #isReady(): boolean {
    const { inventory, usage } = this.#parts
    return inventory.isComplete && usage.isLoaded
  }

  get #isScanDue(): boolean {
    return performance.now() >= this.#nextScanAt
  }

  async #evictNext(bytes: number): Promise<number> {
    let freed = this.#isScanDue ? 0 : await this.#evictFirst(bytes)
    if (freed > 0 || !this.#isScanDue) return freed
    // Every candidate may be an item that cannot be fetched again, so scan again without those.
    for (let spared = -1; freed === 0 && spared < this.#spared; ) {
      spared = this.#spared
      await this.#scan()
      freed = await this.#evictFirst(bytes)
    }
    return freed
  }

  async #scan(): Promise<void> {
    const began = performance.now()
    this.#lastScan = await this.#findCandidates()
    const now = performance.now()
    this.#nextScanAt = now + SCAN_REUSE_FACTOR * (now - began)
  }

  #findCandidates({ despitePins, limit }: ScanOptions = {}): Promise<EvictionScanResult> {
    const { inventory, pins } = this.#parts
    const isKept = (item: CachedItem): boolean => pins.isPinned(item.name) || this.onlyCopies?.peek(item) === true
    const lookups: EvictionItemLookups = {
      ownersOf: (item) => inventory.ownersOf(item.digest),
      lastUsed: (item) => this.#lastUseOf(item),
      isKept: (item) => !despitePins && isKept(item),
      isBusy: (item) => this.#isBusy(item),
    }
    return findEvictionCandidates(inventory.all(), lookups, limit)
  }

  /** Evicts the first candidates that still may be evicted. */
  async #evictFirst(bytes: number): Promise<number> {
    const { candidates } = this.#lastScan
    while (candidates.length > 0) {
      const batch = takeEvictionBatch(candidates, bytes)
      if (candidates.length === 0) this.#nextScanAt = Number.NEGATIVE_INFINITY
      const freed = await Promise.all(batch.map((candidate) => this.#remove(candidate)))
      const sum = freed.reduce((total, each) => total + each, 0)
      if (sum > 0) return sum
    }
    return 0
  }

  async #remove({ digest, usedAt }: EvictionCandidate, { despitePins = false } = {}): Promise<number> {
    const { inventory, removal, observer, log } = this.#parts
    const owners = inventory.ownersOf(digest)
    const isUsedSince = (): boolean => owners.some((item) => this.#lastUseOf(item) > usedAt)
    if (isUsedSince() || (!despitePins && this.#isAnyPinned(owners))) return 0
    if (owners.some((item) => this.#isBusy(item))) {
      this.#lastScan = { ...this.#lastScan, isBusy: true }
      return 0
    }
    let freed = 0
    try {
      if (!despitePins && (await this.#isOnlyCopy(owners))) {
        this.#spared += 1
        return 0
      }
      // A use without a download, such as a warm, takes no hold that would stop the removal.
      if (isUsedSince()) return 0
      for (const item of owners) freed += await removal.remove(item, despitePins ? 'displaced' : 'evicted')
    } catch (error) {
      log.warn({ items: owners.map(({ name }) => name), err: error }, 'could not evict')
    }
    if (freed === 0) return 0
    observer.evicted({ reason: 'unused', bytes: freed })
    const items = owners.map(({ name }) => name)
    log.info({ items, bytes: freed, usedAt: new Date(usedAt).toISOString() }, 'evicted to make space')
    return freed
  }

  async #isOnlyCopy(owners: readonly CachedItem[]): Promise<boolean> {
    for (const item of owners) if (await this.onlyCopies?.check(item)) return true
    return false
  }

  /** `evict` also skips an archive whose records it cannot read. */
  #mayBeOnlyCopy(owners: readonly CachedItem[]): Promise<boolean> {
    return this.#isOnlyCopy(owners).catch(() => true)
  }

  #isAnyPinned(items: readonly CachedItem[]): boolean {
    return items.some(({ name }) => this.#parts.pins.isPinned(name))
  }

  #lastUseOf({ name, cachedAt }: CachedItem): number {
    return this.#parts.usage.of(name).lastUsedAt ?? cachedAt
  }

  #isBusy(item: CachedItem): boolean {
    return [...getItemBlobs(item)].some((digest) => this.#parts.holds.isHeld(digest))
  }
}
