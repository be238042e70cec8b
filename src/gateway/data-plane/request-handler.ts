import type { IncomingMessage, ServerResponse } from 'node:http'
import type { TLSSocket } from 'node:tls'
import type { Log } from '../../base/log.ts'
import type { GatewayPort } from '../routing-table.ts'
import type { BackendAgent } from './backend-agent.ts'
import { forward, RouteTimeoutError } from './forward.ts'
import { backendHeaders } from './headers.ts'
import { findListener, findMatch, parseTarget, pickBackend } from './matching.ts'
import { redirectLocation } from './redirect.ts'
import { type Refusal, refuse } from './refusals.ts'

/** What all ports share. */
export interface HandlerParts {
  readonly agent: BackendAgent
  readonly log: Log
}

/** Answers one request. Never rejects, and never logs the path, which can contain a token. */
export async function handleRequest(
  request: IncomingMessage,
  response: ServerResponse,
  port: GatewayPort,
  parts: HandlerParts,
): Promise<void> {
  const refusal = await route(request, response, port, parts).catch((error: unknown): Refusal => {
    parts.log.error({ gateway: port.gateway, err: error }, 'cannot handle a request')
    return 'invalidRoute'
  })
  if (refusal === undefined) return
  // Closing the connection keeps the client from taking part of a body for the whole.
  if (response.headersSent) response.destroy()
  else refuse(response, refusal)
}

async function route(
  request: IncomingMessage,
  response: ServerResponse,
  port: GatewayPort,
  { agent, log }: HandlerParts,
): Promise<Refusal | undefined> {
  const target = parseTarget(request)
  if (target === undefined) return 'badRequest'
  const listener = findListener(port, target.host)
  if (listener === undefined) return 'noRoute'
  const serverName = (request.socket as TLSSocket).servername || ''
  if (port.scheme === 'https' && listener !== findListener(port, serverName)) return 'misdirected'
  const match = findMatch(listener, request, target)
  if (match === undefined) return 'noRoute'

  const { rule } = match
  if (rule.redirect !== undefined) {
    const location = redirectLocation(rule.redirect, target, match, port)
    response.writeHead(rule.redirect.statusCode, { location, 'content-length': 0 }).end()
    return undefined
  }
  const backend = pickBackend(rule)
  if (backend === undefined) return 'invalidRoute'
  if (backend.endpoints.length === 0) return 'noEndpoints'
  try {
    const headers = backendHeaders(request, port, rule.headerModifier)
    await forward({ request, response, backend, agent, headers, timeouts: rule.timeouts })
    return undefined
  } catch (error) {
    const facts = { gateway: port.gateway, route: rule.route, reason: (error as Error).message }
    if (!request.socket.destroyed) log.warn(facts, 'a request to a backend failed')
    return error instanceof RouteTimeoutError ? 'timedOut' : 'backendFailed'
  }
}
