import type { Agent, IncomingMessage } from 'node:http'
import type { Readable } from 'node:stream'
import { createGunzip } from 'node:zlib'
import { MirrorError } from '../base/errors.ts'
import { type JsonObject, parseJsonObject } from '../base/json.ts'
import { listDefaultRootCas } from '../base/net/ca-certificates.ts'
import {
  type CliHttpTransportError,
  createEnvProxyHttpAgent,
  type HttpTransportRequest,
  readResponseBody,
  sendHttpRequest,
} from '../base/net/http-transport.ts'
import { redactUrl } from '../base/redaction.ts'

/* HTTP for the commands that run beside Terraform, with their time limits and errors. */

const CONNECT_LIMIT_MS = 10_000
/** A mirror sends nothing until it has fetched and verified an archive. */
const IDLE_TIMEOUT_MS = 20 * 60_000
const MAX_TEXT_BYTES = 16_000_000
const MAX_REDIRECTS = 3

export type ClientHttpRequest = Pick<HttpTransportRequest, 'method' | 'headers' | 'signal'> & {
  readonly body?: Readable | undefined
}

/**
 * Sends a request and resolves at the response headers, whatever the status. The caller reads or destroys the response.
 * @throws MirrorError `UPSTREAM_TLS`, `UPSTREAM_UNREACHABLE`
 */
export function sendClientRequest(url: URL, agent: Agent, request: ClientHttpRequest = {}): Promise<IncomingMessage> {
  const limits = { connectMs: CONNECT_LIMIT_MS, idleTimeoutMs: IDLE_TIMEOUT_MS }
  return sendHttpRequest(url, { ...request, ...limits, agent }).catch((error: CliHttpTransportError) => {
    const isTls = /CERT|SELF_SIGNED|UNABLE_TO_VERIFY/.test(error.code ?? '')
    const problem = isTls ? `the certificate of ${url.host} is not trusted` : `cannot reach ${url.host}`
    const fields = { host: url.host, upstreamUrl: url.origin }
    const message = `${problem}: ${error.message || error.code}`
    throw new MirrorError(isTls ? 'UPSTREAM_TLS' : 'UPSTREAM_UNREACHABLE', message, fields, error)
  })
}

/**
 * Reads a whole small response.
 * @throws MirrorError `UPSTREAM_UNREACHABLE` if it breaks off or is over 16 MB
 */
export function readSmallBody(response: Readable, url: URL): Promise<Buffer> {
  return readResponseBody(response, MAX_TEXT_BYTES).catch((error: Error) => {
    const message = `cannot read the response of ${url.host}: ${error.message}`
    throw new MirrorError('UPSTREAM_UNREACHABLE', message, { host: url.host, upstreamUrl: url.origin }, error)
  })
}

interface BufferedResponse {
  readonly url: URL
  readonly status: number
  readonly headers: IncomingMessage['headers']
  readonly body: Buffer
}

/**
 * Fetches a small response, whatever its status, by default from a server with a publicly trusted certificate.
 * @throws MirrorError `UPSTREAM_TLS`, `UPSTREAM_UNREACHABLE`; `CONFIGURATION` if the proxy cannot be used
 */
export async function fetchBufferedForCli(
  url: URL,
  request: ClientHttpRequest,
  ca?: string[],
): Promise<BufferedResponse> {
  const agent = createEnvProxyHttpAgent(url, url.protocol === 'http:' ? {} : { ca: ca ?? listDefaultRootCas() })
  try {
    const response = await sendClientRequest(url, agent, request)
    return {
      url,
      status: response.statusCode ?? 0,
      headers: response.headers,
      body: await readDecodedBody(response, url),
    }
  } finally {
    agent.destroy()
  }
}

/** Go's client always asks for gzip, so a registry may send it to everyone, and even declare it for an empty body. */
async function readDecodedBody(response: IncomingMessage, url: URL): Promise<Buffer> {
  const body = await readSmallBody(response, url)
  const isGzip = response.headers['content-encoding']?.toLowerCase() === 'gzip'
  return isGzip && body.length > 0 ? await readSmallBody(createGunzip().end(body), url) : body
}

/** Like `fetchBufferedForCli`, but follows redirects to https. Only the first host gets the headers. */
export async function fetchFollowingRedirectsForCli(
  first: URL,
  { headers = {}, signal }: ClientHttpRequest,
  ca?: string[],
): Promise<BufferedResponse> {
  for (let url = first, redirects = 0; ; redirects++) {
    const response = await fetchBufferedForCli(url, { headers: url.origin === first.origin ? headers : {}, signal }, ca)
    const { location } = response.headers
    const next = response.status >= 300 && location ? URL.parse(location, url) : undefined
    if (next?.protocol !== 'https:' || redirects === MAX_REDIRECTS) return response
    url = next
  }
}

/**
 * Fetches one JSON object.
 * @throws MirrorError `UPSTREAM_STATUS` for any other response; the same errors as `fetchBufferedForCli`
 */
export async function fetchJsonForCli(url: URL, request: ClientHttpRequest): Promise<JsonObject> {
  const response = await fetchBufferedForCli(url, request)
  assertHttpOk(response)
  const json = parseJsonObject(response.body)
  if (json === undefined) throw unexpected(response, 'something other than JSON')
  return json
}

/** @throws MirrorError `UPSTREAM_STATUS` unless the status is 200 */
export function assertHttpOk(response: BufferedResponse): void {
  if (response.status !== 200) throw unexpected(response, `HTTP ${response.status}`)
}

function unexpected({ url, status: upstreamStatus }: BufferedResponse, found: string): MirrorError {
  const upstreamUrl = redactUrl(url)
  return new MirrorError('UPSTREAM_STATUS', `${upstreamUrl} responded with ${found}`, {
    host: url.host,
    upstreamUrl,
    upstreamStatus,
  })
}
