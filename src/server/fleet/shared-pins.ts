import { isDeepStrictEqual } from 'node:util'
import { KeyedMutex } from '../../base/concurrency/keyed-mutex.ts'
import { hasErrorCode } from '../../base/errors.ts'
import type { PinSetStore } from '../cache/pins/pin-set-store.ts'
import { createPinSetRecord, PinSetRecord, type PinSetUpdateFunction } from '../cache/pins/pinned-set.ts'
import type { ChangeFeedFollower } from '../store/bucket/change-feed.ts'
import type { FleetStore } from '../store/bucket/fleet-store.ts'
import { skipInvalidBucketRecord } from '../store/bucket/signed-records.ts'

/** Null after an operator deleted the set. */
const SharedSetSchema = PinSetRecord.nullable()
type SharedChange = (shared: PinSetRecord | null | undefined) => typeof shared

/**
 * The pin sets of all replicas. Changes are written to the bucket first. Every method throws MirrorError `BUCKET_*` and
 * `STORAGE_*`.
 */
export class SharedPinStore implements ChangeFeedFollower {
  readonly #store: FleetStore
  readonly #sets: PinSetStore
  readonly #serial = new KeyedMutex()
  readonly #startedWithCopies: boolean
  /** Undefined until all sets have been read once. */
  #etags: Map<string, string> | undefined

  /** Keeps `sets` up to date. */
  constructor(store: FleetStore, sets: PinSetStore) {
    this.#store = store
    this.#sets = sets
    this.#startedWithCopies = sets.list().length > 0
    store.changes.follow('pins', this)
  }

  /** Creates or changes a set at all replicas. */
  async put(name: string, change: PinSetUpdateFunction): Promise<PinSetRecord> {
    const now = this.#store.bucket.now()
    let set = createPinSetRecord(name, change(this.#sets.get(name)), now)
    await this.#replace(name, (shared) => {
      if (shared !== undefined) set = createPinSetRecord(name, change(shared ?? undefined), now)
      return set
    })
    return set
  }

  /** Deletes a set at all replicas, even a damaged one. Returns false if it does not exist. */
  async delete(name: string): Promise<boolean> {
    await this.changed(name).catch(skipInvalidBucketRecord)
    const isKnown = this.#sets.get(name) !== undefined || this.#sets.damaged.includes(name)
    if (!isKnown) return false
    await this.#replace(name, () => null)
    return true
  }

  /**
   * Applies the latest changes if the bucket responds quickly, so that operators see their changes at any replica. The
   * first read must succeed, unless this replica has a copy of the set `name`, or by default of any set.
   */
  async catchUp(name?: string): Promise<void> {
    const hasCopy = name === undefined ? this.#startedWithCopies : this.#sets.get(name) !== undefined
    if (this.#etags === undefined && !hasCopy) await this.#store.retryPolicy.retryWithin(() => this.changedAll())
    await this.#store.retryPolicy.tryOnce(() => this.#store.changes.poll())
  }

  /** If the record is missing or invalid, the copy of this replica restores it. */
  async changed(name: string): Promise<void> {
    let isRestored = false
    const restore = (shared: PinSetRecord | null | undefined) => {
      isRestored = shared === undefined && this.#sets.get(name) !== undefined
      return isRestored ? this.#sets.get(name) : undefined
    }
    await this.#update(name, restore, { repair: this.#sets.get(name) !== undefined })
    if (isRestored) await this.#store.changes.announce('pins', [name])
  }

  /** Reads the records that have changed or vanished since the last call. */
  async changedAll(): Promise<void> {
    const etags = await this.#list()
    const copies = this.#sets.list().map(({ name }) => name)
    for (const name of new Set([...etags.keys(), ...copies, ...this.#sets.damagedInBucket])) {
      if (!etags.has(name) || etags.get(name) !== this.#etags?.get(name))
        await this.changed(name).catch(skipInvalidBucketRecord)
    }
    this.#etags = etags
  }

  /** Reads every set, before a removal. An invalid set is an error, because it could protect any item. */
  async readAll(): Promise<void> {
    for (const name of [...(await this.#list()).keys(), ...this.#sets.damagedInBucket]) await this.changed(name)
  }

  /** True if this replica knows a pin of the item, and the bucket still has that pin. */
  async isStillPinned(item: string): Promise<boolean> {
    for (const name of this.#sets.setsOf(item)) await this.changed(name)
    return this.#sets.isPinned(item)
  }

  async #list(): Promise<Map<string, string>> {
    return new Map((await this.#store.records.list(['pins'])).map(({ key, etag }) => [key[1] ?? '', etag]))
  }

  async #replace(name: string, change: SharedChange): Promise<void> {
    await this.#store.changes.withAnnouncement('pins', [name], () => this.#update(name, change, { repair: true }))
  }

  #update(name: string, change: SharedChange, options: { repair: boolean }): Promise<void> {
    return this.#serial.run(name, async () => {
      const set = await this.#store.records.update(['pins', name], SharedSetSchema, change, options).catch((error) => {
        if (hasErrorCode(error, 'BUCKET_RECORD_INVALID')) this.#sets.damagedInBucket.add(name)
        throw error
      })
      if (set === null) await this.#sets.delete(name)
      else if (set !== undefined && !isDeepStrictEqual(set, this.#sets.get(name))) await this.#sets.save(set)
      this.#sets.damagedInBucket.delete(name)
    })
  }
}
