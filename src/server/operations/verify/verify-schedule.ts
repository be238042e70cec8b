import { z } from 'zod'
import { nextPoll } from '../../../base/concurrency/next-poll.ts'
import type { Log } from '../../../base/log.ts'
import type { RecordStore } from '../../store/record-store.ts'

/** Clocks jump and machines sleep, so the time is checked at least this often. */
const MAX_WAIT_MS = 3_600_000
/** The minimum delay after startup, which is a busy time, even if a verification is overdue. */
const STARTUP_DELAY_MS = 600_000

const Schedule = z.object({ format: z.literal(1), lastAt: z.iso.datetime() })

export interface CacheVerificationScheduleParts {
  /** The state of this instance. The schedule is in the record `verify-schedule`. */
  readonly records: RecordStore
  /** Milliseconds. */
  readonly every: number
  /** Starts a verification of everything. */
  readonly begin: () => Promise<unknown>
  readonly shutdown: AbortSignal
  readonly now: () => number
  readonly log: Log
}

/**
 * Starts a full verification at regular intervals, counted from the last one or, in a new directory, from the first
 * startup. Restarts do not change the schedule.
 */
export class CacheVerificationSchedule {
  readonly #parts: CacheVerificationScheduleParts

  constructor(parts: CacheVerificationScheduleParts) {
    this.#parts = parts
  }

  /** Runs until the process stops. Never rejects. */
  async run(): Promise<void> {
    const { shutdown, now, log } = this.#parts
    let startedAt = now()
    while (!shutdown.aborted) {
      let waitMs = MAX_WAIT_MS
      // The clock may be set back meanwhile.
      startedAt = Math.min(startedAt, now())
      try {
        waitMs = Math.min(MAX_WAIT_MS, Math.max(await this.#dueInMs(), startedAt + STARTUP_DELAY_MS - now()))
        if (waitMs <= 0) {
          await this.#parts.begin()
          await this.#saveLastRunTime()
          continue
        }
      } catch (error) {
        waitMs = MAX_WAIT_MS
        log.warn({ err: error }, 'could not start the regular verification; trying again in an hour')
      }
      await nextPoll(shutdown, waitMs)
    }
  }

  async #dueInMs(): Promise<number> {
    const { records, every, now } = this.#parts
    const lastAt = Schedule.safeParse(await records.get(['verify-schedule'])).data?.lastAt
    const sinceMs = lastAt === undefined ? Number.NEGATIVE_INFINITY : now() - Date.parse(lastAt)
    if (sinceMs >= 0) return every - sinceMs
    // No verification has run yet, or the clock was set back. Count from now, so as not to wait for the old time.
    await this.#saveLastRunTime()
    return every
  }

  async #saveLastRunTime(): Promise<void> {
    const lastAt = new Date(this.#parts.now()).toISOString()
    await this.#parts.records.put(['verify-schedule'], { format: 1, lastAt })
  }
}
