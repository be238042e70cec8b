import { MirrorError } from '../../../src/base/errors.ts'
import { redactUrl } from '../../../src/base/redaction.ts'
import type {
  OriginClient,
  UpstreamArchiveRequest,
  UpstreamMetadataRequest,
  UpstreamMetadataResponse,
} from '../../../src/server/upstream/http-client.ts'
import type { ArchiveDownloadStream } from '../../../src/server/upstream/provider-upstream.ts'

/** What a URL returns: a body (objects as JSON), or a redirect. */
export type StubResponse =
  | {
      readonly status?: number
      readonly mediaType?: string
      readonly terraformGet?: string
      readonly body: string | Buffer | object
    }
  | { readonly redirect: string }

type Route = StubResponse | ((request: UpstreamMetadataRequest) => StubResponse | Promise<StubResponse>)

/**
 * An `OriginClient` that responds from a map of URLs. Like the real client, it counts redirects, throws for outages,
 * applies limits, and ends an aborted request with `UPSTREAM_TIMEOUT`. Unknown URLs return 404.
 */
export class MemoryOriginClient implements OriginClient {
  /** Every request, in order. */
  readonly requests: UpstreamMetadataRequest[] = []
  readonly archives: UpstreamArchiveRequest[] = []
  inFlight = 0
  maxInFlight = 0
  readonly #routes = new Map<string, Route>()

  on(url: string, route: Route): this {
    this.#routes.set(url, route)
    return this
  }

  /** How often the URL was requested. */
  count(url: string): number {
    return this.requests.filter((request) => String(request.url) === url).length
  }

  async fetchMetadata(request: UpstreamMetadataRequest): Promise<UpstreamMetadataResponse> {
    this.requests.push(request)
    this.inFlight++
    this.maxInFlight = Math.max(this.maxInFlight, this.inFlight)
    const aborted = Promise.withResolvers<never>()
    const onAbort = () => aborted.reject(createUpstreamError('UPSTREAM_TIMEOUT', new URL(request.url)))
    if (request.signal.aborted) onAbort()
    request.signal.addEventListener('abort', onAbort, { once: true })
    try {
      return await Promise.race([aborted.promise, this.#respond(request)])
    } finally {
      request.signal.removeEventListener('abort', onAbort)
      this.inFlight--
    }
  }

  async #respond(request: UpstreamMetadataRequest): Promise<UpstreamMetadataResponse> {
    let url = new URL(request.url)
    for (let redirects = 0; redirects <= (request.maxRedirects ?? 5); redirects++) {
      const route = this.#routes.get(url.href) ?? { status: 404, mediaType: 'text/plain', body: 'not found' }
      const reply = typeof route === 'function' ? await route(request) : route
      if (!('redirect' in reply)) return readReply(reply, url, request.maxBytes)
      url = new URL(reply.redirect, url)
    }
    throw createUpstreamError('UPSTREAM_INVALID', url)
  }

  async openArchive(request: UpstreamArchiveRequest): Promise<ArchiveDownloadStream> {
    this.archives.push(request)
    return {
      size: 3,
      async *[Symbol.asyncIterator]() {
        yield { kind: 'bytes', bytes: Buffer.from('zip') }
      },
    }
  }

  async close(): Promise<void> {}
}

export function hangForever(): Promise<never> {
  return new Promise(() => {})
}

/** What the real client throws. */
export function createUpstreamError(
  code: 'UPSTREAM_TIMEOUT' | 'UPSTREAM_UNREACHABLE' | 'UPSTREAM_INVALID',
  url: URL,
): MirrorError {
  const where = { host: url.host, upstreamUrl: redactUrl(url) }
  if (code === 'UPSTREAM_INVALID') return new MirrorError(code, 'too many redirects', { ...where, reason: 'redirects' })
  return new MirrorError(code, code, where)
}

function readReply(
  reply: Exclude<StubResponse, { redirect: string }>,
  url: URL,
  maxBytes: number,
): UpstreamMetadataResponse {
  const { status = 200, mediaType = 'application/json', body: content } = reply
  const host = url.host
  const upstreamUrl = redactUrl(url)
  if (status >= 500) {
    throw new MirrorError('UPSTREAM_STATUS', `answered ${status}`, { host, upstreamUrl, upstreamStatus: status })
  }
  const raw = typeof content === 'string' || Buffer.isBuffer(content)
  const body = Buffer.from(raw ? content : JSON.stringify(content))
  if (body.length > maxBytes) throw new MirrorError('UPSTREAM_TOO_LARGE', 'too large', { host, upstreamUrl, maxBytes })
  return { url, status, mediaType, terraformGet: reply.terraformGet, body }
}
