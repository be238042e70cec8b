import { Readable } from 'node:stream'
import { validateAuthResponse } from 'oauth4webapi'
import * as oidc from 'openid-client'
import { isMirrorError } from '../../base/errors.ts'
import { parseJsonObject } from '../../base/json.ts'
import { listDefaultRootCas } from '../../base/net/ca-certificates.ts'
import { CommandError } from '../../command-line/command-error.ts'
import { claimMatchesLoosely, OFFLINE_ACCESS_SCOPE } from '../../terraform/protocol/login.ts'
import { fetchBufferedForCli, fetchFollowingRedirectsForCli } from '../http-request.ts'
import { readJwtClaims } from '../jwt-claims.ts'
import { isTransientHttpError } from '../token-renewal.ts'
import type { LoginRedirectListener } from './redirect-listener.ts'
import type { StoredLogin, StoredLoginToken } from './stored-login.ts'

const REQUEST_LIMIT_SECONDS = 15

/** What to do about the errors of providers. */
const REMEDIES: readonly (readonly [RegExp, string])[] = [
  [/client_secret is missing/, 'set auth.login.publicClientSecret'],
  [/_client\)$/, 'register auth.login.clientId there as a public client that may use this flow'],
  [/Offline tokens not allowed/, 'remove offline_access from auth.login.scopes'],
  [/\(invalid_scope\)$/, 'change auth.login.scopes'],
]

type ClientSettings = Omit<StoredLogin, keyof StoredLoginToken | 'refreshToken'>

/** What a provider has issued. */
export interface OidcTokenGrant {
  /** The JWTs for the mirror, valid or not, access token first. Many access tokens are opaque or for another API. */
  readonly tokens: readonly StoredLoginToken[]
  readonly refreshToken: string | undefined
}

/** A device flow that has begun. */
export interface DeviceFlow {
  /** Where the user enters the code. */
  readonly url: string
  readonly code: string
  /** Waits for the user, until the code expires. */
  finish(): Promise<OidcTokenGrant>
}

/** A public client of the company's OIDC provider. All methods throw CommandError, whose message has no tokens. */
export class OidcLoginClient {
  readonly #client: ClientSettings
  readonly #config: oidc.Configuration

  private constructor(client: ClientSettings, config: oidc.Configuration) {
    this.#client = client
    this.#config = config
  }

  /** Trusts the public CAs, the system's CAs and the mirror's private CA. */
  static async discover(client: ClientSettings): Promise<OidcLoginClient> {
    const options = { timeout: REQUEST_LIMIT_SECONDS, [oidc.customFetch]: createFetch(client.ca ?? []) }
    const { issuer, clientId, publicClientSecret: secret } = client
    const authentication = secret === undefined ? oidc.None() : oidc.ClientSecretPost(secret)
    const discovering = oidc.discovery(
      new URL(issuer),
      clientId,
      // The mirror checks the times of a token. This machine's clock may be hours off.
      { [oidc.clockTolerance]: Number.MAX_SAFE_INTEGER },
      authentication,
      options,
    )
    return new OidcLoginClient(client, await withCommandErrors(client, discovering))
  }

