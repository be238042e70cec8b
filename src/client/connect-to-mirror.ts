import { hasErrorCode, MirrorError } from '../base/errors.ts'
import { decodeText } from '../base/files/text-file.ts'
import { parseJsonObject } from '../base/json.ts'
import { stripUrlLogin } from '../base/net/basic-auth.ts'
import { listDefaultRootCas } from '../base/net/ca-certificates.ts'
import { isLoopbackUrl } from '../base/net/loopback.ts'
import { redactUrl } from '../base/redaction.ts'
import { readInstallSourceMirrorCa } from '../base/runtime/install-source-mirror.ts'
import { printNotice } from '../command-line/terminal/output.ts'
import { TOKEN_ENV_VARIABLE } from '../terraform/protocol/client-configuration.ts'
import { OIDC_LOGIN_SETTINGS_PATH, OidcLoginSettings } from '../terraform/protocol/login.ts'
import { connectToBuiltInMirror } from './built-in-mirror/local-mirror.ts'
import {
  findMirrorCredentials,
  LOGIN_CREDENTIALS_SOURCE,
  type MirrorCredentialOptions,
  type MirrorCredentials,
  type WarningCallback,
} from './credentials.ts'
import { LoginFile, type StoredLogin } from './login/stored-login.ts'
import {
  type ConnectedMirror,
  fetchProfileAndFinishConnecting,
  MirrorConnection,
  type MirrorEndpoint,
} from './mirror-connection.ts'
import { loadUserSpecifiedCa, type MirrorCaCliOptions } from './mirror-trust.ts'
import { findTerraformCredentials } from './terraform-credentials.ts'

const MIRROR_FAILURES = ['UPSTREAM_UNREACHABLE', 'UPSTREAM_TLS', 'UPSTREAM_STATUS', 'UPSTREAM_INVALID'] as const

export interface ConnectToMirrorOptions extends MirrorCredentialOptions, MirrorCaCliOptions {
  /** The base URL of a team's mirror. Undefined for the built-in one. */
  readonly url: URL | undefined
}

/**
 * Connects to a team's mirror, or starts the built-in one, and learns what this caller may use.
 * @throws MirrorError with what to do about it
 */
export async function connectToMirror(
  { url: urlWithLogin, ...options }: ConnectToMirrorOptions,
  warn: WarningCallback = printNotice,
): Promise<ConnectedMirror> {
  if (urlWithLogin === undefined) return await fetchProfileAndFinishConnecting(await connectToBuiltInMirror(), true)
  // Only requests get the password, so that no message can show it.
  const url = stripUrlLogin(urlWithLogin)
  const file = new LoginFile(url)
  const login = await file.read()
  const credentials = findMirrorCredentials(url, options, login, warn)
  if (credentials === undefined && file.exists()) {
    const message = `your login in ${file.path} is damaged or cannot be read\nRun: terramirror login ${url}`
    throw new MirrorError('CONFIGURATION', message, {})
  }
  if (credentials !== undefined) assertSecureTokenTransport(url)
  const ca = (await loadUserSpecifiedCa(urlWithLogin, options, decodeText)) ?? login?.ca
  const endpoint = { url: urlWithLogin, ca }
  // A job may have the OIDC permission only for its cloud provider, and the mirror may not need a token.
  const missing = await credentials?.getToken().then(
    () => undefined,
    (error: unknown) => (hasErrorCode(error, 'CREDENTIALS_MISSING') ? error : Promise.reject(error)),
  )
  const terraformCredentials = credentials === undefined ? await findTerraformCredentials(url) : undefined
  const mirror = await openWithCredentials(
    endpoint,
    missing ? undefined : (credentials ?? terraformCredentials),
    warn,
  ).catch(async (error: unknown) => {
    if (!hasErrorCode(error, 'UPSTREAM_STATUS') || error.fields.upstreamStatus >= 500) throw error
    if (terraformCredentials === undefined || error.fields.upstreamStatus !== 401) throw missing ?? error
    // Nothing renews the token of `terraform login`, and the mirror may not need it.
    warn(`${error.message}. Trying without it.`)
    const anonymous = await openWithCredentials(endpoint, undefined, warn)
    if (anonymous.profile.strictAccess)
      closeAndFail(
        anonymous,
        `${url.host} rejected your token, and might apply the wrong policy without it\nCorrect or remove that token. If the mirror offers a login, run: terramirror login ${url}`,
      )
    return anonymous
  })
  if (!mirror.hasCredentials) checkMissingToken(mirror, { url, ...options }, missing, warn)
  if (login !== undefined && credentials?.source === LOGIN_CREDENTIALS_SOURCE)
    await warnOfNewScopes(url, mirror, login, warn)
  return { ...mirror, caSource: describeCa(url, options, ca) }
}

