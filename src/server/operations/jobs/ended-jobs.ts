import { LRUCache } from 'lru-cache'
import { SingleFlight } from '../../../base/concurrency/single-flight.ts'
import type { Log } from '../../../base/log.ts'
import type { ReadonlyJob } from './job.ts'
import { JobItemList } from './job-items.ts'
import type { JobJournalStore } from './job-journal.ts'

const MAX_KEPT = 200
/** In characters of JSON. It has room for two jobs of 100,000 ordinary items. */
const MAX_VIEWED_LENGTH = 40_000_000
const RETENTION_DAYS = 30
const RETENTION_MS = RETENTION_DAYS * 24 * 3_600_000

/** Says which jobs are kept. */
export const JOB_RETENTION_NOTE = `only the last ${MAX_KEPT} finished jobs are kept, for up to ${RETENTION_DAYS} days`

/** The ended jobs that are past retention. Their ends count, or else a long job could be deleted as soon as it ends. */
export function listExpiredJobs(ended: Iterable<ReadonlyJob>, now: number): ReadonlyJob[] {
  const endOf = ({ finishedAt = '', id }: ReadonlyJob) => `${finishedAt} ${id}`
  const lastFirst = [...ended].sort((a, b) => (endOf(a) < endOf(b) ? 1 : -1))
  const isRecent = ({ finishedAt = '' }: ReadonlyJob) => now - Date.parse(finishedAt) < RETENTION_MS
  return lastFirst.filter((job, rank) => rank >= MAX_KEPT || !isRecent(job))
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
  /** Items of the jobs that were viewed last. */
  readonly #items = new LRUCache<string, JobItemList>({ maxSize: MAX_VIEWED_LENGTH })
  readonly #reading = new SingleFlight<JobItemList>()

  constructor(parts: EndedJobStoreParts) {
    this.#parts = parts
  }

  add(job: ReadonlyJob): void {
    // In V8, a part of a string keeps the whole string in memory, such as a file of the job's request.
    this.#jobs.set(job.id, structuredClone(job))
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
      let size = 1
      for (const item of await this.#parts.journals.items(id)) {
        items.restore(item)
        size += JSON.stringify(item).length
      }
      this.#items.set(id, items, { size })
      return items
    })
    return await done
  }

  /** Deletes jobs beyond the limits. If a journal cannot be deleted, the next call tries again. */
  async prune(): Promise<void> {
    const { journals, now, log } = this.#parts
    for (const { id } of listExpiredJobs(this.#jobs.values(), now())) {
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
