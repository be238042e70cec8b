import { isFresh } from './age.ts'

/** Failures that are further apart are separate outages. Hourly pipelines stay within this time. */
const MAX_GAP_MS = 90 * 60_000
/** A service is reported for this long after its last failure. The shipped alerts use the same time. */
const REPORTED_MS = 15 * 60_000

export interface LastFailure {
  /** Milliseconds since 1970. */
  readonly at: number
  readonly message: string
}

interface Streak extends LastFailure {
  /** The only item that has failed so far, while the fault may be that item's alone. */
  readonly suspect: string | undefined
}

/**
 * Tells whether a service keeps failing. Each kind of request counts separately, because a host may serve small files
 * but no archives, and a bucket may allow reads but no writes.
 */
export class FailureStreak {
  readonly #streaks = new Map<string, Streak>()
  readonly #now: () => number

  constructor(now: () => number) {
    this.#now = now
  }

  /** Name the `item` if the fault may be its own. The service then fails only once another item does. */
  failed(kind: string, { message }: Error, item?: string): void {
    const before = this.#find(kind)
    const isSuspect = before === undefined || before.suspect === item
    this.#streaks.set(kind, { at: this.#now(), message, suspect: isSuspect ? item : undefined })
  }

  /** If requests of this kind were failing, the outage is over for all kinds. */
  succeeded(kind: string): void {
    const streak = this.#find(kind)
    if (streak !== undefined && streak.suspect === undefined) this.#streaks.clear()
    else this.#streaks.delete(kind)
  }

  /** Undefined unless the service is failing, as far as its last requests show. */
  get lastFailure(): LastFailure | undefined {
    const streaks = [...this.#streaks.keys()].flatMap((kind) => this.#find(kind) ?? [])
    return streaks.filter(({ suspect }) => suspect === undefined).sort((a, b) => b.at - a.at)[0]
  }

  /** The last failure for the admin API, unless it is too long ago to say anything about the present. */
  report(): { at: string; error: string } | undefined {
    const { lastFailure } = this
    if (lastFailure === undefined || !isFresh(this.#now() - lastFailure.at, REPORTED_MS)) return undefined
    return { at: new Date(lastFailure.at).toISOString(), error: lastFailure.message }
  }

  #find(kind: string): Streak | undefined {
    const streak = this.#streaks.get(kind)
    return streak !== undefined && isFresh(this.#now() - streak.at, MAX_GAP_MS) ? streak : undefined
  }
}
