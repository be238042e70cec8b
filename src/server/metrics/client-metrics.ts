import { Counter, Histogram, type Registry } from '@prometheus-io/client'
import type { CacheOutcome } from '../mirror/request-context.ts'
import { LabelCardinalityLimiter } from './label-cardinality-limiter.ts'
import { sumMetricSeries } from './sum.ts'

/** Equal responses, counted together. */
export interface ResponseMetricBatch {
  /** Template of the route, never the path itself. */
  readonly route: string
  readonly status: number
  readonly outcome: CacheOutcome | undefined
  /** The body size of one response. */
  readonly bytes: number
  /** The bytes that an origin would have sent in place of one response. */
  readonly originBytes?: number
  /** True if the response is an archive or a repository that a client has downloaded before. */
  readonly isRepeatedDownload?: boolean
  /** The duration of one response, from the request to the last byte. */
  readonly seconds: number
  /** Address of the requested provider. */
  readonly provider?: string | undefined
  /** For a stale response: milliseconds since the origin last confirmed it, if known. */
  readonly staleForMs?: number | undefined
  readonly times: number
}

/** Limit for providers with series of their own. An unused provider may lose them after `PROVIDER_IDLE_MS`. */
const MAX_PROVIDERS = 200
const PROVIDER_IDLE_MS = 3_600_000

export class ServedRequestMetrics {
  readonly #requests: Counter<'route' | 'status' | 'outcome'>
  readonly #seconds: Histogram<'route' | 'outcome'>
  readonly #bytes: Counter<'route'>
  readonly #originBytes: Counter
  readonly #savedBytes: Counter
  readonly #downloads: Counter<'outcome'>
  readonly #staleSeconds: Histogram<'route'>
  readonly #providers: ProviderMetrics | undefined

  constructor(registry: Registry, { perProvider }: { perProvider: boolean }) {
    const registers = [registry]
    this.#requests = new Counter({
      name: 'terramirror_requests_total',
      help: 'Completed requests, by route, HTTP status and cache outcome.',
      labelNames: ['route', 'status', 'outcome'],
      registers,
    })
    this.#seconds = new Histogram({
      name: 'terramirror_request_duration_seconds',
      help: 'Time from the request to the last byte of its response, by route and cache outcome.',
      labelNames: ['route', 'outcome'],
      buckets: [0.005, 0.02, 0.1, 0.5, 2, 8, 30, 120, 600],
      registers,
    })
    this.#bytes = new Counter({
      name: 'terramirror_sent_bytes_total',
      help: 'Bytes of response bodies sent to clients, by route.',
      labelNames: ['route'],
      registers,
    })
    this.#originBytes = new Counter({
      name: 'terramirror_upstream_equivalent_bytes_total',
      help: 'Bytes that clients would have downloaded from origins without the mirror. An archive that is served uncompressed counts with its original size.',
      registers,
    })
    this.#savedBytes = new Counter({
      name: 'terramirror_saved_bytes_total',
      help: 'Bytes that origins did not have to send again: each download of an archive or git repository after its first.',
      registers,
    })
    this.#downloads = new Counter({
      name: 'terramirror_archive_downloads_total',
      help: 'Downloads of provider archives by clients. The outcome is miss if the download needed the origin, and otherwise hit.',
      labelNames: ['outcome'],
      registers,
    })
    // Prometheus cannot compute the increase of a series that appears later, so these start at zero.
    for (const outcome of ['hit', 'miss']) this.#downloads.inc({ outcome }, 0)
    this.#staleSeconds = new Histogram({
      name: 'terramirror_stale_answer_age_seconds',
      help: 'Age of stale responses, by route: the time since their origin last confirmed them, if known.',
      labelNames: ['route'],
      buckets: [60, 600, 3_600, 21_600, 86_400, 604_800, 2_592_000],
      registers,
    })
    this.#providers = perProvider ? new ProviderMetrics(registry) : undefined
  }

  /** Totals since startup. Only responses with a cache outcome count in `answers`. */
  async totals(): Promise<{ answers: Record<string, number>; sentBytes: number; savedBytes: number }> {
    const answers: Record<string, number> = {}
    for (const { labels, value } of (await this.#requests.get()).values) {
      const outcome = 'outcome' in labels ? String(labels.outcome) : 'none'
      if (outcome !== 'none') answers[outcome] = (answers[outcome] ?? 0) + value
    }
    const savedBytes = sumMetricSeries(await this.#savedBytes.get())
    return { answers, sentBytes: sumMetricSeries(await this.#bytes.get()), savedBytes }
  }

  async providerDownloads(): Promise<{ hits: number; misses: number }> {
    const { values } = await this.#downloads.get()
    const read = (outcome: string) => values.find(({ labels }) => labels.outcome === outcome)?.value ?? 0
    return { hits: read('hit'), misses: read('miss') }
  }

  countProviderDownload(outcome: 'hit' | 'miss'): void {
    this.#downloads.inc({ outcome })
  }

  count(response: ResponseMetricBatch): void {
    const { route, status, bytes, originBytes = 0, seconds, provider, staleForMs, times } = response
    const outcome = response.outcome ?? 'none'
    this.#requests.inc({ route, status: String(status), outcome }, times)
    this.#bytes.inc({ route }, bytes * times)
    this.#originBytes.inc(originBytes * times)
    if (response.isRepeatedDownload) this.#savedBytes.inc(originBytes * times)
    for (let index = 0; index < times; index += 1) this.#seconds.observe({ route, outcome }, seconds)
    if (staleForMs !== undefined) this.#staleSeconds.observe({ route }, staleForMs / 1_000)
    // Clients can invent providers, so errors do not count.
    if (provider !== undefined && status > 0 && status < 400) {
      this.#providers?.count(provider, { outcome, bytes: bytes * times, times })
    }
  }
}

/** With `metrics.perProvider`: series for each provider in use. */
class ProviderMetrics {
  readonly #requests: Counter<'provider' | 'outcome'>
  readonly #bytes: Counter<'provider'>
  readonly #labels: LabelCardinalityLimiter
  readonly #outcomes = new Set<string>()

  constructor(registry: Registry) {
    const registers = [registry]
    this.#requests = new Counter({
      name: 'terramirror_provider_requests_total',
      help: `Successful requests, by provider and cache outcome. Providers beyond the first ${MAX_PROVIDERS} in use count as "other". Only with metrics.perProvider.`,
      labelNames: ['provider', 'outcome'],
      registers,
    })
    this.#bytes = new Counter({
      name: 'terramirror_provider_sent_bytes_total',
      help: 'Bytes of response bodies sent to clients, by provider as in terramirror_provider_requests_total.',
      labelNames: ['provider'],
      registers,
    })
    this.#labels = new LabelCardinalityLimiter({
      max: MAX_PROVIDERS,
      idleMs: PROVIDER_IDLE_MS,
      onDrop: (provider) => this.#drop(provider),
    })
  }

  count(name: string, { outcome, bytes, times }: { outcome: string; bytes: number; times: number }): void {
    const provider = this.#labels.toLabel(name)
    this.#outcomes.add(outcome)
    this.#requests.inc({ provider, outcome }, times)
    this.#bytes.inc({ provider }, bytes)
  }

  #drop(provider: string): void {
    for (const outcome of this.#outcomes) this.#requests.remove({ provider, outcome })
    this.#bytes.remove({ provider })
  }
}
