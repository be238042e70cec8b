import { z } from 'zod'
import { PinSetName } from '../../../admin-api/changes.ts'
import { describeDamagedPinSet } from '../../../admin-api/problems.ts'
import { KeyedMutex } from '../../../base/concurrency/keyed-mutex.ts'
import { nextPoll } from '../../../base/concurrency/next-poll.ts'
import { MirrorError } from '../../../base/errors.ts'
import type { Log } from '../../../base/log.ts'
import type { RecordStore } from '../../store/record-store.ts'
import { getCoveringPinKeys, toPinKey } from './pinned-item.ts'
import {
  createPinSetRecord,
  listRefsOfSets,
  PinSetRecord,
  type PinSetUpdateFunction,
  type StoredWarmedGitRef,
} from './pinned-set.ts'

const RECHECK_MS = 60_000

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
  /** In a fleet, the sets that are invalid in the bucket, and of which this replica has no copy. */
  readonly damagedInBucket = new Set<string>()
  readonly #parts: PinSetStoreParts
  readonly #sets = new Map<string, PinSetRecord>()
  readonly #damaged = new Set<string>()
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
    for (const name of await parts.records.children(['pins'])) await sets.#load(name)
    return sets
  }

  /**
   * The names of the sets whose contents are lost, sorted, until they are replaced or deleted. Such a set may include
   * any item, so nothing may be evicted.
   */
  get damaged(): string[] {
    return [...new Set([...this.#damaged, ...this.damagedInBucket])].sort()
  }

  /** Only these sets stop eviction from the data directory. For the others, the bucket keeps all items. */
  get damagedOnDisk(): string[] {
    return [...this.#damaged].sort()
  }

  /** The sets whose last warm failed, sorted by name. */
  get failed(): { name: string; job: string }[] {
    return this.list().flatMap(({ name, failedJob }) => (failedJob === undefined ? [] : { name, job: failedJob }))
  }

  /** Calls `recheck` regularly until the process stops. Never rejects. */
  async watch(signal: AbortSignal): Promise<void> {
    while (await nextPoll(signal, RECHECK_MS)) await this.recheck()
  }

  /**
   * Rewrites each record that was damaged after it was loaded, and loads each damaged set whose record can be read
   * again. Failures are logged.
   */
  async recheck(): Promise<void> {
    for (const name of [...this.#sets.keys(), ...this.#damaged]) {
      await this.#serial
        .run(name, () => this.#recheck(name))
        .catch((err: unknown) => this.#parts.log.error({ set: name, err }, 'could not restore the record of a pin set'))
    }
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
    const message = this.damaged.includes(name)
      ? describeDamagedPinSet(name)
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
      if (!this.#sets.has(name) && !this.#damaged.has(name)) return false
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
    return listRefsOfSets(
      repository,
      sets.map((name) => this.get(name)),
    )
  }

  /** The commits of a repository that an export of any set may need. */
  commitsOf(repository: string): string[] {
    const sets = this.setsOf(repository).map((name) => this.get(name))
    const exportable = sets.flatMap((set) => [set, set?.withoutFailedWarms])
    return listRefsOfSets(repository, exportable).map(({ commit }) => commit)
  }

  async #load(name: string): Promise<void> {
    const { records, log } = this.#parts
    const { set, err } = await this.#read(name)
    if (set !== undefined) return this.#addToIndex(set)
    const isDirectory = (await records.children(['pins', name])).length > 0
    if (isDirectory || !PinSetName.safeParse(name).success) {
      log.warn({ name }, 'ignored a file among the pin sets, because it is not one')
      return
    }
    this.#damaged.add(name)
    log.error({ set: name, err }, describeDamagedPinSet(name))
  }

  async #recheck(name: string): Promise<void> {
    const { log } = this.#parts
    const { set: stored, err } = await this.#read(name)
    const loaded = this.#sets.get(name)
    if (stored === undefined && loaded !== undefined) {
      await this.#write(loaded)
      log.warn({ set: name, err }, 'restored the damaged or missing record of a pin set from memory')
    } else if (stored !== undefined && this.#damaged.delete(name)) {
      this.#addToIndex(stored)
      log.info({ set: name }, 'can read a damaged pin set again')
    }
  }

  /** A damaged record stays where it is, because the next start must know of its set too. */
  async #read(name: string): Promise<{ set?: PinSetRecord | undefined; err?: unknown }> {
    try {
      const record = await this.#parts.records.get(['pins', name], { keepsDamaged: true })
      const contents = pinSetRecordSchema.safeParse(record).data
      return { set: contents && { name, ...contents } }
    } catch (err) {
      return { err }
    }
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
    this.#damaged.delete(name)
  }
}
