import {
  createLocalJWKSet,
  errors,
  type JSONWebKeySet,
  type JWTPayload,
  type JWTVerifyGetKey,
  type JWTVerifyOptions,
  jwtVerify,
} from 'jose'
import { settledWithin } from '../../base/concurrency/deadline.ts'
import { MirrorError } from '../../base/errors.ts'
import type { Log } from '../../base/log.ts'
import { isYoung } from '../../base/runtime/age.ts'

/** Keys are loaded again after this time, so that a withdrawn one stops working. */
const FRESH_MS = 10 * 60_000
/** Anyone can send tokens that no known key verifies, so those cause at most one request in this time. */
const UNKNOWN_KEY_MS = 60_000
/** The pause between attempts while no key at all is known. */
const RETRY_MS = 5_000
/** How long a request waits for keys that it cannot do without, and for newer ones than it has. */
const WAIT_MS = 6_000
const GRACE_MS = 1_000

export interface IssuerKeysParts {
  readonly issuer: string
  /** Keys from a file or from an earlier run. */
  readonly known: JSONWebKeySet | undefined
  /** Gets the current keys, within a time limit of its own. */
  readonly load: () => Promise<JSONWebKeySet>
  /** The keys that another replica loaded. They count only if none are known and the issuer fails. Never rejects. */
  readonly findShared?: () => Promise<JSONWebKeySet | undefined>
  readonly now: () => number
  readonly log: Log
}

/** The public keys of one issuer. The last ones stay in use for as long as the issuer cannot be reached. */
export class IssuerKeys {
  readonly #parts: IssuerKeysParts
  #keys: ReturnType<typeof createLocalJWKSet> | undefined
  #shared: Promise<JSONWebKeySet | undefined> | undefined
  #failure: unknown
  #loading: Promise<void> | undefined
  #askedAt = 0
  #askedForUnknownAt = 0

  constructor(parts: IssuerKeysParts) {
    this.#parts = parts
    this.#keys = parts.known && createLocalJWKSet(parts.known)
  }

  /**
   * Verifies a token and returns its claims. If no known key fits, the keys are loaded again.
   * @throws MirrorError `ISSUER_UNAVAILABLE` if no keys are known; the errors of jose
   */
  async verify(token: string, options: JWTVerifyOptions): Promise<JWTPayload> {
    const { now, findShared } = this.#parts
    const hasKeys = this.#keys !== undefined
    const isDue = !isYoung(now() - this.#askedAt, hasKeys ? FRESH_MS : RETRY_MS)
    if (isDue) this.#load()
    if (isDue && !hasKeys) this.#shared = findShared?.()
    if (isDue || !hasKeys) await this.#waitForKeys(hasKeys ? GRACE_MS : WAIT_MS)
    const shared = this.#keys === undefined && (await this.#shared)
    if (shared) this.#keys ??= createLocalJWKSet(shared)
    try {
      return await this.#verify(token, options)
    } catch (error) {
      // Some issuers replace a key and keep its id, or use no ids.
      if (!(error instanceof errors.JWKSNoMatchingKey || error instanceof errors.JWSSignatureVerificationFailed))
        throw error
      if (!isYoung(now() - this.#askedForUnknownAt, UNKNOWN_KEY_MS)) {
        this.#askedForUnknownAt = now()
        if (!isDue) this.#load()
      }
      await this.#waitForKeys(WAIT_MS)
      return await this.#verify(token, options)
    }
  }

  #verify(token: string, options: JWTVerifyOptions): Promise<JWTPayload> {
    if (this.#keys !== undefined) return verifyWithKeys(token, this.#keys, options)
    const { issuer } = this.#parts
    const message = `the JWT cannot be checked, because the keys of ${issuer} could not be loaded; see the mirror's log`
    throw new MirrorError('ISSUER_UNAVAILABLE', message, { issuer }, this.#failure)
  }

  #load(): void {
    const { issuer, load, now, log } = this.#parts
    this.#askedAt = now()
    this.#loading ??= load()
      .then((keys) => {
        this.#keys = createLocalJWKSet(keys)
      })
      .catch((error: unknown) => {
        this.#failure = error
        log.warn({ issuer, err: error }, 'could not load the keys of an issuer; the known keys stay in use')
      })
      .finally(() => {
        this.#loading = undefined
      })
  }

  async #waitForKeys(ms: number): Promise<void> {
    if (this.#loading !== undefined) await settledWithin(this.#loading, ms)
  }
}

/** Verifies a token and returns its claims. If several keys fit its header, each is tried. @throws the errors of jose */
export async function verifyWithKeys(
  token: string,
  keys: JWTVerifyGetKey,
  options: JWTVerifyOptions,
): Promise<JWTPayload> {
  try {
    return (await jwtVerify(token, keys, options)).payload
  } catch (error) {
    if (!(error instanceof errors.JWKSMultipleMatchingKeys)) throw error
    for await (const key of error) {
      try {
        return (await jwtVerify(token, key, options)).payload
      } catch (failure) {
        // Claims are checked only after the signature, so this was the right key.
        if (failure instanceof errors.JWTClaimValidationFailed) throw failure
      }
    }
    throw new errors.JWSSignatureVerificationFailed()
  }
}
