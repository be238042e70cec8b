import { setTimeout as sleep } from 'node:timers/promises'
import { awaitUnlessAborted } from '../../base/concurrency/await-unless-aborted.ts'
import type { RevalidationRequest } from '../../base/concurrency/revalidator.ts'
import { isMirrorError, MirrorError } from '../../base/errors.ts'
import { redactUrl } from '../../base/redaction.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import type { RequestContext } from './request-context.ts'
import type { AllowedUpstreamSources } from './upstreams.ts'

/** How long to keep retrying a busy origin, in milliseconds. */
export interface BusyOriginWaitLimits {
  /** The maximum wait for rate limits to end. */
  readonly rateLimitMs: number
  /** The maximum wait for metadata that takes longer than a client's deadline. */
  readonly slowMs: number
  /** Ends the waiting. */
  readonly signal: AbortSignal
}

const MIN_PAUSE_MS = 1_000

/**
 * Retries `work` after a rate limit has ended, and while the origin is slow. A slow request keeps running, so a later
 * attempt finds its response.
 * @throws the error from `work` once a limit would be exceeded; the reason of the signal
 */
export async function retryWhileOriginBusy<T>(work: () => Promise<T>, limits: BusyOriginWaitLimits): Promise<T> {
  const startedAt = performance.now()
  for (;;) {
    try {
      return await work()
    } catch (error) {
      const pause = findPause(error, limits)
      if (pause === undefined || performance.now() - startedAt + pause.ms > pause.maxWaitMs) throw error
      await sleep(pause.ms, undefined, { signal: limits.signal }).catch(() => limits.signal.throwIfAborted())
    }
  }
}

function findPause(
  error: unknown,
  { rateLimitMs, slowMs }: BusyOriginWaitLimits,
): { ms: number; maxWaitMs: number } | undefined {
  if (!isMirrorError(error)) return undefined
  if (error.is('UPSTREAM_RATE_LIMITED')) {
    return { ms: Math.max(MIN_PAUSE_MS, error.fields.retryAfterMs), maxWaitMs: rateLimitMs }
  }
  return error.is('UPSTREAM_TIMEOUT', 'OVERLOADED') ? { ms: MIN_PAUSE_MS, maxWaitMs: slowMs } : undefined
}

/** What a caller waits for, and the origin that it comes from. */
export interface AwaitedOriginItem {
  readonly name: string
  readonly hostname: string
  /** Where the origin is, if not at `hostname`. */
  readonly url?: string | undefined
}

/** In a sidecar, the wait is for the parent. */
export function toAwaitedItem(
  name: string,
  { hostname }: { readonly hostname: Hostname },
  { sources }: { readonly sources: AllowedUpstreamSources },
): AwaitedOriginItem {
  return { name, hostname: sources.parentOf?.(hostname)?.host ?? hostname, url: sources.urlOf(hostname) }
}

/** The origin did not respond within the time that a caller can wait. */
export function originTimeoutError({ name, hostname, url }: AwaitedOriginItem): MirrorError<'UPSTREAM_TIMEOUT'> {
  const upstreamUrl = url === undefined ? `https://${hostname}/` : redactUrl(url)
  const message = `${name}: ${hostname} did not respond in time; the request continues, so try again shortly, or raise upstream.metadataTimeout and TF_REGISTRY_CLIENT_TIMEOUT`
  return new MirrorError('UPSTREAM_TIMEOUT', message, { host: hostname, upstreamUrl })
}

/**
 * Waits for `work` until `signal` fires. The work itself continues.
 * @throws MirrorError `UPSTREAM_TIMEOUT`; any error from `work`
 */
export function awaitOriginOrTimeout<T>(work: Promise<T>, signal: AbortSignal, target: AwaitedOriginItem): Promise<T> {
  return awaitUnlessAborted(work, signal, () => originTimeoutError(target))
}

/** Describes a refresh with the deadline and the cancel signal of a request. */
export function createDeadlineBoundRevalidation<T>(
  { deadline, cancelSignal }: RequestContext,
  target: AwaitedOriginItem,
  fetch: RevalidationRequest<T>['fetch'],
): RevalidationRequest<T> {
  return { fetch, cancelSignal, deadline: deadline.signal, timeoutError: () => originTimeoutError(target) }
}
