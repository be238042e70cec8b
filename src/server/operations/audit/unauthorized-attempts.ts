import type { AuditLogLine } from '../../../admin-api/audit.ts'

const INTERVAL_MS = 60_000
const DENIAL = { action: 'authenticate', target: '', result: 'refused' } as const

export type UnauthorizedAttempt = Pick<AuditLogLine, 'client' | 'requestId'> & { readonly who?: string }
/** `ROLE_INSUFFICIENT` is for a valid login that has no admin role. */
export type UnauthorizedCode = 'UNAUTHORIZED' | 'ROLE_INSUFFICIENT'
type Entry = Omit<AuditLogLine, 'at'>

/**
 * Keeps callers without a token or a role from flooding the audit log. An attempt is written at once, and those of the
 * next minute share one entry, with the address and request ID of the last.
 */
export class UnauthorizedAttemptCounter {
  readonly #code: UnauthorizedCode
  readonly #now: () => number
  readonly #write: (entry: Entry) => void
  #writtenAt = Number.NEGATIVE_INFINITY
  #unwritten: Entry | undefined
  #timer: NodeJS.Timeout | undefined

  constructor(code: UnauthorizedCode, now: () => number, write: (entry: Entry) => void) {
    this.#code = code
    this.#now = now
    this.#write = write
  }

  add({ who, ...request }: UnauthorizedAttempt): void {
    const before = this.#unwritten
    const isOneCaller = before === undefined || before.who === who
    const attempts = (before?.attempts ?? 0) + 1
    this.#unwritten = { who: isOneCaller ? (who ?? null) : null, ...DENIAL, code: this.#code, ...request, attempts }
    const sinceMs = this.#now() - this.#writtenAt
    // A negative value means that the clock was set back.
    if (sinceMs < 0 || sinceMs >= INTERVAL_MS) this.flush()
    else this.#timer ??= setTimeout(() => this.flush(), INTERVAL_MS - sinceMs).unref()
  }

  /** Writes the attempts that have no entry yet. */
  flush(): void {
    if (this.#unwritten === undefined) return
    this.#write(this.#unwritten)
    clearTimeout(this.#timer)
    this.#writtenAt = this.#now()
    this.#unwritten = this.#timer = undefined
  }
}
