import type { IncomingMessage } from 'node:http'
import type { TLSSocket } from 'node:tls'
import { type Hostname, splitHostnameAndPort } from '../../../terraform/protocol/hostname.ts'
import { getForwardedHost, type TrustedProxies } from './trusted-proxies.ts'

/** Headers that clients do not send, but most reverse proxies add. */
const PROXY_HEADERS = ['x-forwarded-for', 'x-forwarded-proto', 'x-real-ip', 'forwarded', 'via']

export interface OriginFromRequestHostParts {
  /** The configured origins. A reload changes them. */
  readonly origins: () => Readonly<Record<string, { readonly filesystem?: string }>>
  readonly defaultOrigin: Hostname
  readonly publicUrl: string | undefined
  readonly proxies: () => TrustedProxies
}

/**
 * The origin for a request whose path does not name one: the origin with the requested host name, or else the default
 * origin. If in doubt, the named origin wins, because a private name must never resolve to a public item. The result
 * depends on headers and on the connection, so responses that use it must stay out of `HotResponseCache`.
 */
export function resolveOriginFromRequestHost(incoming: IncomingMessage, parts: OriginFromRequestHostParts): Hostname {
  const { defaultOrigin, publicUrl } = parts
  // Anyone may send this header, because anyone may also name an origin in the path.
  const forwarded = getForwardedHost(incoming.headers)
  const isKnown = forwarded !== undefined || isDirect(incoming, parts)
  const hosts = [forwarded, incoming.headers.host, isKnown ? undefined : URL.parse(publicUrl ?? '')?.host]
  const origins = parts.origins()
  return hosts.flatMap((host) => (host && findOriginByHost(normalize(host), origins)) || [])[0] ?? defaultOrigin
}

/** Proxies drop and replace ports, so an in-house origin matches on any port. */
export function findOriginByHost(
  host: string,
  origins: ReturnType<OriginFromRequestHostParts['origins']>,
): Hostname | undefined {
  const keys = Object.keys(origins).filter((key) => !key.startsWith('*.')) as Hostname[]
  return (
    keys.find((key) => key === host) ??
    keys.find((key) => origins[key]?.filesystem !== undefined && stripPort(key) === stripPort(host))
  )
}

/** False if a proxy may have replaced `Host`. By default, nginx does so without adding a header, but sends no SNI. */
function isDirect({ socket, headers }: IncomingMessage, { proxies }: OriginFromRequestHostParts): boolean {
  const { servername } = socket as TLSSocket
  if (!servername || stripPort(normalize(servername)) !== stripPort(normalize(headers.host ?? ''))) return false
  return !proxies().has(socket.remoteAddress) && PROXY_HEADERS.every((name) => headers[name] === undefined)
}

function normalize(host: string): string {
  return host
    .toLowerCase()
    .replace(/:443$/, '')
    .replace(/\.(?=:|$)/, '')
}

function stripPort(host: string): string {
  return splitHostnameAndPort(host as Hostname).host
}
