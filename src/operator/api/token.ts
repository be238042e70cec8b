import { join } from 'node:path'
import { readTextFileOrProblem } from '../../base/files/text-file.ts'
import type { MirrorCredentials } from '../../client/credentials.ts'
import { CommandError, cliUsageError } from '../../command-line/command-error.ts'
import { ADMIN_TOKEN_VARIABLE } from '../../config/load.ts'
import type { Config } from '../../config/schema.ts'
import { ADMIN_URL_EXAMPLE, type AdminServerAddress } from './server-address.ts'
import type { AdminCliSignInOptions } from './sign-in.ts'

const SIGN_IN =
  'If your identity has an admin role, run "terramirror login URL", and add --mirror URL if the admin API has another host name or shares it with another mirror. On GitHub Actions, give the job the permission "id-token: write".'
const HOW_TO_PASS = `${ADMIN_TOKEN_VARIABLE}, or give --token-file FILE (on the mirror's machine it is in admin-token in its stateDir)\n${SIGN_IN}`
const REMOTE_MIRROR = `For a mirror on another machine, pass --server URL or set ${ADMIN_URL_EXAMPLE}\nThen use "terramirror login", ${ADMIN_TOKEN_VARIABLE} or --token-file FILE`

export interface AdminTokenOptions extends AdminCliSignInOptions {
  readonly server?: string
  readonly token?: string
  readonly tokenFile?: string
}

/**
 * Looks for the token in `--token`, `--token-file` and the environment variable. For a mirror on this machine only, it
 * then tries the `admin.token` setting and `admin-token` in `stateDir`. `signedIn` comes last, or before those two with
 * `--mirror`.
 * @throws CommandError that says where it looked, and never contains a token
 */
export async function findAdminToken(
  { server, token, tokenFile, mirror }: AdminTokenOptions,
  config: Pick<Config, 'admin' | 'stateDir'>,
  address: AdminServerAddress,
  signedIn: MirrorCredentials | undefined,
): Promise<MirrorCredentials> {
  if (token !== undefined) return toCredentials(token, '--token')
  if (tokenFile !== undefined) return readToken(tokenFile, `--token-file ${tokenFile}`)
  const fromEnvironment = process.env[ADMIN_TOKEN_VARIABLE]
  if (fromEnvironment !== undefined && fromEnvironment !== '')
    return toCredentials(fromEnvironment, ADMIN_TOKEN_VARIABLE)
  const file = join(config.stateDir, 'admin-token')
  // An address on this machine may be a tunnel to another mirror.
  const mayUseLocalToken = address.isOurs && !address.isFromEnvironment && mirror === undefined
  if (!mayUseLocalToken) {
    if (signedIn !== undefined) return signedIn
    throw new CommandError(`no token for ${address.name}: set ${HOW_TO_PASS}`)
  }
  const configured = config.admin === 'off' ? undefined : config.admin.token
  if (configured !== undefined) return toCredentials(configured, 'admin.token of the configuration')
  // The mirror that --server names may run in another directory, or in a container.
  const describe = (errno: string): string =>
    errno === 'ENOENT' && server !== undefined
      ? `no token for ${address.name}: ${file} does not exist. Set ${HOW_TO_PASS}`
      : explain(errno, file)
  return await readToken(file, file, describe).catch((error) => signedIn ?? Promise.reject(error))
}

/** `describe` words the error if the file cannot be opened. */
async function readToken(
  file: string,
  source: string,
  describe?: (errno: string) => string,
): Promise<MirrorCredentials> {
  const read = await readTextFileOrProblem(file)
  if ('text' in read) return toCredentials(read.text, source)
  if (read.errno === undefined) throw cliUsageError(`${source} ${read.problem}`)
  throw new CommandError(describe?.(read.errno) ?? `no token: ${source} ${read.problem}`)
}

function explain(errno: string, file: string): string {
  const others = `${ADMIN_TOKEN_VARIABLE} or --token-file FILE`
  if (errno === 'ENOENT') {
    return `no mirror found: ${file} does not exist. If the mirror is running, run this in its directory, or pass --config FILE. Otherwise start it, or pass --local\n${REMOTE_MIRROR}`
  }
  if (errno === 'EACCES')
    return `no token: permission denied for ${file}; run this as the user of the mirror, or give ${others}`
  return `no token: ${file} cannot be read (${errno}); give ${others}`
}

function toCredentials(text: string, source: string): MirrorCredentials {
  const token = text.trim()
  if (/^[\x21-\x7e]+$/.test(token)) return { getToken: async () => token, source }
  throw cliUsageError(`${source}: expected a token of printable ASCII characters without spaces`)
}
