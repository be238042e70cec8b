import { KeyedMutex } from '../../../base/concurrency/keyed-mutex.ts'
import type { BlobStat, BlobStore } from '../../store/blob-store.ts'

export interface BlobTotals {
  readonly blobs: number
  /** Bytes of their contents. */
  readonly size: number
  /** Bytes of disk blocks. */
  readonly diskBytes: number
}

const ZERO: BlobTotals = { blobs: 0, size: 0, diskBytes: 0 }
const HEX = [...'0123456789abcdef']
/** Blobs are counted in 256 shards, by the first two digits of their digests. */
const SHARDS = HEX.flatMap((first) => HEX.map((second) => first + second))

/**
 * Tracks the exact size of all stored blobs. They are counted shard by shard, and `change` keeps the totals up to date.
 * Changes by other programs appear at the next count. Only totals are in memory, however many blobs there are.
 */
export class StoredBytesCounter {
  readonly #blobs: BlobStore
  readonly #onChange: () => void
  readonly #shards = new Map<string, BlobTotals>()
  readonly #serial = new KeyedMutex()
  /** Shards that changed since their count. They are recounted, because ZFS reports a new file's blocks late. */
  readonly #dirtyShards = new Set<string>()
  /** Shards in which this process has begun a change. They may no longer be as empty as `measure` found the store. */
  readonly #touchedShards = new Set<string>()
  #next = 0
  /** The disk usage as an earlier process measured it, with all changes since; undefined if unknown. */
  #estimate: number | undefined
  #sum = ZERO

  /** `onChange` is called synchronously after every change of the sum. */
  constructor(blobs: BlobStore, onChange: () => void) {
    this.#blobs = blobs
    this.#onChange = onChange
  }

  /** The total of the shards counted so far. It is complete once `isMeasured` is true. */
  get sum(): BlobTotals {
    return this.#sum
  }

  get isMeasured(): boolean {
    return this.#shards.size === SHARDS.length
  }

  /** The disk usage in bytes: measured, or based on what an earlier process measured; undefined if neither is known. */
  get diskBytes(): number | undefined {
    return this.isMeasured ? this.#sum.diskBytes : this.#estimate
  }

  /** Uses the disk usage that an earlier process measured, until all shards are counted. */
  setEstimate(diskBytes: number): void {
    this.#estimate = diskBytes
    this.#onChange()
  }

  /**
   * Counts all shards, or stops early if aborted.
   * @throws MirrorError `STORAGE_FAILED`
   */
  async measure(signal: AbortSignal): Promise<void> {
    const wasEmpty = await this.#isStoreEmpty()
    for (const shard of SHARDS) {
      if (signal.aborted) return
      if (wasEmpty && !this.#touchedShards.has(shard)) this.#set(shard, ZERO)
      else await this.#count(shard)
    }
  }

  /** Recounts the changed shards, and one more shard in rotation. */
  async remeasure(): Promise<void> {
    const due = new Set([...this.#dirtyShards, SHARDS[this.#next] ?? ''])
    this.#next = (this.#next + 1) % SHARDS.length
    for (const shard of due) {
      this.#dirtyShards.delete(shard)
      if (this.#shards.has(shard)) await this.#count(shard)
    }
  }

  /**
   * Runs `action`, which may add, replace or delete this blob, and updates the total even if it fails. `beforeUpdate`
   * is called just before the update, in the same event loop tick.
   * @throws any error from `action`; MirrorError `STORAGE_FAILED`
   */
  change<T>(digest: string, action: () => Promise<T>, beforeUpdate: () => void = () => undefined): Promise<T> {
    const shard = digest.slice(0, 2)
    this.#touchedShards.add(shard)
    return this.#serial.run(shard, async () => {
      const before = await this.#blobs.stat(digest)
      try {
        return await action()
      } finally {
        const after = await this.#blobs.stat(digest).catch(() => 'unknown' as const)
        beforeUpdate()
        this.#applyChange(shard, before, after)
      }
    })
  }

  #applyChange(shard: string, before: BlobStat | undefined, after: BlobStat | undefined | 'unknown'): void {
    const counted = this.#shards.get(shard)
    if (after !== 'unknown' && this.#estimate !== undefined) {
      this.#estimate += (after?.diskBytes ?? 0) - (before?.diskBytes ?? 0)
      if (counted === undefined) this.#onChange()
    }
    // The first count will include the change.
    if (counted === undefined) return
    if (after === 'unknown') {
      this.#dirtyShards.add(shard)
    } else if (before?.fingerprint !== after?.fingerprint) {
      this.#dirtyShards.add(shard)
      this.#set(shard, plus(minus(counted, sumOf(before)), sumOf(after)))
    }
  }

  /** Saves a new mirror from looking for 256 directories that do not exist. */
  async #isStoreEmpty(): Promise<boolean> {
    try {
      for await (const _blob of this.#blobs.list()) return false
      return true
    } catch {
      // The cause may lie outside the shards, such as an unreadable `lost+found`. Otherwise the count reports it.
      return false
    }
  }

  #count(shard: string): Promise<void> {
    return this.#serial.run(shard, async () => {
      let sum = ZERO
      for await (const stat of this.#blobs.list(shard)) sum = plus(sum, sumOf(stat))
      this.#set(shard, sum)
    })
  }

  #set(shard: string, sum: BlobTotals): void {
    this.#sum = plus(minus(this.#sum, this.#shards.get(shard) ?? ZERO), sum)
    this.#shards.set(shard, sum)
    this.#onChange()
  }
}

function sumOf(stat: BlobStat | undefined): BlobTotals {
  return stat === undefined ? ZERO : { blobs: 1, size: stat.size, diskBytes: stat.diskBytes }
}

function plus(one: BlobTotals, other: BlobTotals): BlobTotals {
  return {
    blobs: one.blobs + other.blobs,
    size: one.size + other.size,
    diskBytes: one.diskBytes + other.diskBytes,
  }
}

function minus(one: BlobTotals, other: BlobTotals): BlobTotals {
  return {
    blobs: one.blobs - other.blobs,
    size: one.size - other.size,
    diskBytes: one.diskBytes - other.diskBytes,
  }
}
