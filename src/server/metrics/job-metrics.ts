import { Counter, Gauge, type Registry } from '@prometheus-io/client'
import type { JobObserver, JobStateForMetrics } from '../cache/observer.ts'

type Kind = Parameters<JobObserver['jobStateChanged']>[0]['kind']

export class JobMetrics implements JobObserver {
  readonly #open: Gauge<'kind' | 'state'>
  readonly #ended: Counter<'kind' | 'state'>
  readonly #items: Counter<'kind' | 'outcome'>

  constructor(registry: Registry) {
    const registers = [registry]
    this.#open = new Gauge({
      name: 'terramirror_jobs_open',
      help: 'Queued and running jobs, by kind and state.',
      labelNames: ['kind', 'state'],
      registers,
    })
    this.#ended = new Counter({
      name: 'terramirror_jobs_ended_total',
      help: 'Ended jobs, by kind and state: done, failed or cancelled.',
      labelNames: ['kind', 'state'],
      registers,
    })
    for (const kind of ['warm', 'verify'] as const) {
      for (const state of ['queued', 'running'] as const) this.#open.set({ kind, state }, 0)
      for (const state of ['done', 'failed', 'cancelled'] as const) this.#ended.inc({ kind, state }, 0)
    }
    this.#items = new Counter({
      name: 'terramirror_job_items_total',
      help: 'Items that jobs have finished, by kind of job and outcome.',
      labelNames: ['kind', 'outcome'],
      registers,
    })
  }

  jobStateChanged({
    kind,
    from,
    to,
  }: {
    kind: Kind
    from?: JobStateForMetrics | undefined
    to: JobStateForMetrics
  }): void {
    if (from !== undefined && isOpen(from)) this.#open.dec({ kind, state: from })
    if (isOpen(to)) this.#open.inc({ kind, state: to })
    else this.#ended.inc({ kind, state: to })
  }

  jobItemSettled({ kind, outcome }: Parameters<JobObserver['jobItemSettled']>[0]): void {
    this.#items.inc({ kind, outcome })
  }
}

function isOpen(state: JobStateForMetrics): boolean {
  return state === 'queued' || state === 'running'
}
