import { settledWithin } from '../../base/concurrency/deadline.ts'
import { HangTracker } from '../../base/concurrency/hang-tracker.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import type { FreshnessSettingsLookup } from './freshness.ts'
import type { RequestContext } from './request-context.ts'

/** A downstream mirror's deadline began before ours, so it needs its response this much earlier. */
const DOWNSTREAM_RESERVE_MS = 1_000

/**
 * Decides how long a client waits for a version list that is not cached, although some versions are, as after an
 * import or at a new replica. Those versions alone could give a range an older version, so an origin keeps its whole
 * deadline until one of its lists has outlasted that. `isOriginFailing` cannot tell: it is also true for a slow origin.
 */
export class UncachedListWait {
  readonly #freshness: FreshnessSettingsLookup
  readonly #overdue: HangTracker

  constructor({ freshness, now }: { readonly freshness: FreshnessSettingsLookup; readonly now: () => number }) {
    this.#freshness = freshness
    this.#overdue = new HangTracker(now)
  }

  /** Call it for each list that is requested from an origin. */
  watch(hostname: Hostname, fetching: Promise<unknown>): void {
    this.#overdue.watch(hostname, fetching, this.#freshness().deadlineMs)
  }

  /** True as soon as the caller should use its cached versions instead of waiting for `list`. Never rejects. */
  async shouldGiveUp(
    hostname: Hostname,
    { deadline, hops, cancelSignal }: RequestContext,
    { list, hasCachedVersions }: { list: Promise<unknown>; hasCachedVersions: () => Promise<boolean> },
  ): Promise<boolean> {
    // A job has time to wait, and giving up could make it pin an older version.
    const isForClient = cancelSignal === undefined
    if (!isForClient) return false
    if (await settledWithin(list, this.#freshness(hostname).graceMs)) return false
    const isHanging = this.#overdue.isHanging(hostname)
    if (!isHanging && hops.length === 0) return false
    const isInTime = settledWithin(list, isHanging ? 0 : deadline.remainingMs() - DOWNSTREAM_RESERVE_MS)
    const mayGiveUp = async () => (await hasCachedVersions()) && !(await isInTime)
    // The list still wins while a fleet's bucket is read.
    return await Promise.race([mayGiveUp(), list.then(() => false)]).catch(() => false)
  }
}
