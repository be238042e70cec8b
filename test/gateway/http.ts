import { createHash } from 'node:crypto'
import { request as httpRequest, type IncomingMessage, type RequestListener } from 'node:http'
import { request as httpsRequest } from 'node:https'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'

/** A request on a new connection. With `ca` it uses TLS and verifies the certificate. */
export interface GatewayTestRequest {
  readonly address: string
  readonly port?: number
  readonly host?: string
  /** Sent exactly as given. */
  readonly path?: string
  readonly method?: string
  readonly headers?: Record<string, string | string[]>
  readonly body?: string
  readonly ca?: string
  readonly servername?: string
  readonly localAddress?: string
  /** A connect timeout for polled requests. Until kube-proxy knows a Service, connections to it hang. */
  readonly connectMs?: number
}

/** Resolves once the headers have arrived. The caller reads or destroys the body. */
export function openHttpResponse({
  address,
  host = address,
  headers,
  body,
  connectMs,
  ...rest
}: GatewayTestRequest): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    const options = { ...rest, host: address, agent: false, headers: { host, ...headers } }
    const request = (rest.ca ? httpsRequest : httpRequest)(options, resolve).on('error', reject).end(body)
    if (connectMs)
      setTimeout(() => request.socket?.connecting && request.destroy(new Error('no connection')), connectMs)
  })
}

/** `echoed` is the request as an echo server received it. */
export async function fetchFullResponse(request: GatewayTestRequest) {
  const response = await openHttpResponse(request)
  const body = await text(response)
  const { statusCode: status, statusMessage, headers } = response
  return { status, statusMessage, headers, body, echoed: headers['x-backend'] && body ? JSON.parse(body) : undefined }
}

/** The name of the echo server that responded. Otherwise the status, with the location if it is a redirect. */
export async function fetchRoutingOutcome(request: GatewayTestRequest): Promise<unknown> {
  const { status, headers } = await fetchFullResponse(request)
  return headers['x-backend'] ?? (headers.location ? `${status} ${headers.location}` : status)
}

/** Responds with its name and the request. Like the conformance suite's backend, it waits for `?delay=1s`. */
export function createEchoHandler(name: string): RequestListener {
  return async (request, response) => {
    const { method, url, headers } = request
    const body = await text(request).catch(() => '')
    if (url?.endsWith('?delay=1s')) await sleep(1000)
    response.setHeader('x-backend', name).end(JSON.stringify({ method, url, headers, body }))
  }
}

/** SHA-256 of a body, in hex. */
export async function sha256OfStream(body: AsyncIterable<Buffer> | Iterable<Buffer>): Promise<string> {
  const hash = createHash('sha256')
  for await (const bytes of body) hash.update(bytes)
  return hash.digest('hex')
}
