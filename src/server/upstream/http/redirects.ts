import { performance } from 'node:perf_hooks'
import type { Dispatcher } from 'undici'
import { isMirrorError } from '../../../base/errors.ts'
import { type BasicAuthLogin, formatBasicAuthHeader } from '../../../base/net/basic-auth.ts'
import type { HostHeaders } from '../http-client.ts'
import {
  findWithheldNote,
  type UpstreamAuthSelector,
  type UpstreamAuthTarget,
  type WithheldCredentials,
} from './credentials.ts'
import type { UpstreamMetricsObserver } from './observer.ts'
import type { OutboundUrlGuard } from './outbound-url-guard.ts'
import type { HostRateLimitTracker } from './rate-limit-tracker.ts'
import {
  discardResponseBody,
  findResponseHeader,
  getResponseMediaType,
  type StreamingOriginResponse,
} from './response.ts'
import { AttemptFailed, invalidUpstreamResponseError, isCanceled, toUpstreamError } from './upstream-errors.ts'

/** The signature parameters of S3, Google Cloud Storage, CloudFront and Azure Blob Storage. */
const PRESIGNED = /[?&](?:X-Amz-Signature|X-Goog-Signature|Signature|sig)=/i
/** How much of a body can wait for its reader, who then gets it as one chunk. */
const BODY_BUFFER_BYTES = 256 * 1024

/** The rules that all requests of one origin share. */
export interface OriginRequestRules {
  readonly assertUrlAllowed: OutboundUrlGuard
  readonly credentials: UpstreamAuthSelector
  readonly withheld?: WithheldCredentials | undefined
  readonly rateLimits: HostRateLimitTracker
  readonly observer: UpstreamMetricsObserver
}

/** One request with its redirects. */
export interface RedirectableRequest {
  readonly url: URL
  readonly dispatcher: Dispatcher
  /** Without `Authorization`, which is chosen for each host. */
  readonly headers: Readonly<Record<string, string>>
  readonly signal: AbortSignal
  readonly maxRedirects: number
  /** The host of `url` may receive the origin's token. */
  readonly trusted: boolean
  /** For the host of `url`, instead of its configured credentials. */
  readonly login: BasicAuthLogin | undefined
  /** For the host of `url`. */
  readonly hostHeaders?: HostHeaders | undefined
  /** URL-encoded fields, for a POST instead of a GET. */
  readonly form?: string | undefined
  /** Another body for a POST. `headers` has its type. */
  readonly query?: string | undefined
  /** Limit for each request until its headers. */
  readonly headersTimeoutMs: number
}

/**
 * Returns the final response. The origin's rules apply to every redirect, and each host gets only its own credentials.
 * @throws MirrorError, or AttemptFailed if a retry may succeed
 */
export async function requestFollowingRedirects(
  rules: OriginRequestRules,
  request: RedirectableRequest,
): Promise<StreamingOriginResponse> {
  const visited = new Set<string>()
  let { url, trusted } = request
  let note: string | undefined
  let redirectNote: string | undefined
  for (;;) {
    visited.add(url.href)
    note ??= findWithheldNote(rules.withheld, url)
    const authorization = findAuthorization(rules, request, { url, trusted })
    const headers = { ...request.headers, ...findOtherHostHeaders(request, url) }
    const response = await send(rules, { ...request, url, trusted, headers }, authorization).catch((error: unknown) => {
      const failure = error instanceof AttemptFailed ? error.failure : error
      // Other requests share the reason of the signal.
      if (isMirrorError(failure) && failure !== request.signal.reason) failure.message += redirectNote ?? ''
      throw error
    })
    const location = isRedirect(response.status) ? findResponseHeader(response, 'location') : undefined
    if (location === undefined) return { ...response, redirectNote, ...(response.status < 500 && { note }) }
    discardResponseBody(response)
    const target = parseLocation(location, url)
    if (visited.has(target.href)) throw invalidUpstreamResponseError(url, 'it redirects in a loop')
    if (visited.size > request.maxRedirects)
      throw invalidUpstreamResponseError(url, `it redirects more than ${request.maxRedirects} times`)
    // Trust ends permanently with the first redirect to another host.
    trusted = trusted && target.origin === url.origin
    if (target.host !== url.host) redirectNote = ` (${url.host} redirected to ${target.host})`
    url = target
  }
}

