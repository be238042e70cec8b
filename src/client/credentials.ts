import { MirrorError } from '../base/errors.ts'
import { loadText } from '../base/files/text-file.ts'
import { isBearerToken, TOKEN_VARIABLE } from '../terraform/protocol/client-configuration.ts'
import { fetchJson } from './http-request.ts'
import { readJwtClaims } from './jwt-claims.ts'
import { keepRenewed } from './login/renewal.ts'
import type { StoredLogin } from './login/stored-login.ts'

/** A GitHub token lasts five minutes. It is renewed long before, so that an outage of GitHub can be bridged. */
const RENEW_AFTER_MS = 60_000
const GITHUB_LIMIT_MS = 8_000

export interface CredentialOptions {
  /** A token from the command line. */
  readonly token?: string | undefined
  /** A file with the token. It is read for every request, because Kubernetes and others replace it. */
  readonly tokenFile?: string | undefined
  /** For a token from GitHub Actions. Default: the URL of the mirror. */
  readonly audience?: string | undefined
}

export interface Credentials {
  /** Where the token comes from, for messages. */
  readonly source: string
  /** @throws MirrorError `CONFIGURATION`, `CREDENTIALS_MISSING` or `TOKEN_EXPIRED`, never with a token in it */
  readonly getToken: () => Promise<string>
}

/**
 * The first of: a given token, a token file, `TERRAMIRROR_TOKEN`, the stored login, the OIDC token of a GitHub Actions
 * job. Undefined if there is none.
 */
export function findCredentials(
  mirror: URL,
  options: CredentialOptions,
  login: StoredLogin | undefined,
): Credentials | undefined {
  const { env } = process
  const { token: given, tokenFile, audience = mirror.href } = options
  if (given !== undefined) return { source: '--token', getToken: async () => checkToken(given, '--token') }
  if (tokenFile !== undefined) return { source: tokenFile, getToken: () => readTokenFile(tokenFile) }
  const token = env[TOKEN_VARIABLE]?.trim()
  if (token) return { source: TOKEN_VARIABLE, getToken: async () => checkToken(token, TOKEN_VARIABLE) }
  if (login !== undefined) return { source: '"terramirror login"', getToken: keepRenewed(mirror, login) }
  return findGitHubCredentials(audience)
}

/** Undefined unless this is a job of GitHub Actions that may request OIDC tokens. */
export function findGitHubCredentials(audience: string): Credentials | undefined {
  const { env } = process
  const url = URL.parse(env.ACTIONS_ID_TOKEN_REQUEST_URL ?? '')
  if (url === null || !env.ACTIONS_ID_TOKEN_REQUEST_TOKEN) return undefined
  url.searchParams.set('audience', audience)
  return fromGitHub(url, env.ACTIONS_ID_TOKEN_REQUEST_TOKEN, `GitHub Actions, for the audience ${audience}`)
}

async function readTokenFile(file: string): Promise<string> {
  const read = await loadText(file)
  if ('problem' in read) throw new MirrorError('CONFIGURATION', `the token file ${file} ${read.problem}`, {})
  return checkToken(read.text.trim(), file)
}

function checkToken(token: string, source: string): string {
  if (isBearerToken(token)) return token
  throw new MirrorError('CONFIGURATION', `${source}: expected one token of letters, digits and -._~+/=`, {})
}

function fromGitHub(url: URL, requestToken: string, source: string): Credentials {
  let current: { readonly token: Promise<string>; readonly renewAt: number } | undefined
  const request = async (): Promise<string> => {
    const headers = { authorization: `Bearer ${requestToken}`, 'user-agent': 'Terramirror' }
    const { value } = await fetchJson(url, { headers, signal: AbortSignal.timeout(GITHUB_LIMIT_MS) })
    return checkToken(String(value), source)
  }
  return {
    source,
    getToken() {
      if (current !== undefined && Date.now() < current.renewAt) return current.token
      const previous = current?.token
      const token = request().catch(async (error: Error) => {
        const last = await previous?.catch(() => undefined)
        if (last !== undefined) return last
        throw new MirrorError(
          'CREDENTIALS_MISSING',
          `cannot get an OIDC token from GitHub Actions: ${error.message}`,
          {},
        )
      })
      const entry = { token, renewAt: Date.now() + RENEW_AFTER_MS }
      current = entry
      token.then(
        (text) => (entry.renewAt = Math.min(entry.renewAt, findHalfLife(text))),
        () => (entry.renewAt = 0),
      )
      return token
    },
  }
}

/** When half of the remaining life of a JWT is over, in milliseconds since 1970. */
function findHalfLife(jwt: string): number {
  const { exp } = readJwtClaims(jwt)
  return typeof exp === 'number' ? (Date.now() + exp * 1000) / 2 : Number.POSITIVE_INFINITY
}
