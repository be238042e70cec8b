import { setTimeout as sleep } from 'node:timers/promises'
import { forEachConcurrently } from '../../base/concurrency/for-each-concurrently.ts'
import { jobNotFoundError } from '../operations/jobs/background-job-service.ts'
import { listExpiredJobs } from '../operations/jobs/ended-jobs.ts'
import { isFinalJobState, type ReadonlyJob, type ReadonlyJobEvent } from '../operations/jobs/job.ts'
import { JobItemList } from '../operations/jobs/job-items.ts'
import { parseJobJournalItems } from '../operations/jobs/job-journal.ts'
import type { FleetStore } from '../store/bucket/fleet-store.ts'
import { skipInvalidBucketRecord } from '../store/bucket/signed-records.ts'
import { readJobJournalChunks, SharedJobRecord } from './shared-journal.ts'

const CONCURRENT_READS = 16
const WATCH_EVERY_MS = 500
/** A large request is written before its job's record. A chunk that has no job after this long never gets one. */
const ORPHAN_AFTER_MS = 3_600_000

type JobSummary = Pick<SharedJobRecord, 'job' | 'owner' | 'pieces'>

/** A job of any replica, as the last listing showed it. */
export interface ListedFleetJob extends JobSummary {
  /** The minimum time since the job's record was last written, on this replica's monotonic clock. */
  readonly unchangedForMs: number
}

/** Reads the jobs of all replicas from the bucket. Every method throws MirrorError `BUCKET_*`. */
export class FleetJobReader {
  readonly #store: FleetStore
  readonly #closing: AbortSignal
  #seen = new Map<string, { etag: string; since: number; shared: JobSummary | undefined }>()

  constructor(store: FleetStore, closing: AbortSignal) {
    this.#store = store
    this.#closing = closing
  }

  /** All jobs, newest first. Reads only the records that have changed. */
  async list(): Promise<ListedFleetJob[]> {
    const { records } = this.#store
    const [before, requestedAt] = [this.#seen, performance.now()]
    const seen: typeof before = new Map()
    await forEachConcurrently(
      await records.list(['jobs']),
      { concurrency: CONCURRENT_READS, signal: this.#closing },
      async ({ key, etag }) => {
        const known = before.get(key.join('/'))
        if (known?.etag === etag) return void seen.set(key.join('/'), known)
        const read = await records.read(key, SharedJobRecord).catch(skipInvalidBucketRecord)
        seen.set(key.join('/'), {
          etag,
          since: performance.now(),
          shared: read && { job: read.job, owner: read.owner, pieces: read.pieces },
        })
      },
    )
    this.#seen = seen
    return [...seen.values()]
      .flatMap(({ shared, since }) =>
        shared === undefined ? [] : [{ ...shared, unchangedForMs: requestedAt - since }],
      )
      .sort((a, b) => (a.job.id < b.job.id ? 1 : -1))
  }

  /** @throws MirrorError `ITEM_NOT_FOUND` for an unknown job, as do `items` and `events` */
  async get(id: string): Promise<SharedJobRecord> {
    const shared = /^[0-9a-z-]{1,40}$/.test(id)
      ? await this.#store.records.read(['jobs', id], SharedJobRecord)
      : undefined
    if (shared === undefined) throw jobNotFoundError(id)
    return shared
  }

  /** While a job runs, returns only the items that have an outcome. */
  async items(id: string): Promise<JobItemList> {
    const { pieces, recent } = await this.get(id)
    const items = new JobItemList()
    for (const item of parseJobJournalItems([...(await readJobJournalChunks(this.#store, id, pieces)), ...recent]))
      items.restore(item)
    return items
  }

  /** Yields the job, and then new item outcomes and the updated job, until the job ends or the signal fires. */
  async *events(id: string, signal: AbortSignal): AsyncGenerator<ReadonlyJobEvent, void, undefined> {
    const [seenChunks, reportedOutcomes] = [new Set<string>(), new Map<string, unknown>()]
    let job: ReadonlyJob = (await this.get(id)).job
    yield { event: 'job', data: job }
    while (!isFinalJobState(job.state) && (await sleep(WATCH_EVERY_MS, true, { signal }).catch(() => false))) {
      const shared = await this.#store.retryPolicy.retryUntilOutageTimeout(() => this.get(id), signal)
      const entries = await readJobJournalChunks(
        this.#store,
        id,
        shared.pieces.filter((chunk) => !seenChunks.has(chunk)),
      )
      for (const chunk of shared.pieces) seenChunks.add(chunk)
      for (const item of parseJobJournalItems([...entries, ...shared.recent])) {
        if (reportedOutcomes.get(item.item) !== item.outcome) yield { event: 'item', data: item }
        reportedOutcomes.set(item.item, item.outcome)
      }
      job = shared.job
      yield { event: 'job', data: job }
    }
  }

  /** Deletes the ended jobs in `listed` that exceed the retention limits, and the chunks that no job uses. */
  async prune(listed: readonly ListedFleetJob[]): Promise<void> {
    const { records, bucket } = this.#store
    const ended = listed.filter(({ job }) => isFinalJobState(job.state))
    if (ended.length === 0) return
    const expired = listExpiredJobs(
      ended.map(({ job }) => job),
      bucket.now(),
    )
    const usedChunks = new Map(ended.map(({ job, pieces }) => [job.id, expired.includes(job) ? [] : pieces]))
    for await (const { key, modifiedAt } of records.scan(['journals'])) {
      const [, id = '', chunk = ''] = key
      const isLeftOver = usedChunks.get(id)?.includes(chunk) === false
      const isOrphan = !this.#seen.has(`jobs/${id}`) && bucket.now() - modifiedAt > ORPHAN_AFTER_MS
      if (isLeftOver || isOrphan) await records.delete(key)
    }
    for (const { id } of expired) await records.delete(['jobs', id])
  }
}