function describeCa(
  { hostname }: URL,
  { caFile, caFingerprint }: MirrorCaCliOptions,
  ca: string[] | undefined,
): string | undefined {
  if (ca !== undefined)
    return caFile ?? (caFingerprint === undefined ? 'the CA of your login' : 'the given fingerprint')
  return (
    readInstallSourceMirrorCa(hostname) &&
    "the CA that was installed with this command, or this machine's root certificates"
  )
}

/** Reports or stops a job that was meant to have a token. `failure` is that of GitHub's token service. */
function checkMissingToken(
  mirror: ConnectedMirror,
  { url, audience }: ConnectToMirrorOptions & { url: URL },
  failure: Error | undefined,
  warn: WarningCallback,
): void {
  const { hasIdentities, hasOnlyLogins } = mirror.profile
  if (failure && hasIdentities && (audience || !hasOnlyLogins))
    closeAndFail(
      mirror,
      `${failure.message}. Without the token, ${url.host} might apply the wrong policy. Run the job again`,
    )
  if (failure) warn(`${failure.message}. Continuing without credentials, which ${url.host} allows.`)
  if (!hasIdentities) return
  // A script that failed to get its token leaves the variable empty.
  if (process.env[TOKEN_ENV_VARIABLE] !== undefined)
    continueAnonymously(mirror, warn, `${TOKEN_ENV_VARIABLE} is set, but empty`)
  if (process.env.GITHUB_ACTIONS !== 'true') return
  if (audience) {
    const problem = 'The job sets an audience, but gets no OIDC token without the permission "id-token: write"'
    continueAnonymously(mirror, warn, problem, 'Add the permission, or remove --audience and TERRAMIRROR_AUDIENCE')
  } else if (!hasOnlyLogins) {
    // The job may be anonymous on purpose, so not even `strictAccess` stops it.
    warn('The job gets no OIDC token without the permission "id-token: write". Continuing as an anonymous client.')
  }
}

function continueAnonymously(
  mirror: ConnectedMirror,
  warn: WarningCallback,
  problem: string,
  remedy = 'Correct the token, or remove it',
): void {
  if (mirror.profile.strictAccess) closeAndFail(mirror, `${problem}. ${remedy} to continue as an anonymous client`)
  warn(`${problem}. Continuing as an anonymous client.`)
}

function closeAndFail(mirror: ConnectedMirror, message: string): never {
  mirror[Symbol.dispose]()
  throw new MirrorError('CREDENTIALS_MISSING', message, {})
}

/**
 * Warns if the mirror now requests a scope that the stored login lacks. Only a new login can add it. Without that
 * scope's claims, the login may match only a later identity, with another policy.
 */
async function warnOfNewScopes(
  url: URL,
  { connection, profile }: ConnectedMirror,
  { scopes }: StoredLogin,
  warn: WarningCallback,
): Promise<void> {
  if (!profile.identityRank) return
  const { data } = OidcLoginSettings.safeParse(
    parseJsonObject(await connection.fetch(OIDC_LOGIN_SETTINGS_PATH).catch(() => '')),
  )
  const added = data?.scopes.find((scope) => !scopes.includes(scope))
  if (added === undefined) return
  warn(
    `Your login lacks the scope ${added}, which ${url.host} now requests, so you may get the wrong policy. Run: terramirror login ${url}`,
  )
}

async function openWithCredentials(
  { url, ca }: MirrorEndpoint,
  credentials: MirrorCredentials | undefined,
  warn: WarningCallback,
): Promise<ConnectedMirror> {
  const { getToken, source, identity } = credentials ?? {}
  const mirror = await sendFirstMirrorRequest({ url, ca, getToken }, source, (endpoint) =>
    source === LOGIN_CREDENTIALS_SOURCE
      ? openWithLogin(endpoint, identity)
      : fetchProfileAndFinishConnecting(new MirrorConnection(endpoint), false),
  )
  if (mirror.profile.ignoresToken) {
    const mismatch = `matches no identity or token of ${url.host}`
    // The password may be meant for a reverse proxy that passes it on.
    if (source === undefined) warn(`The password in the mirror's URL ${mismatch}. Continuing as an anonymous client.`)
    else continueAnonymously(mirror, warn, `The token from ${source} ${mismatch}`)
  }
  const hasPrivateCa = (ca ?? readInstallSourceMirrorCa(url.hostname)) !== undefined
  return { ...mirror, hasPrivateCa, hasCredentials: getToken !== undefined, tokenSource: source }
}

