import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type BasicAuthLogin, formatBasicAuthHeader } from '../../../base/net/basic-auth.ts'
import type { GitCredentials } from '../git-credentials.ts'
import type { GitEnvironment } from './git-command.ts'
import type { GitEgressProxy } from './git-egress-proxy.ts'

/** The login that is configured for a host; undefined if there is none. */
export function findGitHostLogin(host: string, { basic, token }: GitCredentials = {}): BasicAuthLogin | undefined {
  if (token !== undefined) return { user: tokenUser(host, token), password: token }
  if (basic === undefined) return undefined
  const [user = '', ...password] = basic.split(':')
  return { user, password: password.join(':') }
}

/** The `Authorization` headers to try at a host. Most hosts take a token as a password, some only as a bearer token. */
export function listGitAuthHeaders(host: string, credentials: GitCredentials | undefined): string[] {
  const login = findGitHostLogin(host, credentials)
  if (login === undefined) return []
  return [formatBasicAuthHeader(login), ...(credentials?.token === undefined ? [] : [`Bearer ${credentials.token}`])]
}

/** Hosts lock accounts after repeated failures, so the form that worked last goes first. */
export function orderGitAuthHeaders(forms: readonly string[], accepted: string | undefined): string[] {
  return [...new Set([...forms.filter((form) => form === accepted), ...forms])]
}

/** Bitbucket Cloud requires different user names for API tokens and access tokens. The default is GitHub's. */
function tokenUser(host: string, token: string): string {
  if (host === 'bitbucket.org') return token.startsWith('ATAT') ? 'x-bitbucket-api-token-auth' : 'x-token-auth'
  return 'x-access-token'
}

/**
 * Returns an environment in which git sends a login with every request to the host of `url`. By default, git sends it
 * only after a 401, which public repositories never return, and hosts allow anonymous clients far fewer requests. Git
 * would also send the login to the target of a redirect, so this environment can connect to no other host.
 */
export async function withPreemptiveGitAuth(
  env: GitEnvironment,
  {
    url,
    authorization,
    proxy,
    directory,
  }: { url: URL; authorization: string; proxy: GitEgressProxy; directory: string },
): Promise<GitEnvironment> {
  const path = join(directory, 'login')
  const header = `Authorization: ${authorization}`.replaceAll(/["\\]/g, '\\$&')
  const section = `[http "${url.origin}/"]\n\textraHeader = "${header}"\n`
  await writeFile(path, section, { mode: 0o600 })
  const count = Number(env.GIT_CONFIG_COUNT)
  return {
    ...env,
    GIT_CONFIG_COUNT: String(count + 3),
    // The last value counts.
    [`GIT_CONFIG_KEY_${count}`]: 'http.proxy',
    [`GIT_CONFIG_VALUE_${count}`]: `http://${proxy.credentialsFor(url)}@127.0.0.1:${proxy.port}`,
    // The store would forget the login if the host rejected it.
    [`GIT_CONFIG_KEY_${count + 1}`]: 'credential.helper',
    [`GIT_CONFIG_VALUE_${count + 1}`]: '',
    // Git 2.31 does not know `GIT_CONFIG_GLOBAL`.
    [`GIT_CONFIG_KEY_${count + 2}`]: 'include.path',
    [`GIT_CONFIG_VALUE_${count + 2}`]: path,
  }
}
