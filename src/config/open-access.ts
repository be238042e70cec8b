import { listFirst } from '../base/list-first.ts'
import { getUnbracketedHostname } from '../base/net/host-port.ts'
import { isLocalhostName } from '../base/net/loopback.ts'
import { findClientByDefaultRegistry } from '../terraform/protocol/default-registry.ts'
import type { Hostname } from '../terraform/protocol/hostname.ts'
import type { Config, OriginConfig } from './schema.ts'
import type { ReportConfigProblem } from './schema-path.ts'

/**
 * Reports a mirror that would give private items to anyone on the network, although its operator has not said so.
 * The Helm chart repeats this rule, so that it can fail before it replaces a pod.
 */
export function validateOpenAccess(config: Config, report: ReportConfigProblem): void {
  const setting = findReachableSetting(config)
  const sources = listUnprotectedSources(config)
  if (setting === undefined || sources.length === 0) return
  const risk = `other machines can reach this mirror (${setting}), and could download private items of ${listFirst(sources, 3)} without credentials`
  const remedy = config.transparent
    ? 'clients of "transparent" have no credentials, so limit who can connect, and then add "auth: off"'
    : 'run "terramirror token ci" and add the "auth" section that it prints, or add "auth: off" if everyone on the network may have them'
  report(['auth'], `${risk}; ${remedy}`)
}

function findReachableSetting({ listen, transparent, publicUrl }: Config): string | undefined {
  const hosts = {
    'listen.host': listen.host,
    'transparent.listen.host': transparent?.listen.host,
    publicUrl: publicUrl && getUnbracketedHostname(new URL(publicUrl)),
  }
  return Object.entries(hosts).find(([, host]) => host !== undefined && !isLocalhostName(host))?.[0]
}

/** The private origins and git hosts of a mirror whose operator has not said who may use it. */
export function listUnprotectedSources(config: Config): string[] {
  const requiresClientCertificate = Object(config.listen.tls).clientCaFile !== undefined
  if (config.auth !== undefined || config.isAuthOff || requiresClientCertificate) return []
  const origins = Object.entries(config.origins).filter(([host, origin]) => isPrivateOrigin(host, origin, config))
  const gitHosts = Object.entries(config.git).filter(([host, settings]) => isPrivateGitHost(host, settings, config))
  return [...new Set([...origins, ...gitHosts].map(([host]) => host))]
}

function isPrivateOrigin(host: string, origin: OriginConfig, config: Config): boolean {
  const { filesystem, token, useHostCredentials, networkMirror, services } = origin
  const isPublicRegistry = findClientByDefaultRegistry(host as Hostname) !== undefined
  if (!isPublicRegistry || filesystem !== undefined || token !== undefined || useHostCredentials) return true
  // These servers get their credentials in `hosts` whatever `useHostCredentials` says.
  const sources = [`https://${host}/`, networkMirror, ...Object.values(services)]
  return sources.some((url) => url !== undefined && hasCredentials(url, config))
}

function isPrivateGitHost(host: string, settings: Config['git'][string], config: Config): boolean {
  // Another mirror fetched the repositories, with credentials that this one cannot see.
  if (config.parent !== undefined || config.mode === 'sealed') return true
  if (settings.allowPrivateAddresses || settings.address !== undefined) return true
  return hasCredentials(settings.url ?? `https://${host}/`, config)
}

/** True if `hosts` has credentials for any port of the URL's host. */
function hasCredentials(url: string, { hosts }: Config): boolean {
  const hostname = new URL(url).hostname.toLowerCase()
  return Object.entries(hosts)
    .filter(([name]) => new URL(`https://${name}/`).hostname === hostname)
    .some(([, { token, basic, sshKeyFile }]) => (token ?? basic ?? sshKeyFile) !== undefined)
}
