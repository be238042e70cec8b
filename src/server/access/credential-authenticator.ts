import { hash } from 'node:crypto'
import { LRUCache } from 'lru-cache'
import { getErrorMessage, MirrorError } from '../../base/errors.ts'
import type { Log } from '../../base/log.ts'
import { maxEntries } from '../../base/max-entries.ts'
import { getOidcTokenHolderName, type OidcTokenHolder } from '../../base/token-holder.ts'
import type { AuthConfig, OidcIdentityConfig } from '../../config/auth-schema.ts'
import { TOKEN_PREFIX } from '../../terraform/protocol/client-configuration.ts'
import type { CallerAccessView } from '../mirror/view.ts'
import type {
  CallerAuthenticator,
  LinkOrSessionOwner,
  RequestCaller,
  RequestCredentials,
  SessionOwnerIdentity,
} from './caller-authenticator.ts'
import { getOidcSessionBindingSettings } from './claims.ts'
import type { JwtVerifier } from './jwt-verifier.ts'
import type { LinkSigner } from './signed-links.ts'

const MAX_CACHED_JWTS = 10_000
/** A static token, even in stray quotes, or a JWT that was cut off. */
const OWN_TOKEN = new RegExp(`\\b${TOKEN_PREFIX}|^eyJ[\\w-]*\\.[\\w-]*$`)
const ASK_OPERATOR = 'ask the operator of this mirror for a new one'

export interface CredentialAuthenticatorParts {
  readonly auth: AuthConfig
  readonly isStrict: boolean
  /** The view of a named policy, or of the global policy alone. */
  readonly getPolicyView: (policy: string | undefined) => CallerAccessView
  readonly links: LinkSigner
  /** Undefined if no OIDC identities are configured. */
  readonly jwtVerifier: JwtVerifier | undefined
  /** Who a session's cookie belongs to, if it is valid. */
  readonly findSession: (
    cookie: string,
  ) => { owner: SessionOwnerIdentity; holder: OidcTokenHolder | undefined } | undefined
  readonly now: () => number
  readonly log: Log
}

/** A static token or an identity. */
interface Account extends LinkOrSessionOwner {
  readonly caller: RequestCaller
  readonly expires?: number
  readonly revoked?: boolean
  readonly inPath?: boolean
}

/**
 * Authenticates the callers of a mirror with `auth`. The order of precedence is: signed link, token in the path,
 * session, header. A session comes before the header because a browser keeps sending a password that was once entered.
 */
export class CredentialAuthenticator implements CallerAuthenticator {
  readonly anonymous: RequestCaller | undefined
  readonly #parts: CredentialAuthenticatorParts
  readonly #accounts = new Map<string, Account>()
  /** Static tokens, by digest. Only digests are compared, so the timing of a lookup reveals nothing about any token. */
  readonly #tokens = new Map<string, Account>()
  /** Verified JWTs, by digest. */
  readonly #jwts = new LRUCache<string, { caller: RequestCaller; validUntil: number }>(maxEntries(MAX_CACHED_JWTS))

