import { Counter, type Registry } from '@prometheus-io/client'

/** Metrics of the bucket of a fleet. A mirror without one does not have them. */
export class BucketMetrics {
  readonly #requests: Counter<'operation' | 'result'>
  readonly #rejections: Counter<'kind'>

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
      help: 'Records and blobs in the shared bucket that failed verification.',
      labelNames: ['kind'],
      registers,
    })
    for (const kind of ['record', 'blob']) this.#rejections.inc({ kind }, 0)
  }

  requested(operation: string, result: string): void {
    this.#requests.inc({ operation, result })
  }

  rejected(kind: 'record' | 'blob'): void {
    this.#rejections.inc({ kind })
  }
}
