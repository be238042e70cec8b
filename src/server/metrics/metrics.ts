import { collectDefaultMetrics, Registry } from '@prometheus-io/client'
import { AccessControlMetrics } from './access-control-metrics.ts'
import { AdminMetrics } from './admin-metrics.ts'
import { ServedRequestMetrics } from './client-metrics.ts'
import { InstanceMetrics } from './instance-metrics.ts'
import { JobMetrics } from './job-metrics.ts'
import { PrefetchMetrics } from './prefetch-metrics.ts'
import { StorageMetrics } from './storage-metrics.ts'
import { UpstreamMetrics } from './upstream-metrics.ts'
import { VerificationMetrics } from './verification-metrics.ts'

export interface MetricsOptions {
  /** Keys of the configured origins: hosts, and patterns such as `*.corp.example`. */
  readonly origins: Iterable<string>
  /** Whether each provider gets series of its own. */
  readonly perProvider: boolean
}

/** Sums over all series, since the start. */
export interface MetricTotals {
  /** Responses by cache outcome, without zeros. */
  readonly answers: Readonly<Record<string, number>>
  readonly providerDownloads: { readonly hits: number; readonly misses: number }
  readonly sentBytes: number
  /** What origins would have sent for each download of an archive or a repository after its first. */
  readonly savedBytes: number
  readonly receivedBytes: number
  readonly evictions: { readonly items: number; readonly bytes: number }
}

/** All metrics, with one file for each group. Every label has a bounded set of values, so clients cannot add series. */
export class Metrics {
  /** The metrics of this server. `text` adds those of the process. */
  readonly registry = new Registry()
  readonly instance = new InstanceMetrics(this.registry)
  readonly clients: ServedRequestMetrics
  readonly upstream: UpstreamMetrics
  readonly verification = new VerificationMetrics(this.registry)
  readonly storage = new StorageMetrics(this.registry)
  readonly jobs = new JobMetrics(this.registry)
  readonly access = new AccessControlMetrics(this.registry)
  readonly prefetch = new PrefetchMetrics(this.registry)
  readonly admin = new AdminMetrics(this.registry)
  readonly contentType = this.registry.contentType
  readonly #updates: (() => void | Promise<void>)[] = []

  constructor({ origins, perProvider }: MetricsOptions) {
    this.clients = new ServedRequestMetrics(this.registry, { perProvider })
    this.upstream = new UpstreamMetrics(this.registry, origins)
  }

  /**
   * Runs `update` before every read of the metrics, to set current values or add collected counts. It must be fast and
   * must not throw.
   */
  onRead(update: () => void | Promise<void>): void {
    this.#updates.push(update)
  }

  /** Totals since the start, for display. */
  async totals(): Promise<MetricTotals> {
    await this.#update()
    return {
      ...(await this.clients.totals()),
      providerDownloads: await this.clients.providerDownloads(),
      receivedBytes: await this.upstream.receivedBytes(),
      evictions: await this.storage.evictions(),
    }
  }

  /** All metrics in the text format of Prometheus. */
  async text(): Promise<string> {
    await this.#update()
    return `${await this.registry.metrics()}\n${await getProcessMetricsRegistry().metrics()}`
  }

  async #update(): Promise<void> {
    await Promise.all(this.#updates.map((update) => update()))
  }
}

/** promtool rejects these names: gauges that end like counters, and names that include their type. */
const MISNAMED = [
  'nodejs_active_handles_total',
  'nodejs_active_requests_total',
  'nodejs_active_resources_total',
  'nodejs_eventloop_utilization_histogram',
  'nodejs_eventloop_utilization_summary',
]
/** Sampling for the last two cannot be turned off, and would otherwise run ten times a second. */
const UNUSED_SAMPLING = { eventLoopUtilizationTimeout: 2 ** 31 - 1 }

let processRegistry: Registry | undefined

/**
 * The library's default metrics: CPU time, memory, open files, event loop delay and garbage collection. There is
 * one registry per process, because its observers cannot be removed.
 */
export function getProcessMetricsRegistry(): Registry {
  if (processRegistry === undefined) {
    processRegistry = new Registry()
    collectDefaultMetrics({ register: processRegistry, ...UNUSED_SAMPLING })
    for (const name of MISNAMED) processRegistry.removeSingleMetric(name)
  }
  return processRegistry
}
