import { isIP } from 'node:net'
import { MirrorError } from '../../../base/errors.ts'
import { getUnbracketedHostname, getUrlHostAndPort, parseHostPort } from '../../../base/net/host-port.ts'
import { redactUrl } from '../../../base/redaction.ts'
import { findBlockedAddressError } from './address-guard.ts'

export interface OutboundUrlGuardOptions {
  /** The origin's `host[:port]`. */
  readonly hostname: string
  /** The origin's own host has a configured address, so its name is not checked. */
  readonly hasAddress: boolean
  readonly allowHttp: boolean
  readonly allowPrivateAddresses: boolean
  /** As in `OriginClientOptions`. */
  readonly allowedSite?: string
  /** `a.example`, `*.a.example` (subdomains only), each with an optional port; undefined permits every host. */
  readonly allowedHosts: readonly string[] | undefined
}

const NOT_ALLOWED = 'is not among the allowedHosts of'

/** Checks a URL before a request is sent: the first one, and the target of every redirect. */
export type OutboundUrlGuard = (url: URL) => void

/** Creates the guard for one origin. The guard throws MirrorError `UPSTREAM_REFUSED`. */
export function createOutboundUrlGuard(options: OutboundUrlGuardOptions): OutboundUrlGuard {
  const own = parseHostPort(options.hostname)
  const patterns = options.allowedHosts?.map(parseHostPattern)
  return (url) => {
    const isOwn = getUrlHostAndPort(url) === own
    const isAllowedSite = url.origin === options.allowedSite
    const schemes = options.allowHttp || isAllowedSite ? ['https:', 'http:'] : ['https:']
    if (!schemes.includes(url.protocol)) throw blockedUrlError(url, describeBlockedScheme(url, options))
    if (url.username !== '' || url.password !== '')
      throw blockedUrlError(url, 'the URL contains a user name or password')
    if (patterns !== undefined && !isOwn && !patterns.some((matches) => matches(url))) {
      throw blockedUrlError(url, `${url.host} ${NOT_ALLOWED} ${options.hostname}`)
    }
    const host = getUnbracketedHostname(url)
    if (isIP(host) === 0 || (isOwn && options.hasAddress)) return
    const blocked = findBlockedAddressError(host, host, options.allowPrivateAddresses || isAllowedSite)
    if (blocked !== undefined) throw blockedUrlError(url, blocked.reason)
  }
}

/** True if the guard rejected this very host, because the operator has left it out of `allowedHosts`. */
export function isExcludedHostError(error: MirrorError, host: string): boolean {
  return error.is('UPSTREAM_REFUSED') && error.fields.reason.startsWith(`${host} ${NOT_ALLOWED}`)
}

/** The error for a request that the connection guard rejected. */
export function blockedUrlError(url: URL, reason: string, cause?: unknown): MirrorError<'UPSTREAM_REFUSED'> {
  const upstreamUrl = redactUrl(url)
  const message = `Refused to connect to ${upstreamUrl}: ${reason}`
  return new MirrorError('UPSTREAM_REFUSED', message, { host: url.host, upstreamUrl, reason }, cause)
}

/** A registry often links to itself under another name, such as 127.0.0.1 for localhost. */
function describeBlockedScheme(url: URL, { allowedSite }: OutboundUrlGuardOptions): string {
  if (allowedSite === undefined || url.protocol !== 'http:')
    return `${url.protocol} is not an allowed scheme for this origin`
  return (
    `plain http needs allowHttp, and a private address allowPrivateAddresses, except at the origin's url, ${allowedSite}. ` +
    `If that is the same server, change url to ${url.origin}`
  )
}

function parseHostPattern(pattern: string): (url: URL) => boolean {
  const [, wildcard, host = '', port] = /^(\*\.)?(.*?)(:\d+)?$/.exec(pattern.toLowerCase()) ?? []
  const name = URL.parse(`https://${host}/`)?.hostname ?? host
  return (url) => {
    if (port !== undefined && !getUrlHostAndPort(url).endsWith(port)) return false
    return wildcard === undefined ? url.hostname === name : url.hostname.endsWith(`.${name}`)
  }
}
