import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { crc32 } from 'node:zlib'
import { z } from 'zod'
import { KeyedMutex } from '../../base/concurrency/keyed-mutex.ts'
import { DAY_MS } from '../../base/time-units.ts'
import type { ItemUsage, ItemUsageTracker } from '../cache/inventory/item-usage-tracker.ts'
import {
  decodeStoredUses,
  encodeStoredUses,
  type RecordedItemUsage,
  StoredUseOperations,
  StoredUseRows,
} from '../cache/inventory/stored-uses.ts'
import type { FleetStore } from '../store/bucket/fleet-store.ts'
import { skipInvalidBucketRecord } from '../store/bucket/signed-records.ts'

/** The number of records, however many replicas come and go. It is part of the layout of the bucket. */
const SHARDS = 16
/** Beyond this, a record forgets its least recently used items. */
const MAX_USES = 20_000
const MAX_BATCH_IDS = 64
const TOPIC = 'usage'
/** However rarely the replicas look for changes, `collect` waits no longer than this. */
const MAX_COLLECT_MS = 60_000

const Shard = z.object({
  /** When the record was created. Nothing is known about earlier uses. */
  since: z.number(),
  /** The IDs of the latest batches, so that a retried write does not count a batch twice. */
  batches: z.array(z.string()),
  /** The most recently used item comes first. */
  uses: StoredUseRows,
  usedBy: StoredUseOperations,
})
type Shard = z.infer<typeof Shard>
type Uses = Map<string, RecordedItemUsage>

/** How all replicas together have used each item. Each replica adds its new uses in batches. Times are the bucket's. */
export class SharedUsageTracker {
  /** How often each replica calls `flush`. */
  readonly reportEveryMs: number
  readonly #store: FleetStore
  readonly #local: Pick<ItemUsageTracker, 'of' | 'top'>
  readonly #serial = new KeyedMutex()
  /** These three maps are keyed by shard. `#batches` has the batches whose write is running or has failed. */
  readonly #unsent = new Map<string, Uses>()
  readonly #batches = new Map<string, { id: string; uses: Uses }>()
  /** The shards with an unsent use of an item that other replicas may show as unused. */
  readonly #urgent = new Set<string>()
  #loaded: Map<string, { etag?: string; since: number; uses: Uses }> | undefined
  /** When the last complete `load` began. */
  #loadedAt: number | undefined

  constructor(store: FleetStore, local: Pick<ItemUsageTracker, 'of' | 'top' | 'useListeners'>) {
    this.reportEveryMs = store.scanEveryMs / 2
    this.#store = store
    this.#local = local
    local.useListeners.add((name, hits, before, lastUsedBy) => {
      const [shard, now] = [shardOf(name), store.bucket.now()]
      const uses = this.#unsent.get(shard) ?? new Map()
      this.#unsent.set(shard, uses)
      add(uses, name, { lastUsedAt: now, hits, lastUsedBy })
      const isFirstDownload = hits > 0 && before.hits === 0
      const wasIdle = now - (before.lastUsedAt ?? now) > DAY_MS
      if (isFirstDownload || wasIdle) this.#urgent.add(shard)
    })
    store.changes.follow(TOPIC, {
      changed: async () => store.retryPolicy.runInBackground('report usage to the bucket', this.flush()),
      // A request that this replica has missed is over, and the next regular report follows.
      changedAll: async () => undefined,
    })
  }

