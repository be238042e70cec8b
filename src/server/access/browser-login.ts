import { decodeJwt } from 'jose'
import { LRUCache } from 'lru-cache'
import * as oidc from 'openid-client'
import { ResourceBudget } from '../../base/concurrency/resource-budget.ts'
import { hasErrorCode, isMirrorError, MirrorError, tryOrUndefined } from '../../base/errors.ts'
import { parseJsonObject } from '../../base/json.ts'
import { getOidcTokenHolderName } from '../../base/token-holder.ts'
import type { LoginConfig, OidcIdentityConfig } from '../../config/auth-schema.ts'
import { claimMatchesLoosely, OFFLINE_ACCESS_SCOPE, OIDC_CLOCK_SKEW_SECONDS } from '../../terraform/protocol/login.ts'
import type { OriginClient } from '../upstream/http-client.ts'
import { fetchOidcLoginEndpoints, postToIssuer } from '../upstream/openid-issuer.ts'
import type { BrowserLogin, PendingSignIn, SessionOwnerIdentity, SignedInUser } from './caller-authenticator.ts'
import { getOidcSessionBindingSettings } from './claims.ts'
import type { JwtVerifier } from './jwt-verifier.ts'

const FETCH_TIMEOUT_MS = 20_000
const DISCOVERY_FRESH_MS = 600_000
/** Anyone can make the mirror redeem a code. */
const MAX_REDEMPTIONS = 20

export interface BrowserLoginParts {
  readonly login: LoginConfig
  /** The mirror's own client at the provider. */
  readonly client: { readonly id: string; readonly secret: string | undefined }
  /** The identity that `login` names. */
  readonly identity: OidcIdentityConfig
  /** All identities of its issuer, in order. */
  readonly candidates: readonly OidcIdentityConfig[]
  readonly jwtVerifier: JwtVerifier
  readonly withClient: <T>(work: (client: OriginClient) => Promise<T>) => Promise<T>
}

