import { setTimeout as sleep } from 'node:timers/promises'
import type { Refresh } from '../../base/concurrency/revalidator.ts'
import { untilAborted } from '../../base/concurrency/until-aborted.ts'
import { isMirrorError, MirrorError } from '../../base/errors.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import type { Call } from './call.ts'

/** How long work may wait for an origin that requests a pause, in ms. */
export interface Patience {
  /** For the end of its rate limits. */
  readonly rateLimitMs: number
  /** For documents that take longer than a client waits. */
  readonly slowMs: number
  /** Ends the waiting. */
  readonly signal: AbortSignal
}

const MIN_PAUSE_MS = 1_000

/**
 * Repeats `work` when a rate limit of the origin has ended, and while the origin is slow: its request continues, and a
 * later attempt finds the response.
 * @throws what `work` throws once the patience would be exceeded; the reason of the signal
 */
export async function waitForOrigin<T>(work: () => Promise<T>, patience: Patience): Promise<T> {
  const startedAt = performance.now()
  for (;;) {
    try {
      return await work()
    } catch (error) {
      const pause = findPause(error, patience)
      if (pause === undefined || performance.now() - startedAt + pause.ms > pause.patienceMs) throw error
      await sleep(pause.ms, undefined, { signal: patience.signal }).catch(() => patience.signal.throwIfAborted())
    }
  }
}

function findPause(error: unknown, { rateLimitMs, slowMs }: Patience): { ms: number; patienceMs: number } | undefined {
  if (!isMirrorError(error)) return undefined
  if (error.is('UPSTREAM_RATE_LIMITED')) {
    return { ms: Math.max(MIN_PAUSE_MS, error.fields.retryAfterMs), patienceMs: rateLimitMs }
  }
  return error.is('UPSTREAM_TIMEOUT', 'OVERLOADED') ? { ms: MIN_PAUSE_MS, patienceMs: slowMs } : undefined
}

/** What a caller waits for, and the origin that it comes from. */
export interface OriginWork {
  readonly name: string
  readonly hostname: Hostname
}

/** The origin did not respond within the time that a caller can wait. */
export function slowOrigin({ name, hostname }: OriginWork): MirrorError<'UPSTREAM_TIMEOUT'> {
  const message = `${name}: ${hostname} did not respond in time; the request continues, so try again shortly`
  return new MirrorError('UPSTREAM_TIMEOUT', message, { host: hostname, upstreamUrl: `https://${hostname}/` })
}

/**
 * Waits for `work` until `signal` fires. The work itself continues.
 * @throws MirrorError `UPSTREAM_TIMEOUT`; what `work` throws
 */
export function waitFor<T>(work: Promise<T>, signal: AbortSignal, what: OriginWork): Promise<T> {
  return untilAborted(work, signal, () => slowOrigin(what))
}

/** A refresh on behalf of `call`. */
export function refreshFor<T>({ deadline, leaving }: Call, what: OriginWork, fetch: Refresh<T>['fetch']): Refresh<T> {
  return { fetch, leaving, deadline: deadline.signal, timeoutError: () => slowOrigin(what) }
}