/** Keeps a login that lost its `original` identity from getting a later identity's policy, or `auth.anonymous`. */
async function openWithLogin(endpoint: MirrorEndpoint, original: string | undefined): Promise<ConnectedMirror> {
  const { url, getToken } = endpoint
  const first = await fetchProfileAndFinishConnecting(new MirrorConnection(endpoint), false)
  const { identity } = first.profile
  if (identity !== undefined && identity === (original ?? identity)) return first
  // A mirror that no longer offers a login may have no identities at all.
  if (identity === undefined && !(await first.connection.fetch(OIDC_LOGIN_SETTINGS_PATH).catch(() => false)))
    return first
  first[Symbol.dispose]()
  // A new token has the person's current groups.
  if (identity === undefined) await getToken?.(await getToken())
  const connection = new MirrorConnection(endpoint)
  // Only the mirror can tell a lost identity from a renamed one.
  connection.requiredIdentity = original
  const second = await fetchProfileAndFinishConnecting(connection, false)
  if (second.profile.identity !== undefined) return second
  second[Symbol.dispose]()
  const message = `${url.host} no longer accepts your login, and would treat you as an anonymous client\nRun: terramirror login ${stripUrlLogin(url)}`
  throw new MirrorError('TOKEN_REFUSED', message, { reason: 'it matches no identity' })
}

/** @throws MirrorError `CONFIGURATION` if a token for this mirror would cross the network in plain text */
export function assertSecureTokenTransport(url: URL): void {
  if (url.protocol !== 'http:' || isLoopbackUrl(url)) return
  throw new MirrorError('CONFIGURATION', `the token would be sent to ${url.host} unencrypted; use an https URL`, {})
}

/**
 * Makes the first request to a team's mirror. `source` says where the token came from, if there is one.
 * @throws any error of `request`. A failure of the mirror also says what to do about it
 */
export async function sendFirstMirrorRequest<T>(
  endpoint: MirrorEndpoint,
  source: string | undefined,
  request: (endpoint: MirrorEndpoint) => Promise<T>,
): Promise<T> {
  const installedCa = endpoint.ca === undefined ? readInstallSourceMirrorCa(endpoint.url.hostname) : undefined
  try {
    return await request(installedCa ? { ...endpoint, ca: [installedCa] } : endpoint).catch((error: unknown) => {
      // The system's CA certificates are slow to read, and most mirrors do not need them. A reverse proxy may.
      if (endpoint.ca !== undefined || !hasErrorCode(error, 'UPSTREAM_TLS')) throw error
      return request({ ...endpoint, ca: listDefaultRootCas() })
    })
  } catch (error) {
    if (!hasErrorCode(error, ...MIRROR_FAILURES)) throw error
    const message = `cannot use the mirror ${redactUrl(endpoint.url)}: ${explain(error, endpoint, source)}`
    throw new MirrorError(error.code, message, error.fields, error)
  }
}

/** The port for clients has other codes. With an admin token, the response is a 404 that points to the admin API. */
export function isResponseFromAdminPort({ fields }: MirrorError<'UPSTREAM_STATUS'>): boolean {
  return fields.detail === 'UNAUTHORIZED' || fields.upstreamBaseUrl === '/admin/api/v1/'
}

/** The mirror's own denials have an error code. */
export function isDenialFromProxy({ fields }: MirrorError<'UPSTREAM_STATUS'>): boolean {
  return [401, 403].includes(fields.upstreamStatus) && fields.detail === undefined
}

function explain(error: MirrorError, { url, ca }: MirrorEndpoint, source: string | undefined): string {
  if (error.is('UPSTREAM_TLS')) {
    const forget = ca
      ? `. If it no longer has one, omit these options. "terramirror logout ${redactUrl(url)}" forgets the CA of a login`
      : ''
    return `${error.message}. If it has a private CA, get the CA from the mirror's operator and pass --ca-file or --ca-fingerprint${forget}`
  }
  if (!error.is('UPSTREAM_STATUS')) return `${error.message}. Check --mirror or TERRAMIRROR_URL`
  const { upstreamStatus } = error.fields
  if (isResponseFromAdminPort(error))
    return "this is the mirror's admin port. Use its port for clients (listen.port, 8443 by default)"
  if (upstreamStatus === 400 && url.protocol === 'http:')
    return `${error.message}. If that port uses TLS, try https in --mirror or TERRAMIRROR_URL`
  if (upstreamStatus === 404) return 'the server does not support this command. Check the URL, or upgrade the mirror'
  if (upstreamStatus >= 300 && upstreamStatus < 400) {
    return `${error.message}, a redirect. Check whether the mirror has moved, or is behind a proxy with its own sign-in page`
  }
  if (isDenialFromProxy(error)) {
    const sent = source === undefined ? 'No token was sent' : `The token came from ${source}`
    return `${error.message}, but that response is not from the mirror. If a reverse proxy there has its own sign-in, ask its operator to exempt clients from it. ${sent}`
  }
  if (upstreamStatus !== 401) return error.message
  if (source === LOGIN_CREDENTIALS_SOURCE)
    return `${error.message}. The token came from ${source}\nRun: terramirror login ${redactUrl(url)}`
  if (source !== undefined) return `${error.message}. The token came from ${source}`
  return `it requires credentials. Set ${TOKEN_ENV_VARIABLE}, pass --token-file, or run "terramirror login". On GitHub Actions, give the job the permission "id-token: write"`
}
