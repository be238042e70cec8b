import { X509Certificate } from 'node:crypto'
import { join } from 'node:path'
import { getUnbracketedHostname } from '../../base/net/host-port.ts'
import { isLocalhostName } from '../../base/net/loopback.ts'
import { isWildcardBindAddress } from '../../base/tls/certificate-names.ts'
import type { Config } from '../../config/schema.ts'
import { networkMirrorUrl } from '../../terraform/protocol/client-configuration.ts'
import { ADMIN_TOKEN_FILE } from './admin-token.ts'

/** What the notice needs to know about the server. */
export interface StartNoticeServerInfo {
  /** Ends with `/`. */
  readonly url: string
  readonly caFile: string | undefined
  /** The mirror's own CA, if it has one. */
  readonly caPem?: string | undefined
  /** URL of the admin API; undefined if it is off. */
  readonly adminUrl: string | undefined
  /** Whether it runs in our container image. */
  readonly isInImage?: boolean
}

/**
 * The text that `serve` prints at startup. Scripts wait for its first two lines. `file` is the configuration file that
 * was read.
 */
export function formatStartNotice(config: Config, server: StartNoticeServerInfo, file?: string): string {
  const origins = Object.keys(config.origins)
  const hasInHouse = Object.values(config.origins).some(({ filesystem }) => filesystem !== undefined)
  const sealed = ` (sealed: only what is cached${hasInHouse ? ' or in-house' : ''})`
  const summary = [
    `Terramirror serves ${origins.join(', ')}${config.mode === 'sealed' ? sealed : ''}`,
    `at ${networkMirrorUrl(server.url)}`,
    file === undefined ? 'No config.yaml or config.yml was found.' : `Configuration: ${file}`,
  ]
  const paragraphs = [
    summary,
    loopbackLines(config, server),
    portLines(origins),
    authLines(config),
    transparentLines(config),
    clientLines(config, server),
    operatorLines(config, server),
  ]
  return paragraphs
    .filter((lines) => lines.length > 0)
    .map((lines) => `${lines.join('\n')}\n`)
    .join('\n')
}

function loopbackLines({ listen, clientConfigDir }: Config, { isInImage }: StartNoticeServerInfo): string[] {
  const isSidecar = clientConfigDir !== undefined
  if (!isInImage || isSidecar || !isLocalhostName(listen.host)) return []
  return [
    `Warning: listen.host is ${listen.host}, so a published port of this container does not reach the mirror.`,
    `Set listen.host to "::", unless your clients or your reverse proxy share the container's network.`,
  ]
}

function clientLines(config: Config, server: StartNoticeServerInfo): string[] {
  const { clientConfigDir, transparent, listen, publicUrl } = config
  if (clientConfigDir !== undefined) {
    return [
      `The CLI and git configuration for clients is in ${clientConfigDir}.`,
      'Use those files instead of the URL above: clients reject a network mirror over plain http.',
    ]
  }
  // Its clients need no configuration, and the usual lines would name the wrong CA.
  if (transparent !== undefined) return []
  if (listen.tls === 'off' && publicUrl === undefined) {
    return [
      'TLS is off: put a reverse proxy that terminates TLS in front of this port, and set publicUrl to its address.',
      'Terraform and OpenTofu reject a network mirror over plain http.',
    ]
  }
  const lines = [...trustLines(server), `To connect Terraform or OpenTofu, open the setup page: ${server.url}`]
  const browsersSeeOwnCa = server.caPem !== undefined && !listen.behindTlsProxy
  if (browsersSeeOwnCa) lines.push('Your browser will warn about the certificate until it trusts that CA.')
  if (isWildcardBindAddress(listen.host) && publicUrl === undefined) {
    lines.push(
      'Other machines cannot use the name localhost: set publicUrl, so that the setup page and the certificate contain the right name.',
    )
  }
  return lines
}

function trustLines({ caFile, caPem }: StartNoticeServerInfo): string[] {
  if (caPem === undefined) return []
  return [
    `Clients must trust the CA in ${caFile}. Its SHA-256 fingerprint is:`,
    new X509Certificate(caPem).fingerprint256,
  ]
}

function portLines(origins: readonly string[]): string[] {
  const withPort = origins.filter((host) => host.includes(':'))
  if (withPort.length === 0) return []
  return [
    `Clients need a host block for ${withPort.join(', ')}, because a network mirror cannot serve an origin with a port.`,
    'To avoid that, give the origin a name without a port, and set origins.NAME.url to its URL.',
  ]
}

function authLines({ auth }: Config): string[] {
  if (auth === undefined) return []
  const others = auth.anonymous === 'refuse' ? 'are denied' : `get the policy ${auth.anonymous}`
  return [`Authentication is on: clients without a token ${others}. "terramirror token NAME" creates one.`]
}

function transparentLines({ transparent, dataDir }: Config): string[] {
  if (transparent === undefined) return []
  const { host, port, tls } = transparent.listen
  const trust = tls === 'auto' ? [`Their clients must trust ${join(dataDir, 'transparent', 'trust', 'ca.pem')}.`] : []
  return [`These names are served on ${host} port ${port}: ${transparent.hosts.join(', ')}`, ...trust]
}

function operatorLines(config: Config, { adminUrl }: StartNoticeServerInfo): string[] {
  const { admin, stateDir } = config
  if (admin === 'off' || adminUrl === undefined) return []
  const token = admin.token === undefined ? `in ${join(stateDir, ADMIN_TOKEN_FILE)}` : 'the configured one'
  const apiLine = `The admin API for operators is at ${adminUrl}; its token is ${token}.`
  if (adminUrl.startsWith('unix:')) return [apiLine]
  const remoteUrl = findRemoteAdminUrl(config, adminUrl)
  return [
    apiLine,
    `The console accepts the same token: ${remoteUrl ?? adminUrl}console/`,
    ...(remoteUrl === undefined ? [] : [`For commands on other machines, set TERRAMIRROR_ADMIN_URL=${remoteUrl}`]),
  ]
}

/** The admin listener under the mirror's public name. Undefined if other machines cannot use it there. */
function findRemoteAdminUrl({ admin, publicUrl }: Config, adminUrl: string): string | undefined {
  if (admin === 'off' || 'socket' in admin.listen || publicUrl === undefined) return undefined
  if (isLocalhostName(admin.listen.host)) return undefined
  const url = new URL(adminUrl)
  url.hostname = new URL(publicUrl).hostname
  return isLocalhostName(getUnbracketedHostname(url)) ? undefined : url.href
}
