import { randomUUID } from 'node:crypto'
import { z } from 'zod'
import { MirrorError } from '../../base/errors.ts'
import { isFinalJobState, type ReadonlyJob } from '../operations/jobs/job.ts'
import { storedJobSchema } from '../operations/jobs/job-journal.ts'
import type { FleetStore } from '../store/bucket/fleet-store.ts'
import type { Journal } from '../store/journal.ts'

/** When the recent entries exceed this many characters, they move from the job's record into a chunk. */
const MAX_RECENT_LENGTH = 16_000
const MAX_CHUNK_ENTRIES = 5_000

/** A job in the bucket, at `jobs/ID`. Its journal is the chunks (`pieces`) below `journals/ID`, then `recent`. */
export const SharedJobRecord = z.object({
  /** Identifies one run at one replica. Null if any replica may take over the job immediately. */
  owner: z.string().nullable(),
  job: storedJobSchema,
  /** Any replica may set it. The owner then cancels the job. */
  isCancelled: z.boolean(),
  pieces: z.array(z.string()),
  recent: z.array(z.unknown()),
})
export type SharedJobRecord = z.infer<typeof SharedJobRecord>

/**
 * Reads the entries in a journal's chunks. Items in a missing chunk run again.
 * @throws MirrorError `BUCKET_*`
 */
export async function readJobJournalChunks(
  { records }: FleetStore,
  id: string,
  chunks: readonly string[],
): Promise<unknown[]> {
  const entries: unknown[][] = []
  for (const chunk of chunks) entries.push((await records.read(['journals', id, chunk], z.array(z.unknown()))) ?? [])
  return entries.flat()
}

export interface SharedJobJournalParts {
  readonly store: FleetStore
  readonly id: string
  readonly owner: string
  /** The job as it is now; undefined before it is queued. */
  readonly describe: () => ReadonlyJob | undefined
  /** Once it fires, writes no longer wait for a bucket that is down. */
  readonly closing: AbortSignal
}

/**
 * The journal of a job that runs at this replica. Every write requires that this replica is still the owner, so a
 * paused replica cannot overwrite its successor. After a failed write, all later writes fail, and another replica can
 * take over the job.
 */
export class SharedJobJournal implements Journal {
  /** True if another replica had received a request to cancel the job, as of the last write. */
  isCancelled = false
  /** `ended`: the final state is in the bucket. `lost`: a write has failed. */
  state: 'open' | 'ended' | 'lost' = 'open'
  readonly #parts: SharedJobJournalParts
  #content: { entries: unknown[]; pieces: string[]; entriesInChunks: number }
  #writing: Promise<void> = Promise.resolve()
  #next: Promise<void> | undefined
  #isReleased = false

  /** `earlier` is what previous owners wrote. */
  constructor(
    parts: SharedJobJournalParts,
    earlier?: Pick<SharedJobRecord, 'pieces' | 'recent'> & { inChunks: unknown[] },
  ) {
    const { pieces = [], recent = [], inChunks = [] } = earlier ?? {}
    this.#parts = parts
    this.#content = { entries: [...inChunks, ...recent], pieces, entriesInChunks: inChunks.length }
  }

  append(entry: unknown): Promise<void> {
    this.#content.entries.push(entry)
    return this.flush()
  }

  async *read(): AsyncIterable<unknown> {
    yield* this.#content.entries
  }

  /**
   * Deletes the first of the old chunks, because it has the job's request, whose secrets should not outlive the job.
   * `FleetJobReader.prune` deletes the others, and that one too if it is left behind.
   */
  async replace(entries: Iterable<unknown>): Promise<void> {
    const { store, id } = this.#parts
    const { pieces } = this.#content
    this.#content = { entries: [...entries], pieces: [], entriesInChunks: 0 }
    await this.flush()
    const [withRequest] = pieces
    if (withRequest !== undefined) await store.records.delete(['journals', id, withRequest]).catch(() => undefined)
  }

  /** Writes the job's current state, which also serves as a heartbeat. Calls during a write share the next write. */
  flush(): Promise<void> {
    this.#next ??= this.#writing.then(async () => {
      const { store, closing } = this.#parts
      this.#next = undefined
      try {
        await (closing.aborted
          ? this.#write()
          : store.retryPolicy.retryUntilOutageTimeout(() => this.#write(), closing))
      } catch (error) {
        this.state = 'lost'
        throw error
      }
    })
    this.#writing = this.#next
    return this.#next
  }

  /** Lets another replica continue the job immediately. */
  release(): Promise<void> {
    this.#isReleased = true
    return this.flush()
  }

  async [Symbol.asyncDispose](): Promise<void> {}

  async #write(): Promise<void> {
    const { store, id, owner, describe } = this.#parts
    const content = this.#content
    const { entries, pieces } = content
    if (entries.length === 0 || this.state === 'ended') return
    while (JSON.stringify(entries.slice(content.entriesInChunks)).length > MAX_RECENT_LENGTH) {
      const [name, chunk] = [
        randomUUID(),
        entries.slice(content.entriesInChunks, content.entriesInChunks + MAX_CHUNK_ENTRIES),
      ]
      await store.records.add(['journals', id, name], chunk)
      pieces.push(name)
      content.entriesInChunks += chunk.length
    }
    const { job: first } = z.object({ job: storedJobSchema }).parse(entries[0])
    const job = isFinalJobState(first.state) ? first : (describe() ?? first)
    const own = { owner: this.#isReleased ? null : owner, job, pieces, recent: entries.slice(content.entriesInChunks) }
    const change = (current: SharedJobRecord | undefined): SharedJobRecord => {
      if (current !== undefined && current.owner !== owner) throw takenOver(id)
      this.isCancelled = current?.isCancelled ?? false
      return { ...own, isCancelled: this.isCancelled }
    }
    await store.records.update(['jobs', id], SharedJobRecord, change, { repair: true })
    if (isFinalJobState(job.state)) this.state = 'ended'
  }
}

function takenOver(job: string): MirrorError<'JOB_CANCELLED'> {
  return new MirrorError('JOB_CANCELLED', `another replica has taken over job ${job}`, { job })
}
