import { createHmac, randomBytes, timingSafeEqual } from 'node:crypto'
import { LRUCache } from 'lru-cache'
import type { Operator, Operators } from './operators.ts'

export const SESSION_MS = 12 * 3_600_000

/** An operator who is signed in to the console. */
export interface ConsoleSession {
  readonly operator: Operator
  /** Every form that changes something must send it. */
  readonly csrfToken: string
}

/**
 * Sessions as signed cookies, so that every replica of a fleet accepts them. The signature covers the digest of the operator's
 * token: a session ends when that token is removed, replaced or expired.
 */
export class Sessions {
  readonly #operators: Operators
  readonly #key: string | Buffer
  readonly #now: () => number
  readonly #ended = new LRUCache<string, true>({ max: 10_000 })

  /** Without a key, sessions end with the process. */
  constructor({ operators, key, now }: { operators: Operators; key: string | undefined; now: () => number }) {
    this.#operators = operators
    this.#key = key ?? randomBytes(32)
    this.#now = now
  }

  /** Returns the value of the cookie. */
  start(operator: Operator): string {
    const claim = `${this.#now() + SESSION_MS}.${randomBytes(16).toString('base64url')}`
    return `${claim}.${this.#sign(claim, operator.name, operator.sha256)}`
  }

  find(cookie: string): ConsoleSession | undefined {
    const [, claim = '', endsAt, signature = ''] = /^((\d{1,15})\.[\w-]{22})\.([\w-]{43})$/.exec(cookie) ?? []
    if (!(this.#now() < Number(endsAt)) || this.#ended.has(cookie)) return undefined
    const operator = this.#operators
      .listValid()
      .find(({ name, sha256 }) => isSame(signature, this.#sign(claim, name, sha256)))
    return operator && mayUseConsole(operator) ? { operator, csrfToken: this.#sign('csrf', cookie) } : undefined
  }

  end(cookie: string): void {
    this.#ended.set(cookie, true)
  }

  #sign(...parts: string[]): string {
    return createHmac('sha256', this.#key).update(JSON.stringify(parts)).digest('base64url')
  }
}

export function mayUseConsole({ role }: Operator): boolean {
  return role === 'read' || role === 'write'
}

/** Compares secrets in constant time. */
export function isSame(given: string, expected: string): boolean {
  const [a, b] = [Buffer.from(given), Buffer.from(expected)]
  return a.length === b.length && timingSafeEqual(a, b)
}
