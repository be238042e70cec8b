import { Readable } from 'node:stream'
import * as oidc from 'openid-client'
import { isMirrorError } from '../../base/errors.ts'
import { listPublicRoots } from '../../base/net/ca-certificates.ts'
import { CommandError } from '../../command-line/command-error.ts'
import { type LoginSettings, OFFLINE_SCOPE } from '../../terraform/protocol/login.ts'
import { fetchWhole } from '../http-request.ts'
import { readJwtClaims } from '../jwt-claims.ts'
import type { Redirect } from './redirect-listener.ts'
import type { StoredLogin, Tokens } from './stored-login.ts'

const REQUEST_LIMIT_SECONDS = 15

type Client = Pick<StoredLogin, 'issuer' | 'clientId' | 'audience' | 'ca'>
type Request = Pick<LoginSettings, 'scopes' | 'parameters'>

/** The company's OIDC provider, as a public client uses it. All methods throw CommandError, without tokens. */
export class OidcProvider {
  readonly #client: Client
  readonly #config: oidc.Configuration

  private constructor(client: Client, config: oidc.Configuration) {
    this.#client = client
    this.#config = config
  }

  /** Trusts the public CAs, the system's CAs and the mirror's private CA. */
  static async discover(client: Client): Promise<OidcProvider> {
    const options = { timeout: REQUEST_LIMIT_SECONDS, [oidc.customFetch]: createFetch(client.ca ?? []) }
    const discovering = oidc.discovery(new URL(client.issuer), client.clientId, undefined, oidc.None(), options)
    return new OidcProvider(client, await explained(client, discovering))
  }

  get hasDeviceFlow(): boolean {
    return this.#config.serverMetadata().device_authorization_endpoint !== undefined
  }

  /** The authorization code flow with PKCE. `visit` sends the user to a URL. */
  async signInWithBrowser(request: Request, redirect: Redirect, visit: (url: URL) => void): Promise<Tokens> {
    const signIn = async (): Promise<oidc.TokenEndpointResponse> => {
      const checks = { pkceCodeVerifier: oidc.randomPKCECodeVerifier(), expectedState: oidc.randomState() }
      const url = oidc.buildAuthorizationUrl(this.#config, {
        ...this.#parametersOf(request),
        redirect_uri: redirect.uri,
        state: checks.expectedState,
        code_challenge: await oidc.calculatePKCECodeChallenge(checks.pkceCodeVerifier),
        code_challenge_method: 'S256',
      })
      visit(url)
      return await oidc.authorizationCodeGrant(this.#config, await redirect.receive(checks.expectedState), checks)
    }
    return this.#selectTokens(await explained(this.#client, signIn()))
  }

  /** The device flow. `show` tells the user where to enter which code. Ends when the code expires. */
  async signInWithCode(request: Request, show: (url: string, code: string) => void): Promise<Tokens> {
    const signIn = async (): Promise<oidc.TokenEndpointResponse> => {
      const device = await oidc.initiateDeviceAuthorization(this.#config, this.#parametersOf(request))
      show(device.verification_uri_complete ?? device.verification_uri, device.user_code)
      return await oidc.pollDeviceAuthorizationGrant(this.#config, device)
    }
    return this.#selectTokens(await explained(this.#client, signIn()))
  }

  async refresh(refreshToken: string): Promise<Tokens> {
    const response = await explained(this.#client, oidc.refreshTokenGrant(this.#config, refreshToken))
    return { refreshToken, ...this.#selectTokens(response) }
  }

  async revoke(refreshToken: string): Promise<void> {
    const hint = { token_type_hint: 'refresh_token' }
    await explained(this.#client, oidc.tokenRevocation(this.#config, refreshToken, hint))
  }

  #parametersOf({ scopes, parameters }: Request): Record<string, string> {
    // Some providers issue refresh tokens without this scope, and reject scopes that they do not know.
    const isUnknown = this.#config.serverMetadata().scopes_supported?.includes(OFFLINE_SCOPE) === false
    return { ...parameters, scope: scopes.filter((scope) => !(isUnknown && scope === OFFLINE_SCOPE)).join(' ') }
  }

  /** Many providers issue opaque access tokens, or ones for their own API. The ID token serves then. */
  #selectTokens({ access_token, id_token = '', refresh_token }: oidc.TokenEndpointResponse): Tokens {
    const { issuer, audience } = this.#client
    const now = Date.now()
    for (const token of [access_token, id_token]) {
      const { aud, exp, iat } = readJwtClaims(token)
      if (typeof exp !== 'number' || ![aud].flat().includes(audience)) continue
      const lifeMs = exp * 1000 - (typeof iat === 'number' ? iat * 1000 : now)
      const tokens = { token, renewAt: now + lifeMs / 2, expiresAt: now + lifeMs }
      return refresh_token === undefined ? tokens : { ...tokens, refreshToken: refresh_token }
    }
    const message = `${issuer} issued no JWT for the audience ${audience}. The mirror's operator can set the identity's audience to the client ID, so that the ID token is used`
    throw new CommandError(message)
  }
}

/** The global `fetch` uses neither the proxy variables nor the system's CAs. */
function createFetch(privateCa: readonly string[]): oidc.CustomFetch {
  const ca = [...listPublicRoots(), ...privateCa]
  return async (target, { method, headers, body, signal }) => {
    const form = body ? Buffer.from(String(body)) : undefined
    const request = {
      method,
      signal,
      headers: form ? { ...headers, 'content-length': form.length } : headers,
      body: form && Readable.from([form]),
    }
    const { status, headers: received, body: bytes } = await fetchWhole(new URL(target), request, ca)
    const init = { status, headers: { 'content-type': received['content-type'] ?? '' } }
    return new Response(bytes.length === 0 ? null : new Uint8Array(bytes), init)
  }
}

function explained<T>({ issuer }: Client, work: Promise<T>): Promise<T> {
  return work.catch((error: Error) => {
    throw new CommandError(`${issuer}: ${describeFailure(error)}`)
  })
}

function describeFailure(error: Error): string {
  if (error instanceof oidc.ResponseBodyError || error instanceof oidc.AuthorizationResponseError) {
    const hint = /_client$/.test(error.error)
      ? '. Register auth.login.clientId there as a public client, without a secret'
      : ''
    return `${error.error_description ?? 'the request was rejected'} (${error.error})${hint}`
  }
  const { cause } = error
  if (cause instanceof Response) return `${error.message} (HTTP ${cause.status})`
  if (!isMirrorError(cause)) return cause instanceof Error ? cause.message : error.message
  return cause.is('UPSTREAM_TLS') ? `${cause.message}. Set NODE_EXTRA_CA_CERTS to the file of its CA` : cause.message
}
