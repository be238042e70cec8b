import { createDeadline, type Deadline } from '../../base/concurrency/deadline.ts'
import type { MirrorError } from '../../base/errors.ts'
import { METADATA_SERVING_DEADLINE_MS } from '../../terraform/protocol/metadata-timeout.ts'

/** See `RequestContext.isImpatient`. */
export const IMPATIENT_WAIT_MS = 3_000

/** The deadline, hops and options of the request that a use case is serving. */
export interface RequestContext {
  /** When the caller must have a response. Work that others may want continues after it. */
  readonly deadline: Deadline
  /** Mirrors that the request has already passed through (see `terraform/protocol/hops.ts`). */
  readonly hops: readonly string[]
  /** Aborts when the caller gives up, for example because a job is canceled. Work that no one else needs then stops. */
  readonly cancelSignal?: AbortSignal
  /** The caller only checks the mirror, and installs nothing. */
  readonly isProbe?: boolean
  /** The caller gives up before the deadline. It gets any usable response after `IMPATIENT_WAIT_MS`. */
  readonly isImpatient?: boolean
  /** A version list from before this time is fetched again, even if it is fresh. Milliseconds since 1970. */
  readonly listedSince?: number
}

/** The context for a request that the mirror makes for itself or for an operator. It times out after `ms`. */
export function createInternalRequestContext(ms = METADATA_SERVING_DEADLINE_MS): RequestContext {
  return { deadline: createDeadline(ms), hops: [] }
}

/** The context for background work. It times out after `ms`, or ends early when the signal aborts. */
export function createBackgroundRequestContext(
  cancelSignal: AbortSignal,
  ms = METADATA_SERVING_DEADLINE_MS,
): RequestContext {
  const { signal, remainingMs } = createDeadline(ms)
  return { deadline: { signal: AbortSignal.any([signal, cancelSignal]), remainingMs }, hops: [], cancelSignal }
}

/**
 * Where a result came from. Clients see it in the `Terramirror-Cache` header.
 * - `hit`: from the cache.
 * - `miss`: fetched for this request.
 * - `coalesced`: fetched for another request that was already running.
 * - `stale`: from the cache, because the origin could not confirm it.
 * - `negative`: not found.
 */
export type CacheOutcome = 'hit' | 'miss' | 'coalesced' | 'stale' | 'negative'

export interface ValueWithCacheOutcome<T> {
  readonly value: T
  readonly outcome: CacheOutcome
  /** Why the result is stale. Missing if another mirror marked it so. */
  readonly reason?: MirrorError
  /** Why a version list may lack versions that only the bucket of a fleet has. */
  readonly bucketFailure?: MirrorError | undefined
  /** How long ago the origin last confirmed a stale value, in milliseconds, where that is known. */
  readonly staleForMs?: number
  /** The versions that policies left out of a list, and their rules. Only operators may see it. */
  readonly hidden?: string | undefined
  /**
   * True as long as the same request would get the same result without querying the origin and without starting any
   * work. Missing if that is unknown. Holds little memory.
   */
  readonly isCurrent?: () => boolean
  /** Records another use. The response cache calls it each time that it repeats the result. Holds little memory. */
  readonly onRepeat?: (() => void) | undefined
}

/** The `isCurrent` of a result that does not expire. A top-level function, so that it keeps nothing in memory. */
export function neverExpires(): true {
  return true
}

/** The same result, but not for the response cache. */
export function withoutResponseCache<T>({
  isCurrent: _,
  ...result
}: ValueWithCacheOutcome<T>): ValueWithCacheOutcome<T> {
  return result
}

/** The same result, current only while `condition` is true as well. */
export function addResponseCacheCondition<T>(
  result: ValueWithCacheOutcome<T>,
  condition: (() => boolean) | undefined,
): ValueWithCacheOutcome<T> {
  const { isCurrent } = result
  return isCurrent && condition ? { ...result, isCurrent: both(isCurrent, condition) } : result
}

/** A top-level function, so that the closure does not retain the result's value. */
function both(a: () => boolean, b: () => boolean): () => boolean {
  return () => a() && b()
}

/** Makes a result expire, because another replica can outdate it at any time. `until` is a `performance.now()` time. */
export function addResponseCacheDeadline<T>(until: number, result: ValueWithCacheOutcome<T>): ValueWithCacheOutcome<T> {
  return until === Infinity ? result : addResponseCacheCondition(result, () => performance.now() < until)
}
