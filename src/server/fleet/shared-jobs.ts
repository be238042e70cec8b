import { randomUUID } from 'node:crypto'
import { settledWithin } from '../../base/concurrency/deadline.ts'
import { MirrorError } from '../../base/errors.ts'
import type { Log } from '../../base/log.ts'
import { isFinal, type Job, type JobEvent, type JobItem } from '../operations/jobs/job.ts'
import type { JobItemQuery, JobPage } from '../operations/jobs/job-items.ts'
import { jobIdOf, readJob, type StoredJob, writeEnd } from '../operations/jobs/job-journal.ts'
import type { JobKind } from '../operations/jobs/job-kind.ts'
import { Jobs, type JobsParts, pageOfJobs } from '../operations/jobs/jobs.ts'
import type { SharedStore } from '../store/bucket/shared-store.ts'
import { skipInvalid } from '../store/bucket/signed-records.ts'
import { JobDirectory, type ListedJob } from './job-directory.ts'
import { readPieces, SharedJob, SharedJournal } from './shared-journal.ts'

/** How long a request to cancel a job waits for its owner. */
const CANCEL_MS = 20_000
/** How long a replica that stops tries to hand its jobs over. */
const RELEASE_MS = 5_000
const TOPIC = 'job'
/** A listing may lack the newest jobs, so one listing is not enough after a job was announced. */
const LISTINGS_PER_HINT = 2

/**
 * Runs the jobs of a fleet, with the same methods as `JobScheduler`. They also throw MirrorError `BUCKET_*`. A
 * job runs at one replica, but any replica can report on it. Another replica continues the job when its owner stops or
 * becomes unresponsive.
 */
export class SharedJobs {
  readonly #store: SharedStore
  readonly #log: Log
  readonly #local: Jobs
  readonly #reader: JobDirectory
  /** The journals of the jobs that are queued or running here. */
  readonly #journals = new Map<string, SharedJournal>()
  readonly #closing = new AbortController()
  #listingsDue = 0
  #listedAt = Number.NEGATIVE_INFINITY

  constructor(store: SharedStore, parts: Omit<JobsParts, 'store' | 'now'>) {
    this.#store = store
    this.#log = parts.log
    this.#reader = new JobDirectory(store, this.#closing.signal)
    const journals: JobsParts['store'] = {
      journal: async (name) => this.#journalOf(jobIdOf(name)),
      // `FleetJobReader` lists and prunes jobs for the whole fleet.
      journals: async () => [],
      deleteJournal: async () => undefined,
    }
    this.#local = new Jobs({ ...parts, store: journals, now: () => store.bucket.now() })
    store.changes.follow(TOPIC, {
      changed: async () => {
        this.#listingsDue = LISTINGS_PER_HINT
      },
      changedAll: async () => {
        this.#listingsDue ||= 1
      },
    })
  }

  register<Request>(kind: JobKind<Request>): void {
    this.#local.register(kind)
  }

  async start<Request>(kind: JobKind<Request>, request: Request): Promise<Job> {
    const job = await this.#local.start(kind, request)
    await this.#store.changes.announce(TOPIC, [job.id])
    return job
  }

  /** From now on, renews the jobs of this replica and takes over abandoned ones. */
  async resumeAll(): Promise<void> {
    const { takeoverAfter, syncEvery } = this.#store.timing
    this.#store.repeat('renew jobs in the bucket', takeoverAfter / 2, async () => {
      await Promise.all(Array.from(this.#journals, ([id, journal]) => this.#renew(id, journal)))
    })
    this.#store.repeat('look for abandoned jobs in the bucket', syncEvery, () => this.#watch())
  }

