import { z } from 'zod'
import type { NewReleasePrefetchStatistics } from '../../../admin-api/inventory.ts'
import type { CachedItem } from '../../cache/inventory/cached-item.ts'
import type { CacheInventory } from '../../cache/inventory/inventory.ts'
import type { ItemUsageTracker } from '../../cache/inventory/item-usage-tracker.ts'
import type { RecordStore } from '../../store/record-store.ts'

const RECORD = ['prefetch']
const MAX_REMOVED = 10_000
const Times = z.array(z.tuple([z.string(), z.number()]))
const Stored = z.object({
  format: z.literal(1),
  fetched: z.int(),
  used: z.int(),
  unused: Times,
  removed: Times.optional(),
  running: z.string().optional(),
})

export interface NewReleasePrefetchTrackerParts {
  /** The state of this instance. */
  readonly records: RecordStore
  readonly inventory: Pick<CacheInventory, 'get'>
  readonly usage: Pick<ItemUsageTracker, 'of' | 'forgetListeners'>
  readonly now: () => number
}

/** Records what was prefetched and removed, and detects when clients use a prefetched item. */
export class NewReleasePrefetchTracker {
  readonly #parts: NewReleasePrefetchTrackerParts
  /** Each item's `cachedAt`, oldest first. It distinguishes a prefetched copy from one refetched after an eviction. */
  readonly #unused: Map<string, number>
  /** When items were purged or evicted, prefetched or not, the oldest first. */
  readonly #removed: Map<string, number>
  readonly #loadedAt: number
  /** The item that is being fetched. After a crash, it may be cached but not counted. */
  #running: string | undefined
  #fetched: number
  #used: number
  #lastSave: Promise<unknown> = Promise.resolve()
  #nextSave: Promise<void> | undefined

  private constructor(parts: NewReleasePrefetchTrackerParts, stored: z.infer<typeof Stored> | undefined) {
    this.#parts = parts
    this.#unused = new Map(stored?.unused)
    this.#removed = new Map(stored?.removed)
    this.#loadedAt = parts.now()
    this.#running = stored?.running
    this.#fetched = stored?.fetched ?? 0
    this.#used = stored?.used ?? 0
  }

  /**
   * Starts from zero if the record is missing or damaged.
   * @throws MirrorError `STORAGE_FAILED`
   */
  static async load(parts: NewReleasePrefetchTrackerParts): Promise<NewReleasePrefetchTracker> {
    return new NewReleasePrefetchTracker(parts, Stored.safeParse(await parts.records.get(RECORD)).data)
  }

  /** True if an item must not be prefetched, because it was prefetched, purged or evicted before. */
  excludes(name: string): boolean {
    return this.#unused.has(name) || this.#removed.has(name)
  }

  /** Lets a removed item be prefetched again. */
  allowAgain(name: string): void {
    this.#removed.delete(name)
  }

  /** Notices purges and evictions, until the caller disposes of the result. */
  watchRemovals(): AsyncDisposable {
    const { forgetListeners } = this.#parts.usage
    const listener = (name: string): void => this.#recordRemoval(name)
    forgetListeners.add(listener)
    return {
      [Symbol.asyncDispose]: async () => {
        forgetListeners.delete(listener)
        await this.#lastSave
      },
    }
  }

  /**
   * Records that an item is being fetched, until the caller disposes of the result.
   * @throws MirrorError `STORAGE_FULL`, `STORAGE_FAILED`
   */
  async begin(name: string): Promise<Disposable> {
    this.#running = name
    await this.save()
    return {
      [Symbol.dispose]: () => {
        this.#running = undefined
      },
    }
  }

  /**
   * Counts an item that was just fetched.
   * @throws MirrorError `STORAGE_FULL`, `STORAGE_FAILED`
   */
  async add(item: CachedItem): Promise<void> {
    this.#count(item)
    await this.save()
  }

  /** The prefetched items that are cached and still wait for their first client, the oldest first. */
  unused(): CachedItem[] {
    this.#recordUses()
    return [...this.#unused.keys()].flatMap((name) => this.#findCopy(name) ?? [])
  }

  statistics(): NewReleasePrefetchStatistics {
    const unusedBytes = this.unused().reduce((sum, { size }) => sum + size, 0)
    return { fetched: this.#fetched, used: this.#used, unusedBytes }
  }

  /** Counts a fetch that a crash left uncounted, and forgets removals before `time`. Needs a complete inventory. */
  reconcile(time: number): void {
    const item = this.#running === undefined ? undefined : this.#parts.inventory.get(this.#running)
    if (item !== undefined && item.cachedAt <= this.#loadedAt) this.#count(item)
    for (const [name, at] of this.#removed) if (at < time) this.#removed.delete(name)
    for (const [name, cachedAt] of this.#unused) {
      if (cachedAt < time && this.#findCopy(name) === undefined) this.#unused.delete(name)
    }
  }

  /**
   * Calls that come during a write share the next one.
   * @throws MirrorError `STORAGE_FULL`, `STORAGE_FAILED`
   */
  save(): Promise<void> {
    this.#nextSave ??= this.#lastSave.then(() => this.#write())
    this.#lastSave = this.#nextSave.catch(() => undefined)
    return this.#nextSave
  }

  async #write(): Promise<void> {
    this.#nextSave = undefined
    this.#recordUses()
    await this.#parts.records.put(RECORD, {
      format: 1,
      fetched: this.#fetched,
      used: this.#used,
      unused: [...this.#unused],
      removed: [...this.#removed],
      running: this.#running,
    })
  }

  #count({ name, cachedAt }: CachedItem): void {
    this.#running = undefined
    this.#unused.set(name, cachedAt)
    this.#fetched++
  }

  #recordRemoval(name: string): void {
    const { usage, now } = this.#parts
    if (this.#unused.delete(name) && usage.of(name).hits > 0) this.#used++
    this.#removed.delete(name)
    this.#removed.set(name, now())
    const [oldest = ''] = this.#removed.keys()
    if (this.#removed.size > MAX_REMOVED) this.#removed.delete(oldest)
    // If this fails, the next check saves again and logs the error.
    void this.save()
  }

  #recordUses(): void {
    for (const name of this.#unused.keys()) {
      if (this.#findCopy(name) === undefined || this.#parts.usage.of(name).hits === 0) continue
      this.#unused.delete(name)
      this.#used++
    }
  }

  #findCopy(name: string): CachedItem | undefined {
    const item = this.#parts.inventory.get(name)
    return item?.cachedAt === this.#unused.get(name) ? item : undefined
  }
}
