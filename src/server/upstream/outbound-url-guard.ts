import { isIP } from 'node:net'
import { MirrorError } from '../../base/errors.ts'
import { getUnbracketedHostname, getUrlHostAndPort, parseHostPort } from '../../base/net/host-port.ts'
import { redactUrl } from '../../base/redaction.ts'
import { findBlockedAddressError } from './address-guard.ts'

export interface OutboundUrlGuardOptions {
  /** The origin's `host[:port]`. */
  readonly hostname: string
  /** The origin's own host has a configured address, so its name is not checked. */
  readonly hasAddress: boolean
  readonly allowHttp: boolean
  readonly allowPrivateAddresses: boolean
  /** `a.example`, `*.a.example` (subdomains only), each with an optional port; undefined permits every host. */
  readonly allowedHosts: readonly string[] | undefined
}

/** Checks a URL before a request is sent: the first one, and the target of every redirect. */
export type OutboundUrlGuard = (url: URL) => void

/** Creates the guard for one origin. The guard throws MirrorError `UPSTREAM_REFUSED`. */
export function createOutboundUrlGuard(options: OutboundUrlGuardOptions): OutboundUrlGuard {
  const own = parseHostPort(options.hostname)
  const patterns = options.allowedHosts?.map(parseHostPattern)
  return (url) => {
    const isOwn = getUrlHostAndPort(url) === own
    if (url.protocol !== 'https:' && !(url.protocol === 'http:' && options.allowHttp)) {
      throw blockedUrlError(url, `${url.protocol} is not an allowed scheme for this origin`)
    }
    if (url.username !== '' || url.password !== '')
      throw blockedUrlError(url, 'the URL contains a user name or password')
    if (patterns !== undefined && !isOwn && !patterns.some((matches) => matches(url))) {
      throw blockedUrlError(url, `${url.host} is not among the allowedHosts of ${options.hostname}`)
    }
    const host = getUnbracketedHostname(url)
    if (isIP(host) === 0 || (isOwn && options.hasAddress)) return
    const blocked = findBlockedAddressError(host, host, options.allowPrivateAddresses)
    if (blocked !== undefined) throw blockedUrlError(url, blocked.reason)
  }
}

/** The error for a request that the connection guard rejected. */
export function blockedUrlError(url: URL, reason: string, cause?: unknown): MirrorError<'UPSTREAM_REFUSED'> {
  const upstreamUrl = redactUrl(url)
  const message = `Refused to connect to ${upstreamUrl}: ${reason}`
  return new MirrorError('UPSTREAM_REFUSED', message, { host: url.host, upstreamUrl, reason }, cause)
}

function parseHostPattern(pattern: string): (url: URL) => boolean {
  const [, wildcard, host = '', port] = /^(\*\.)?(.*?)(:\d+)?$/.exec(pattern.toLowerCase()) ?? []
  const name = URL.parse(`https://${host}/`)?.hostname ?? host
  return (url) => {
    if (port !== undefined && !getUrlHostAndPort(url).endsWith(port)) return false
    return wildcard === undefined ? url.hostname === name : url.hostname.endsWith(`.${name}`)
  }
}
