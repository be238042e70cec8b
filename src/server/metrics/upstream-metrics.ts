import { Counter, Gauge, Histogram, type Registry } from '@prometheus-io/client'
import type { OriginState } from '../../admin-api/inventory.ts'
import type { FailureStreak } from '../../base/runtime/failure-streak.ts'
import { matchConfiguredOrigin } from '../../terraform/protocol/origin-key.ts'
import type { UpstreamMetricsObserver } from '../upstream/http/observer.ts'
import type { UpstreamRetryReason } from '../upstream/http/upstream-errors.ts'
import { sumMetricSeries } from './sum.ts'

const MAX_HOSTS = 100

/** Metrics of requests to origins, and to hosts that their responses link to. */
export class UpstreamMetrics implements UpstreamMetricsObserver {
  readonly #requests: Counter<'host' | 'status'>
  readonly #seconds: Histogram<'host'>
  readonly #bytes: Counter<'host'>
  readonly #retries: Counter<'host' | 'reason'>
  readonly #inFlight: Gauge<'host'>
  readonly #failing: Gauge<'origin'>
  readonly #lastResponse: Gauge<'origin'>
  readonly #lastError: Gauge<'origin'>
  readonly #keyExpiry: Gauge<'origin'>
  readonly #hostFailing: Gauge<'host'>
  readonly #hostLastError: Gauge<'host'>
  #origins: readonly string[]
  readonly #hosts = new Set<string>()

  /** `origins` are the keys of the configured origins: hosts, and patterns such as `*.corp.example`. */
  constructor(registry: Registry, origins: Iterable<string>) {
    const registers = [registry]
    this.#origins = [...origins]
    this.#keyExpiry = new Gauge({
      name: 'terramirror_origin_key_expiry_timestamp_seconds',
      help: "When the signing key of an in-house origin expires, in seconds since 1970. 0 if the origin's key file is revoked or unreadable. Missing if the key never expires.",
      labelNames: ['origin'],
      registers,
    })
    this.#requests = new Counter({
      name: 'terramirror_upstream_requests_total',
      help: 'Requests sent to origins, by host and HTTP status ("error" if there was no response). Git requests, and those that the mirror cancels before a response, are not counted.',
      labelNames: ['host', 'status'],
      registers,
    })
    this.#seconds = new Histogram({
      name: 'terramirror_upstream_request_duration_seconds',
      help: 'Time from a request to the response headers of an origin, by host.',
      labelNames: ['host'],
      buckets: [0.02, 0.1, 0.5, 1, 2, 4, 8],
      registers,
    })
    this.#bytes = new Counter({
      name: 'terramirror_upstream_received_bytes_total',
      help: 'Bytes received from origins, by host.',
      labelNames: ['host'],
      registers,
    })
    this.#retries = new Counter({
      name: 'terramirror_upstream_retries_total',
      help: 'Requests to origins that were retried or resumed, by host and reason.',
      labelNames: ['host', 'reason'],
      registers,
    })
    this.#inFlight = new Gauge({
      name: 'terramirror_upstream_requests_in_flight',
      help: 'Requests to origins that are in progress, by host.',
      labelNames: ['host'],
      registers,
    })
    this.#failing = new Gauge({
      name: 'terramirror_origin_failing',
      help: '1 if the last request to a configured origin failed or hit its rate limit, or if a git host rejects the configured token or one of its cached repositories cannot be updated; otherwise 0. The label is the name that "terramirror origins" shows.',
      labelNames: ['origin'],
      registers,
    })
    this.#lastResponse = new Gauge({
      name: 'terramirror_origin_last_answer_timestamp_seconds',
      help: 'When a configured origin last responded, in seconds since 1970; missing before its first response.',
      labelNames: ['origin'],
      registers,
    })
    this.#lastError = new Gauge({
      name: 'terramirror_origin_last_error_timestamp_seconds',
      help: 'When a request to a configured origin last failed, in seconds since 1970; missing before the first failure.',
      labelNames: ['origin'],
      registers,
    })
    this.#hostFailing = new Gauge({
      name: 'terramirror_download_host_failing',
      help: '1 if the latest download of an archive, checksums or a module from a host failed; otherwise 0. Missing before its first failure.',
      labelNames: ['host'],
      registers,
    })
    this.#hostLastError = new Gauge({
      name: 'terramirror_download_host_last_error_timestamp_seconds',
      help: 'When a download from a failing host last failed, in seconds since 1970; missing for other hosts.',
      labelNames: ['host'],
      registers,
    })
  }

  /** Replaces the keys of the configured origins. */
  configure(origins: readonly string[]): void {
    this.#origins = origins
  }

  sending(name: string, change: 1 | -1): void {
    this.#inFlight.inc({ host: this.hostLabel(name) }, change)
  }

  responded(name: string, status: number | 'error', durationMs: number): void {
    const host = this.hostLabel(name)
    this.#requests.inc({ host, status: String(status) })
    this.#seconds.observe({ host }, durationMs / 1_000)
  }

  received(name: string, bytes: number): void {
    this.#bytes.inc({ host: this.hostLabel(name) }, bytes)
  }

  retried(name: string, reason: UpstreamRetryReason): void {
    this.#retries.inc({ host: this.hostLabel(name), reason })
  }

  /** Bytes received since the start. */
  async receivedBytes(): Promise<number> {
    return sumMetricSeries(await this.#bytes.get())
  }

  /** Sets the current health of each origin. An origin that is gone must not keep an alert firing. */
  setOriginStates(states: readonly OriginState[]): void {
    for (const gauge of [this.#keyExpiry, this.#failing, this.#lastResponse, this.#lastError]) gauge.reset()
    for (const { host: origin, health, lastAnswerAt, lastError, key } of states) {
      if (key?.expiresAt) this.#keyExpiry.set({ origin }, Date.parse(key.expiresAt) / 1_000)
      else if (key?.isUsable === false) this.#keyExpiry.set({ origin }, 0)
      this.#failing.set({ origin }, health === 'failing' || health === 'backingOff' ? 1 : 0)
      if (lastAnswerAt !== null) this.#lastResponse.set({ origin }, Date.parse(lastAnswerAt) / 1_000)
      if (lastError !== null) this.#lastError.set({ origin }, Date.parse(lastError.at) / 1_000)
    }
  }

  /** Sets the current health of the download hosts. Hosts with the same label fail if any of them does. */
  setDownloadHosts(hosts: readonly (readonly [host: string, streak: FailureStreak])[]): void {
    for (const gauge of [this.#hostFailing, this.#hostLastError]) gauge.reset()
    for (const [host, group] of Map.groupBy(hosts, ([name]) => this.hostLabel(name))) {
      const times = group.flatMap(([, streak]) => streak.lastFailure?.at ?? [])
      this.#hostFailing.set({ host }, times.length > 0 ? 1 : 0)
      if (times.length > 0) this.#hostLastError.set({ host }, Math.max(...times) / 1_000)
    }
  }

  /**
   * Clients can invent hosts that match a pattern, so their label is the pattern itself. Origins can link to any number
   * of other hosts, so those beyond the first hundred count as `other`.
   */
  hostLabel(host: string): string {
    const origin = matchConfiguredOrigin(this.#origins, host)
    if (origin !== undefined) return origin
    if (this.#hosts.size < MAX_HOSTS) this.#hosts.add(host)
    return this.#hosts.has(host) ? host : 'other'
  }
}
