import { createLocalJWKSet, errors, type JSONWebKeySet, type JWTVerifyGetKey, jwtVerify } from 'jose'
import { settledWithin } from '../../base/concurrency/deadline.ts'
import { MirrorError } from '../../base/errors.ts'
import type { Log } from '../../base/log.ts'
import { isFresh } from '../../base/runtime/age.ts'

/** Keys are loaded again after this time, so that a withdrawn one stops working. */
const FRESH_MS = 10 * 60_000
/** Anyone can send tokens that no known key verifies, so those cause at most one request in this time. */
const UNKNOWN_KEY_MS = 60_000
/** The pause between attempts while no key at all is known. */
const RETRY_MS = 5_000
/** How long a request waits for keys that it requires. `GRACE_MS` is how long it waits for a routine refresh. */
const WAIT_MS = 6_000
const GRACE_MS = 1_000
/** Only asymmetric algorithms. With any other, the public key would be enough to forge a token. */
const ALGORITHMS = ['RS256', 'RS384', 'RS512', 'PS256', 'PS384', 'PS512', 'ES256', 'ES384', 'ES512', 'EdDSA', 'Ed25519']
/** Times are compared later, because each identity has its own leeway. */
const VERIFY_OPTIONS = { algorithms: ALGORITHMS, requiredClaims: ['exp'], clockTolerance: Number.MAX_SAFE_INTEGER }

/**
 * Why a key source did not verify a token. `isCertain` is set if its current keys do not match the signature, and
 * `outage` if it has no keys.
 */
export type JwtSignatureFailure = Readonly<{ reason: string; isCertain?: boolean; outage?: MirrorError }>

export interface IssuerKeyCacheParts {
  readonly issuer: string
  readonly isFile: boolean
  /** Keys from a file or from an earlier run. */
  readonly known: JSONWebKeySet | undefined
  /** Gets the current keys, within a time limit of its own. */
  readonly load: () => Promise<JSONWebKeySet>
  /** The keys that another replica loaded. Used only if no keys are known and the issuer fails. Never rejects. */
  readonly findShared: (() => Promise<JSONWebKeySet | undefined>) | undefined
  readonly now: () => number
  readonly log: Log
}

/** The public keys of one source. The last known keys stay in use while the source is unreachable. */
export class IssuerKeyCache {
  readonly #parts: IssuerKeyCacheParts
  readonly #seen = new Set<string | undefined>()
  #keys: JWTVerifyGetKey | undefined
  #shared: Promise<JSONWebKeySet | undefined> | undefined
  #failure: unknown
  #loading: Promise<void> | undefined
  #requestedAt = 0
  #unknownKeyRequestedAt = 0
  /** These two times use the monotonic clock, because their order matters. */
  #loadBeganAt = 0
  #sawNewKeyAt = 0

  constructor(parts: IssuerKeyCacheParts) {
    this.#parts = parts
    if (parts.known) this.#use(parts.known)
  }

  /** Undefined if this source has signed the token. `signer` is another source that has verified it. */
  async check(token: string, signer?: IssuerKeyCache): Promise<JwtSignatureFailure | undefined> {
    const { issuer, isFile, now, findShared } = this.#parts
    const hasKeys = this.#keys !== undefined
    const isDue = !isFresh(now() - this.#requestedAt, hasKeys ? FRESH_MS : RETRY_MS)
    if (isDue) this.#load()
    if (isDue && !hasKeys) this.#shared = findShared?.()
    if (isDue || !hasKeys) await this.#waitForKeys(hasKeys ? GRACE_MS : WAIT_MS)
    const shared = this.#keys === undefined && (await this.#shared)
    if (shared && this.#keys === undefined) this.#use(shared)
    if (this.#keys === undefined) {
      const reason = `the keys of ${issuer} could not be loaded`
      const message = `the JWT cannot be checked, because ${reason}; see the mirror's log`
      return { reason, outage: new MirrorError('ISSUER_UNAVAILABLE', message, { issuer }, this.#failure) }
    }
    const first = await checkSignature(token, this.#keys, isFile)
    if (!first?.isCertain) return first
    if (!isFresh(now() - this.#unknownKeyRequestedAt, UNKNOWN_KEY_MS)) {
      this.#unknownKeyRequestedAt = now()
      if (!isDue) this.#load()
    }
    // Keys that were loaded before the signer's newest key prove nothing. A forged token cannot cause this load.
    const since = signer ? signer.#sawNewKeyAt : 0
    if (this.#loadBeganAt < since) this.#load()
    await this.#waitForKeys(WAIT_MS)
    // Sources that have had a key in common belong to one signer. If they disagree, one is out of date.
    const isRelated = signer && [...this.#seen].some((key) => signer.#seen.has(key))
    const isStale = this.#failure || this.#loading || this.#loadBeganAt < since || isRelated
    const failure = await checkSignature(token, this.#keys, isFile)
    return failure && isStale ? { reason: `${failure.reason}, and newer keys could not be loaded` } : failure
  }

  #use(keySet: JSONWebKeySet): void {
    this.#keys = createLocalJWKSet(keySet)
    if (keySet.keys.some(({ n, x }) => !this.#seen.has(n ?? x))) this.#sawNewKeyAt = performance.now()
    for (const { n, x } of keySet.keys) this.#seen.add(n ?? x)
  }

  #load(): void {
    const { issuer, load, now, log } = this.#parts
    this.#requestedAt = now()
    if (this.#loading === undefined) this.#loadBeganAt = performance.now()
    this.#loading ??= load()
      .then((keys) => {
        this.#use(keys)
        this.#failure = undefined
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

async function checkSignature(
  token: string,
  keys: JWTVerifyGetKey,
  isFile = false,
): Promise<JwtSignatureFailure | undefined> {
  try {
    return void (await jwtVerify(token, keys, VERIFY_OPTIONS))
  } catch (error) {
    if (error instanceof errors.JOSEAlgNotAllowed) return { reason: 'its algorithm is not asymmetric' }
    if (error instanceof errors.JWTClaimValidationFailed) return { reason: `it has no valid claim "${error.claim}"` }
    for await (const key of error instanceof errors.JWKSMultipleMatchingKeys ? error : []) {
      const failure = await checkSignature(token, () => key)
      if (!failure?.isCertain) return failure
    }
    const unknown = isFile
      ? 'its key is not in the identity\'s "keys" file, which may be out of date'
      : 'its key is not among those that the mirror last loaded from its issuer'
    // Some issuers replace a key and keep its id, or use no ids.
    const reason = error instanceof errors.JWKSNoMatchingKey ? unknown : 'its signature is not valid'
    return { reason, isCertain: true }
  }
}
