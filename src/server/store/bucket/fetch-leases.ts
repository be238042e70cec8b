import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Log } from '../../../base/log.ts'
import type { Bucket } from './bucket.ts'

/** A replica waits no longer than this for others, whatever they report. */
const MAX_WAIT_MS = 10 * 60_000
const MIN_POLL_MS = 40
const MAX_POLL_MS = 500

/** What a replica wants to fetch. */
export interface LeaseRequest {
  /** Looks for the result of another replica; true if nothing has to be fetched any more. */
  readonly isDone: () => Promise<boolean>
  /** Bytes so far. If the number stops changing, others take over. Without it, they wait as long as the holder is alive. */
  readonly progress?: () => number
  readonly signal: AbortSignal
}

export interface FetchLeasesParts {
  readonly bucket: Bucket
  readonly takeoverAfterMs: number
  readonly log: Log
}

/**
 * Lets one replica fetch something while the others wait for it. Leases only save requests to origins: nothing goes wrong if two
 * replicas have the same one, so they are not signed. Each replica measures silence on its own monotonic clock.
 */
export class FetchLeases {
  readonly #parts: FetchLeasesParts
  readonly #own = new Map<AbortController, Promise<void>>()

  constructor(parts: FetchLeasesParts) {
    this.#parts = parts
  }

  /**
   * Waits until the work is done, and returns undefined; or until this replica has to do it, and returns the lease. The caller
   * disposes of that when its result is in the bucket. `digest` identifies the work.
   * @throws MirrorError `BUCKET_UNAVAILABLE`, `BUCKET_REFUSED`; what `isDone` throws; the reason of the signal
   */
  async acquire(digest: string, { isDone, progress, signal }: LeaseRequest): Promise<Disposable | undefined> {
    const name = `leases/${digest}`
    const owner = randomUUID()
    const describe = (beat: number): string => JSON.stringify({ owner, beat, bytes: progress?.() })
    const end = performance.now() + MAX_WAIT_MS
    while (performance.now() < end) {
      if (await isDone()) return undefined
      const vacancy = await this.#waitForVacancy(name, { owner, end, signal })
      if (vacancy === 'released') continue
      const taking = this.#take(name, vacancy, describe)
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

  /** Gives all leases back. Never rejects. */
  async releaseAll(): Promise<void> {
    for (const released of this.#own.keys()) released.abort()
    await Promise.all(this.#own.values())
  }

  /** The condition on which the lease may be written; `released` if its holder gave it back meanwhile. */
  async #waitForVacancy(
    name: string,
    { owner, end, signal }: { owner: string; end: number; signal: AbortSignal },
  ): Promise<{ replaces: string | undefined } | 'released'> {
    const { bucket, takeoverAfterMs, log } = this.#parts
    const [silentFor, stalledFor] = [unchangedFor(), unchangedFor()]
    for (let polls = 0; ; polls++) {
      signal.throwIfAborted()
      const askedAt = performance.now()
      const lease = await bucket.read(name)
      if (lease === undefined) return polls === 0 ? { replaces: undefined } : 'released'
      // Our own write succeeded, but its response was lost.
      if (lease.text.includes(owner)) return { replaces: lease.etag }
      const isSilent = silentFor(lease.etag, askedAt) > takeoverAfterMs
      const isStalled =
        lease.text.includes('"bytes"') &&
        stalledFor(lease.text.replace(/"beat":\d+/, ''), askedAt) > 3 * takeoverAfterMs
      if (isSilent || isStalled || askedAt > end) {
        log.warn({ lease: name }, 'taking over a download that another replica did not finish')
        return { replaces: lease.etag }
      }
      // The slower the bucket responds, the less often it is queried.
      const pauseMs = Math.min(MAX_POLL_MS, MIN_POLL_MS * 1.15 ** polls) + 2 * (performance.now() - askedAt)
      await sleep(pauseMs * (0.8 + 0.4 * Math.random()))
    }
  }

  /** Writes a lease and renews it until the result is disposed of, then deletes it. Undefined if another replica was first. */
  async #take(
    name: string,
    vacancy: { replaces: string | undefined },
    describe: (beat: number) => string,
  ): Promise<Disposable | undefined> {
    const { bucket, takeoverAfterMs } = this.#parts
    const firstEtag = await bucket.write(name, describe(0), vacancy)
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
        etag = await bucket.write(name, describe(beat), { replaces }).catch(() => replaces)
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

/** Tells for how many milliseconds a value has certainly been the same: a slow response does not count as silence. */
function unchangedFor(): (value: string, askedAt: number) => number {
  let last: { value: string; since: number } | undefined
  return (value, askedAt) => {
    if (last?.value !== value) last = { value, since: performance.now() }
    return askedAt - last.since
  }
}
