import { randomUUID } from 'node:crypto'
import { z } from 'zod'
import { MirrorError } from '../../base/errors.ts'
import { isFinal, type Job } from '../operations/jobs/job.ts'
import { JobRecord } from '../operations/jobs/job-journal.ts'
import type { SharedStore } from '../store/bucket/shared-store.ts'
import type { Journal } from '../store/journal.ts'

/** Entries of more than this many characters move from the record of the job into a piece. */
const MAX_RECENT_LENGTH = 16_000
const MAX_PIECE_ENTRIES = 5_000

/** A job in the bucket, at `jobs/ID`. Its journal is the pieces below `journals/ID`, then the recent entries. */
export const SharedJob = z.object({
  /** Identifies one run at one replica. Null if any replica may take the job at once. */
  owner: z.string().nullable(),
  job: JobRecord,
  /** Any replica may set it. The owner then cancels the job. */
  isCancelled: z.boolean(),
  pieces: z.array(z.string()),
  recent: z.array(z.unknown()),
})
export type SharedJob = z.infer<typeof SharedJob>

/** The entries of some pieces of a journal. Items in a piece that is gone run again. @throws MirrorError `BUCKET_*` */
export async function readPieces({ records }: SharedStore, id: string, pieces: readonly string[]): Promise<unknown[]> {
  const entries: unknown[][] = []
  for (const piece of pieces) entries.push((await records.read(['journals', id, piece], z.array(z.unknown()))) ?? [])
  return entries.flat()
}

export interface SharedJournalParts {
  readonly store: SharedStore
  readonly id: string
  readonly owner: string
  /** The job as it is now; undefined before it is queued. */
  readonly describe: () => Job | undefined
  /** After that, a write no longer waits for a bucket that is down. */
  readonly closing: AbortSignal
}

/**
 * The journal of a job that runs at this replica. Every write is conditional on still being the owner, so a replica that was
 * paused cannot write over its successor. After one failed write all later ones fail, and the job is left to be taken over.
 */
export class SharedJournal implements Journal {
  /** Someone asked another replica to cancel the job, as of the last write. */
  isCancelled = false
  /** `ended`: the final state is in the bucket. `lost`: a write has failed. */
  state: 'open' | 'ended' | 'lost' = 'open'
  readonly #parts: SharedJournalParts
  #content: { entries: unknown[]; pieces: string[]; entriesInPieces: number }
  #writing: Promise<void> = Promise.resolve()
  #next: Promise<void> | undefined
  #isReleased = false

  /** `earlier` is what previous owners wrote. */
  constructor(parts: SharedJournalParts, earlier?: Pick<SharedJob, 'pieces' | 'recent'> & { inPieces: unknown[] }) {
    const { pieces = [], recent = [], inPieces = [] } = earlier ?? {}
    this.#parts = parts
    this.#content = { entries: [...inPieces, ...recent], pieces, entriesInPieces: inPieces.length }
  }

  append(entry: unknown): Promise<void> {
    this.#content.entries.push(entry)
    return this.flush()
  }

  async *read(): AsyncIterable<unknown> {
    yield* this.#content.entries
  }

  replace(entries: Iterable<unknown>): Promise<void> {
    this.#content = { entries: [...entries], pieces: [], entriesInPieces: 0 }
    return this.flush()
  }

  /** Writes the job as it is, which also shows that its owner is alive. Calls during a write share the next one. */
  flush(): Promise<void> {
    this.#next ??= this.#writing.then(async () => {
      const { store, closing } = this.#parts
      this.#next = undefined
      try {
        await (closing.aborted ? this.#write() : store.waits.patiently(() => this.#write(), closing))
      } catch (error) {
        this.state = 'lost'
        throw error
      }
    })
    this.#writing = this.#next
    return this.#next
  }

  /** Lets another replica continue the job at once. */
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
    while (JSON.stringify(entries.slice(content.entriesInPieces)).length > MAX_RECENT_LENGTH) {
      const [name, piece] = [
        randomUUID(),
        entries.slice(content.entriesInPieces, content.entriesInPieces + MAX_PIECE_ENTRIES),
      ]
      await store.records.add(['journals', id, name], piece)
      pieces.push(name)
      content.entriesInPieces += piece.length
    }
    const { job: first } = z.object({ job: JobRecord }).parse(entries[0])
    const job = isFinal(first.state) ? first : (describe() ?? first)
    const own = { owner: this.#isReleased ? null : owner, job, pieces, recent: entries.slice(content.entriesInPieces) }
    const change = (current: SharedJob | undefined): SharedJob => {
      if (current !== undefined && current.owner !== owner) throw takenOver(id)
      this.isCancelled = current?.isCancelled ?? false
      return { ...own, isCancelled: this.isCancelled }
    }
    await store.records.update(['jobs', id], SharedJob, change, { repair: true })
    if (isFinal(job.state)) this.state = 'ended'
  }
}

function takenOver(job: string): MirrorError<'JOB_CANCELLED'> {
  return new MirrorError('JOB_CANCELLED', `another replica has taken over job ${job}`, { job })
}
