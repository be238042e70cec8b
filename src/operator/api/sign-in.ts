import { stripUrlLogin } from '../../base/net/basic-auth.ts'
import { findGitHubOidcCredentials, findMirrorCredentials, type MirrorCredentials } from '../../client/credentials.ts'
import { findDefaultMirrorUrl } from '../../client/login/default-mirror.ts'
import { LoginFile } from '../../client/login/stored-login.ts'
import { parseBaseUrl } from '../../command-line/base-url.ts'
import { printNotice } from '../../command-line/terminal/output.ts'
import type { AdminServerAddress } from './server-address.ts'

export interface AdminCliSignInOptions {
  /** The URL at which clients reach the mirror. */
  readonly mirror?: string
  readonly audience?: string
}

/** The credentials that this user or job has as a client of the mirror. */
export interface AdminCliSignInCredentials {
  readonly credentials: MirrorCredentials | undefined
  /** The private CA stored with the login, as PEM. */
  readonly ca: readonly string[]
}

/**
 * Finds the credentials that client commands would use, for an identity with an admin role. They are sent to `--server`
 * only if it has their mirror's host name, or if `--mirror` ties it to that mirror. Any other admin API gets at most a
 * GitHub Actions token with its own URL as the audience.
 * @throws CommandError (usage)
 */
export async function findAdminCliSignInCredentials(
  options: AdminCliSignInOptions,
  address: AdminServerAddress,
): Promise<AdminCliSignInCredentials> {
  const { env } = process
  const audience = options.audience ?? (env.TERRAMIRROR_AUDIENCE || undefined)
  const mirror = options.mirror === undefined ? findOwnMirror(address) : parseBaseUrl(options.mirror, '--mirror')
  if (mirror === undefined) {
    const isRemote = !('socketPath' in address.target)
    return { credentials: isRemote ? findGitHubOidcCredentials(options.audience ?? address.name) : undefined, ca: [] }
  }
  const file = new LoginFile(mirror)
  const login = await file.read()
  // Only a warning, because another token may still be found.
  if (login === undefined && file.exists())
    printNotice(
      `warning: your login in ${file.path} is damaged or cannot be read; run "terramirror login ${stripUrlLogin(mirror)}"`,
    )
  const tokenFile = env.TERRAMIRROR_TOKEN_FILE || undefined
  return { credentials: findMirrorCredentials(mirror, { audience, tokenFile }, login), ca: login?.ca ?? [] }
}

function findOwnMirror({ name }: AdminServerAddress): URL | undefined {
  const { hostname } = new URL(name)
  // With logins to several mirrors on one host, the last one may not be the one that is meant.
  const text = process.env.TERRAMIRROR_URL || (LoginFile.countForHost(hostname) > 1 ? '' : findDefaultMirrorUrl()) || ''
  const isSameHost = URL.parse(text)?.hostname === hostname
  return isSameHost ? parseBaseUrl(text, 'TERRAMIRROR_URL') : undefined
}
