import type { UpstreamRetryReason } from './upstream-errors.ts'

/** Receives events of upstream requests, for metrics. Methods must not throw. */
export interface UpstreamMetricsObserver {
  /** 1 when a request is sent; -1 when its response is complete or has failed. */
  sending(host: string, change: 1 | -1): void
  /** One request; each redirect counts separately. `status` is `error` if there was no response. */
  responded(host: string, status: number | 'error', durationMs: number): void
  /** Bytes of a body as received, before decoding. */
  received(host: string, bytes: number): void
  /** An attempt failed and will be retried. */
  retried(host: string, reason: UpstreamRetryReason): void
}
