import { createHmac, randomBytes, timingSafeEqual } from 'node:crypto'
import { LRUCache } from 'lru-cache'
import { maxEntries } from '../../../base/max-entries.ts'
import type { OidcTokenHolder } from '../../../base/token-holder.ts'
import type { LinkOrSessionOwner } from '../../access/caller-authenticator.ts'

/** `EXPIRY.RANDOM[.HOLDER].SIGNATURE` */
const COOKIE = /^((\d{1,15})\.[\w-]{22}(?:\.([\w-]+))?)\.([\w-]{43})$/

/** The first key signs, and all are accepted. */
type Keys = readonly (string | Buffer)[]

/** A browser that is signed in. */
export interface BrowserSession<Owner> {
  /** The token or identity with which it signed in. */
  readonly owner: Owner
  /** Set for an identity. */
  readonly holder: OidcTokenHolder | undefined
  /** Every form that changes something must send it. */
  readonly csrfToken: string
}

/**
 * Sessions are signed cookies, so that every replica of a fleet accepts them. The signature covers the owner's
 * fingerprint, so a session ends when its token or identity is removed or replaced.
 */
export class SessionCookieSigner {
  /** Of a session that starts now. */
  readonly lifetimeMs: () => number
  readonly #keys: () => Keys
  readonly #now: () => number
  readonly #ended = new LRUCache<string, true>(maxEntries(10_000))

  constructor({ keys, lifetimeMs, now }: { keys: () => Keys; lifetimeMs: () => number; now: () => number }) {
    this.lifetimeMs = lifetimeMs
    this.#keys = keys
    this.#now = now
  }

  /** Returns the value of the cookie. */
  start({ name, fingerprint }: LinkOrSessionOwner, holder?: OidcTokenHolder): string {
    const person = holder === undefined ? '' : `.${Buffer.from(JSON.stringify(holder)).toString('base64url')}`
    const payload = `${this.#now() + this.lifetimeMs()}.${randomBytes(16).toString('base64url')}${person}`
    const [key] = this.#keys()
    if (key === undefined) throw new Error('there is no key for sessions')
    return `${payload}.${sign(key, payload, name, fingerprint)}`
  }

  /** Undefined unless the cookie belongs to an active session of one of `owners`. */
  find<Owner extends LinkOrSessionOwner>(cookie: string, owners: readonly Owner[]): BrowserSession<Owner> | undefined {
    const [, payload = '', endsAt, person, signature = ''] = COOKIE.exec(cookie) ?? []
    if (!(this.#now() < Number(endsAt)) || this.#ended.has(cookie)) return undefined
    for (const key of this.#keys()) {
      const owner = owners.find(({ name, fingerprint }) =>
        equalsInConstantTime(signature, sign(key, payload, name, fingerprint)),
      )
      if (owner === undefined) continue
      const holder = person === undefined ? undefined : JSON.parse(Buffer.from(person, 'base64url').toString())
      return { owner, holder, csrfToken: sign(key, 'csrf', cookie) }
    }
    return undefined
  }

  /** Ends a session, on this replica only. */
  end(cookie: string): void {
    this.#ended.set(cookie, true)
  }
}

function sign(key: string | Buffer, ...parts: string[]): string {
  return createHmac('sha256', key).update(JSON.stringify(parts)).digest('base64url')
}

export function equalsInConstantTime(given: string, expected: string): boolean {
  const [a, b] = [Buffer.from(given), Buffer.from(expected)]
  return a.length === b.length && timingSafeEqual(a, b)
}
