import { hash, timingSafeEqual } from 'node:crypto'
import type { IncomingMessage } from 'node:http'
import type { AddressPattern } from '../../terraform/protocol/address-pattern.ts'

/** A person or program that may use the admin API. */
export interface Operator {
  /** The name in the log and the audit. */
  readonly name: string
  /** `metrics` allows only `/metrics`; `read` allows GET and HEAD; `write` allows everything; `publish` allows only `/publish`. */
  readonly role: 'metrics' | 'read' | 'write' | 'publish'
  /** What the role `publish` may publish. */
  readonly addresses?: readonly AddressPattern[]
  /** The SHA-256 of the operator's token, in hex. */
  readonly sha256: string
  /** The first millisecond since the epoch at which the token is rejected. */
  readonly expires?: number
}

/** Operators by name, as in `admin.tokens`. */
export type NamedOperators = Readonly<Record<string, Omit<Operator, 'name'>>>

/** The token that has all rights. */
export interface MainToken {
  readonly token: string
  /** Where it comes from: `admin.token` or `admin-token`. */
  readonly name: string
}

/** Why a request has no operator. */
export type TokenRefusal =
  | { readonly refusal: 'missing' | 'wrong' }
  | { readonly refusal: 'expired'; readonly name: string; readonly expires: number }

const authenticated = new WeakMap<IncomingMessage, Operator>()

/** The tokens that open the admin API: the main token, which has all rights, and those of named operators. */
export class Operators {
  #main: Operator
  readonly #now: () => number
  #named: readonly Operator[] = []

  constructor(main: MainToken, now: () => number) {
    this.#main = mainOperator(main)
    this.#now = now
  }

  /** Replaces all named operators, and the main token if one is given, from the next request on. */
  replace(named: NamedOperators, main?: MainToken): void {
    if (main !== undefined) this.#main = mainOperator(main)
    this.#named = Object.entries(named).map(([name, operator]) => ({ ...operator, name }))
  }

  /** Finds the operator of a request by its bearer token, in constant time, and remembers it for `operatorOf`. */
  authenticate(incoming: IncomingMessage): Operator | TokenRefusal {
    const { authorization } = incoming.headers
    if (authorization === undefined) return { refusal: 'missing' }
    const [, token] = /^Bearer +(\S+) *$/i.exec(authorization) ?? []
    if (token === undefined) return { refusal: 'wrong' }
    const operator = this.identify(token)
    if (!('refusal' in operator)) attributeTo(incoming, operator)
    return operator
  }

  /** Finds the operator of a token, in constant time. */
  identify(token: string): Operator | TokenRefusal {
    const digest = hash('sha256', token, 'buffer')
    const [operator] = [this.#main, ...this.#named].filter(({ sha256 }) =>
      timingSafeEqual(digest, Buffer.from(sha256, 'hex')),
    )
    if (operator === undefined) return { refusal: 'wrong' }
    const { name, expires } = operator
    if (expires !== undefined && this.#now() >= expires) return { refusal: 'expired', name, expires }
    return operator
  }

  /** The operators whose tokens have not expired. */
  listValid(): Operator[] {
    return [this.#main, ...this.#named].filter(({ expires }) => expires === undefined || this.#now() < expires)
  }
}

/** Makes `operatorOf` return this operator for a request. */
export function attributeTo(incoming: IncomingMessage, operator: Operator): void {
  authenticated.set(incoming, operator)
}

/** The operator of a request that `Operators.authenticate` has accepted. */
export function operatorOf(incoming: IncomingMessage): Operator {
  const operator = authenticated.get(incoming)
  if (operator === undefined) throw new Error('this request was not authenticated')
  return operator
}

function mainOperator({ token, name }: MainToken): Operator {
  return { name, role: 'write', sha256: hash('sha256', token) }
}
