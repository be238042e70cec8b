import { createDeadline, type Deadline } from '../../base/concurrency/deadline.ts'
import type { MirrorError } from '../../base/errors.ts'
import { DOCUMENT_LIMIT_MS } from '../../terraform/protocol/document-limit.ts'

/** What a use case needs to know about the request, apart from what it requests. */
export interface Call {
  /** When the caller must have a response. Work that others may want continues after it. */
  readonly deadline: Deadline
  /** Mirrors that the request has already passed through (see `terraform/protocol/hops.ts`). */
  readonly hops: readonly string[]
  /** Fires when the caller loses interest, for example because a job is cancelled. Work that no one else wants stops then. */
  readonly leaving?: AbortSignal
  /** The caller only checks the mirror, and installs nothing. */
  readonly isProbe?: boolean
  /** A version list from before this time is fetched again, even if it is fresh. Milliseconds since 1970. */
  readonly listedSince?: number
}

/** A call that the mirror makes for itself, or for an operator. It waits `ms` at most. */
export function ownCall(ms = DOCUMENT_LIMIT_MS): Call {
  return { deadline: createDeadline(ms), hops: [] }
}

/** A call for background work. It waits `ms` at most, and ends early when `leaving` aborts. */
export function originCall(leaving: AbortSignal, ms = DOCUMENT_LIMIT_MS): Call {
  const { signal, remainingMs } = createDeadline(ms)
  return { deadline: { signal: AbortSignal.any([signal, leaving]), remainingMs }, hops: [], leaving }
}

/**
 * How a result came about; clients see it as `Terramirror-Cache`.
 * `hit`: from the cache. `miss`: fetched for this request. `coalesced`: fetched for another request that was already
 * running. `stale`: from the cache, because the origin could not confirm it. `negative`: not found.
 */
export type CacheOutcome = 'hit' | 'miss' | 'coalesced' | 'stale' | 'negative'

export interface CacheResult<T> {
  readonly value: T
  readonly outcome: CacheOutcome
  /** Why the result is stale. */
  readonly reason?: MirrorError
  /** How long ago the origin last confirmed a stale value, in milliseconds, where that is known. */
  readonly staleForMs?: number
  /**
   * True as long as the same request would get the same result without querying the origin and without starting any
   * work. Missing if that is unknown. Holds little memory.
   */
  readonly isCurrent?: () => boolean
}

/** The same result, current only while `condition` is true as well. */
export function alsoWhile<T>(result: CacheResult<T>, condition: (() => boolean) | undefined): CacheResult<T> {
  const { isCurrent } = result
  return isCurrent && condition ? { ...result, isCurrent: both(isCurrent, condition) } : result
}

/** A top-level function, so that the result does not keep the result in memory. */
function both(a: () => boolean, b: () => boolean): () => boolean {
  return () => a() && b()
}

/** A result that another replica can outdate at any time. `until` is a time of `performance.now()`. */
export function currentUntil<T>(until: number, result: CacheResult<T>): CacheResult<T> {
  return until === Infinity ? result : alsoWhile(result, () => performance.now() < until)
}
