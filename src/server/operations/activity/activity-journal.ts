import type { Log } from '../../../base/log.ts'
import type { InstanceStateStore } from '../../store/state-store.ts'
import {
  type ActivityHistory,
  anonymizeActivity,
  storedActivitySchema,
  upgradeStoredActivity,
} from './activity-history.ts'
import { ActivityLog } from './activity-log.ts'
import type { ActivityStore } from './activity-recorder.ts'

const JOURNAL = 'activity'
/** The journal is compacted to one line after `MAX_LINES` lines or `MAX_APPENDED` appended entries. */
const MAX_LINES = 5_000
const MAX_APPENDED = 20_000

export interface ActivityJournalParts {
  readonly state: InstanceStateStore
  /** False: callers that were recorded earlier are deleted with the next write. */
  readonly recordsCallers: boolean
  readonly now: () => number
  readonly log: Log
}

/** The activity of a single mirror, in its state directory. On a full disk it stays in memory, and is written later. */
export class ActivityJournal implements ActivityStore {
  readonly appends = true
  readonly #parts: ActivityJournalParts
  #all: ActivityLog | undefined
  #lines = 0
  #appended = 0
  #hasFailed = false

  constructor(parts: ActivityJournalParts) {
    this.#parts = parts
  }

  async add(batch: ActivityHistory): Promise<void> {
    const all = (await this.#load()).add(batch)
    this.#lines += 1
    this.#appended += countEntries(batch)
    try {
      await using journal = await this.#parts.state.journal(JOURNAL)
      if (!this.#hasFailed && this.#lines < MAX_LINES && this.#appended < MAX_APPENDED)
        return await journal.append(batch, 'written')
      await journal.replace([all.toHistory()])
      this.#lines = this.#appended = 0
      this.#hasFailed = false
    } catch (error) {
      if (!this.#hasFailed) this.#parts.log.warn({ err: error }, 'could not save the history; trying again later')
      this.#hasFailed = true
    }
  }

  async read(): Promise<ActivityHistory> {
    return (await this.#load()).toHistory()
  }

  async #load(): Promise<ActivityLog> {
    if (this.#all !== undefined) return this.#all
    const { state, recordsCallers, now, log } = this.#parts
    const all = new ActivityLog()
    let damaged = 0
    await using journal = await state.journal(JOURNAL)
    for await (const line of journal.read(() => damaged++)) {
      const stored = storedActivitySchema.safeParse(line).data
      const record = stored && upgradeStoredActivity(stored)
      if (record === undefined) damaged += 1
      else all.add(recordsCallers ? record : anonymizeActivity(record))
      this.#lines += 1
      this.#appended += record === undefined ? 0 : countEntries(record)
    }
    if (damaged > 0) {
      log.warn({ lines: damaged }, 'skipped damaged lines in the history')
      // The damaged lines may have contained any fetch.
      if (recordsCallers) all.add({ coverage: { versionsDroppedUntil: now(), callersDroppedUntil: now() } })
    }
    if (!recordsCallers || damaged > 0) this.#lines = MAX_LINES
    this.#all = all
    return all
  }
}

function countEntries({ fetches, failedDownloads = [], lists, rejections }: ActivityHistory): number {
  return fetches.length + failedDownloads.length + lists.length + rejections.length
}
