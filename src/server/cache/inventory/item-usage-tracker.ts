import { z } from 'zod'
import type { UsingOperation } from '../../../admin-api/last-use.ts'
import type { Log } from '../../../base/log.ts'
import type { Journal } from '../../store/journal.ts'
import {
  decodeStoredUses,
  encodeStoredUses,
  type RecordedItemUsage,
  StoredUseOperations,
  StoredUseRows,
} from './stored-uses.ts'

const FLUSH_MS = 10_000
const ENTRIES_PER_LINE = 200
/** The journal is rewritten when it has this many entries more than needed. */
const SPARE_ENTRIES = 10_000

const usedLineSchema = z.object({ used: StoredUseRows, usedBy: StoredUseOperations })
const forgottenLineSchema = z.object({ forgotten: z.array(z.string()) })

export interface ItemUsage {
  /** Milliseconds since 1970; undefined if it was never used. */
  readonly lastUsedAt: number | undefined
  readonly hits: number
  /** Undefined if the last use was a client's. */
  readonly lastUsedBy?: UsingOperation | undefined
}

/** Is notified of each use of an item. */
export interface ItemUsageObserver {
  /**
   * Records that an item was served `hits` times (default 1). 0 is a use without a download, such as a warm or a
   * request for the item's URL. `by` is undefined for a client. Very cheap.
   */
  touch(name: string, hits?: number, by?: UsingOperation): void
}

export interface ItemUsageTrackerParts {
  /** Saves the data for the next process. The caller closes it. */
  readonly journal: Journal
  readonly now: () => number
  readonly log: Log
  /** How long new data may be in memory only. Default 10 seconds. */
  readonly flushMs?: number
}

const NEVER_USED: ItemUsage = { lastUsedAt: undefined, hits: 0 }

/**
 * Tracks when each item was last used, and how often. The data is in memory and saved in batches, so a crash loses the
 * last few seconds. A failed write is logged once and retried.
 */
export class ItemUsageTracker implements ItemUsageObserver {
  /** Called with each item that is not cached any more, before its use is forgotten. */
  readonly forgetListeners = new Set<(name: string) => void>()
  /** Called with the arguments of each `touch`, and the item's usage before it. */
  readonly useListeners = new Set<(name: string, hits: number, before: ItemUsage, by?: UsingOperation) => void>()
  readonly #parts: ItemUsageTrackerParts
  readonly #entries = new Map<string, RecordedItemUsage>()
  readonly #changed = new Set<string>()
  readonly #forgotten = new Set<string>()
  /** The time of the latest entry. If it is in the future, the clock was set back. */
  #latest = Number.NEGATIVE_INFINITY
  /** Number of entries in the journal. */
  #written = 0
  #loaded = false
  readonly #loading = Promise.withResolvers<void>()
  #timer: NodeJS.Timeout | undefined
  #flushing: Promise<void> = Promise.resolve()
  #failing = false
  #closed = false

  constructor(parts: ItemUsageTrackerParts) {
    this.#parts = parts
  }

  /** True as soon as the data of earlier processes is loaded. */
  get isLoaded(): boolean {
    return this.#loaded
  }

  /** Resolves when `isLoaded` becomes true. */
  get whenLoaded(): Promise<void> {
    return this.#loading.promise
  }

