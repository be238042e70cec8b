import type { Dispatcher } from 'undici'

/** A response whose headers have arrived and whose body has not been read. The receiver reads or discards the body. */
export interface StreamingOriginResponse {
  /** The URL that responded. May carry a secret query. */
  readonly url: URL
  readonly status: number
  readonly headers: Dispatcher.ResponseData['headers']
  readonly body: Dispatcher.ResponseData['body']
  /** `WithheldCredentials.note`, if the request lacked a host's credentials. */
  readonly note?: string | undefined
  /** For error messages: names the last redirect to another host, which is how web filters often block a host. */
  readonly redirectNote?: string | undefined
}

/** A header that has one value. If it is repeated, the first counts, as in Go. `name` is lowercase. */
export function findResponseHeader(response: StreamingOriginResponse, name: string): string | undefined {
  const value = response.headers[name]
  return Array.isArray(value) ? value[0] : value
}

export function findContentLength(response: StreamingOriginResponse): number | undefined {
  const value = findResponseHeader(response, 'content-length')
  return value !== undefined && /^\d+$/.test(value) ? Number(value) : undefined
}

const drainableBytes = 16_384
const drainMs = 1_000

/** Drops a body. A short one is read to its end, so that the connection can be reused; a longer one is cut off. */
export function discardResponseBody({ body }: StreamingOriginResponse): void {
  body.dump({ limit: drainableBytes, signal: AbortSignal.timeout(drainMs) }).catch(() => undefined)
}

/** Lowercase media type without parameters; empty if none was sent. */
export function getResponseMediaType(response: StreamingOriginResponse): string {
  return (findResponseHeader(response, 'content-type') ?? '').split(';')[0]?.trim().toLowerCase() ?? ''
}
