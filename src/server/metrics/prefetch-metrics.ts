import { Counter, Gauge, type Registry } from '@prometheus-io/client'

/** Metrics of prefetching. The counters continue across restarts. */
export class PrefetchMetrics {
  readonly #fetched: Counter
  readonly #used: Counter
  readonly #unusedBytes: Gauge

  constructor(registry: Registry) {
    const registers = [registry]
    this.#fetched = new Counter({
      name: 'terramirror_prefetch_fetched_total',
      help: 'Packages and module versions that were fetched before any client requested them.',
      registers,
    })
    this.#used = new Counter({
      name: 'terramirror_prefetch_used_total',
      help: 'Prefetched items that a client downloaded afterwards.',
      registers,
    })
    this.#unusedBytes = new Gauge({
      name: 'terramirror_prefetch_unused_bytes',
      help: 'Size of the cached prefetched items that no client has downloaded yet.',
      registers,
    })
  }

  setTotals({ fetched, used, unusedBytes }: { fetched: number; used: number; unusedBytes: number }): void {
    this.#fetched.reset()
    this.#fetched.inc(fetched)
    this.#used.reset()
    this.#used.inc(used)
    this.#unusedBytes.set(unusedBytes)
  }
}
