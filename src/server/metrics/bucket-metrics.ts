import { Counter, Gauge, type Registry } from '@prometheus-io/client'
import type { LastFailure } from '../../base/runtime/failure-streak.ts'
import { MeasuredGauge } from './measured-gauge.ts'

/** Metrics of the bucket of a fleet. A mirror without one does not have them. */
export class BucketMetrics {
  readonly #requests: Counter<'operation' | 'result'>
  readonly #rejections: Counter<'kind'>
  readonly #failing: Gauge
  readonly #lastError: MeasuredGauge

  constructor(registry: Registry) {
    const registers = [registry]
    this.#requests = new Counter({
      name: 'terramirror_bucket_requests_total',
      help: 'Requests to the shared bucket, by result: answered, unavailable or refused.',
      labelNames: ['operation', 'result'],
      registers,
    })
    this.#rejections = new Counter({
      name: 'terramirror_bucket_rejections_total',
      help: 'Metadata records and files in the shared bucket that failed verification.',
      labelNames: ['kind'],
      registers,
    })
    this.#failing = new Gauge({
      name: 'terramirror_bucket_failing',
      help: '1 if the latest read, write, listing or deletion in the shared bucket failed; otherwise 0.',
      registers,
    })
    this.#lastError = new MeasuredGauge({
      name: 'terramirror_bucket_last_error_timestamp_seconds',
      help: 'When a request to the shared bucket last failed, in seconds since 1970; missing unless the bucket is failing.',
      registers,
    })
    for (const kind of ['record', 'blob']) this.#rejections.inc({ kind }, 0)
  }

  requested(operation: string, result: string): void {
    this.#requests.inc({ operation, result })
  }

  /** Undefined if the bucket works. */
  setLastFailure(failure: LastFailure | undefined): void {
    this.#failing.set(failure === undefined ? 0 : 1)
    this.#lastError.set(failure && failure.at / 1_000)
  }

  rejected(kind: 'record' | 'blob'): void {
    this.#rejections.inc({ kind })
  }
}