function findAuthorization(
  { credentials }: OriginRequestRules,
  { url: first, login, hostHeaders }: RedirectableRequest,
  query: UpstreamAuthTarget,
): string | undefined {
  if (isDowngrade(first, query.url)) return undefined
  if (query.url.origin !== first.origin) return credentials.find(query)
  if (hostHeaders !== undefined) return hostHeaders.authorization
  return login === undefined ? credentials.find(query) : formatBasicAuthHeader(login)
}

/** The `hostHeaders` that `url` gets, apart from `Authorization`. */
function findOtherHostHeaders({ url: first, hostHeaders = {} }: RedirectableRequest, url: URL): HostHeaders {
  const { authorization: _, ...others } = hostHeaders
  return url.origin === first.origin ? others : {}
}

/**
 * Clients send no token for archives and checksums, and object stores reject one, especially with a presigned URL. Yet
 * some registries require it there. So the likelier variant is sent first, and the other if the response calls for it.
 */
async function send(
  rules: OriginRequestRules,
  request: RedirectableRequest,
  authorization: string | undefined,
): Promise<StreamingOriginResponse> {
  const isSigned = PRESIGNED.test(request.url.search)
  const response = await sendOnce(rules, request, isSigned ? undefined : authorization)
  if (authorization === undefined) return response
  const { status } = response
  // S3, Google Cloud Storage and Azure Blob Storage all report errors in XML.
  const isFromStore = getResponseMediaType(response).endsWith('/xml')
  const triesOther = isSigned
    ? !isFromStore && [401, 403, 404].includes(status)
    : !request.trusted && (status === 400 || (isFromStore && [401, 403].includes(status)))
  if (!triesOther) return response
  discardResponseBody(response)
  return await sendOnce(rules, request, isSigned ? authorization : undefined)
}

async function sendOnce(
  rules: OriginRequestRules,
  request: RedirectableRequest,
  authorization: string | undefined,
): Promise<StreamingOriginResponse> {
  const { url, dispatcher, form, signal, headersTimeoutMs } = request
  const content = form ?? request.query
  rules.assertUrlAllowed(url)
  rules.rateLimits.assertNotPaused(url)
  const started = performance.now()
  rules.observer.sending(url.host, 1)
  try {
    const { statusCode, headers, body } = await dispatcher.request({
      origin: url.origin,
      path: url.pathname + url.search,
      method: content === undefined ? 'GET' : 'POST',
      body: content ?? null,
      headers: {
        ...request.headers,
        ...(form !== undefined && { 'content-type': 'application/x-www-form-urlencoded' }),
        ...(authorization !== undefined && { authorization }),
      },
      signal,
      headersTimeout: headersTimeoutMs,
      // `readDecodedBody` has its own timeout, which does not count the time of a slow reader.
      bodyTimeout: 0,
      highWaterMark: BODY_BUFFER_BYTES,
    })
    rules.observer.responded(url.host, statusCode, performance.now() - started)
    // A body may fail while no one reads it. The next read reports the error.
    body.on('error', () => undefined)
    body.once('close', () => rules.observer.sending(url.host, -1))
    return { url, status: statusCode, headers, body }
  } catch (error) {
    if (!isCanceled(signal)) rules.observer.responded(url.host, 'error', performance.now() - started)
    rules.observer.sending(url.host, -1)
    throw toUpstreamError(error, { url, signal })
  }
}

function isRedirect(status: number): boolean {
  return [301, 302, 303, 307, 308].includes(status)
}

function isDowngrade(from: URL, to: URL): boolean {
  return from.protocol === 'https:' && to.protocol !== 'https:'
}

function parseLocation(location: string, base: URL): URL {
  const target = URL.parse(Buffer.from(location, 'latin1').toString('utf8'), base)
  if (target === null) throw invalidUpstreamResponseError(base, 'it redirects to an invalid URL')
  target.hash = ''
  return target
}
