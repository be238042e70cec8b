import { randomInt } from 'node:crypto'
import { type IncomingMessage, type ServerResponse, request as sendRequest } from 'node:http'
import type { GatewayBackendEndpoint, GatewayRouteBackend, GatewayRouteTimeouts } from '../routing-table.ts'
import type { GatewayBackendHttpAgent, GatewayBackendRequestOptions } from './backend-agent.ts'
import { type GatewayHeaderValuesByName, stripHopByHopHeaders } from './headers.ts'
import { GATEWAY_LARGE_BODY_THRESHOLD_BYTES, GatewayLargeBodyRelay } from './large-body.ts'

const MAX_ATTEMPTS = 3
/** A timer with a longer delay would fire immediately. */
const MAX_TIMER_MS = 2 ** 31 - 1

export class RouteTimeoutError extends Error {}

/** A request on its way to a backend with at least one endpoint. */
export interface GatewayProxiedRequest {
  readonly request: IncomingMessage
  readonly response: ServerResponse
  readonly headers: GatewayHeaderValuesByName
  readonly backend: GatewayRouteBackend
  readonly agent: GatewayBackendHttpAgent
  readonly timeouts: GatewayRouteTimeouts | undefined
}

/**
 * Streams the request to the backend and the response to the client. A GET or HEAD that gets no response is retried at
 * the next endpoint. If the client disconnects, the backend request is aborted.
 * @throws RouteTimeoutError, without a retry
 * @throws Error if no endpoint responds, or if the response is interrupted
 */
export async function forwardToGatewayBackend(proxied: GatewayProxiedRequest): Promise<void> {
  const { request, response, backend } = proxied
  const isRetryable = (request.method === 'GET' || request.method === 'HEAD') && !hasBody(request)
  const { requestMs = Infinity, backendRequestMs = Infinity } = proxied.timeouts ?? {}
  const deadline = performance.now() + requestMs
  const first = randomInt(backend.endpoints.length)
  for (let attempt = 1; !request.socket.destroyed; attempt++) {
    try {
      const endpoint = backend.endpoints[(first + attempt) % backend.endpoints.length] as GatewayBackendEndpoint
      return await send(proxied, endpoint, Math.min(backendRequestMs, deadline - performance.now()))
    } catch (error) {
      if (error instanceof RouteTimeoutError) throw error
      if (!isRetryable || response.headersSent || attempt === MAX_ATTEMPTS) throw error
    }
  }
}

async function send(
  proxied: GatewayProxiedRequest,
  endpoint: GatewayBackendEndpoint,
  timeoutMs: number,
): Promise<void> {
  const { request, response, headers, backend, agent } = proxied
  const { method, url: path, socket: client } = request
  const options: GatewayBackendRequestOptions = { ...endpoint, agent, method, path, headers, backendTls: backend.tls }
  const outgoing = sendRequest(options)
  // A response queued behind a pipelined one gets no event when the client disconnects. Only the socket does.
  const abort = () => outgoing.destroy()
  client.once('close', abort)
  let isExpired = false
  const expire = () => {
    isExpired = true
    abort()
  }
  const timer = timeoutMs <= MAX_TIMER_MS ? setTimeout(expire, Math.max(timeoutMs, 0)) : undefined
  try {
    const backendResponse = await new Promise<IncomingMessage>((resolve, reject) => {
      outgoing.on('response', resolve).on('error', reject)
      outgoing.on('close', () => reject(new Error('the backend closed the connection')))
      if (hasBody(request)) request.pipe(outgoing)
      else outgoing.end()
    })
    await relay(backendResponse, response)
  } catch (error) {
    throw isExpired ? new RouteTimeoutError('the timeout of the route expired') : error
  } finally {
    clearTimeout(timer)
    client.off('close', abort)
    // After a complete exchange this does nothing: the connection is back in the pool.
    abort()
    request.unpipe().resume()
  }
}

function relay(backendResponse: IncomingMessage, response: ServerResponse): Promise<void> {
  const { statusCode = 0, statusMessage } = backendResponse
  // Terraform shows the reason phrase, so the mirror puts its explanation there.
  response.writeHead(
    statusCode,
    statusMessage?.replace(/[^\t -~\x80-\xff]/g, ''),
    stripHopByHopHeaders(backendResponse),
  )
  const length = Number(backendResponse.headers['content-length'])
  const hasContent = response.req.method !== 'HEAD' && statusCode !== 204 && statusCode !== 304
  if (hasContent && backendResponse.readableLength === 0) response.flushHeaders()
  if (hasContent && length >= GATEWAY_LARGE_BODY_THRESHOLD_BYTES)
    new GatewayLargeBodyRelay(backendResponse, response, length)
  else backendResponse.pipe(response)
  return new Promise((resolve, reject) => {
    backendResponse.on('close', () =>
      response.writableEnded ? resolve() : reject(new Error('the response was interrupted')),
    )
  })
}

function hasBody({ headers }: IncomingMessage): boolean {
  return headers['transfer-encoding'] !== undefined || Number(headers['content-length']) > 0
}
