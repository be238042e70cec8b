import { settledWithin } from '../../../base/concurrency/deadline.ts'
import type { Log } from '../../../base/log.ts'
import { takeEvictionBatch } from './eviction-order.ts'

/** The longest that a caller waits. The eviction continues, so that a slow bucket holds up nothing else. */
const MAX_WAIT_MS = 500
/** The bucket is left alone for this long after it has failed, or lacked the items. */
const PAUSE_MS = 5_000

/** A replica's copy of a pinned archive or git repository. */
export interface PinnedCopy {
  readonly size: number
  /** Milliseconds since 1970. */
  readonly usedAt: number
  /**
   * True once the replica could restore this copy from the bucket.
   * @throws MirrorError `BUCKET_*`, `STORAGE_*`
   */
  isInBucket(): Promise<boolean>
  /** Returns the freed bytes, which are 0 if the copy is in use by now. */
  evict(): Promise<number>
}

/** Lists the pinned copies that no one uses now. */
export type PinnedCopySource = () => Promise<{
  readonly copies: readonly PinnedCopy[]
  /** True if there are other copies. */
  readonly isBusy: boolean
  /** True if an unpinned item is cached, or a new blob has no record yet. */
  readonly mayHaveUnpinned?: boolean
}>

/**
 * A replica's last way to make space: it evicts its least recently used copies of pinned items. In a fleet, a pin keeps
 * an item in the bucket, and the pins may exceed the disk of a replica.
 */
export class PinnedCopyEvictor {
  readonly #sources: PinnedCopySource[] = []
  readonly #log: Log
  #running: Promise<void> | undefined
  #mayFreeMore = false
  #pausedUntil = Number.NEGATIVE_INFINITY

  constructor({ log }: { readonly log: Log }) {
    this.#log = log
  }

  addSource(source: PinnedCopySource): void {
    this.#sources.push(source)
  }

  /**
   * Evicts while `excess` returns a positive number of bytes, or joins a running eviction. True if it has freed space,
   * or may still do so. With `mayWait`, it evicts nothing while an unpinned item may be left. Never rejects.
   */
  async evict(excess: () => number, { mayWait = false } = {}): Promise<boolean> {
    if (excess() <= 0) return false
    if (performance.now() < this.#pausedUntil) return this.#mayFreeMore
    this.#running ??= this.#run(excess, mayWait).finally(() => {
      this.#running = undefined
    })
    const hasEnded = await settledWithin(this.#running, MAX_WAIT_MS)
    return !hasEnded || this.#mayFreeMore
  }

  /** Stops at the first failure, because each further copy would wait for the bucket just as long. */
  async #run(excess: () => number, mayWait: boolean): Promise<void> {
    try {
      const found = await Promise.all(this.#sources.map((source) => source()))
      if (mayWait && found.some(({ mayHaveUnpinned }) => mayHaveUnpinned)) {
        this.#mayFreeMore = true
        return
      }
      const copies = found.flatMap((each) => each.copies).sort((a, b) => a.usedAt - b.usedAt)
      let freed = 0
      let unsaved = 0
      let hasSavedCopy = false
      while (copies.length > 0 && excess() > 0) {
        const batch = takeEvictionBatch(copies, excess())
        const isSaved = await Promise.all(batch.map((copy) => copy.isInBucket()))
        hasSavedCopy ||= isSaved.includes(true)
        for (const [index, copy] of batch.entries()) {
          if (!isSaved[index]) unsaved += 1
          else if (excess() > 0) freed += await copy.evict()
        }
      }
      // A saved copy that freed nothing came into use after it was listed.
      this.#mayFreeMore = hasSavedCopy || found.some(({ isBusy }) => isBusy)
      if (freed > 0 || unsaved === 0) return
      this.#pause({ copies: unsaved }, 'the bucket lacks them or has other files; run "terramirror verify"')
    } catch (err) {
      this.#mayFreeMore = false
      this.#pause({ err }, 'it could not confirm that the bucket has them')
    }
  }

  #pause(fields: object, cause: string): void {
    this.#pausedUntil = performance.now() + PAUSE_MS
    this.#log.warn(fields, `this replica is full, but keeps its pinned copies, because ${cause}`)
  }
}
