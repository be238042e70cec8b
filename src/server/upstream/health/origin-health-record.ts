import type { OriginState } from '../../../admin-api/inventory.ts'
import type { ErrorCode, MirrorError } from '../../../base/errors.ts'

const MAX_LISTED_REPOSITORIES = 100
const WHOLE_ORIGIN = ''

type Failure = NonNullable<OriginState['lastError']>

/** The health of one origin. */
export class OriginHealthRecord {
  readonly #now: () => number
  /** Oldest first. The key is a cached repository of a git host, or `WHOLE_ORIGIN`. */
  readonly #failures = new Map<string, Failure>()
  #lastResponseAt: number | undefined
  #lastError: OriginState['lastError'] = null
  #limitedUntil = 0
  #postponedUntil = 0

  constructor(now: () => number) {
    this.#now = now
  }

  responded(repository = WHOLE_ORIGIN): void {
    this.forget(WHOLE_ORIGIN)
    this.forget(repository)
    this.#lastResponseAt = this.#now()
    this.#postponedUntil = 0
  }

  failed(error: MirrorError, repository = WHOLE_ORIGIN, at = this.#now()): void {
    this.#lastError = { at: toIsoTime(at), error: error.message, code: error.code }
    this.forget(repository)
    this.#failures.set(repository, this.#lastError)
    if (error.is('UPSTREAM_RATE_LIMITED')) this.#limitedUntil = at + error.fields.retryAfterMs
  }

  forget(repository: string): void {
    this.#failures.delete(repository)
  }

  postpone(untilMs: number): void {
    this.#postponedUntil = untilMs
  }

  read(): Pick<OriginState, 'health' | 'lastAnswerAt' | 'lastError' | 'retryAt'> {
    const now = this.#now()
    const failure = [...this.#failures.values()].at(-1)
    const health = this.#getHealth(failure)
    // Another host of the same origin may respond meanwhile; the limit of this one still applies.
    const limited = now < this.#limitedUntil
    const postponedUntil = failure ? this.#postponedUntil : 0
    const retryAt = limited ? this.#limitedUntil : postponedUntil
    return {
      health: limited ? 'backingOff' : health,
      lastAnswerAt: this.#lastResponseAt === undefined ? null : toIsoTime(this.#lastResponseAt),
      lastError: failure ?? this.#lastError,
      retryAt: now < retryAt ? toIsoTime(retryAt) : null,
    }
  }

  listFailingRepositories(): NonNullable<OriginState['failingRepositories']> {
    const failing = [...this.#failures].filter(([name]) => name !== WHOLE_ORIGIN)
    const newest = failing.slice(-MAX_LISTED_REPOSITORIES).reverse()
    return { count: failing.length, items: newest.map(([name, failure]) => ({ name, ...failure })) }
  }

  /** The health apart from rate limits. */
  #getHealth(failure: Failure | undefined): OriginState['health'] {
    if (failure) return 'failing'
    return this.#lastResponseAt === undefined ? 'unknown' : 'well'
  }
}

/** Other codes concern a single item, or a fault of our own. */
export function isFailureOfOrigin(code: ErrorCode): boolean {
  return code.startsWith('UPSTREAM_') || code === 'MIRROR_LOOP' || code === 'PARENT_DENIED'
}

function toIsoTime(ms: number): string {
  return new Date(ms).toISOString()
}