  constructor(parts: CredentialAuthenticatorParts) {
    const { auth, getPolicyView } = parts
    this.#parts = parts
    this.anonymous = auth.anonymous === 'refuse' ? undefined : { fields: {}, view: getPolicyView(auth.anonymous) }
    for (const [name, token] of Object.entries(auth.tokens)) {
      this.#tokens.set(token.sha256, this.#addAccount({ ...token, name, fingerprint: token.sha256 }, token.policy))
    }
    for (const each of auth.identities)
      this.#addAccount(
        { name: each.name, fingerprint: JSON.stringify(getOidcSessionBindingSettings(each)) },
        each.policy,
      )
  }

  identify({
    token,
    pathToken,
    link,
    linkFile,
    session,
    requiredIdentity,
  }: RequestCredentials): RequestCaller | Promise<RequestCaller> {
    if (link !== undefined) return this.#byLink(link, linkFile, token)
    if (pathToken !== undefined) return this.#byPath(pathToken)
    const { owner, holder } = (session && this.#parts.findSession(session)) || {}
    if (owner && holder) return { ...this.#createIdentityCaller(owner.identity, holder), hasSession: true }
    if (token !== undefined) return this.#byHeader(token, requiredIdentity)
    if (session && this.#parts.isStrict && this.#parts.auth.login?.browser)
      throw new MirrorError('TOKEN_EXPIRED', 'your session has ended; sign in again', {})
    if (this.anonymous !== undefined) return this.anonymous
    const message = 'this mirror needs a token, and none was sent; "terramirror client-config --token" shows how'
    throw new MirrorError('CREDENTIALS_MISSING', message, {})
  }

  #byLink(link: string, file: string | undefined, token: string | undefined): RequestCaller {
    const { owner, holder, scopeDigest, assertScope } = this.#parts.links.verify(link, this.#accounts, file)
    const caller = this.#admit(owner)
    // `exec` also sends its JWT, which has all claims of the holder.
    const known = token === undefined ? undefined : this.#jwts.get(hash('sha256', token))?.caller.fields
    const fields = known?.caller === owner.name ? known : { ...caller.fields, ...holder }
    // With its own view, a link gets only the cached responses that a route has sent for a link to the same scope.
    const view = { ...caller.view, id: `${caller.view.id} ~${scopeDigest} ${JSON.stringify(fields)}` }
    return { fields, view, assertScope }
  }

  #byPath(token: string): RequestCaller {
    const account = this.#tokens.get(hash('sha256', token))
    if (account === undefined) return this.#handleUnknownToken(token)
    const caller = this.#admit(account)
    if (account.inPath) return caller
    const message =
      'this token is not accepted in a URL, where errors and logs can reveal it; send it in a header, unless the operator sets inPath: true'
    throw new MirrorError('TOKEN_REFUSED', message, { caller: account.name })
  }

  #byHeader(token: string, requiredIdentity?: string): RequestCaller | Promise<RequestCaller> {
    const digest = hash('sha256', token)
    const account = this.#tokens.get(digest)
    if (account !== undefined) return this.#admit(account)
    const { auth, jwtVerifier, now } = this.#parts
    const verified = this.#jwts.get(digest)
    const skipped = auth.identities.slice(0, verified?.caller.identityRank).map(({ name }) => name)
    if (verified && now() < verified.validUntil && !skipped.includes(requiredIdentity ?? '')) return verified.caller
    if (jwtVerifier !== undefined) return this.#byJwt(jwtVerifier, token, digest, requiredIdentity)
    // A job that can request JWTs for its cloud sends one to every mirror, so this is not reported.
    return (token.startsWith('eyJ') && this.anonymous) || this.#handleUnknownToken(token)
  }

  async #byJwt(
    jwtVerifier: JwtVerifier,
    token: string,
    digest: string,
    requiredIdentity?: string,
  ): Promise<RequestCaller> {
    const decision = await jwtVerifier.verify(token, requiredIdentity)
    if (decision === undefined) return this.#handleUnknownToken(token, requiredIdentity)
    if (decision.result === 'yes') {
      const caller = this.#createIdentityCaller(decision.identity, decision.holder)
      this.#jwts.set(digest, { caller, validUntil: decision.validUntil })
      return caller
    }
    if (decision.result === 'undecided' || requiredIdentity || this.anonymous === undefined) throw decision.error
    this.#parts.log.info({ err: decision.error }, 'a JWT matches no identity, so its client is treated as anonymous')
    const { fields, cause } = decision.error
    if (fields.holder === undefined) return this.anonymous
    // If the job then cannot find an item, the operator searches for its project.
    return ignoreToken(this.anonymous, {
      project: getOidcTokenHolderName(fields.holder),
      ignoredToken: getErrorMessage(cause),
    })
  }

  #createIdentityCaller({ name, issuer }: OidcIdentityConfig, holder: OidcTokenHolder): RequestCaller {
    const account = this.#accounts.get(name)
    if (account === undefined) throw new Error(`there is no identity ${name}`)
    const { caller } = account
    const view = { ...caller.view, id: `${caller.view.id} ${JSON.stringify(holder)}` }
    const identityRank = this.#parts.auth.identities.findIndex((each) => each.name === name)
    const signLink = (scope: string) => this.#parts.links.sign(account, scope, holder)
    return { fields: { ...caller.fields, issuer, ...holder }, view, identityRank, signLink }
  }

  /** With a `host` block, clients send the origin's token. That must not lock them out of anonymous access. */
  #handleUnknownToken(token: string, required?: string): RequestCaller {
    const isOurs = required || (this.#parts.isStrict && OWN_TOKEN.test(token))
    const hint = this.#parts.auth.login ? `; "terraform login" works only if the provider's access tokens are JWTs` : ''
    if (this.anonymous && !isOurs) return ignoreToken(this.anonymous, { ignoredToken: `the token is unknown${hint}` })
    const message = 'this mirror does not know the token that was sent; check that it is the token for this mirror'
    throw new MirrorError('TOKEN_UNKNOWN', message + hint, {})
  }

  #admit({ name, caller, revoked, expires }: Account): RequestCaller {
    if (revoked) throw new MirrorError('TOKEN_REVOKED', `the token was revoked; ${ASK_OPERATOR}`, { caller: name })
    if (expires === undefined || this.#parts.now() < expires) return caller
    const message = `the token expired at ${new Date(expires).toISOString()}; ${ASK_OPERATOR}`
    throw new MirrorError('TOKEN_EXPIRED', message, { caller: name })
  }

  #addAccount(owner: Omit<Account, 'caller'>, policy: string | undefined): Account {
    const { getPolicyView, links } = this.#parts
    const view = getPolicyView(policy)
    const caller: RequestCaller = {
      fields: { caller: owner.name },
      view: { ...view, id: `${view.id}/${owner.name}` },
      signLink: (scope) => links.sign(owner, scope),
    }
    const account = { ...owner, caller }
    this.#accounts.set(owner.name, account)
    return account
  }
}

/** An anonymous caller whose token is unusable. The log, the console and Terramirror commands report that. */
function ignoreToken({ view }: RequestCaller, fields: RequestCaller['fields']): RequestCaller {
  return { fields, view: { ...view, id: `${view.id} ${JSON.stringify(fields)}` } }
}