  /** Loads the data of earlier processes and adds it to what was used meanwhile. Never rejects. */
  async load(): Promise<void> {
    const before = new Map<string, RecordedItemUsage>()
    try {
      for await (const line of this.#parts.journal.read()) this.#written += readLine(line, before)
    } catch (error) {
      this.#parts.log.warn({ err: error }, 'could not read when items were last used; they count as unused')
    }
    for (const [name, use] of before) {
      if (this.#forgotten.has(name)) continue
      const since = this.#entries.get(name)
      if (since === undefined) this.#entries.set(name, use)
      else since.hits += use.hits
      this.#latest = Math.max(this.#latest, use.lastUsedAt)
    }
    this.#loaded = true
    this.#loading.resolve()
    this.#clampFutureTimes(this.#parts.now())
    if (this.#changed.size + this.#forgotten.size > 0) this.#scheduleFlush()
  }

  touch(name: string, hits = 1, by?: UsingOperation): void {
    const now = this.#parts.now()
    this.#clampFutureTimes(now)
    const entry = this.#entries.get(name)
    for (const listener of this.useListeners) listener(name, hits, entry ?? NEVER_USED, by)
    if (entry === undefined) {
      this.#entries.set(name, { lastUsedAt: now, hits, lastUsedBy: by })
    } else {
      entry.lastUsedAt = now
      entry.hits += hits
      entry.lastUsedBy = by
    }
    this.#latest = now
    this.#changed.add(name)
    this.#scheduleFlush()
  }

  /** How an item was used. */
  of(name: string): ItemUsage {
    return this.#entries.get(name) ?? NEVER_USED
  }

  /** Deletes the entry of an item that is not cached any more. */
  forget(name: string): void {
    for (const listener of this.forgetListeners) listener(name)
    if (!this.#entries.delete(name) && this.#loaded) return
    this.#changed.delete(name)
    this.#forgotten.add(name)
    this.#scheduleFlush()
  }

  /** Deletes the entries of items that are not cached, for example because their files were removed by hand. */
  retain(isCached: (name: string) => boolean): void {
    for (const name of [...this.#entries.keys()]) if (!isCached(name)) this.forget(name)
  }

  /** The `count` most used items, the most used first. */
  top(count: number): { readonly name: string; readonly hits: number; readonly lastUsedAt: number }[] {
    const best: { name: string; hits: number; lastUsedAt: number }[] = []
    for (const [name, { hits, lastUsedAt }] of this.#entries) {
      const last = best.at(-1)
      if (hits === 0 || (best.length >= count && last !== undefined && last.hits >= hits)) continue
      const index = best.findIndex((each) => each.hits < hits)
      best.splice(index === -1 ? best.length : index, 0, { name, hits, lastUsedAt })
      if (best.length > count) best.pop()
    }
    return best
  }

  /** Saves new data. Never rejects: after a failure it tries again later. */
  flush(): Promise<void> {
    this.#flushing = this.#flushing.then(() => this.#flush())
    return this.#flushing
  }

  /** Saves new data for the last time. */
  async close(): Promise<void> {
    this.#closed = true
    clearTimeout(this.#timer)
    await this.flush()
  }

  /**
   * If the clock was set back, resets future times to now. Otherwise those items would remain the most recently used
   * until the clock catches up.
   */
  #clampFutureTimes(now: number): void {
    if (now >= this.#latest) return
    for (const [name, entry] of this.#entries) {
      if (entry.lastUsedAt <= now) continue
      entry.lastUsedAt = now
      this.#changed.add(name)
    }
    this.#latest = now
  }

  #scheduleFlush(): void {
    if (this.#timer !== undefined || this.#closed || !this.#loaded) return
    const { flushMs = FLUSH_MS } = this.#parts
    this.#timer = setTimeout(() => {
      this.#timer = undefined
      void this.flush()
    }, flushMs).unref()
  }

  async #flush(): Promise<void> {
    // Before `load`, the numbers of hits are incomplete.
    if (!this.#loaded) return
    const [changed, forgotten] = [[...this.#changed], [...this.#forgotten]]
    if (changed.length + forgotten.length === 0) return
    this.#changed.clear()
    this.#forgotten.clear()
    try {
      const isLong = this.#written + changed.length > 2 * this.#entries.size + SPARE_ENTRIES
      await (isLong ? this.#replace() : this.#append(changed, forgotten))
      this.#failing = false
    } catch (error) {
      for (const name of changed) if (this.#entries.has(name)) this.#changed.add(name)
      for (const name of forgotten) if (!this.#entries.has(name)) this.#forgotten.add(name)
      if (!this.#failing)
        this.#parts.log.warn({ err: error }, 'could not save when items were last used; trying again later')
      this.#failing = true
      this.#scheduleFlush()
    }
  }

  async #append(changed: readonly string[], forgotten: readonly string[]): Promise<void> {
    const lines: unknown[] = forgotten.length === 0 ? [] : [{ forgotten }]
    for (const line of this.#lines(changed)) lines.push(line)
    await Promise.all(lines.map((line) => this.#parts.journal.append(line)))
    this.#written += changed.length + forgotten.length
  }

  async #replace(): Promise<void> {
    const names = [...this.#entries.keys()]
    await this.#parts.journal.replace(this.#lines(names))
    this.#written = names.length
  }

  *#lines(names: readonly string[]): Iterable<z.infer<typeof usedLineSchema>> {
    for (let index = 0; index < names.length; index += ENTRIES_PER_LINE) {
      const uses: [string, RecordedItemUsage][] = []
      for (const name of names.slice(index, index + ENTRIES_PER_LINE)) {
        const entry = this.#entries.get(name)
        if (entry !== undefined) uses.push([name, entry])
      }
      const { rows, usedBy } = encodeStoredUses(uses)
      yield { used: rows, ...(usedBy && { usedBy }) }
    }
  }
}

/** Applies a line of the journal to `entries`; returns how many entries it has. */
function readLine(line: unknown, entries: Map<string, RecordedItemUsage>): number {
  const { used = [], usedBy } = usedLineSchema.safeParse(line).data ?? {}
  const { forgotten = [] } = forgottenLineSchema.safeParse(line).data ?? {}
  for (const name of forgotten) entries.delete(name)
  for (const [name, use] of decodeStoredUses(used, usedBy)) entries.set(name, use)
  return used.length + forgotten.length
}
