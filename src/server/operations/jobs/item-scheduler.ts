import type { ForegroundOriginFetchCounter } from '../../mirror/client-fetch-tracker.ts'

/** Parallel items of the jobs of one kind. More would queue ahead of clients, at the limits of an origin. */
const MAX_ITEMS = 8
/** An item waits no longer than this for the downloads of clients. */
const MAX_YIELD_MS = 30_000

interface ScheduledJob {
  readonly signal: AbortSignal
}

interface ScheduledItem {
  readonly job: ScheduledJob
  readonly start: () => void
  yieldsToClients: boolean
}

/**
 * Decides when the items of running jobs start. A job can always run one item, so nothing stops it. While clients
 * download, each item waits for the one before it. Further items also wait while the jobs together are at their total.
 */
export class JobItemScheduler {
  readonly #clientWork: ForegroundOriginFetchCounter
  readonly #waiting = new Set<ScheduledItem>()
  readonly #running = new Set<ScheduledItem>()
  readonly #lastStarted = new WeakMap<ScheduledJob, ScheduledItem>()

  constructor(clientWork: ForegroundOriginFetchCounter) {
    this.#clientWork = clientWork
    clientWork.onIdle(() => this.#startWaiting())
  }

  /**
   * Runs `work` when it is its turn. `work` must not wait for an item of the same job that has not started.
   * @throws the reason of the job's signal, without running `work`; any error from `work`
   */
  async run(job: ScheduledJob, work: () => Promise<void>): Promise<void> {
    const turn = Promise.withResolvers<void>()
    const item: ScheduledItem = { job, start: turn.resolve, yieldsToClients: true }
    const yieldTimer = setTimeout(() => {
      item.yieldsToClients = false
      this.#startWaiting()
    }, MAX_YIELD_MS)
    this.#waiting.add(item)
    this.#startWaiting()
    // A stopped job needs no wake-up: its running items end, and then each waiting one gets its turn.
    await turn.promise
    clearTimeout(yieldTimer)
    try {
      job.signal.throwIfAborted()
      await work()
    } finally {
      this.#running.delete(item)
      this.#startWaiting()
    }
  }

  #startWaiting(): void {
    for (let item = this.#findNext(); item !== undefined; item = this.#findNext()) {
      this.#waiting.delete(item)
      this.#running.add(item)
      this.#lastStarted.set(item.job, item)
      item.start()
    }
  }

  /** The job with the fewest running items goes first. */
  #findNext(): ScheduledItem | undefined {
    const startable = [...this.#waiting].filter((item) => this.#mayStart(item))
    return startable.sort((a, b) => this.#countRunning(a.job) - this.#countRunning(b.job))[0]
  }

  #mayStart({ job, yieldsToClients }: ScheduledItem): boolean {
    if (this.#countRunning(job) === 0) return true
    const previous = this.#lastStarted.get(job)
    const isPreviousRunning = previous !== undefined && this.#running.has(previous)
    if (isPreviousRunning && yieldsToClients && !this.#clientWork.isIdle) return false
    return this.#running.size < MAX_ITEMS
  }

  #countRunning(job: ScheduledJob): number {
    return [...this.#running].filter((item) => item.job === job).length
  }
}
