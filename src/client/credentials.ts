import { MirrorError } from '../base/errors.ts'
import { readTextFileOrProblem } from '../base/files/text-file.ts'
import { stripUrlLogin } from '../base/net/basic-auth.ts'
import { printNotice } from '../command-line/terminal/output.ts'
import { isBearerToken, TOKEN_ENV_VARIABLE } from '../terraform/protocol/client-configuration.ts'
import { fetchJsonForCli } from './http-request.ts'
import { readJwtClaims } from './jwt-claims.ts'
import { createLoginTokenGetter } from './login/renewal.ts'
import type { StoredLogin } from './login/stored-login.ts'
import {
  createRenewingTokenGetter,
  type GetOrRenewToken,
  type RenewableClientToken,
  TOKEN_RENEWAL_RETRY_MS,
} from './token-renewal.ts'

/** A GitHub token lasts five minutes. It is renewed long before, so that an outage of GitHub can be bridged. */
const RENEW_AFTER_MS = 60_000
const GITHUB_LIMIT_MS = 8_000

/** The `source` of a stored login. */
export const LOGIN_CREDENTIALS_SOURCE = '"terramirror login"'

/** Reports a problem with the credentials that does not stop the command. */
export type WarningCallback = (text: string) => void

export interface MirrorCredentialOptions {
  /** A token from the command line. */
  readonly token?: string | undefined
  /** A file with the token. It is read for every request, because Kubernetes and others replace it. */
  readonly tokenFile?: string | undefined
  /** For a token from GitHub Actions. Default: the URL of the mirror. */
  readonly audience?: string | undefined
}

export interface MirrorCredentials {
  /** Where the token comes from, for messages. */
  readonly source: string
  /** The identity that a login had at the sign-in. */
  readonly identity?: string | undefined
  /**
   * Errors never contain a token.
   * @throws MirrorError `CONFIGURATION`, `TOKEN_EXPIRED`, or `CREDENTIALS_MISSING` if GitHub fails
   */
  readonly getToken: GetOrRenewToken
}

/**
 * The first of: a given token, a token file, `TERRAMIRROR_TOKEN`, the stored login, the OIDC token of a GitHub Actions
 * job. Undefined if there is none.
 */
export function findMirrorCredentials(
  mirror: URL,
  options: MirrorCredentialOptions,
  login: StoredLogin | undefined,
  warn: WarningCallback = printNotice,
): MirrorCredentials | undefined {
  const { env } = process
  const { token: given, tokenFile, audience = stripUrlLogin(mirror).href } = options
  if (given !== undefined) return { source: '--token', getToken: async () => checkToken(given, '--token') }
  if (tokenFile !== undefined) return { source: tokenFile, getToken: () => readTokenFile(tokenFile) }
  const token = env[TOKEN_ENV_VARIABLE]?.trim()
  if (token) return { source: TOKEN_ENV_VARIABLE, getToken: async () => checkToken(token, TOKEN_ENV_VARIABLE) }
  const job = findGitHubOidcCredentials(audience)
  if (login === undefined) return job
  if (job !== undefined) {
    warn(
      `A login on this runner takes precedence over the job's OIDC token. To remove it: terramirror logout ${stripUrlLogin(mirror)}`,
    )
  }
  return { source: LOGIN_CREDENTIALS_SOURCE, identity: login.identity, getToken: createLoginTokenGetter(mirror, login) }
}

/** Undefined unless this is a job of GitHub Actions that may request OIDC tokens. */
export function findGitHubOidcCredentials(audience: string): MirrorCredentials | undefined {
  const { env } = process
  const url = URL.parse(env.ACTIONS_ID_TOKEN_REQUEST_URL ?? '')
  if (url === null || !env.ACTIONS_ID_TOKEN_REQUEST_TOKEN) return undefined
  url.searchParams.set('audience', audience)
  return fromGitHub(url, env.ACTIONS_ID_TOKEN_REQUEST_TOKEN, `GitHub Actions, for the audience ${audience}`)
}

async function readTokenFile(file: string): Promise<string> {
  const read = await readTextFileOrProblem(file)
  if ('problem' in read) throw new MirrorError('CONFIGURATION', `the token file ${file} ${read.problem}`, {})
  return checkToken(read.text.trim(), file)
}

function checkToken(token: string, source: string): string {
  if (isBearerToken(token)) return token
  throw new MirrorError('CONFIGURATION', `${source}: expected one token of letters, digits and -._~+/=`, {})
}

function fromGitHub(url: URL, requestToken: string, source: string): MirrorCredentials {
  const renew = async (): Promise<RenewableClientToken> => {
    const headers = { authorization: `Bearer ${requestToken}`, 'user-agent': 'Terramirror' }
    const { value } = await fetchJsonForCli(url, { headers, signal: AbortSignal.timeout(GITHUB_LIMIT_MS) })
    const token = checkToken(String(value ?? ''), source)
    const { exp } = readJwtClaims(token)
    const expiresAt = typeof exp === 'number' ? exp * 1000 : Number.POSITIVE_INFINITY
    return { token, expiresAt, renewAt: Math.min(Date.now() + RENEW_AFTER_MS, (Date.now() + expiresAt) / 2) }
  }
  const giveUp = (error: Error, { token }: RenewableClientToken): RenewableClientToken => {
    const later = Date.now() + TOKEN_RENEWAL_RETRY_MS
    // The mirror decides about an expired token: it may have leeway, or need no credentials.
    if (token !== '') return { token, renewAt: later, expiresAt: later }
    throw new MirrorError('CREDENTIALS_MISSING', `cannot get an OIDC token from GitHub Actions: ${error.message}`, {})
  }
  return { source, getToken: createRenewingTokenGetter({ token: '', renewAt: 0, expiresAt: 0 }, { renew, giveUp }) }
}
