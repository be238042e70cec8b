import { MirrorError } from '../../../base/errors.ts'
import { getUrlHostAndPort, type HostPort } from '../../../base/net/host-port.ts'
import { parseRetryAfter } from './backoff.ts'
import { findWithheldNote, type WithheldCredentials } from './credentials.ts'
import { findResponseHeader, type StreamingOriginResponse } from './response.ts'
import { AttemptFailed, toUpstreamErrorFields } from './upstream-errors.ts'

/** The first pause if a response does not say how long the limit lasts. Each further one is twice as long. */
const FIRST_PAUSE_MS = 1_000
const MAX_GUESSED_PAUSE_MS = 60_000
const MAX_PAUSE_MS = 300_000
/** GitHub states the end of its window as seconds since 1970, HCP Terraform as seconds from now. */
const MAX_RESET_FROM_NOW = 1_000_000_000

/** What a host has said about its limit. */
export interface RateLimit {
  readonly status: number
  /** How long it lasts. */
  readonly declaredMs?: number | undefined
  /** It applies only to git clients without a login. */
  readonly isAnonymousOnly?: boolean
}

interface Pause extends RateLimit {
  readonly sinceMs: number
  readonly untilMs: number
}

/** Tracks which hosts are rate limiting us. No request is sent before a limit ends, because that would prolong it. */
export class HostRateLimitTracker {
  readonly #pauses = new Map<HostPort, Pause>()
  readonly #now: () => number
  readonly #withheld: WithheldCredentials | undefined

  constructor(now: () => number, withheld?: WithheldCredentials) {
    this.#now = now
    this.#withheld = withheld
  }

  /** @throws AttemptFailed with an `UPSTREAM_RATE_LIMITED` while the URL's host limits us */
  assertNotPaused(url: URL): void {
    const pause = this.#pauses.get(getUrlHostAndPort(url))
    if (pause !== undefined && this.#isActive(pause)) throw this.#toFailure(url, pause, pause.untilMs - this.#now())
  }

  /**
   * Records a limit if the response states one: 429, or 403 with `Retry-After` or `X-RateLimit-Remaining: 0`.
   * @throws AttemptFailed with an `UPSTREAM_RATE_LIMITED` if it does
   */
  assertNotLimited(response: StreamingOriginResponse): void {
    const { status, url } = response
    if (isRateLimitResponse(response)) throw this.add(url, { status, declaredMs: this.#readPauseMs(response) })
    this.resetBackoff(url)
  }

  /** For a request that was not limited: the host's next pause is a short one again. A current pause continues. */
  resetBackoff(url: URL): void {
    const authority = getUrlHostAndPort(url)
    const previous = this.#pauses.get(authority)
    if (previous !== undefined && !this.#isActive(previous)) this.#pauses.delete(authority)
  }

  /** Records a rate limit of the URL's host, and returns the error for the request. */
  add(url: URL, limit: RateLimit): AttemptFailed {
    const { declaredMs } = limit
    const authority = getUrlHostAndPort(url)
    const previous = this.#pauses.get(authority)
    // Requests that were sent at the same time are limited together. That is one limit, not several.
    if (declaredMs === undefined && previous !== undefined && this.#isActive(previous))
      return this.#toFailure(url, previous, previous.untilMs - this.#now())
    const pauseMs = declaredMs ?? this.#guessPauseMs(previous)
    const sinceMs = this.#now()
    this.#pauses.set(authority, { ...limit, sinceMs, untilMs: sinceMs + pauseMs })
    return this.#toFailure(url, limit, pauseMs)
  }

  /** After the clock was set back, a limit of minutes must not last for hours. */
  #isActive({ sinceMs, untilMs }: Pause): boolean {
    const now = this.#now()
    return sinceMs <= now && now < untilMs
  }

  #readPauseMs(response: StreamingOriginResponse): number | undefined {
    const now = this.#now()
    const retryAfterMs = parseRetryAfter(findResponseHeader(response, 'retry-after'), now)
    const reset = Number(findResponseHeader(response, 'x-ratelimit-reset') ?? Number.NaN)
    const resetMs = reset > MAX_RESET_FROM_NOW ? reset * 1_000 - now : reset * 1_000
    const pauseMs = retryAfterMs ?? resetMs
    return pauseMs > 0 ? Math.min(pauseMs, MAX_PAUSE_MS) : undefined
  }

  /** `previous` ended, and the host has not responded since. */
  #guessPauseMs(previous: Pause | undefined): number {
    const endedAgoMs = this.#now() - (previous?.untilMs ?? 0)
    if (previous === undefined || endedAgoMs < 0 || endedAgoMs > MAX_GUESSED_PAUSE_MS) return FIRST_PAUSE_MS
    return Math.min(2 * (previous.untilMs - previous.sinceMs), MAX_GUESSED_PAUSE_MS)
  }

  #toFailure(url: URL, { status: upstreamStatus, isAnonymousOnly }: RateLimit, retryAfterMs: number): AttemptFailed {
    const fields = toUpstreamErrorFields(url)
    const seconds = Math.ceil(retryAfterMs / 1_000)
    const details = `(upstream ${upstreamStatus}, ${fields.upstreamUrl}); the next request is sent in ${seconds} s`
    // Clients show only the start of a message.
    const message = isAnonymousOnly
      ? `${url.host} is rate limiting anonymous clients; set hosts.${url.host}.token to a valid token, which needs no scopes at GitHub ${details}`
      : `${url.host} is rate limiting this mirror ${details}${findWithheldNote(this.#withheld, url) ?? ''}`
    const failure = new MirrorError('UPSTREAM_RATE_LIMITED', message, { ...fields, upstreamStatus, retryAfterMs })
    return new AttemptFailed(failure, 'rate-limit', retryAfterMs)
  }
}

function isRateLimitResponse(response: StreamingOriginResponse): boolean {
  if (response.status === 429) return true
  if (response.status !== 403) return false
  return (
    findResponseHeader(response, 'retry-after') !== undefined ||
    findResponseHeader(response, 'x-ratelimit-remaining') === '0'
  )
}
