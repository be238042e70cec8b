import type { MirrorError } from '../../base/errors.ts'
import type { JsonObject } from '../../base/json.ts'
import type { TokenHolder } from '../../base/token-holder.ts'
import type { IdentityConfig } from '../../config/auth-schema.ts'
import type { LoginSettings } from '../../terraform/protocol/login.ts'
import type { View } from '../mirror/view.ts'

/** What a request presents to say who it comes from. */
export interface Credentials {
  /** From `Authorization`: a static token or a JWT. */
  readonly token?: string | undefined
  /** From `/t/TOKEN/`. */
  readonly pathToken?: string | undefined
  /** The segment of a signed link. */
  readonly link?: string | undefined
  /** The cookie of a browser that signed in at the OIDC provider. */
  readonly session?: string | undefined
  /** The client would rather have its JWT rejected than get a later identity than this one, or none. */
  readonly requiredIdentity?: string | undefined
}

/** The token or identity that a link or a session is made for. */
export interface SignedOwner {
  readonly name: string
  /** Signed, but not sent. It changes when the name is given to another token or identity, which ends its links and sessions. */
  readonly fingerprint: string
}

/** The path segment that makes the links of one document work without credentials. */
export interface SignedLink {
  readonly segment: string
  /** True as long as a new document would get the same segment. */
  readonly isCurrent: () => boolean
}

/** Who sent a request. */
export interface Caller {
  /** What the log says about the caller. Empty for anonymous ones. */
  readonly fields: Readonly<Record<string, string>>
  /** No other caller has a view with the same id, not even the same caller after a reload. */
  readonly view: View
  /** The place of the caller's identity among all, from 0. */
  readonly identityRank?: number
  /** True for a browser that signed in at the OIDC provider. */
  readonly hasSession?: boolean
  /** Signs a link to the files of `scope`. Undefined for anonymous callers, who need none. */
  readonly signLink?: (scope: string) => SignedLink
  /**
   * Set if the request came by a link, which opens the files of one scope and nothing else.
   * @throws MirrorError `LINK_INVALID`
   */
  readonly assertScope?: (scope: string | undefined) => void
}

/** Identifies callers, by one state of the configuration. A reload creates a new gate. */
export interface Gate {
  /** The caller without credentials; undefined if those are denied. */
  readonly anonymous: Caller | undefined
  /**
   * Undefined without `auth`: then every caller is anonymous. Synchronous, except for a JWT that is seen for the first time.
   * @throws MirrorError with a code of `DENIALS`
   */
  readonly identify?: (credentials: Credentials) => Caller | Promise<Caller>
}

/** How people sign in. */
export interface LoginOffer {
  readonly settings: LoginSettings
  /** The `login.v1` service. Undefined until the issuer has responded once. Never rejects. */
  findService(): Promise<JsonObject | undefined>
}

/** The first identity that a JWT matches, and whom the JWT was issued to. */
export interface IdentityMatch {
  readonly identity: IdentityConfig
  readonly holder: TokenHolder
  /** Why the earlier identities do not match. Only for operators. */
  readonly mismatches?: readonly string[]
}

/** An identity as the owner of sessions. */
export interface LoginAccount extends SignedOwner {
  readonly identity: IdentityConfig
}

/** What a browser keeps while it is at the OIDC provider. */
export interface PendingSignIn {
  readonly state: string
  readonly nonce: string
  /** For PKCE. */
  readonly verifier: string
  readonly redirectUri: string
}

/** A person whom the OIDC provider has signed in. */
export interface SignedIn {
  readonly account: LoginAccount
  readonly holder: TokenHolder
}

/** How browsers sign in at the OIDC provider. */
export interface BrowserLogin {
  readonly accounts: readonly LoginAccount[]
  /** Where to send the browser. @throws MirrorError `UPSTREAM_*` */
  begin(redirectUri: string): Promise<{ readonly url: URL; readonly pending: PendingSignIn }>
  /**
   * Redeems the code in the `query` with which the browser returned.
   * @throws MirrorError `SIGN_IN_FAILED`, `UPSTREAM_*`, `OVERLOADED`; the error of a `Decision`
   */
  finish(pending: PendingSignIn, query: string): Promise<SignedIn>
}

/**
 * Only after a `no` may a request continue as anonymous. `identity` is the one at which the search ended. The message of
 * an error never says what the configuration expects; its cause does, for operators.
 */
export type Decision =
  | (IdentityMatch & { readonly result: 'yes'; readonly validUntil: number })
  | { readonly result: 'no'; readonly identity?: undefined; readonly error: MirrorError<'TOKEN_REFUSED'> }
  | { readonly result: 'undecided'; readonly identity?: IdentityConfig | undefined; readonly error: MirrorError }
