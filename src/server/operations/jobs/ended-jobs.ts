import { LRUCache } from 'lru-cache'
import { SingleFlight } from '../../../base/concurrency/single-flight.ts'
import type { Log } from '../../../base/log.ts'
import type { ReadonlyJob } from './job.ts'
import { JobItemList, MAX_JOB_ITEMS } from './job-items.ts'
import type { JobJournalStore } from './job-journal.ts'

const MAX_KEPT = 200
const RETENTION_DAYS = 30
const RETENTION_MS = RETENTION_DAYS * 24 * 3_600_000

/** Says which jobs are kept. */
export const JOB_RETENTION_NOTE = `only the last ${MAX_KEPT} finished jobs are kept, for up to ${RETENTION_DAYS} days`

/** True if an ended job is past retention. `rank` counts ended jobs from 0, newest first. */
export function isEndedJobExpired(
  { finishedAt = '' }: Pick<ReadonlyJob, 'finishedAt'>,
  { rank, now }: { rank: number; now: number },
): boolean {
  return !(rank < MAX_KEPT && now - Date.parse(finishedAt) < RETENTION_MS)
}

export interface EndedJobStoreParts {
  readonly journals: JobJournalStore
  readonly now: () => number
  readonly log: Log
}

/** Jobs in a final state, kept for 30 days, 200 at most. Their items stay in the journals. */
export class EndedJobStore {
  readonly #parts: EndedJobStoreParts
  readonly #jobs = new Map<string, ReadonlyJob>()
  /** Items of the jobs that were viewed last. The limit has room for two jobs of the largest size. */
  readonly #items = new LRUCache<string, JobItemList>({
    maxSize: 2 * (MAX_JOB_ITEMS + 1),
    sizeCalculation: (items) => items.size + 1,
  })
  readonly #reading = new SingleFlight<JobItemList>()

  constructor(parts: EndedJobStoreParts) {
    this.#parts = parts
  }

  add(job: ReadonlyJob): void {
    this.#jobs.set(job.id, job)
  }

  get(id: string): ReadonlyJob | undefined {
    return this.#jobs.get(id)
  }

  all(): Iterable<ReadonlyJob> {
    return this.#jobs.values()
  }

  /** @throws MirrorError `STORAGE_FAILED` */
  async items(id: string): Promise<JobItemList> {
    const seen = this.#items.get(id)
    if (seen !== undefined) return seen
    const { done } = this.#reading.run(id, async () => {
      const items = new JobItemList()
      for (const item of await this.#parts.journals.items(id)) items.restore(item)
      this.#items.set(id, items)
      return items
    })
    return await done
  }

  /** Deletes jobs beyond the limits. If a journal cannot be deleted, the next call tries again. */
  async prune(): Promise<void> {
    const { journals, now, log } = this.#parts
    const newestFirst = [...this.#jobs.values()].sort((a, b) => (a.id < b.id ? 1 : -1))
    for (const [rank, { id, finishedAt = '' }] of newestFirst.entries()) {
      if (!isEndedJobExpired({ finishedAt }, { rank, now: now() })) continue
      try {
        await journals.delete(id)
        this.#jobs.delete(id)
        this.#items.delete(id)
      } catch (error) {
        log.warn({ job: id, err: error }, 'could not delete the journal of an old job')
      }
    }
  }
}