/** The authorization code flow with PKCE, with the mirror as the client. It keeps no token of the provider. */
export class OidcBrowserLogin implements BrowserLogin {
  readonly accounts: readonly SessionOwnerIdentity[]
  readonly #parts: BrowserLoginParts
  readonly #redemptions = new ResourceBudget({
    name: `sign-ins (${MAX_REDEMPTIONS} at a time)`,
    total: MAX_REDEMPTIONS,
    maxWaitMs: 5_000,
  })
  readonly #discovered = new LRUCache<'', oidc.Configuration>({
    max: 1,
    ttl: DISCOVERY_FRESH_MS,
    fetchMethod: () => this.#discover(),
  })

  constructor(parts: BrowserLoginParts) {
    this.#parts = parts
    const rules = parts.candidates.map(getOidcSessionBindingSettings)
    // The first match wins, so a change to an earlier identity also decides whether a person still belongs to this one.
    this.accounts = parts.candidates.map((identity, index) => ({
      name: identity.name,
      fingerprint: JSON.stringify(rules.slice(0, index + 1)),
      identity,
    }))
  }

  async begin(redirectUri: string): Promise<{ url: URL; pending: PendingSignIn }> {
    const { scopes, parameters } = this.#parts.login
    const [state, nonce, verifier] = [oidc.randomState(), oidc.randomNonce(), oidc.randomPKCECodeVerifier()]
    const url = oidc.buildAuthorizationUrl(await this.#discovered.forceFetch(''), {
      ...parameters,
      scope: [...new Set(['openid', ...scopes])].filter((scope) => scope !== OFFLINE_ACCESS_SCOPE).join(' '),
      redirect_uri: redirectUri,
      state,
      nonce,
      code_challenge: await oidc.calculatePKCECodeChallenge(verifier),
      code_challenge_method: 'S256',
    })
    // With `form_post`, the provider's response would arrive without the sign-in cookie.
    url.searchParams.delete('response_mode')
    return { url, pending: { state, nonce, verifier, redirectUri } }
  }

  async finish({ state, nonce, verifier, redirectUri }: PendingSignIn, query: string): Promise<SignedInUser> {
    const { login, identity, jwtVerifier } = this.#parts
    using _redemption = await this.#redemptions.acquire()
    const { resource } = login.parameters
    const checks = { expectedState: state, expectedNonce: nonce, pkceCodeVerifier: verifier }
    const { access_token: accessToken, id_token: idToken = '' } = await oidc
      .authorizationCodeGrant(
        await this.#discovered.forceFetch(''),
        new URL(query, redirectUri),
        checks,
        resource ? { resource } : {},
      )
      .catch((error: Error) => Promise.reject(toSignInError(error, identity.issuer)))
    const isOurs = claimMatchesLoosely(tryOrUndefined(() => decodeJwt(accessToken))?.aud, identity.audience)
    // An ID token is issued for the client that requested it, and the grant has checked that.
    const byId = await jwtVerifier.verify(idToken, undefined, identity.audience)
    const decisions = [byId, isOurs ? await jwtVerifier.verify(accessToken) : undefined]
    // A claim may be in only one of the two tokens, so use the first identity that either token reaches.
    for (const account of this.accounts) {
      const reached = decisions.filter((each) => each?.identity === account.identity)
      const decision = reached.find((each) => each?.result === 'yes') ?? reached[0]
      if (decision?.result === 'yes') return { account, holder: decision.holder }
      if (decision !== undefined) throw toSignInError(decision.error, identity.issuer)
    }
    throw toSignInError(byId && 'error' in byId ? byId.error : new Error('it issued no ID token'), identity.issuer)
  }

  async #discover(): Promise<oidc.Configuration> {
    const { client, identity, withClient } = this.#parts
    const signal = AbortSignal.timeout(FETCH_TIMEOUT_MS)
    const metadata = await withClient((each) => fetchOidcLoginEndpoints(identity.issuer, each, signal))
    const server: oidc.ServerMetadata = { ...metadata, issuer: identity.issuer }
    const config = new oidc.Configuration(
      server,
      client.id,
      { [oidc.clockTolerance]: OIDC_CLOCK_SKEW_SECONDS },
      oidc.None(),
    )
    config[oidc.customFetch] = async (url, { body }) => {
      const post = (form: string, login?: { user: string; password: string }) =>
        withClient((each) => postToIssuer({ url, form, login, signal: AbortSignal.timeout(FETCH_TIMEOUT_MS) }, each))
      if (!client.secret) return await post(String(body))
      // Basic is the standard's default, but providers disagree on how to escape a secret in it.
      const methods = server.token_endpoint_auth_methods_supported ?? []
      if (methods.includes('client_secret_post')) {
        const response = await post(`${body}&${new URLSearchParams({ client_secret: client.secret })}`)
        // A provider that offers both methods may allow only one for this client.
        const isRejected = `${parseJsonObject(await response.clone().text())?.error}`.endsWith('_client')
        if (!isRejected || !methods.includes('client_secret_basic')) return response
      }
      const login = { user: encodeURIComponent(client.id), password: encodeURIComponent(client.secret) }
      return await post(String(body), login)
    }
    return config
  }
}

function toSignInError(error: Error, issuer: string): MirrorError {
  if (hasErrorCode(error, 'TOKEN_REFUSED')) {
    const { holder = {}, reason } = error.fields
    const message = `this mirror does not accept your account: ${reason}; ask its operator about ${getOidcTokenHolderName(holder)} and this request id`
    return new MirrorError('TOKEN_REFUSED', message, error.fields, error.cause)
  }
  const known = [error, error.cause].find((each) => isMirrorError(each))
  if (known !== undefined) return known
  const isErrorResponse = error instanceof oidc.ResponseBodyError || error instanceof oidc.AuthorizationResponseError
  const detail = error.cause instanceof Error ? error.cause.message : error.message
  const reason = isErrorResponse ? `${error.error_description ?? 'it rejected the request'} (${error.error})` : detail
  const remedy =
    isErrorResponse && error.error.endsWith('_client')
      ? "The mirror's operator must check auth.login.browser"
      : "Try again, or ask the mirror's operator"
  return new MirrorError('SIGN_IN_FAILED', `the sign-in at ${issuer} failed: ${reason.slice(0, 300)}. ${remedy}`, {})
}
