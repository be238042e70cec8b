import { randomUUID } from 'node:crypto'
import { z } from 'zod'
import { KeyedMutex } from '../../../base/concurrency/keyed-mutex.ts'
import type { RecordStore } from '../record-store.ts'
import { isBucketFailure } from './bucket.ts'
import { type SignedRecordStore, skipInvalidBucketRecord } from './signed-records.ts'

const KEY = ['changes']
const MAX_CHANGES = 1_000

const ChangesSchema = z.array(z.object({ id: z.string(), topic: z.string(), name: z.string() }))

/** A `begin` entry has this JSON as its name, and the matching `end` entry has the token. */
const IntentSchema = z.object({ token: z.string(), topic: z.string(), names: z.array(z.string()) })

/** Brings this replica up to date with one kind of record. Both methods may run more often than needed. */
export interface ChangeFeedFollower {
  /** The record with this name has changed. If it throws, the next poll calls it again. */
  changed(name: string): Promise<void>
  /** Any record may have changed, because this replica is new or has missed changes. */
  changedAll(): Promise<void>
}

/**
 * Notifies all replicas of the records that an operator has changed. An entry is only a hint to read a record again, so
 * seeing an entry twice or late is harmless.
 */
export class FleetChangeFeed {
  readonly #records: SignedRecordStore
  readonly #state: RecordStore
  readonly #followers = new Map<string, ChangeFeedFollower>()
  readonly #unsent = new Set<{ topic: string; name: string }>()
  /** Changes that have begun but not ended, by token, with the number of polls since they were first seen. */
  #unfinished = new Map<string, z.infer<typeof IntentSchema> & { polls: number }>()
  readonly #onLost: () => Promise<void>
  readonly #serial = new KeyedMutex()
  /** The last entry that was handled. The state directory has it too, unless the disk is full. */
  #position: string | undefined
  /** The ETag of the feed when it was last handled. */
  #handled: string | undefined

  /** `state` stores this replica's position. `onLost` is called when the feed is gone, as in an emptied bucket. */
  constructor(records: SignedRecordStore, state: RecordStore, onLost: () => Promise<void>) {
    this.#onLost = onLost
    this.#records = records
    this.#state = state
  }

  /** Sets the follower of a topic. Call it before the first poll. */
  follow(topic: string, follower: ChangeFeedFollower): void {
    this.#followers.set(topic, follower)
  }

  /**
   * Runs `write`, which changes the records with these names. All replicas learn of it even if this one is killed
   * halfway, because the intent is announced first.
   * @throws MirrorError `BUCKET_*` before anything is written; what `write` throws
   */
  async withAnnouncement<T>(topic: string, names: readonly string[], write: () => Promise<T>): Promise<T> {
    const token = randomUUID()
    await this.#append([{ topic: 'begin', name: JSON.stringify({ token, topic, names }) }])
    try {
      return await write()
    } finally {
      for (const name of names) this.#unsent.add({ topic, name })
      await this.announce('end', [token])
    }
  }

  /** Call it after writing the records. It notifies this replica too. If the bucket fails, the next poll retries. */
  async announce(topic: string, names: readonly string[]): Promise<void> {
    for (const name of names) this.#unsent.add({ topic, name })
    await this.#send().catch((error: unknown) => {
      if (!isBucketFailure(error)) throw error
    })
  }

  /**
   * Creates the feed if it is missing. The feed always has an entry, so that every replica notices when it is lost.
   * @throws MirrorError `BUCKET_*`
   */
  async create(): Promise<void> {
    const first = [{ id: randomUUID(), topic: 'start', name: '' }]
    await this.#records
      .update(KEY, ChangesSchema, (changes) => (changes ? undefined : first))
      .catch(skipInvalidBucketRecord)
  }

  /**
   * Passes new entries to their followers.
   * @throws MirrorError `BUCKET_*`, `STORAGE_*`; what followers throw
   */
  poll(): Promise<void> {
    return this.#serial.run('poll', async () => {
      await this.#send()
      const etag = await this.#records.etag(KEY)
      if (etag === undefined) {
        await this.#onLost()
        await this.create()
      }
      if (etag === undefined || this.#handled !== etag)
        await this.#handle((await this.#records.read(KEY, ChangesSchema).catch(skipInvalidBucketRecord)) ?? [])
      this.#handled = etag
      await this.#recheckUnfinished()
    })
  }

  async #send(): Promise<void> {
    const unsent = [...this.#unsent]
    if (unsent.length === 0) return
    await this.#append(unsent)
    for (const change of unsent) this.#unsent.delete(change)
  }

  async #append(entries: readonly { topic: string; name: string }[]): Promise<void> {
    const added = () => entries.map((entry) => ({ id: randomUUID(), ...entry }))
    await this.#records.update(KEY, ChangesSchema, (changes = []) => [...changes, ...added()].slice(-MAX_CHANGES), {
      repair: true,
    })
  }

  /** No one can tell whether the writer is slow or dead, so its records are read at polls 1, 2, 4, 8 and so on. */
  async #recheckUnfinished(): Promise<void> {
    for (const change of this.#unfinished.values()) {
      const isDue = Number.isInteger(Math.log2(change.polls + 1))
      for (const name of isDue ? change.names : [])
        await this.#followers.get(change.topic)?.changed(name).catch(skipInvalidBucketRecord)
      change.polls += 1
    }
  }

  #trackUnfinished(changes: z.infer<typeof ChangesSchema>): void {
    const before = this.#unfinished
    this.#unfinished = new Map()
    for (const { topic, name } of changes) {
      const intent = topic === 'begin' && IntentSchema.parse(JSON.parse(name))
      if (intent) this.#unfinished.set(intent.token, before.get(intent.token) ?? { ...intent, polls: 0 })
      if (topic === 'end') this.#unfinished.delete(name)
    }
  }

  async #handle(changes: z.infer<typeof ChangesSchema>): Promise<void> {
    this.#trackUnfinished(changes)
    const position = this.#position ?? (await this.#state.get(KEY))
    const index = changes.findIndex(({ id }) => id === position)
    if (index >= 0) {
      for (const { id, topic, name } of changes.slice(index + 1)) {
        await this.#followers.get(topic)?.changed(name).catch(skipInvalidBucketRecord)
        this.#position = id
      }
    } else {
      for (const follower of this.#followers.values()) await follower.changedAll()
    }
    this.#position = changes.at(-1)?.id ?? ''
    // A purge must work on a full disk. An older position only makes the next start read some records again.
    await this.#state.put(KEY, this.#position).catch(() => undefined)
  }
}