  async list(page: { readonly after?: string; readonly limit: number }): Promise<JobPage<Job>> {
    return pageOfJobs(
      (await this.#reader.list()).map(({ job }) => this.#findOwn(job.id) ?? job),
      page,
    )
  }

  async get(id: string): Promise<Job> {
    return this.#findOwn(id) ?? (await this.#reader.get(id)).job
  }

  async items(id: string, query: JobItemQuery): Promise<JobPage<JobItem>> {
    return this.#findOwn(id) ? await this.#local.items(id, query) : (await this.#reader.items(id)).page(query)
  }

  async itemsOf(id: string): Promise<JobItem[]> {
    return [...(await this.#reader.items(id)).all()]
  }

  async *events(id: string, leaving: AbortSignal): AsyncIterable<JobEvent> {
    const signal = AbortSignal.any([leaving, this.#closing.signal])
    const journal = this.#journals.get(id)
    if (journal !== undefined && this.#findOwn(id)) {
      for await (const event of this.#local.events(id, signal)) if (journal.state !== 'lost') yield event
      if (journal.state !== 'lost') return
    }
    yield* this.#reader.events(id, signal)
  }

  /** If the owner does not react in time, the job is returned as it is. Its next owner cancels it. */
  async cancel(id: string): Promise<Job> {
    if (this.#findOwn(id)) return await this.#local.cancel(id)
    let { job } = await this.#reader.get(id)
    await this.#store.records.update(['jobs', id], SharedJob, (shared) =>
      shared === undefined || isFinal(shared.job.state) ? undefined : { ...shared, isCancelled: true },
    )
    for await (const { event, data } of this.events(id, AbortSignal.timeout(CANCEL_MS))) if (event === 'job') job = data
    return job
  }

  /** Stops the jobs of this replica, and hands them over. */
  async close(): Promise<void> {
    this.#closing.abort(new MirrorError('SHUTTING_DOWN', 'this mirror is shutting down', {}))
    const release = () => Promise.allSettled(Array.from(this.#journals.values(), (journal) => journal.release()))
    await settledWithin(this.#local.close().then(release), RELEASE_MS)
  }

  /** Lists the jobs while any is unfinished or was just announced. Otherwise rarely, for jobs that no one announced. */
  async #watch(): Promise<void> {
    const isDue = this.#listingsDue > 0 || performance.now() - this.#listedAt > this.#store.scanEveryMs
    if (this.#closing.signal.aborted || !isDue) return
    const listed = await this.#reader.list()
    this.#listedAt = performance.now()
    this.#listingsDue = Math.max(this.#listingsDue - 1, listed.some(({ job }) => !isFinal(job.state)) ? 1 : 0)
    for (const each of listed.toReversed()) if (this.#isAbandoned(each)) await this.#takeOver(each)
    await this.#reader.prune(listed)
  }

  #findOwn(id: string): Job | undefined {
    return this.#journals.get(id)?.state === 'open' ? this.#local.findUnfinished(id) : undefined
  }

  #journalOf(id: string): SharedJournal {
    const journal = this.#journals.get(id) ?? this.#createJournal(id, randomUUID())
    this.#journals.set(id, journal)
    return journal
  }

  #createJournal(id: string, owner: string, earlier?: ConstructorParameters<typeof SharedJournal>[1]): SharedJournal {
    const describe = () => this.#local.findUnfinished(id)
    return new SharedJournal({ store: this.#store, id, owner, describe, closing: this.#closing.signal }, earlier)
  }

  async #renew(id: string, journal: SharedJournal): Promise<void> {
    if (this.#closing.signal.aborted) return
    await journal
      .flush()
      .catch((err: unknown) => this.#log.warn({ job: id, err }, 'handed a job over to the other replicas'))
    if (journal.state === 'lost') await this.#local.abandon(id)
    else if (journal.isCancelled && this.#findOwn(id)) await this.#local.cancel(id)
    if (journal.state !== 'open' && this.#local.findUnfinished(id) === undefined) this.#journals.delete(id)
  }

  #isAbandoned({ job, owner, unchangedForMs }: ListedJob): boolean {
    if (isFinal(job.state) || this.#journals.has(job.id) || this.#closing.signal.aborted) return false
    return owner === null || unchangedForMs > 3 * this.#store.timing.takeoverAfter
  }

  async #takeOver({ job: { id }, owner: previous }: ListedJob): Promise<void> {
    const { records, bucket } = this.#store
    const owner = randomUUID()
    const shared = await records.update(['jobs', id], SharedJob, (current) =>
      current?.owner === previous && !isFinal(current.job.state) ? { ...current, owner } : undefined,
    )
    if (shared?.owner !== owner) return
    const inChunks = (await readPieces(this.#store, id, shared.pieces).catch(skipInvalid)) ?? []
    const journal = this.#createJournal(id, owner, { ...shared, inChunks })
    const stored = await readJob(journal).catch(() => undefined)
    const end = findFinalState(shared, stored)
    if (end === undefined) {
      this.#log.info({ job: id }, 'took over a job')
      this.#journals.set(id, journal)
      return await this.#local.resume(id)
    }
    const job = { ...shared.job, ...end, finishedAt: new Date(bucket.now()).toISOString() }
    await writeEnd(journal, job, stored?.items ?? [])
  }
}

/** The final state of a job that was taken over, or undefined if the job can continue. */
function findFinalState(
  { job, isCancelled }: SharedJob,
  stored: StoredJob | undefined,
): Pick<Job, 'state' | 'reason'> | undefined {
  if (isCancelled || stored?.cancelledAt !== undefined) return { state: 'cancelled' }
  if (stored === undefined) return { state: 'failed', reason: 'its journal in the bucket is damaged' }
  if (job.kind !== 'verify') return undefined
  return { state: 'failed', reason: 'the replica whose directory it verified has stopped; run verify there again' }
}