  /** The authorization code flow with PKCE. `visit` sends the user to a URL. */
  async signInWithBrowser(redirect: LoginRedirectListener, visit: (url: URL) => void): Promise<OidcTokenGrant> {
    const [state, verifier] = [oidc.randomState(), oidc.randomPKCECodeVerifier()]
    // Without this scope, some providers reject a nonce.
    const nonce = this.#scope.scope?.split(' ').includes('openid') ? oidc.randomNonce() : undefined
    const signIn = async (): Promise<oidc.TokenEndpointResponse> => {
      const url = oidc.buildAuthorizationUrl(this.#config, {
        ...this.#client.parameters,
        ...this.#scope,
        ...(await createChallenge(verifier)),
        ...(nonce && { nonce }),
        redirect_uri: redirect.uri,
        state,
      })
      // The listener reads the response from the query.
      url.searchParams.delete('response_mode')
      visit(url)
      const received = await redirect.receive(state)
      const query = validateAuthResponse(this.#config.serverMetadata(), this.#config.clientMetadata(), received, state)
      const code = query.get('code')
      if (!code) throw new Error('it returned no authorization code')
      // `authorizationCodeGrant` would reject a provider that returns no nonce, although PKCE protects the code.
      const form = { ...this.#resource, code, code_verifier: verifier, redirect_uri: redirect.uri }
      const response = await oidc.genericGrantRequest(this.#config, 'authorization_code', form)
      if (nonce && (response.claims()?.nonce ?? nonce) !== nonce)
        throw new Error('the ID token has the nonce of another sign-in; log in again')
      return response
    }
    return await this.#readGrant(signIn())
  }

  /** Also throws if the provider has no device flow, or none for this client. */
  async startDeviceFlow(): Promise<DeviceFlow> {
    const metadata = this.#config.serverMetadata()
    if (!metadata.device_authorization_endpoint) throw new CommandError(`${this.#client.issuer} has no device flow`)
    // RFC 8628 has no PKCE, but Keycloak requires it here from a client that must use it in the browser.
    const verifier = metadata.supportsPKCE() ? oidc.randomPKCECodeVerifier() : undefined
    const request = { ...this.#client.parameters, ...this.#scope, ...(verifier && (await createChallenge(verifier))) }
    const device = await withCommandErrors(this.#client, oidc.initiateDeviceAuthorization(this.#config, request))
    const proof = { ...this.#resource, ...(verifier && { code_verifier: verifier }) }
    const signal = AbortSignal.timeout(device.expires_in * 1000)
    // Each call begins with the provider's polling interval.
    const poll = (): Promise<oidc.TokenEndpointResponse> =>
      oidc.pollDeviceAuthorizationGrant(this.#config, device, proof, { signal }).catch((error: unknown) => {
        if (signal.aborted) throw new Error('the code expired before the sign-in was completed; log in again')
        return isTransientHttpError(error) ? poll() : Promise.reject(error)
      })
    const url = device.verification_uri_complete ?? device.verification_uri
    return { url, code: device.user_code, finish: () => this.#readGrant(poll()) }
  }

  /** Entra ID needs the scopes again. Other providers reject them if they did not grant all of them. */
  refresh(refreshToken: string): Promise<OidcTokenGrant> {
    const request = (scope = {}) => oidc.refreshTokenGrant(this.#config, refreshToken, { ...this.#resource, ...scope })
    const refreshing = request(this.#scope).catch((error: unknown) => {
      // If only the response was lost, the token is used up. Many providers accept it again, but only for seconds.
      if (isTransientHttpError(error)) return request(this.#scope)
      const isScope = error instanceof oidc.ResponseBodyError && /^invalid_(?:scope|request)$/.test(error.error)
      return isScope && this.#scope.scope ? request() : Promise.reject(error)
    })
    return this.#readGrant(refreshing)
  }

  /** Returns false at a provider without a revocation endpoint, such as Entra ID or Dex. */
  async revoke(refreshToken: string): Promise<boolean> {
    if (!this.#config.serverMetadata().revocation_endpoint) return false
    const hint = { token_type_hint: 'refresh_token' }
    await withCommandErrors(this.#client, oidc.tokenRevocation(this.#config, refreshToken, hint))
    return true
  }

  get #scope(): Record<string, string> {
    // Some providers issue refresh tokens without this scope, and reject scopes that they do not know.
    const isUnknown = this.#config.serverMetadata().scopes_supported?.includes(OFFLINE_ACCESS_SCOPE) === false
    const scope = this.#client.scopes.filter((each) => !(isUnknown && each === OFFLINE_ACCESS_SCOPE)).join(' ')
    return scope ? { scope } : {}
  }

  /** RFC 8707: each token request names the API again. */
  get #resource(): Record<string, string> {
    const { resource } = this.#client.parameters
    return resource ? { resource } : {}
  }

  async #readGrant(request: Promise<oidc.TokenEndpointResponse>): Promise<OidcTokenGrant> {
    const response = await withCommandErrors(this.#client, request)
    const now = Date.now()
    const tokens = (['access_token', 'id_token'] as const).flatMap((kind) => {
      const token = response[kind] ?? ''
      const { aud, exp, iat } = readJwtClaims(token)
      if (!claimMatchesLoosely(aud, this.#client.audience)) return []
      const lifeMs = typeof exp === 'number' ? exp * 1000 - (typeof iat === 'number' ? iat * 1000 : now) : 0
      return { token, kind, renewAt: now + lifeMs / 2, expiresAt: now + lifeMs }
    })
    return { tokens, refreshToken: response.refresh_token }
  }
}

async function createChallenge(verifier: string): Promise<Record<string, string>> {
  return { code_challenge: await oidc.calculatePKCECodeChallenge(verifier), code_challenge_method: 'S256' }
}

/** The global `fetch` uses neither the proxy variables nor the system's CAs. */
function createFetch(privateCa: readonly string[]): oidc.CustomFetch {
  const ca = [...listDefaultRootCas(), ...privateCa]
  return async (target, { method, headers, body, signal }) => {
    const form = body ? Buffer.from(String(body)) : undefined
    const request = {
      method,
      signal,
      headers: form ? { ...headers, 'content-length': form.length } : headers,
      body: form && Readable.from([form]),
    }
    // A form has a code or a token, which must not follow a redirect.
    const send = form ? fetchBufferedForCli : fetchFollowingRedirectsForCli
    const { status, headers: received, body: bytes } = await send(new URL(target), request, ca)
    const init = { status, headers: { 'content-type': received['content-type'] ?? '' } }
    // Google's device flow is older than RFC 8628, and has another name for this.
    const json = parseJsonObject(bytes)
    if (json?.verification_url) return Response.json({ verification_uri: json.verification_url, ...json }, init)
    return new Response(bytes.length === 0 ? null : new Uint8Array(bytes), init)
  }
}

function withCommandErrors<T>({ issuer }: ClientSettings, work: Promise<T>): Promise<T> {
  return work.catch((error: Error) => {
    throw new CommandError(`${issuer}: ${describeFailure(error)}`, { cause: error })
  })
}

function describeFailure(error: Error): string {
  if (error instanceof oidc.ResponseBodyError || error instanceof oidc.AuthorizationResponseError) {
    const reason = `${error.error_description ?? 'the request was rejected'} (${error.error})`
    const [, remedy] = REMEDIES.find(([pattern]) => pattern.test(reason)) ?? []
    return remedy === undefined ? reason : `${reason}. The mirror's operator can ${remedy}`
  }
  const { cause } = error
  const { attribute, body } = Object(cause)
  if (attribute === 'issuer') return `it calls itself ${body.issuer}. The identity's issuer must be exactly that`
  if (cause instanceof Response) return `${error.message} (HTTP ${cause.status})`
  if (!isMirrorError(cause)) return cause instanceof Error ? cause.message : error.message
  return cause.is('UPSTREAM_TLS') ? `${cause.message}. Set NODE_EXTRA_CA_CERTS to the file of its CA` : cause.message
}
