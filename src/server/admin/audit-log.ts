import { redactUrlsInText } from '../../base/redaction.ts'
import type { Journal } from '../store/journal.ts'

/** One line: what someone did or tried to do. */
export interface AuditEntry {
  /** The name of the operator; null if the request has no token with a known holder. */
  readonly who: string | null
  /** With `subject`, if `who` is the person or project in a JWT. */
  readonly identity?: string
  readonly subject?: string
  /** The client's address, or `socket`. */
  readonly client: string
  /** The operation's name in the OpenAPI document. */
  readonly action: string
  readonly target: string
  /** As in `AuditLogLine`. */
  readonly versions?: readonly string[]
  readonly versionCount?: number
  /** The user ID and fingerprint of the trusted key that signed an import. */
  readonly signer?: string
  readonly result: 'done' | 'refused' | 'failed'
  /** The error code, unless the result is `done`. */
  readonly code?: string
  readonly requestId: string
  /** How many requests were denied since the last such line, including this one. */
  readonly attempts?: number
}

export interface AuditLogParts {
  readonly journal: Journal
  readonly now: () => number
  /** Gets every new line too. Must not throw. */
  readonly onLine?: ((line: object) => void) | undefined
}

/** The log is trimmed when it reaches this many lines. */
const MAX_LINES = 25_000
export const AUDIT_LINES_KEPT_AFTER_TRIM = 20_000
/** Unauthenticated requests must not be able to push other lines out of the log. */
const UNAUTHORIZED_INTERVAL_MS = 60_000

/**
 * Records who changed what, when, and with which result, as one line per change in the state store. The oldest lines
 * are dropped.
 */
export class AuditLog {
  readonly #journal: Journal
  readonly #now: () => number
  readonly #onLine: AuditLogParts['onLine']
  #lines = 0
  /** Serializes writes, so that no line is appended while a trim reads and replaces the journal. */
  #lastWrite: Promise<unknown> = Promise.resolve()
  #unauthorized = { notedAt: Number.NEGATIVE_INFINITY, attempts: 0 }

  private constructor({ journal, now, onLine }: AuditLogParts) {
    this.#onLine = onLine
    this.#journal = journal
    this.#now = now
  }

  /** Appends to the existing lines. The caller owns the journal. */
  static async open(parts: AuditLogParts): Promise<AuditLog> {
    const audit = new AuditLog(parts)
    for await (const _ of parts.journal.read()) audit.#lines += 1
    return audit
  }

  /**
   * Durable when it resolves.
   * @throws MirrorError `STORAGE_FULL`, `STORAGE_FAILED`
   */
  record(entry: AuditEntry): Promise<void> {
    return this.#enqueue(async () => {
      if (this.#lines >= MAX_LINES) await this.#trim()
      const line = { at: new Date(this.#now()).toISOString(), ...entry, target: redactUrlsInText(entry.target) }
      this.#onLine?.(line)
      await this.#journal.append(line)
      this.#lines += 1
    })
  }

  /** Records requests that were rejected for lack of a token, at most one line a minute. Never fails. */
  async recordUnauthorized(entry: Pick<AuditEntry, 'client' | 'requestId'> & { who?: string }): Promise<void> {
    const state = this.#unauthorized
    state.attempts += 1
    const sinceMs = this.#now() - state.notedAt
    // A negative value means that the clock was set back.
    if (sinceMs >= 0 && sinceMs < UNAUTHORIZED_INTERVAL_MS) return
    const { attempts } = state
    Object.assign(state, { notedAt: this.#now(), attempts: 0 })
    const line = { who: null, action: 'authenticate', target: '', result: 'refused', code: 'UNAUTHORIZED' } as const
    // Ignore errors: the request log has every attempt, and a full disk must not change the response.
    // A line that counts several attempts has no name, because they may come from different callers.
    await this.record({ ...line, ...entry, ...(attempts > 1 && { who: null }), attempts }).catch(() => undefined)
  }

  /**
   * Yields the stored lines, oldest first, including pending writes.
   * @throws the same errors as `Journal.read`
   */
  async *read(onDamage: () => void): AsyncIterable<unknown> {
    await this.idle()
    yield* this.#journal.read(onDamage)
  }

  /** Resolves when everything is written. */
  async idle(): Promise<void> {
    await this.#lastWrite
  }

  #enqueue(work: () => Promise<void>): Promise<void> {
    const done = this.#lastWrite.then(work)
    this.#lastWrite = done.catch(() => undefined)
    return done
  }

  async #trim(): Promise<void> {
    const entries: unknown[] = []
    for await (const entry of this.#journal.read()) entries.push(entry)
    const kept = entries.slice(-AUDIT_LINES_KEPT_AFTER_TRIM)
    await this.#journal.replace(kept)
    this.#lines = kept.length
  }
}
