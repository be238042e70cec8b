import type { JobObserver } from '../../cache/observer.ts'
import { isFinal, type Job, type JobEvent, type JobItem, type JobKindName, type JobResult } from './job.ts'
import { JobItems } from './job-items.ts'
import { JobWatch } from './job-watch.ts'

export type JobHead = Omit<Job, 'progress' | 'outcomes'>

/** A queued or running job, with its items and watchers. */
export class LiveJob {
  readonly items = new JobItems()
  readonly #watchers = new Set<JobWatch>()
  readonly #observer: JobObserver | undefined
  #head: JobHead

  constructor(head: JobHead, observer?: JobObserver) {
    this.#head = head
    this.#observer = observer
    observer?.jobStateChanged({ kind: head.kind, to: head.state })
  }

  get id(): string {
    return this.#head.id
  }

  get kind(): JobKindName {
    return this.#head.kind
  }

  get job(): Job {
    return { ...this.#head, progress: this.items.progress, outcomes: this.items.outcomes }
  }

  item(name: string): JobItem | undefined {
    return this.items.get(name)
  }

  change(change: Partial<Pick<Job, 'state' | 'reason' | 'startedAt' | 'finishedAt' | 'coverage'>>): void {
    const { kind, state: from } = this.#head
    if (isFinal(from)) return
    this.#head = { ...this.#head, ...change }
    const { state: to } = this.#head
    if (to !== from) this.#observer?.jobStateChanged({ kind, from, to })
    this.#notifyWatchers()
  }

  /** @throws MirrorError `REQUEST_INVALID` beyond 100,000 items */
  add(items: Iterable<{ readonly item: string; readonly totalBytes?: number }>): void {
    let added = false
    for (const item of items) added = this.items.add(item) || added
    if (added) this.#notifyWatchers()
  }

  updateProgress(item: string, bytes: number, totalBytes?: number): void {
    if (this.items.updateProgress(item, bytes, totalBytes)) this.#notifyWatchers(item)
  }

  /**
   * See `JobItemList.settle`.
   * @throws MirrorError `REQUEST_INVALID` beyond 100,000 items
   */
  settle(item: string, result: JobResult): JobItem | undefined {
    const settled = this.items.settle(item, result)
    if (settled === undefined) return undefined
    this.#observer?.jobItemSettled({ kind: this.kind, outcome: result.outcome })
    this.#notifyWatchers(item)
    return settled
  }

  /** See `JobItemList.markLost`. */
  markLost(item: string, reason: string): JobItem | undefined {
    const lost = this.items.markLost(item, reason)
    if (lost !== undefined) this.#notifyWatchers(item)
    return lost
  }

  /** See `JobScheduler.events`. */
  async *events(signal: AbortSignal): AsyncGenerator<JobEvent, void, undefined> {
    const watch = new JobWatch(this)
    this.#watchers.add(watch)
    try {
      yield* watch.events(signal)
    } finally {
      this.#watchers.delete(watch)
    }
  }

  #notifyWatchers(item?: string): void {
    for (const watch of this.#watchers) watch.changed(item)
  }
}
