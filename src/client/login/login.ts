import { spawn } from 'node:child_process'
import { isMirrorError } from '../../base/errors.ts'
import { parseJsonObject } from '../../base/json.ts'
import { CommandError } from '../../command-line/command-error.ts'
import { LOGIN_PATH, LoginSettings } from '../../terraform/protocol/login.ts'
import { readJwtClaims } from '../jwt-claims.ts'
import { MirrorConnection, type MirrorEndpoint } from '../mirror-connection.ts'
import { findPrivateCa, type TrustOptions } from '../mirror-trust.ts'
import { assertEncrypted, reachMirror } from '../open-mirror.ts'
import { OidcProvider } from './oidc-provider.ts'
import { listenForRedirect } from './redirect-listener.ts'
import { LoginFile, type Tokens } from './stored-login.ts'

const OPENERS: Partial<Record<NodeJS.Platform, readonly string[]>> = {
  darwin: ['open'],
  // Unlike `start`, this needs no shell, which would split the URL at each `&`.
  win32: ['rundll32', 'url.dll,FileProtocolHandler'],
}

export interface LoginOptions extends TrustOptions {
  /** False for the device flow. */
  readonly browser: boolean
  /** Gets the instructions for the user. */
  readonly tell: (text: string) => void
}

/** A login that the mirror has accepted. */
export interface Login extends Tokens {
  readonly user: string
  readonly file: string
}

/**
 * Signs in at the OIDC provider that a mirror names. The login is stored only if the mirror accepts its token.
 * @throws CommandError or MirrorError, with what to do about it
 */
export async function logIn(url: URL, options: LoginOptions): Promise<Login> {
  assertEncrypted(url)
  const file = new LoginFile(url)
  const ca = (await findPrivateCa(url, options)) ?? (await file.read())?.ca
  const settings = await reachMirror({ url, ca }, undefined, fetchSettings)
  const client = { issuer: settings.issuer, clientId: settings.clientId, audience: settings.audience, ca }
  const tokens = await signIn(await OidcProvider.discover(client), settings, options)
  const { email, preferred_username, sub } = readJwtClaims(tokens.token)
  const user = String(email ?? preferred_username ?? sub)
  await reachMirror({ url, ca, getToken: async () => tokens.token }, `the login of ${user}`, async (endpoint) => {
    using connection = new MirrorConnection(endpoint)
    // A mirror that also serves anonymous callers ignores a token that matches no identity.
    if ((await connection.fetchProfile()).identity !== undefined) return
    throw new CommandError(`${url} does not accept ${user}; its operator can find the reason in the log`)
  })
  await using _lock = await file.lock()
  await file.write({ ...client, ...tokens })
  return { ...tokens, user, file: file.path }
}

/** Deletes a login and revokes its refresh token. Returns false if there was no login. @throws as `LoginFile` */
export async function logOut(url: URL, warn: (text: string) => void): Promise<boolean> {
  const file = new LoginFile(url)
  if ((await file.read()) === undefined) return false
  await using _lock = await file.lock()
  const login = await file.read()
  await file.remove()
  try {
    if (login?.refreshToken !== undefined) await (await OidcProvider.discover(login)).revoke(login.refreshToken)
  } catch (error) {
    warn(`the refresh token was deleted here, but not revoked at ${(error as Error).message}`)
  }
  return true
}

async function fetchSettings(endpoint: MirrorEndpoint): Promise<LoginSettings> {
  using connection = new MirrorConnection(endpoint)
  const body = await connection.fetch(LOGIN_PATH).catch((error: unknown) => {
    // An older mirror requires credentials for a path that it does not know.
    if (isMirrorError(error) && error.is('UPSTREAM_STATUS') && error.fields.upstreamStatus < 500) return ''
    throw error
  })
  const { data } = LoginSettings.safeParse(parseJsonObject(body))
  if (data !== undefined) return data
  const message = `${endpoint.url} offers no login. Check the URL, or ask the mirror's operator for a token or to set auth.login`
  throw new CommandError(message)
}

async function signIn(
  provider: OidcProvider,
  settings: LoginSettings,
  { browser, tell }: LoginOptions,
): Promise<Tokens> {
  if (!browser && provider.hasDeviceFlow) {
    return await provider.signInWithCode(settings, (url, code) =>
      tell(`To sign in, open this page on any device and enter the code ${code}:\n${url}`),
    )
  }
  using redirect = await listenForRedirect(settings.ports)
  return await provider.signInWithBrowser(settings, redirect, (url) => {
    if (browser) {
      tell(`Sign in with your browser. If it does not open, go to:\n${url}`)
      openBrowser(url, () => tell('No browser could be started. On a remote machine, use --no-browser.'))
    } else {
      const { port } = new URL(redirect.uri)
      tell(`The provider has no device flow. Forward the port (ssh -L ${port}:127.0.0.1:${port}), and go to:\n${url}`)
    }
  })
}

/** Opens a URL with `$BROWSER` or the system's default, and does not wait. Calls `onFailure` if that does not work. */
function openBrowser(url: URL, onFailure: () => void): void {
  const { BROWSER } = process.env
  const [program = 'xdg-open', ...args] = BROWSER ? [BROWSER] : (OPENERS[process.platform] ?? [])
  spawn(program, [...args, url.href], { stdio: 'ignore', detached: true })
    .on('error', onFailure)
    .on('exit', (code) => code && onFailure())
    .unref()
}
