import { setTimeout } from 'node:timers/promises'
import { isFinalJobState, type ReadonlyJob, type ReadonlyJobEvent, type ReadonlyJobItem } from './job.ts'

/** Time between two batches of events. Several changes of an item in that time become one event. */
const BATCH_MS = 100

export interface JobStateForEventStream {
  readonly job: ReadonlyJob
  item(name: string): ReadonlyJobItem | undefined
}

/**
 * The events of a job for one watcher. A slow watcher gets fewer events, but never outdated ones. Only the names of
 * changed items are stored, so memory stays bounded.
 */
export class JobWatcher {
  readonly #watched: JobStateForEventStream
  #changed = new Set<string>()
  #jobChanged = false
  #next = Promise.withResolvers<void>()

  constructor(watched: JobStateForEventStream) {
    this.#watched = watched
  }

  /** Records that an item has changed or, without a name, the job itself. */
  changed(item?: string): void {
    if (item !== undefined) this.#changed.add(item)
    this.#jobChanged = true
    this.#next.resolve()
  }

  /** The current job first, then changed items and the job again, until the job is final or the signal aborts. */
  async *events(signal: AbortSignal): AsyncGenerator<ReadonlyJobEvent, void, undefined> {
    const { job } = this.#watched
    yield { event: 'job', data: job }
    let final = isFinalJobState(job.state)
    while (!final && (await this.#waitForChanges(signal))) {
      const changed = this.#changed
      this.#changed = new Set()
      this.#jobChanged = false
      for (const name of changed) {
        const item = this.#watched.item(name)
        if (item !== undefined) yield { event: 'item', data: item }
      }
      // Changes during this loop are in the next batch.
      const { job } = this.#watched
      final = isFinalJobState(job.state) && this.#changed.size === 0
      if (final || !isFinalJobState(job.state)) yield { event: 'job', data: job }
    }
  }

  /** True if there are new events; false if the signal has aborted. */
  async #waitForChanges(signal: AbortSignal): Promise<boolean> {
    const aborted = (): void => this.#next.resolve()
    signal.addEventListener('abort', aborted, { once: true })
    try {
      while (!this.#jobChanged && !signal.aborted) {
        this.#next = Promise.withResolvers()
        await this.#next.promise
      }
      if (!signal.aborted) await setTimeout(BATCH_MS, undefined, { signal }).catch(() => undefined)
      return !signal.aborted
    } finally {
      signal.removeEventListener('abort', aborted)
    }
  }
}
