import { Agent as HttpAgent, request as httpRequest, type IncomingMessage, type OutgoingHttpHeaders } from 'node:http'
import { type AgentOptions, Agent as HttpsAgent, request as httpsRequest } from 'node:https'
import type { Readable } from 'node:stream'
import { MirrorError, redactUrl } from '../base/errors.ts'
import { type JsonObject, parseJsonObject } from '../base/json.ts'
import { listPublicRoots } from '../base/net/ca-certificates.ts'
import { isLoopback } from '../base/net/loopback.ts'
import { createProxySelector } from '../base/net/proxy.ts'

/*
 * HTTP for the commands that run beside Terraform. It uses Node's own client because undici takes longer to load than
 * all the rest of `exec`.
 */

const CONNECT_LIMIT_MS = 10_000
/** A mirror sends nothing until it has fetched and verified an archive. */
const SILENCE_LIMIT_MS = 20 * 60_000
const MAX_TEXT_BYTES = 16_000_000
const MAX_REDIRECTS = 3

export interface HttpRequest {
  readonly method?: string | undefined
  readonly headers?: OutgoingHttpHeaders
  readonly body?: Readable | undefined
  readonly signal?: AbortSignal | undefined
}

/**
 * Connections to the host of `url`, through the proxy of the environment unless the host is this machine.
 * @throws MirrorError `CONFIGURATION` if that proxy cannot be used
 */
export function createAgent(url: URL, tls: Pick<AgentOptions, 'ca' | 'rejectUnauthorized'> = {}): HttpAgent {
  const options = { keepAlive: true, proxyEnv: isOnThisMachine(url) ? undefined : selectProxy(url) }
  if (url.protocol === 'http:') return new HttpAgent(options)
  return new HttpsAgent({ ...options, ...tls, allowPartialTrustChain: true })
}

/** Reads the variables as Terraform does. Node.js ignores a proxy without a scheme, and subdomains and networks in `NO_PROXY`. */
export function selectProxy(url: URL, env = process.env): NodeJS.ProcessEnv | undefined {
  const name = url.protocol === 'http:' ? 'HTTP_PROXY' : 'HTTPS_PROXY'
  const text = env[name] || env[name.toLowerCase()] || ''
  const noProxy = env.NO_PROXY || env.no_proxy || ''
  const proxy = createProxySelector({ httpProxy: text, httpsProxy: text, noProxy }).find(url)
  if (proxy === undefined) return undefined
  if (proxy.kind === 'http') return { [name]: text.includes('://') ? text : `http://${text}` }
  const message = `${name} names a SOCKS proxy, which this command cannot use; name an HTTP proxy, or add ${url.hostname} to NO_PROXY`
  throw new MirrorError('CONFIGURATION', message, {})
}

export function isOnThisMachine({ hostname }: URL): boolean {
  return isLoopback(hostname.replace(/^\[|\]$/g, ''))
}

/**
 * Sends a request and resolves at the response headers, whatever the status. The caller reads or destroys the response.
 * @throws MirrorError `UPSTREAM_TLS`, `UPSTREAM_UNREACHABLE`
 */
export function sendRequest(
  url: URL,
  agent: HttpAgent,
  { body, ...options }: HttpRequest = {},
): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    const request = (url.protocol === 'http:' ? httpRequest : httpsRequest)(url, { ...options, agent }, resolve)
    const fail = (error: NodeJS.ErrnoException): void => {
      clearTimeout(connecting)
      const isTls = /CERT|SELF_SIGNED|UNABLE_TO_VERIFY/.test(error.code ?? '')
      const problem = isTls ? `the certificate of ${url.host} is not trusted` : `cannot reach ${url.host}`
      const fields = { host: url.host, upstreamUrl: url.origin }
      const message = `${problem}: ${error.message || error.code}`
      reject(new MirrorError(isTls ? 'UPSTREAM_TLS' : 'UPSTREAM_UNREACHABLE', message, fields, error))
      request.destroy()
    }
    const connecting = setTimeout(() => fail(new Error('the connection timed out')), CONNECT_LIMIT_MS).unref()
    request.on('finish', () => clearTimeout(connecting)).on('response', () => clearTimeout(connecting))
    request.on('error', fail).setTimeout(SILENCE_LIMIT_MS, () => request.destroy(new Error('it stopped responding')))
    if (body === undefined) request.end()
    else body.once('data', () => clearTimeout(connecting)).pipe(request)
  })
}

/** Reads a whole small response. @throws MirrorError `UPSTREAM_UNREACHABLE` if it breaks off or is over 16 MB */
export async function readBody(response: Readable, url: URL): Promise<Buffer> {
  const chunks: Buffer[] = []
  let length = 0
  try {
    for await (const chunk of response) {
      length += chunk.length
      if (length > MAX_TEXT_BYTES) throw new Error(`it has more than ${MAX_TEXT_BYTES} bytes`)
      chunks.push(chunk)
    }
  } catch (error) {
    const message = `cannot read the response of ${url.host}: ${(error as Error).message}`
    throw new MirrorError('UPSTREAM_UNREACHABLE', message, { host: url.host, upstreamUrl: url.origin }, error)
  }
  return Buffer.concat(chunks)
}

interface WholeResponse {
  readonly url: URL
  readonly status: number
  readonly headers: IncomingMessage['headers']
  readonly body: Buffer
}

/**
 * Fetches a small response, whatever its status, from a server with a publicly trusted certificate.
 * @throws MirrorError as `sendRequest` and `readBody`
 */
async function fetchWhole(url: URL, request: HttpRequest): Promise<WholeResponse> {
  const agent = createAgent(url, url.protocol === 'http:' ? {} : { ca: listPublicRoots() })
  try {
    const response = await sendRequest(url, agent, request)
    return { url, status: response.statusCode ?? 0, headers: response.headers, body: await readBody(response, url) }
  } finally {
    agent.destroy()
  }
}

/** As `fetchWhole`, following redirects to https. The headers go to the first host alone. */
export async function fetchFollowing(first: URL, { headers = {}, signal }: HttpRequest): Promise<WholeResponse> {
  for (let url = first, redirects = 0; ; redirects++) {
    const response = await fetchWhole(url, { headers: url.origin === first.origin ? headers : {}, signal })
    const { location } = response.headers
    const next = response.status >= 300 && location ? URL.parse(location, url) : undefined
    if (next?.protocol !== 'https:' || redirects === MAX_REDIRECTS) return response
    url = next
  }
}

/** Fetches one JSON object. @throws MirrorError `UPSTREAM_STATUS` for any other response; as `fetchWhole` */
export async function fetchJson(url: URL, request: HttpRequest): Promise<JsonObject> {
  const response = await fetchWhole(url, request)
  assertOk(response)
  const document = parseJsonObject(response.body)
  if (document === undefined) throw unexpected(response, 'something other than JSON')
  return document
}

/** @throws MirrorError `UPSTREAM_STATUS` unless the status is 200 */
export function assertOk(response: WholeResponse): void {
  if (response.status !== 200) throw unexpected(response, `HTTP ${response.status}`)
}

function unexpected({ url, status: upstreamStatus }: WholeResponse, found: string): MirrorError {
  const upstreamUrl = redactUrl(url)
  return new MirrorError('UPSTREAM_STATUS', `${upstreamUrl} responded with ${found}`, {
    host: url.host,
    upstreamUrl,
    upstreamStatus,
  })
}
