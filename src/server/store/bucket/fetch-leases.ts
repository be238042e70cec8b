import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Log } from '../../../base/log.ts'
import type { Bucket } from './bucket.ts'

/** A replica waits no longer than this for others, whatever they report. */
const MAX_WAIT_MS = 10 * 60_000
const MIN_POLL_MS = 40
const MAX_POLL_MS = 500

export interface FetchLeaseRequest {
  /** Looks for the result of another replica; true if nothing has to be fetched any more. */
  readonly isDone: () => Promise<boolean>
  /**
   * The bytes transferred so far. If the number stops changing, another replica takes over. Without `progress`,
   * replicas wait as long as the holder is alive.
   */
  readonly progress?: () => number
  readonly signal: AbortSignal
}

export interface FetchLeaseCoordinatorParts {
  readonly bucket: Bucket
  readonly takeoverAfterMs: number
  readonly log: Log
}

/**
 * Lets one replica fetch an item while the others wait. Leases only save requests to origins. It is harmless if two
 * replicas hold the same lease, so leases are not signed. Each replica detects missed heartbeats on its own monotonic
 * clock.
 */
export class FetchLeaseCoordinator {
  readonly #parts: FetchLeaseCoordinatorParts
  readonly #own = new Map<AbortController, Promise<void>>()

  constructor(parts: FetchLeaseCoordinatorParts) {
    this.#parts = parts
  }

  /**
   * Waits until the work is done (returns undefined) or this replica has to do it (returns the lease). The caller
   * disposes of the lease when its result is in the bucket. `digest` identifies the work.
   * @throws MirrorError `BUCKET_UNAVAILABLE`, `BUCKET_REFUSED`; the errors of `isDone`; the signal's abort reason
   */
  async acquire(digest: string, { isDone, progress, signal }: FetchLeaseRequest): Promise<Disposable | undefined> {
    const name = `leases/${digest}`
    const owner = randomUUID()
    const formatLease = (beat: number): string => JSON.stringify({ owner, beat, bytes: progress?.() })
    const end = performance.now() + MAX_WAIT_MS
    while (performance.now() < end) {
      if (await isDone()) return undefined
      const condition = await this.#waitUntilAvailable(name, { owner, end, signal })
      if (condition === 'released') continue
      const taking = this.#tryAcquire(name, condition, formatLease)
      using lease = new DisposableStack()
      lease.defer(
        () =>
          void taking.then(
            (taken) => taken?.[Symbol.dispose](),
            () => undefined,
          ),
      )
      // SeaweedFS keeps the losers of a race waiting for seconds, in which the winner may finish.
      for (
        let ms = MAX_POLL_MS;
        await Promise.race([taking.then(() => false), sleep(ms, true, { ref: false })]);
        ms *= 2
      )
        if (await isDone()) return undefined
      if ((await taking) === undefined) {
        await sleep(MIN_POLL_MS)
        continue
      }
      // The previous holder may have finished since the first look.
      return (await isDone()) ? undefined : lease.move()
    }
    return new DisposableStack()
  }

  /** Never rejects. */
  async releaseAll(): Promise<void> {
    for (const released of this.#own.keys()) released.abort()
    await Promise.all(this.#own.values())
  }

  /** Returns the condition for writing the lease, or `released` if its holder released it meanwhile. */
  async #waitUntilAvailable(
    name: string,
    { owner, end, signal }: { owner: string; end: number; signal: AbortSignal },
  ): Promise<{ replaces: string | undefined } | 'released'> {
    const { bucket, takeoverAfterMs, log } = this.#parts
    const [unrenewedFor, stalledFor] = [createUnchangedTimer(), createUnchangedTimer()]
    for (let polls = 0; ; polls++) {
      signal.throwIfAborted()
      const requestedAt = performance.now()
      const lease = await bucket.read(name)
      if (lease === undefined) return polls === 0 ? { replaces: undefined } : 'released'
      // Our own write succeeded, but its response was lost.
      if (lease.text.includes(owner)) return { replaces: lease.etag }
      const isExpired = unrenewedFor(lease.etag, requestedAt) > takeoverAfterMs
      const isStalled =
        lease.text.includes('"bytes"') &&
        stalledFor(lease.text.replace(/"beat":\d+/, ''), requestedAt) > 3 * takeoverAfterMs
      if (isExpired || isStalled || requestedAt > end) {
        log.warn({ lease: name }, 'taking over a download that another replica did not finish')
        return { replaces: lease.etag }
      }
      // The slower the bucket responds, the less often it is queried.
      const pauseMs = Math.min(MAX_POLL_MS, MIN_POLL_MS * 1.15 ** polls) + 2 * (performance.now() - requestedAt)
      await sleep(pauseMs * (0.8 + 0.4 * Math.random()))
    }
  }

  /**
   * Writes a lease and renews it until the result is disposed of, then deletes it. Returns undefined if another replica
   * was first.
   */
  async #tryAcquire(
    name: string,
    condition: { replaces: string | undefined },
    formatLease: (beat: number) => string,
  ): Promise<Disposable | undefined> {
    const { bucket, takeoverAfterMs } = this.#parts
    const firstEtag = await bucket.write(name, formatLease(0), condition)
    if (firstEtag === undefined) return undefined
    const released = new AbortController()
    const renew = async (): Promise<void> => {
      let etag: string | undefined = firstEtag
      for (
        let beat = 1;
        await sleep(takeoverAfterMs / 4, true, { signal: released.signal }).catch(() => false);
        beat++
      ) {
        const replaces: string = etag
        etag = await bucket.write(name, formatLease(beat), { replaces }).catch(() => replaces)
        if (etag === undefined) return
      }
      // If this fails, the others take the lease over.
      await bucket.delete(name).catch(() => undefined)
    }
    this.#own.set(
      released,
      renew().finally(() => this.#own.delete(released)),
    )
    return { [Symbol.dispose]: () => released.abort() }
  }
}

/** Measures the minimum time that a value has been unchanged, in milliseconds. Slow responses do not add to it. */
function createUnchangedTimer(): (value: string, requestedAt: number) => number {
  let last: { value: string; since: number } | undefined
  return (value, requestedAt) => {
    if (last?.value !== value) last = { value, since: performance.now() }
    return requestedAt - last.since
  }
}
