import { z } from 'zod'
import { KeyedMutex } from '../../../base/concurrency/keyed-mutex.ts'
import { MirrorError } from '../../../base/errors.ts'
import type { Log } from '../../../base/log.ts'
import type { RecordStore } from '../../store/record-store.ts'
import { getCoveringPinKeys, toPinKey } from './pinned-item.ts'
import {
  createPinSetRecord,
  PinSetRecord,
  type PinSetUpdateFunction,
  type StoredWarmedGitRef,
  sortWarmedGitRefsOldestFirst,
} from './pinned-set.ts'

const pinSetRecordSchema = PinSetRecord.omit({ name: true })
  .extend({ format: z.literal(1) })
  .transform(({ format: _, ...set }) => set)

export interface PinSetStoreParts {
  /** The records of this instance. Everything below `pins` belongs to this class. */
  readonly records: RecordStore
  readonly now: () => number
  readonly log: Log
}

/**
 * Stores pin sets in the state directory, and keeps them in memory. An item can be pinned before it is cached. (A
 * release whose files must not change is called frozen, not pinned.)
 */
export class PinSetStore {
  /** The names of the sets whose records are damaged, until they are replaced or deleted. */
  readonly unreadable = new Set<string>()
  readonly #parts: PinSetStoreParts
  readonly #sets = new Map<string, PinSetRecord>()
  /** The names of the sets by pinned item. */
  readonly #setsByItem = new Map<string, Set<string>>()
  readonly #serial = new KeyedMutex()
  readonly #removals = new Set<Promise<unknown>>()

  private constructor(parts: PinSetStoreParts) {
    this.#parts = parts
  }

  /**
   * Loads all sets.
   * @throws MirrorError `STORAGE_FAILED`
   */
  static async open(parts: PinSetStoreParts): Promise<PinSetStore> {
    const sets = new PinSetStore(parts)
    for (const name of await parts.records.children(['pins'])) {
      const record = await parts.records.get(['pins', name])
      // A record that is not JSON is now in the quarantine. The next start must know of the set too.
      if (record === undefined) await parts.records.put(['pins', name], { damaged: true }).catch(() => undefined)
      const parsed = pinSetRecordSchema.safeParse(record)
      if (parsed.success) sets.#addToIndex({ name, ...parsed.data })
      else sets.unreadable.add(name)
    }
    for (const set of sets.unreadable)
      parts.log.error({ set }, 'cannot read a pin set, so it protects nothing: create it again')
    return sets
  }

  /** All sets, sorted by name. */
  list(): PinSetRecord[] {
    return [...this.#sets.values()].sort((a, b) => (a.name < b.name ? -1 : 1))
  }

  get(name: string): PinSetRecord | undefined {
    return this.#sets.get(name)
  }

  /** Says why `get` has no set of this name. */
  notFoundError(name: string): MirrorError<'ITEM_NOT_FOUND'> {
    const item = name.slice(0, 100)
    const message = this.unreadable.has(name)
      ? `the pin set ${JSON.stringify(item)} is damaged, so it protects nothing; create it again`
      : `there is no pin set ${JSON.stringify(item)}`
    return new MirrorError('ITEM_NOT_FOUND', message, { item })
  }

  /**
   * Creates or replaces a set. Any of its items that is cached when this resolves stays cached.
   * @throws MirrorError `HOSTILE_INPUT`, `INVALID_ADDRESS`, `STORAGE_FULL`, `STORAGE_FAILED`
   */
  async put(name: string, change: PinSetUpdateFunction): Promise<PinSetRecord> {
    const create = () => createPinSetRecord(name, change(this.get(name)), this.#parts.now())
    return await this.#serial.run(name, () => this.#write(create()))
  }

  /**
   * Like `put`, for a set that exists elsewhere.
   * @throws MirrorError `STORAGE_FULL`, `STORAGE_FAILED`
   */
  async save(set: PinSetRecord): Promise<PinSetRecord> {
    return await this.#serial.run(set.name, () => this.#write(set))
  }

  /**
   * Deletes a set, so that its items may be evicted. False if there is none.
   * @throws MirrorError `STORAGE_FAILED`
   */
  async delete(name: string): Promise<boolean> {
    return await this.#serial.run(name, async () => {
      if (!this.#sets.has(name) && !this.unreadable.has(name)) return false
      await this.#parts.records.delete(['pins', name])
      this.#removeFromIndex(name)
      return true
    })
  }

  /** True if a set has this item, its version or its address. */
  isPinned(item: string): boolean {
    return getCoveringPinKeys(item).some((form) => this.#setsByItem.has(form))
  }

  /**
   * Runs `remove` unless the item is pinned. Saving a set waits for running removals, so that an item is never removed
   * after its pin was confirmed.
   */
  async unlessPinned<T>(item: string, remove: () => Promise<T>): Promise<T | undefined> {
    if (this.isPinned(item)) return undefined
    const removal = remove()
    this.#removals.add(removal)
    return await removal.finally(() => this.#removals.delete(removal))
  }

  /** The names of the sets that protect this item, sorted. */
  setsOf(item: string): string[] {
    const names = getCoveringPinKeys(item).flatMap((form) => [...(this.#setsByItem.get(form) ?? [])])
    return [...new Set(names)].sort()
  }

  /** The refs of a repository that some sets record, oldest first. By default, all sets count. */
  refsOf(repository: string, sets: readonly string[] = this.setsOf(repository)): StoredWarmedGitRef[] {
    const refs = sets.flatMap((name) => this.get(name)?.refs ?? [])
    return sortWarmedGitRefsOldestFirst(refs.filter((each) => each.repository === repository))
  }

  async #write(set: PinSetRecord): Promise<PinSetRecord> {
    const { name, ...record } = set
    await this.#parts.records.put(['pins', name], { format: 1, ...record })
    this.#removeFromIndex(name)
    this.#addToIndex(set)
    await Promise.allSettled(this.#removals)
    return set
  }

  #addToIndex(set: PinSetRecord): void {
    this.#sets.set(set.name, set)
    for (const item of set.items.map(toPinKey)) {
      const names = this.#setsByItem.get(item)
      if (names === undefined) this.#setsByItem.set(item, new Set([set.name]))
      else names.add(set.name)
    }
  }

  #removeFromIndex(name: string): void {
    for (const item of this.#sets.get(name)?.items.map(toPinKey) ?? []) {
      const names = this.#setsByItem.get(item)
      names?.delete(name)
      if (names?.size === 0) this.#setsByItem.delete(item)
    }
    this.#sets.delete(name)
    this.unreadable.delete(name)
  }
}
