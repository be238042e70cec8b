import { LRUCache } from 'lru-cache'
import { isFresh } from '../runtime/age.ts'

/** How long late work says something about the next. */
const REMEMBER_MS = 60_000

interface HangState {
  /** When the first work that started since the last one ended becomes late. */
  dueAt?: number | undefined
  /** When the last work ended, if it was late or failed. */
  endedBadlyAt?: number
}

/** A key hangs while its work is overdue, and for a minute after late or failed work. Timely work ends that. */
export class HangTracker {
  readonly #states = new LRUCache<string, HangState>({ max: 1_000 })
  readonly #now: () => number
  readonly #isFailure: (error: unknown) => boolean

  /** By default, only the time counts, because a quick error keeps no one waiting. */
  constructor(now: () => number, isFailure: (error: unknown) => boolean = () => false) {
    this.#now = now
    this.#isFailure = isFailure
  }

  /** Call it once, when `work` starts. `limitMs` must not shrink while the key hangs, or the hang may never end. */
  watch(key: string, work: Promise<unknown>, limitMs: number): void {
    const dueAt = this.#now() + limitMs
    const state = this.#states.get(key) ?? {}
    state.dueAt ??= dueAt
    this.#states.set(key, state)
    const end = (hasFailed: boolean): void => {
      const now = this.#now()
      if (hasFailed || now >= dueAt) Object.assign(state, { dueAt: undefined, endedBadlyAt: now })
      // This detaches the state of all running work, so an old stall cannot mark a key that has recovered.
      else this.#states.delete(key)
    }
    work.then(
      () => end(false),
      (error: unknown) => end(this.#isFailure(error)),
    )
  }

  isHanging(key: string): boolean {
    const { dueAt = Infinity, endedBadlyAt = -Infinity } = this.#states.get(key) ?? {}
    const now = this.#now()
    return now >= dueAt || isFresh(now - endedBadlyAt, REMEMBER_MS)
  }
}
