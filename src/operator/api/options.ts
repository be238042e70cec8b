import type { Agent } from 'node:http'
import { type Command, Option } from 'commander'
import { isMirrorError } from '../../base/errors.ts'
import { createEnvProxyHttpAgent, getProxyEnvForUrl, sendHttpRequest } from '../../base/net/http-transport.ts'
import { ensureMainBuiltInMirror } from '../../client/built-in-mirror/local-mirror.ts'
import { cliUsageError } from '../../command-line/command-error.ts'
import { addConfigCliOptions, type ConfigCliOptions, loadConfigFromOptions } from '../../command-line/config-options.ts'
import { printNotice, withWaitNotice } from '../../command-line/terminal/output.ts'
import { ADMIN_TOKEN_VARIABLE } from '../../config/load.ts'
import { PARTIAL_READS } from '../../config/partial-reads.ts'
import { AdminClient } from './client.ts'
import { findEnvironmentAdminAddress } from './environment-address.ts'
import { ADMIN_API_RELATIVE_PATH } from './errors.ts'
import type { AdminServerAddress } from './server-address.ts'
import { ADMIN_URL_VARIABLE, getConfiguredAdminAddress, parseAdminServerAddress } from './server-address.ts'
import { findAdminCliSignInCredentials } from './sign-in.ts'
import { type AdminTokenOptions, findAdminToken } from './token.ts'
import type { AdminTlsTrust } from './trust.ts'
import { loadAdminTlsTrust } from './trust.ts'

const PROBE_TIMEOUT_MS = 5_000

export interface AdminCommandOptions extends ConfigCliOptions, AdminTokenOptions {
  readonly local?: boolean
  readonly caFile?: string
  /** Print JSON to standard output. */
  readonly json: boolean
}

const COMMON_HELP = `
Finding the mirror:
  Without --server, --config or --local, ${ADMIN_URL_VARIABLE} gives the address of the admin API.
  Otherwise the configuration gives the address, by default https://localhost:8444/.
  The first token found is used: --token, --token-file, ${ADMIN_TOKEN_VARIABLE}, and for a mirror on this machine,
  admin.token or the file admin-token in stateDir. Without a token, "terramirror login" or a CI job's OIDC token is
  used. That needs --server or ${ADMIN_URL_VARIABLE}, and an identity with an admin role.

Exit codes:
  0 success   1 the command or some items failed   2 usage error   130 interrupted
`

/** Adds the options for finding the admin API, the command's notes and examples, and the common help text. */
export function addAdminOptions(command: Command, examples: readonly string[], notes?: string): Command {
  if (notes !== undefined) command.addHelpText('after', notes)
  return addConfigCliOptions(command)
    .option('--server <url>', `the admin API, https://HOST:PORT/ or unix:PATH; default: ${ADMIN_URL_VARIABLE}`)
    .addOption(new Option('--local', 'the built-in mirror of "terramirror exec"').conflicts(['server', 'config']))
    .option('--token-file <file>', 'file with the token of the admin API')
    .option('--token <token>', 'the token itself, which other users can see in the process list')
    .option('--mirror <url>', 'the mirror whose login to use, if the admin API has another host name')
    .option('--audience <text>', "for the OIDC token of a GitHub Actions job; default: the mirror's URL, else --server")
    .option('--ca-file <file>', 'CA certificate to trust instead of the public roots')
    .option('--json', 'print the result as JSON', false)
    .addHelpText('after', `\nExamples:\n${examples.map((line) => `  ${line}\n`).join('')}${COMMON_HELP}`)
}

/**
 * Creates a client for the mirror that the options name. Reads only the settings that it needs. `timeoutMs` shortens
 * the default time limit of each request.
 * @throws CommandError, MirrorError `CONFIGURATION`
 */
export async function createAdminClient(
  command: Command,
  options: AdminCommandOptions,
  timeoutMs?: number,
): Promise<AdminClient> {
  const { server, local, token, tokenFile, caFile } = options
  if (local) {
    const notice = 'Waiting for the built-in mirror to finish the work of other commands…'
    const mirror = await withWaitNotice(notice, ensureMainBuiltInMirror())
    return new AdminClient({
      // Node.js warns about an IP address as the name of a TLS server.
      address: { ...parseAdminServerAddress(mirror.adminUrl), serverName: 'localhost' },
      token: { getToken: async () => mirror.token, source: 'the built-in mirror' },
      trust: { options: { ca: [mirror.ca] }, trusted: 'the CA of the built-in mirror' },
      version: getProgramVersion(command),
      timeoutMs,
    })
  }
  const given = server === undefined ? await findEnvironmentAdminAddress(options) : parseAdminServerAddress(server)
  if (options.mirror !== undefined && given === undefined) {
    throw cliUsageError(
      `--mirror only selects a login; name the admin API with --server or ${ADMIN_URL_VARIABLE}, such as https://HOST:8444/`,
    )
  }
  const hasToken = Boolean(token ?? tokenFile ?? process.env[ADMIN_TOKEN_VARIABLE])
  const only = PARTIAL_READS.adminApi
  const skipsFile = given?.isFromEnvironment === true
  const config = await loadConfigFromOptions(options, { only, skipsFile }).catch((error: unknown) => {
    // A file that happens to be here may belong to another program. It is needed only for the address or the token.
    const isNeeded = given === undefined || (given.isOurs && !hasToken)
    if (isNeeded || options.config !== undefined || !isMirrorError(error)) throw error
    return loadConfigFromOptions(options, { only, skipsFile: true })
  })
  const address = given ?? getConfiguredAdminAddress(config)
  const signIn = given && !hasToken ? await findAdminCliSignInCredentials(options, given) : undefined
  const found = await findAdminToken(options, config, address, signIn?.credentials)
  const trust = await loadAdminTlsTrust(address, config, caFile, signIn?.ca)
  const agent = await findProxyAgent(address, trust, timeoutMs)
  return new AdminClient({ address, token: found, trust, agent, version: getProgramVersion(command), timeoutMs })
}

/** The version alone, without the commit that follows it. */
function getProgramVersion(command: Command): string {
  if (command.parent !== null) return getProgramVersion(command.parent)
  const [version = ''] = (command.version() ?? '').split(' ')
  return version
}

/**
 * An agent for the environment's proxy, as the client commands use it, or undefined for a direct connection. The proxy
 * often cannot reach the admin API's port or network, so it is probed first, without the token.
 */
async function findProxyAgent(
  { name, isOurs }: AdminServerAddress,
  { options }: AdminTlsTrust,
  timeoutMs = PROBE_TIMEOUT_MS,
): Promise<Agent | undefined> {
  if (isOurs) return undefined
  const url = new URL(ADMIN_API_RELATIVE_PATH, name)
  try {
    if (getProxyEnvForUrl(url) === undefined) return undefined
    const agent = createEnvProxyHttpAgent(url, options)
    const response = await sendHttpRequest(url, {
      agent,
      connectMs: timeoutMs,
      signal: AbortSignal.timeout(timeoutMs),
    })
    response.destroy()
    if (response.statusCode === 401) return agent
    throw new Error(`HTTP ${response.statusCode}`)
  } catch (error) {
    printNotice(
      `connecting directly, because HTTPS_PROXY does not lead to the admin API (${(error as Error).message}); add ${url.hostname} to NO_PROXY`,
    )
    return undefined
  }
}
