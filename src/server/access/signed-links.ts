import { createHmac, hash, timingSafeEqual } from 'node:crypto'
import { MirrorError } from '../../base/errors.ts'
import type { OidcTokenHolder } from '../../base/token-holder.ts'
import { createFreshnessCheck } from '../mirror/freshness.ts'
import type { LinkOrSessionOwner, SignedLinkSegment } from './caller-authenticator.ts'
import { formatLinkHolderPrefix, readLinkHolder } from './link-holder.ts'

/**
 * A caller gets the same link for this fraction of the validity period (5 minutes of an hour), so that its metadata
 * responses can be cached.
 */
const ROUNDING = 1 / 12
/** `~OWNER.EXPIRY.SCOPE.SIGNATURE`. Only unreserved characters, which no client or proxy rewrites. */
const SEGMENT = /^(~([\w.-]+)\.(\d{1,12})\.([\w-]{22}))\.([\w-]{43})$/
const REMEDY = 'run the command again to get a new one'

export interface LinkSignerOptions {
  /** The first key signs; all are accepted. */
  readonly keys: readonly [string, ...string[]]
  /** The longest that a link works. */
  readonly validForMs: number
  readonly now: () => number
}

export interface VerifiedLink<Owner> {
  readonly owner: Owner
  /** The claim that the file name names, if that was issued with this link. */
  readonly holder: Readonly<Record<string, string>>
  /** The same for all links to one scope. */
  readonly scopeDigest: string
  /** @throws MirrorError `LINK_INVALID` */
  readonly assertScope: (scope: string | undefined) => void
}

/**
 * Signs and verifies download links, which encode their owner, expiry and scope. They are needed because clients send
 * no credentials when they fetch archives.
 */
export class LinkSigner {
  readonly #options: LinkSignerOptions

  constructor(options: LinkSignerOptions) {
    this.#options = options
  }

  /** A link for `owner` to the files of `scope`. */
  sign(owner: LinkOrSessionOwner, scope: string, holder?: OidcTokenHolder): SignedLinkSegment {
    const { keys, validForMs, now } = this.#options
    const stepMs = Math.ceil(validForMs * ROUNDING)
    const from = Math.floor(now() / stepMs) * stepMs
    const payload = `~${owner.name}.${Math.ceil((from + validForMs) / 1_000)}.${hashScope(scope)}`
    return {
      segment: `${payload}.${computeSignature(keys[0], payload, owner)}`,
      filePrefix: holder && formatLinkHolderPrefix(keys[0], payload, holder),
      isCurrent: createFreshnessCheck(from, stepMs, now),
    }
  }

  /**
   * Leaves the check of the scope to the caller. No error reveals which owners exist.
   * @throws MirrorError `LINK_INVALID`, `LINK_EXPIRED`
   */
  verify<Owner extends LinkOrSessionOwner>(
    segment: string,
    owners: ReadonlyMap<string, Owner>,
    file = '',
  ): VerifiedLink<Owner> {
    const { keys, now } = this.#options
    const [, payload = '', name = '', expiry, scopeDigest = '', signature = ''] = SEGMENT.exec(segment) ?? []
    const owner = owners.get(name)
    const isSignedBy = (key: string): boolean =>
      signature !== '' && timingSafeEqual(Buffer.from(signature), Buffer.from(computeSignature(key, payload, owner)))
    const key = keys.find(isSignedBy)
    if (key === undefined || owner === undefined) {
      const message = `this link was altered, or its key or its owner is no longer configured; ${REMEDY}`
      throw new MirrorError('LINK_INVALID', message, {})
    }
    const expiresAt = Number(expiry) * 1_000
    if (now() >= expiresAt) {
      throw new MirrorError('LINK_EXPIRED', `this link expired at ${new Date(expiresAt).toISOString()}; ${REMEDY}`, {})
    }
    const assertScope = (scope: string | undefined): void => {
      if (scope !== undefined && hashScope(scope) === scopeDigest) return
      throw new MirrorError('LINK_INVALID', `this link was issued for another resource; ${REMEDY}`, {})
    }
    return { owner, holder: readLinkHolder(key, payload, file), scopeDigest, assertScope }
  }
}

function hashScope(scope: string): string {
  return hash('sha256', scope, 'base64url').slice(0, 22)
}

function computeSignature(key: string, payload: string, owner: LinkOrSessionOwner | undefined): string {
  return createHmac('sha256', key).update(`link\n${payload}\n${owner?.fingerprint}`).digest('base64url')
}
