import type { IncomingHttpHeaders } from 'node:http'
import type { TLSSocket } from 'node:tls'
import type { Context } from 'hono'
import { RELATIVE_LINKS_HEADER } from '../../../terraform/protocol/client-profile.ts'
import type { HonoNodeEnv } from './request-log-context.ts'

/** A host name or IP address, and a port. A client may send anything in `Host`. */
const HOST = /^(?=.{1,255}$)(?:[a-z\d](?:[\w.-]*[a-z\d])?|\[[\da-f:.]+\])(?::\d{1,5})?$/i
const PROXY_HEADERS = ['forwarded', 'via', 'x-forwarded-for', 'x-forwarded-host', 'x-forwarded-proto', 'x-real-ip']

/**
 * The base URL at which clients reach this mirror, ending with `/`. It is `publicUrl`, or else the scheme and `Host` of
 * this request. An invalid `Host` becomes `localhost`.
 */
export function getMirrorBaseUrl({ env }: { env: HonoNodeEnv['Bindings'] }, publicUrl: string | undefined): URL {
  if (publicUrl !== undefined) return new URL(publicUrl)
  const { headers, socket } = env.incoming
  const scheme = (socket as TLSSocket).encrypted ? 'https' : 'http'
  const host = headers.host ?? ''
  const requested = HOST.test(host) ? URL.parse(`${scheme}://${host}/`) : null
  return requested ?? new URL(`${scheme}://localhost:${socket.localPort}/`)
}

/**
 * `publicUrl`, if this request was sent to that host. Only then are absolute URLs safe: a mirror often has several
 * names, and not every client can reach all of them.
 */
export function findMatchingPublicUrl({ env }: Context<HonoNodeEnv>, publicUrl: string | undefined): URL | undefined {
  if (publicUrl === undefined || wantsRelativeLinks(env.incoming.headers)) return undefined
  const base = new URL(publicUrl)
  return URL.parse(`${base.protocol}//${env.incoming.headers.host}`)?.host === base.host ? base : undefined
}

/** The settings that decide whether links can be absolute. */
export interface LinkParts {
  readonly publicUrl: string | undefined
  readonly isSidecar: boolean
  readonly behindTlsProxy: boolean
  /** Every request has come to one of `transparent.hosts`. */
  readonly isTransparent: boolean
}

/**
 * Makes a link absolute at `publicUrl`, a real name and a sidecar's own address, because many tools cannot resolve
 * relative URLs. With `atAnyName`, it does so for every client that has connected directly.
 */
export function toAbsoluteLink(
  context: Context<HonoNodeEnv>,
  parts: LinkParts,
  link: string,
  atAnyName = false,
): string {
  const base = parts.isTransparent
    ? new URL(`https://${context.env.incoming.headers.host}/`)
    : (findMatchingPublicUrl(context, parts.publicUrl) ?? findDirectUrl(context, parts, atAnyName))
  const [path = ''] = (context.env.incoming.url ?? '').split('?', 1)
  return base === undefined ? link : new URL(link, new URL(path.slice(1), base)).href
}

/** The URL that the client used, unless a reverse proxy may have changed its scheme, host or path. */
function findDirectUrl(context: Context<HonoNodeEnv>, parts: LinkParts, atAnyName: boolean): URL | undefined {
  const { headers, socket } = context.env.incoming
  // Not every proxy adds a header, but only a sidecar has direct clients without TLS.
  const isDirect = parts.isSidecar
    ? headers.host === `127.0.0.1:${socket.localPort}`
    : atAnyName && (socket as TLSSocket).encrypted && !parts.behindTlsProxy
  if (!isDirect || hasProxyHeader(headers)) return undefined
  return findMatchingPublicUrl(context, getMirrorBaseUrl(context, undefined).href)
}

/** What `toAbsoluteLink` reads of a request's headers besides `Host`, for a cache key. */
export function describeLinkHeaders(headers: IncomingHttpHeaders): string {
  if (wantsRelativeLinks(headers)) return 'relative'
  return hasProxyHeader(headers) ? 'proxied' : 'direct'
}

function wantsRelativeLinks(headers: IncomingHttpHeaders): boolean {
  return headers[RELATIVE_LINKS_HEADER] !== undefined
}

function hasProxyHeader(headers: IncomingHttpHeaders): boolean {
  return PROXY_HEADERS.some((name) => name in headers)
}
