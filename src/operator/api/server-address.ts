import { isIP } from 'node:net'
import { getUnbracketedHostname } from '../../base/net/host-port.ts'
import { isLocalhostName } from '../../base/net/loopback.ts'
import { CommandError, cliUsageError } from '../../command-line/command-error.ts'
import { toLocalConnectAddress } from '../../config/address-schemas.ts'
import type { Config } from '../../config/schema.ts'

/** The default of `--server`. */
export const ADMIN_URL_VARIABLE = 'TERRAMIRROR_ADMIN_URL'

/** For messages that suggest the variable. The address is never derived from a login, which may be for production. */
export const ADMIN_URL_EXAMPLE = `${ADMIN_URL_VARIABLE}=https://mirror.example.com:8444/`

export interface AdminServerAddress {
  /** For messages: `https://localhost:8444/`, `unix:/run/terramirror/admin.sock`. */
  readonly name: string
  readonly isSecure: boolean
  readonly target: { readonly host: string; readonly port: number } | { readonly socketPath: string }
  /** The name that the certificate must have. */
  readonly serverName: string
  /** The prefix before `admin/api/v1/`: `/`, or the path of a reverse proxy. */
  readonly basePath: string
  /** True for the configured mirror, or another process on this machine. */
  readonly isOurs: boolean
  /** True if it comes from the configuration, which then also names its certificate file. */
  readonly isConfigured: boolean
  /** True if it comes from `TERRAMIRROR_ADMIN_URL`. The working directory then describes no part of this mirror. */
  readonly isFromEnvironment?: boolean
}

/**
 * Parses `--server`: `https://HOST:PORT/`, `unix:PATH`, or `http://` for this machine only. `source` begins each error.
 * @throws CommandError (usage)
 */
export function parseAdminServerAddress(text: string, source = '--server'): AdminServerAddress {
  if (text === 'unix:') throw cliUsageError(`${source}: expected the path of a socket after unix:`)
  if (text.startsWith('unix:')) return socketAddress(text.slice('unix:'.length).replace(/^\/\/(?=\/)/, ''), false)
  const url = URL.parse(text)
  if (url === null || !/^https?:$/.test(url.protocol) || url.search !== '' || url.hash !== '') {
    throw cliUsageError(`${source}: expected https://HOST:PORT/ or unix:PATH`)
  }
  if (url.username !== '' || url.password !== '') {
    throw cliUsageError(`${source}: remove the user and password, and pass the token with --token-file FILE`)
  }
  const isSecure = url.protocol === 'https:'
  const host = getUnbracketedHostname(url)
  if (!isSecure && !isLocalhostName(host)) {
    throw cliUsageError(`${source}: the token would be sent unencrypted over plain http; give an https URL`)
  }
  const basePath = url.pathname.replace(/\/?(admin\/api\/v1\/?)?$/, '/')
  const defaultPort = isSecure ? 443 : 80
  const port = url.port === '' ? defaultPort : Number(url.port)
  const name = new URL(basePath, url).href
  const isOurs = isLocalhostName(host)
  return { name, isSecure, target: { host, port }, serverName: host, basePath, isOurs, isConfigured: false }
}

/**
 * The admin API's address for the mirror that serves this configuration on this machine.
 * @throws CommandError if the admin API is off or has no fixed port
 */
export function getConfiguredAdminAddress({ admin, listen }: Pick<Config, 'admin' | 'listen'>): AdminServerAddress {
  if (admin === 'off')
    throw new CommandError('this mirror has no admin API (admin: off); pass --server URL to use another mirror')
  if ('socket' in admin.listen) return socketAddress(admin.listen.socket, true)
  const { host: configured, port } = admin.listen
  if (port === 0) {
    throw new CommandError('the admin API is configured to use any free port (0); give --server URL')
  }
  const host = toLocalConnectAddress(configured)
  const isSecure = listen.tls !== 'off'
  const urlHost = isIP(host) === 6 ? `[${host}]` : host
  const shown = isLocalhostName(host) ? 'localhost' : urlHost
  return {
    name: `${isSecure ? 'https' : 'http'}://${shown}:${port}/`,
    isSecure,
    target: { host, port },
    // Every generated certificate has this name.
    serverName: 'localhost',
    basePath: '/',
    isOurs: true,
    isConfigured: true,
  }
}

function socketAddress(path: string, isConfigured: boolean): AdminServerAddress {
  const socket = { isSecure: false, target: { socketPath: path }, serverName: 'localhost', basePath: '/' }
  return { name: `unix:${path}`, ...socket, isOurs: true, isConfigured }
}
