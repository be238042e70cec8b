import { Counter, Histogram, type Registry } from '@prometheus-io/client'

/** What the admin API reports to the metrics, which implement this. Methods never throw. */
export interface AdminApiObserver {
  /** A request has ended; `route` is the template, never the path itself. */
  adminRequestEnded(response: { readonly route: string; readonly status: number; readonly seconds: number }): void
  /** A request came without a token, or with a wrong or expired one. */
  tokenRejected(reason: 'missing' | 'wrong' | 'expired'): void
}

export class AdminMetrics implements AdminApiObserver {
  readonly #requests: Counter<'route' | 'status'>
  readonly #seconds: Histogram<'route'>
  readonly #rejectedTokens: Counter<'reason'>
  readonly #auditFailures: Counter

  constructor(registry: Registry) {
    const registers = [registry]
    this.#requests = new Counter({
      name: 'terramirror_admin_requests_total',
      help: 'Completed requests to the admin API, by route and HTTP status.',
      labelNames: ['route', 'status'],
      registers,
    })
    this.#seconds = new Histogram({
      name: 'terramirror_admin_request_duration_seconds',
      help: 'Time from a request to the admin API to the last byte of its response, by route.',
      labelNames: ['route'],
      buckets: [0.02, 0.1, 0.5, 2, 8, 30],
      registers,
    })
    this.#rejectedTokens = new Counter({
      name: 'terramirror_admin_refused_tokens_total',
      help: 'Requests to the admin API with a missing, wrong or expired token.',
      labelNames: ['reason'],
      registers,
    })
    for (const reason of ['missing', 'wrong', 'expired'] as const) this.#rejectedTokens.inc({ reason }, 0)
    this.#auditFailures = new Counter({
      name: 'terramirror_audit_failures_total',
      help: 'Changes that could not be written to the audit log.',
      registers,
    })
  }

  adminRequestEnded({ route, status, seconds }: Parameters<AdminApiObserver['adminRequestEnded']>[0]): void {
    this.#requests.inc({ route, status: String(status) })
    this.#seconds.observe({ route }, seconds)
  }

  tokenRejected(reason: 'missing' | 'wrong' | 'expired'): void {
    this.#rejectedTokens.inc({ reason })
  }

  auditFailed(): void {
    this.#auditFailures.inc()
  }
}
