import type { IncomingMessage, ServerResponse } from 'node:http'
import type { TLSSocket } from 'node:tls'
import type { Log } from '../../base/log.ts'
import type { GatewayRequestRedirectFilter } from '../kubernetes/gateway-api.ts'
import type { GatewayPortRouting, GatewayRouteMatchCriteria } from '../routing-table.ts'
import type { GatewayBackendHttpAgent } from './backend-agent.ts'
import { forwardToGatewayBackend, RouteTimeoutError } from './forward.ts'
import { buildGatewayBackendHeaders } from './headers.ts'
import type { GatewayRequestUrlParts } from './matching.ts'
import {
  findGatewayListenerForHost,
  findGatewayRouteMatch,
  parseGatewayRequestUrl,
  pickWeightedBackend,
} from './matching.ts'

const GATEWAY_ERRORS = {
  badRequest: [400, 'The request needs one valid Host header, and a path without dot segments.'],
  noRoute: [404, 'No route matches this host and path.'],
  misdirected: [421, 'This connection was opened for another host. Open a new connection.'],
  invalidRoute: [500, 'The route is not valid. Check the status of the HTTPRoute and of its BackendTLSPolicy.'],
  backendFailed: [502, "The backend did not respond. The gateway's log has the reason."],
  noEndpoints: [503, 'The backend has no ready pod.'],
  timedOut: [504, 'The backend did not respond within the `timeouts` of the HTTPRoute.'],
} as const

/** Why the gateway responds to a request itself. */
type GatewayErrorKind = keyof typeof GATEWAY_ERRORS

const DEFAULT_PORTS = { http: 80, https: 443 }

export interface GatewayHandlerParts {
  readonly agent: GatewayBackendHttpAgent
  readonly log: Log
}

/** Responds to one request. Never rejects, and never logs the path, which can contain a token. */
export async function handleGatewayRequest(
  request: IncomingMessage,
  response: ServerResponse,
  port: GatewayPortRouting,
  parts: GatewayHandlerParts,
): Promise<void> {
  const errorKind = await route(request, response, port, parts).catch((error: unknown): GatewayErrorKind => {
    parts.log.error({ gateway: port.gateway, err: error }, 'cannot handle a request')
    return 'invalidRoute'
  })
  if (errorKind === undefined) return
  // Close the connection, so that the client does not mistake a partial body for a complete one.
  if (response.headersSent) response.destroy()
  else sendGatewayError(response, errorKind)
}

async function route(
  request: IncomingMessage,
  response: ServerResponse,
  port: GatewayPortRouting,
  { agent, log }: GatewayHandlerParts,
): Promise<GatewayErrorKind | undefined> {
  const target = parseGatewayRequestUrl(request)
  if (target === undefined) return 'badRequest'
  const listener = findGatewayListenerForHost(port, target.host)
  if (listener === undefined) return 'noRoute'
  const serverName = (request.socket as TLSSocket).servername || ''
  if (port.scheme === 'https' && listener !== findGatewayListenerForHost(port, serverName)) return 'misdirected'
  const match = findGatewayRouteMatch(listener, request, target)
  if (match === undefined) return 'noRoute'

  const { rule } = match
  if (rule.redirect !== undefined) {
    const location = redirectLocation(rule.redirect, target, match, port)
    response.writeHead(rule.redirect.statusCode, { location, 'content-length': 0 }).end()
    return undefined
  }
  const backend = pickWeightedBackend(rule)
  if (backend === undefined) return 'invalidRoute'
  if (backend.endpoints.length === 0) return 'noEndpoints'
  try {
    const headers = buildGatewayBackendHeaders(request, port, rule.headerModifier)
    await forwardToGatewayBackend({ request, response, backend, agent, headers, timeouts: rule.timeouts })
    return undefined
  } catch (error) {
    const fields = { gateway: port.gateway, route: rule.route, reason: (error as Error).message }
    if (!request.socket.destroyed) log.warn(fields, 'a request to a backend failed')
    return error instanceof RouteTimeoutError ? 'timedOut' : 'backendFailed'
  }
}

/** The `Location` for a RequestRedirect filter. Parts that the filter omits come from the request and its listener. */
function redirectLocation(
  redirect: GatewayRequestRedirectFilter,
  target: GatewayRequestUrlParts,
  match: GatewayRouteMatchCriteria,
  listener: GatewayPortRouting,
): string {
  const scheme = redirect.scheme ?? listener.scheme
  const port = redirect.port ?? (redirect.scheme ? DEFAULT_PORTS[scheme] : listener.port)
  const authority = `${redirect.hostname ?? target.host}${port === DEFAULT_PORTS[scheme] ? '' : `:${port}`}`
  const { replaceFullPath, replacePrefixMatch = match.path } = redirect.path ?? {}
  const replaced = replaceFullPath ?? replacePrefixMatch.replace(/\/$/, '') + target.path.slice(match.path.length)
  const path = redirect.path ? replaced : target.path
  return `${scheme}://${authority}${path.startsWith('/') ? '' : '/'}${path}${target.query}`
}

function sendGatewayError(response: ServerResponse, errorKind: GatewayErrorKind): void {
  const [status, text] = GATEWAY_ERRORS[errorKind]
  response.writeHead(status, { 'content-type': 'text/plain', 'cache-control': 'no-store' })
  response.end(`Terramirror gateway: ${text}\n`)
}
