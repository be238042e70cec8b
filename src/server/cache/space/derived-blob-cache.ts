import { z } from 'zod'
import { KeyedMutex } from '../../../base/concurrency/keyed-mutex.ts'
import type { Log } from '../../../base/log.ts'
import type { BlobHoldTracker } from '../../store/blob-holds.ts'
import { isSha256Hex } from '../../store/digest.ts'
import type { RecordStore } from '../../store/record-store.ts'
import type { EvictFirstBlobs } from './evictor-chain.ts'
import type { SpaceTrackingBlobStore } from './space-tracking-blob-store.ts'

const DIRECTORY = 'derived'
/** A derived blob must be idle this long before another can evict it, or they could keep evicting each other. */
const IDLE_MS = 3_600_000

const derivedRecordSchema = z.object({ digest: z.string().refine(isSha256Hex), size: z.number() })
type Derived = z.infer<typeof derivedRecordSchema> & { usedAt: number }

export interface DerivedBlobCacheParts {
  readonly records: RecordStore
  readonly blobs: SpaceTrackingBlobStore
  readonly holds: BlobHoldTracker
  /** False until it is known which blobs the cached items need. */
  readonly mayDelete: () => boolean
  readonly deleteQuarantined: (digest: string) => Promise<unknown>
  readonly now: () => number
  readonly log: Log
}

/**
 * Blobs that can be rebuilt from an original blob, by the digest of that original. They take only spare space. They are
 * not items, so nothing lists, exports or shares them. Methods throw MirrorError `STORAGE_*`.
 */
export class DerivedBlobCache implements EvictFirstBlobs {
  readonly #parts: DerivedBlobCacheParts
  readonly #known = new Map<string, Derived>()
  /** The sizes of deleted blobs that clients may still be reading, by their own digests. */
  readonly #deleted = new Map<string, number>()
  readonly #writing = new Map<string, AbortController>()
  readonly #locks = new KeyedMutex()

  constructor(parts: DerivedBlobCacheParts) {
    this.#parts = parts
  }

  async load(): Promise<void> {
    const { records, now, log } = this.#parts
    for (const original of (await records.children([DIRECTORY])).filter(isSha256Hex)) {
      const record = derivedRecordSchema.safeParse(await records.get([DIRECTORY, original])).data
      if (record !== undefined) this.#known.set(original, { ...record, usedAt: now() })
      else {
        log.warn({ digest: original }, 'deleted the damaged record of an uncompressed copy; the copy will be rebuilt')
        await records.delete([DIRECTORY, original])
      }
    }
  }

  /** The size of all derived blobs. */
  get bytes(): number {
    return sumOf([...this.#known.values()].map(({ size }) => size))
  }

  get almostFree(): number {
    this.#forgetClosed()
    return sumOf(this.#deleted.values())
  }

  /** True for the digest of a derived blob. */
  includes(digest: string): boolean {
    return [...this.#known.values()].some((derived) => derived.digest === digest)
  }

  async find(original: string): Promise<Readonly<Derived> | undefined> {
    const derived = this.#known.get(original)
    return derived && (await this.#parts.blobs.stat(derived.digest))?.size === derived.size ? derived : undefined
  }

  touch(original: string): void {
    const derived = this.#known.get(original)
    if (derived !== undefined) derived.usedAt = this.#parts.now()
  }

  /**
   * Returns false if there is no room, or if the space was reclaimed or the original was deleted during the write.
   * Calls must not overlap.
   */
  async store(original: string, size: number, bytes: AsyncIterable<Uint8Array>, stop: AbortSignal): Promise<boolean> {
    const idleBefore = this.#parts.now() - IDLE_MS
    for (;;) {
      const stored = await this.#write(original, size, bytes, stop)
      if (stored !== 'no room') return stored
      const idle = [...this.#known.values()].filter(({ usedAt }) => usedAt < idleBefore)
      // A blob that cannot fit must not evict the others in vain.
      if (!(await this.#hasRoom(size - sumOf(idle.map((each) => each.size))))) return false
      if ((await this.#evictOldest(idleBefore)) === 0) return false
    }
  }

  /** Deletes what was derived from a blob, or stops writing it. Returns the freed bytes. */
  async forget(original: string): Promise<number> {
    const { records, holds, deleteQuarantined } = this.#parts
    this.#writing.get(original)?.abort()
    using _lock = await this.#locks.lock(original)
    const derived = this.#known.get(original)
    if (derived === undefined) return 0
    this.#known.delete(original)
    const freed = await holds.deleteIfUnused(derived.digest, { despiteReaders: true })
    this.#deleted.set(derived.digest, freed)
    this.#forgetClosed()
    await deleteQuarantined(derived.digest)
    await records.delete([DIRECTORY, original])
    return freed
  }

  /** Keeps only the blobs that still exist and whose originals are wanted. */
  async retain(isWanted: (original: string) => boolean): Promise<void> {
    for (const original of [...this.#known.keys()])
      if (!isWanted(original) || (await this.find(original)) === undefined) await this.forget(original)
  }

  async evict(): Promise<number> {
    const freed = await this.#evictOldest(Number.POSITIVE_INFINITY)
    if (freed > 0) return freed
    const [unfinished] = this.#writing.keys()
    // An unfinished blob frees a reservation, which the ledger counts itself.
    return unfinished === undefined ? 0 : Math.max(1, await this.forget(unfinished))
  }

  async #hasRoom(size: number): Promise<boolean> {
    await using trial = await this.#parts.blobs.createSpare(Math.max(0, size))
    return trial !== undefined
  }

  #forgetClosed(): void {
    for (const digest of this.#deleted.keys()) if (!this.#parts.holds.isHeld(digest)) this.#deleted.delete(digest)
  }

  async #evictOldest(usedBefore: number): Promise<number> {
    for (const [original, { usedAt }] of [...this.#known].sort(([, a], [, b]) => a.usedAt - b.usedAt)) {
      const freed = this.#parts.mayDelete() && usedAt < usedBefore ? await this.forget(original) : 0
      if (freed > 0) return freed
    }
    return 0
  }

  async #write(original: string, size: number, bytes: AsyncIterable<Uint8Array>, stop: AbortSignal) {
    const { records, blobs, holds, now } = this.#parts
    using _lock = await this.#locks.lock(original)
    const writing = new AbortController()
    this.#writing.set(original, writing)
    using _writing = { [Symbol.dispose]: () => void this.#writing.delete(original) }
    if ((await blobs.stat(original)) === undefined) return false
    await using incoming = await blobs.createSpare(size)
    if (incoming === undefined) return 'no room'
    for await (const chunk of bytes) {
      if (writing.signal.aborted || stop.aborted) return false
      await incoming.append(chunk)
    }
    const digest = incoming.digest()
    await using _hold = await holds.hold(digest, 'recording')
    // The record comes first, so that a crash leaves no blob that would outlive its original.
    await records.put([DIRECTORY, original], { format: 1, digest, size })
    this.#known.set(original, { digest, size, usedAt: now() })
    this.#deleted.delete(digest)
    await incoming.commit()
    return true
  }
}

function sumOf(sizes: Iterable<number>): number {
  return [...sizes].reduce((sum, size) => sum + size, 0)
}
