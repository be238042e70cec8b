import type { MirrorError } from '../../../base/errors.ts'
import type { Log } from '../../../base/log.ts'
import { redactUrl } from '../../../base/redaction.ts'
import { abortableSleep, backoffMs } from './backoff.ts'
import type { UpstreamMetricsObserver } from './observer.ts'
import { AttemptFailed, abortedUpstreamRequestError } from './upstream-errors.ts'

export interface UpstreamRetryOptions {
  /** The requested URL, with which every attempt starts. */
  readonly url: URL
  readonly signal: AbortSignal
  /** Maximum number of retries without progress. Waiting for the end of a rate limit does not count. */
  readonly retries: number
  /** Retries continue for this long after the first failure, even beyond `retries`. Default: 0. */
  readonly persistMs?: number
  /** The maximum total of the pauses that the upstream requests, without progress. */
  readonly maxWaitMs: number
  readonly observer: UpstreamMetricsObserver
  readonly log: Log
  readonly random: () => number
}

const maxAttempts = 50

/** Counts the attempts of one request and waits between them. */
export class UpstreamRequestRetrier {
  readonly #options: UpstreamRetryOptions
  #failures = 0
  #pausedMs = 0
  #attempts = 1
  #failingSince: number | undefined

  constructor(options: UpstreamRetryOptions) {
    this.#options = options
  }

  /**
   * Repeats `attempt` until it succeeds or a limit is reached.
   * @throws MirrorError of the last attempt
   */
  async run<T>(attempt: () => Promise<T>): Promise<T> {
    for (;;) {
      try {
        return await attempt()
      } catch (error) {
        if (!(error instanceof AttemptFailed)) throw error
        await this.pause(error)
      }
    }
  }

  /**
   * Waits before the next attempt.
   * @throws MirrorError if no further attempt is allowed
   */
  async pause(failed: AttemptFailed): Promise<void> {
    const { url, signal, retries, persistMs = 0, maxWaitMs, observer, log, random } = this.#options
    const { failure, reason, retryAfterMs = 0 } = failed
    this.#failingSince ??= performance.now()
    if (reason !== 'rate-limit') this.#failures += 1
    this.#pausedMs += retryAfterMs
    this.#attempts += 1
    const isPersistent = performance.now() - this.#failingSince < persistMs
    if (this.#failures > retries && !isPersistent) throw failure
    if (this.#attempts > maxAttempts || this.#pausedMs > maxWaitMs) throw failure
    const host = getFailedHost(failure, url)
    const waitMs = Math.ceil(retryAfterMs + backoffMs(Math.max(1, this.#failures), random))
    observer.retried(host, reason)
    log.debug({ host, url: redactUrl(url), code: failure.code, waitMs }, `retrying: ${failure.message}`)
    try {
      await abortableSleep(waitMs, signal)
    } catch {
      throw abortedUpstreamRequestError({ url, signal }, failed)
    }
  }

  /** Starts counting retries and pauses from zero, after progress since the last failure. */
  reset(): void {
    this.#failures = 0
    this.#pausedMs = 0
    this.#failingSince = undefined
  }
}

function getFailedHost(failure: MirrorError, url: URL): string {
  return 'host' in failure.fields ? failure.fields.host : url.host
}