  /**
   * The usage as of `load`, plus this replica's newer uses. Never less than this replica's own count, which may predate
   * the records.
   */
  of(name: string): ItemUsage {
    const shard = shardOf(name)
    const merged: Uses = new Map()
    for (const uses of [this.#loaded?.get(shard)?.uses, this.#batches.get(shard)?.uses, this.#unsent.get(shard)]) {
      const use = uses?.get(name)
      if (use !== undefined) add(merged, name, use)
    }
    const [shared, own] = [merged.get(name), this.#local.of(name)]
    return { ...(shared ?? own), hits: Math.max(shared?.hits ?? 0, own.hits) }
  }

  /** Milliseconds since the records were read. Infinite while they are not loaded. */
  get ageMs(): number {
    return performance.now() - (this.#loadedAt ?? Number.NEGATIVE_INFINITY)
  }

  /** When usage tracking began for an item. Undefined before `startTracking`. */
  knownSince(name: string): number | undefined {
    return this.#loaded?.get(shardOf(name))?.since
  }

  /** The names of the `count` most used items for which `exists` is true, the most used first. */
  top(count: number, exists: (name: string) => boolean): string[] {
    let best = this.#local.top(count).flatMap(({ name }) => (exists(name) ? name : []))
    let least = 0
    const rank = () => [...new Set(best)].sort((a, b) => this.of(b).hits - this.of(a).hits).slice(0, count)
    for (const { uses } of this.#loaded?.values() ?? []) {
      for (const [name, { hits }] of uses) {
        if (hits <= least || !exists(name) || best.push(name) < 4 * count) continue
        best = rank()
        least = this.of(best.at(-1) ?? '').hits
      }
    }
    return rank()
  }

  /**
   * Adds this replica's new uses to the bucket. Makes no request if there are none.
   * @throws MirrorError `BUCKET_*`
   */
  async flush(): Promise<void> {
    await this.#sendAll(new Set([...this.#batches.keys(), ...this.#unsent.keys()]))
  }

  /**
   * Like `flush`, but only for an item's first download at this replica, and its first use after a day. Operators purge
   * what looks unused, so those cannot wait for the regular report.
   * @throws MirrorError `BUCKET_*`
   */
  async flushUrgent(): Promise<void> {
    await this.#sendAll(this.#urgent)
  }

  /**
   * Asks all replicas to report their new uses, and gives them time to do so.
   * @throws the signal's abort reason
   */
  async collect(signal: AbortSignal): Promise<void> {
    const { changes, timing } = this.#store
    await changes.announce(TOPIC, [''])
    await sleep(Math.min(2 * timing.syncEvery, MAX_COLLECT_MS), undefined, { signal })
  }

  /**
   * Creates the missing records. From then on, an item without recorded uses counts as unused.
   * @throws MirrorError `BUCKET_*`
   */
  async startTracking(): Promise<void> {
    for (let shard = 0; shard < SHARDS; shard++) {
      if (this.#loaded?.has(String(shard))) continue
      await this.#serial.run(String(shard), () => this.#write(String(shard), undefined))
    }
  }

  /**
   * Reads the records that have changed.
   * @throws MirrorError `BUCKET_*`
   */
  async load(): Promise<void> {
    const { records } = this.#store
    const startedAt = performance.now()
    this.#loaded ??= new Map()
    const loaded = this.#loaded
    const etags = new Map((await records.list(['usage'])).map(({ key, etag }) => [key[1] ?? '', etag]))
    for (const shard of loaded.keys()) if (!etags.has(shard)) loaded.delete(shard)
    for (const [shard, etag] of etags) {
      if (this.#loaded?.get(shard)?.etag === etag) continue
      const read = async () =>
        this.#cacheShard(shard, await records.read(['usage', shard], Shard).catch(skipInvalidBucketRecord), etag)
      await this.#serial.run(shard, read)
    }
    if (this.#loaded === loaded) this.#loadedAt = startedAt
  }

  /** Frees what `load` has read. */
  unload(): void {
    this.#loaded = this.#loadedAt = undefined
  }

  async #sendAll(shards: Iterable<string>): Promise<void> {
    await Promise.all(Array.from(shards, (shard) => this.#serial.run(shard, () => this.#send(shard))))
  }

  async #send(shard: string): Promise<void> {
    const failed = this.#batches.get(shard)
    if (failed !== undefined) await this.#write(shard, failed)
    const wasUrgent = this.#urgent.delete(shard)
    const uses = this.#unsent.get(shard)
    if (uses === undefined) return
    const batch = { id: randomUUID(), uses }
    this.#unsent.delete(shard)
    this.#batches.set(shard, batch)
    await this.#write(shard, batch).catch((error: unknown) => {
      if (wasUrgent) this.#urgent.add(shard)
      throw error
    })
  }

  /** An invalid record is reset, which only delays eviction by age. */
  async #write(shard: string, batch: { id: string; uses: Uses } | undefined): Promise<void> {
    const { records, bucket } = this.#store
    const change = (current: Shard | undefined): Shard | undefined => {
      const base = current ?? { since: bucket.now(), batches: [], uses: [] }
      if (batch === undefined || base.batches.includes(batch.id)) return current === undefined ? base : undefined
      const uses = toMap(base)
      for (const [name, use] of batch.uses) add(uses, name, use)
      const recent = [...uses].sort(([, a], [, b]) => b.lastUsedAt - a.lastUsedAt).slice(0, MAX_USES)
      const { rows, usedBy } = encodeStoredUses(recent)
      return {
        since: base.since,
        batches: [...base.batches, batch.id].slice(-MAX_BATCH_IDS),
        uses: rows,
        ...(usedBy && { usedBy }),
      }
    }
    this.#cacheShard(shard, await records.update(['usage', shard], Shard, change, { repair: true }))
    if (batch !== undefined) this.#batches.delete(shard)
  }

  #cacheShard(shard: string, content: Shard | undefined, etag = ''): void {
    if (content === undefined) this.#loaded?.delete(shard)
    else this.#loaded?.set(shard, { etag, since: content.since, uses: toMap(content) })
  }
}

function shardOf(name: string): string {
  return String(crc32(name) % SHARDS)
}

function toMap({ uses, usedBy }: Shard): Uses {
  return new Map(decodeStoredUses(uses, usedBy))
}

function add(uses: Uses, name: string, use: RecordedItemUsage): void {
  const before = uses.get(name)
  const latest = before !== undefined && before.lastUsedAt > use.lastUsedAt ? before : use
  uses.set(name, { ...latest, hits: use.hits + (before?.hits ?? 0) })
}
