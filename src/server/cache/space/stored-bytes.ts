import { SerialByKey } from '../../../base/concurrency/serial-by-key.ts'
import type { BlobStat, BlobStore } from '../../store/blob-store.ts'

/** Sums over blobs. */
export interface Sum {
  readonly blobs: number
  /** Bytes of their contents. */
  readonly size: number
  /** Bytes of disk blocks. */
  readonly diskBytes: number
}

const NOTHING: Sum = { blobs: 0, size: 0, diskBytes: 0 }
const HEX = [...'0123456789abcdef']
/** Blobs are counted in 256 parts, by the first two digits of their digests. */
const PARTS = HEX.flatMap((first) => HEX.map((second) => first + second))

/**
 * The exact size of all stored blobs. It is counted part by part, and updated by every change that goes through `change`.
 * Changes by other programs appear at the next count. Only sums are in memory, whatever the number of blobs.
 */
export class StoredBytes {
  readonly #blobs: BlobStore
  readonly #onChange: () => void
  readonly #parts = new Map<string, Sum>()
  readonly #serial = new SerialByKey()
  /** Parts that changed since their count. They are counted again, because ZFS reports the blocks of a new file late. */
  readonly #unsettled = new Set<string>()
  #next = 0
  /** The disk usage as an earlier process measured it, with all changes since; undefined if unknown. */
  #remembered: number | undefined
  #sum = NOTHING

  /** `onChange` is called synchronously after every change of the sum. */
  constructor(blobs: BlobStore, onChange: () => void) {
    this.#blobs = blobs
    this.#onChange = onChange
  }

  /** The sum of the parts counted so far; of all parts once `isMeasured` is true. */
  get sum(): Sum {
    return this.#sum
  }

  get isMeasured(): boolean {
    return this.#parts.size === PARTS.length
  }

  /** The disk usage in bytes: measured, or based on what an earlier process measured; undefined if neither is known. */
  get diskBytes(): number | undefined {
    return this.isMeasured ? this.#sum.diskBytes : this.#remembered
  }

  /** Starts from the disk usage that an earlier process has measured, until all parts are counted. */
  remember(diskBytes: number): void {
    this.#remembered = diskBytes
    this.#onChange()
  }

  /** Counts all parts; stops early if aborted. @throws MirrorError `STORAGE_FAILED` */
  async measure(signal: AbortSignal): Promise<void> {
    for (const part of PARTS) {
      if (signal.aborted) return
      await this.#count(part)
    }
  }

  /** Counts changed parts again, and one more part, so that each gets its turn. */
  async remeasure(): Promise<void> {
    const due = new Set([...this.#unsettled, PARTS[this.#next] ?? ''])
    this.#next = (this.#next + 1) % PARTS.length
    for (const part of due) {
      this.#unsettled.delete(part)
      if (this.#parts.has(part)) await this.#count(part)
    }
  }

  /**
   * Runs `action`, which may add, replace or delete this blob, and updates the sum, even if it fails. `settle` is called
   * right before the update, in the same turn of the event loop.
   * @throws what `action` throws; MirrorError `STORAGE_FAILED`
   */
  change<T>(digest: string, action: () => Promise<T>, settle: () => void = () => undefined): Promise<T> {
    const part = digest.slice(0, 2)
    return this.#serial.run(part, async () => {
      const before = await this.#blobs.stat(digest)
      try {
        return await action()
      } finally {
        const after = await this.#blobs.stat(digest).catch(() => 'unknown' as const)
        settle()
        this.#take(part, before, after)
      }
    })
  }

  #take(part: string, before: BlobStat | undefined, after: BlobStat | undefined | 'unknown'): void {
    const counted = this.#parts.get(part)
    if (after !== 'unknown' && this.#remembered !== undefined) {
      this.#remembered += (after?.diskBytes ?? 0) - (before?.diskBytes ?? 0)
      if (counted === undefined) this.#onChange()
    }
    // The first count will include the change.
    if (counted === undefined) return
    if (after === 'unknown') {
      this.#unsettled.add(part)
    } else if (before?.fingerprint !== after?.fingerprint) {
      this.#unsettled.add(part)
      this.#set(part, plus(minus(counted, sumOf(before)), sumOf(after)))
    }
  }

  #count(part: string): Promise<void> {
    return this.#serial.run(part, async () => {
      let sum = NOTHING
      for await (const stat of this.#blobs.list(part)) sum = plus(sum, sumOf(stat))
      this.#set(part, sum)
    })
  }

  #set(part: string, sum: Sum): void {
    this.#sum = plus(minus(this.#sum, this.#parts.get(part) ?? NOTHING), sum)
    this.#parts.set(part, sum)
    this.#onChange()
  }
}

function sumOf(stat: BlobStat | undefined): Sum {
  return stat === undefined ? NOTHING : { blobs: 1, size: stat.size, diskBytes: stat.diskBytes }
}

function plus(one: Sum, other: Sum): Sum {
  return {
    blobs: one.blobs + other.blobs,
    size: one.size + other.size,
    diskBytes: one.diskBytes + other.diskBytes,
  }
}

function minus(one: Sum, other: Sum): Sum {
  return {
    blobs: one.blobs - other.blobs,
    size: one.size - other.size,
    diskBytes: one.diskBytes - other.diskBytes,
  }
}
