import { createHash } from 'node:crypto'
import type { IncomingMessage } from 'node:http'
import { gzipSync } from 'node:zlib'
import { LRUCache } from 'lru-cache'
import type { ValueWithCacheOutcome } from '../../mirror/request-context.ts'

/** Smaller bodies fit into one packet uncompressed. */
const MIN_COMPRESSED_BYTES = 1_024

/** By ETag. A response that is rendered again, such as download metadata, mostly has the same body as the last time. */
const recentlyCompressed = new LRUCache<string, Buffer<ArrayBuffer>>({
  maxSize: 2 * 1024 * 1024,
  // A short result is a view of a larger chunk.
  sizeCalculation: ({ buffer }) => buffer.byteLength,
})

export interface EtagAndGzipHeaders {
  readonly ifNoneMatch: string | undefined
  readonly gzip: boolean
}

export function parseEtagAndGzipHeaders({ headers }: IncomingMessage): EtagAndGzipHeaders {
  const accepted = String(headers['accept-encoding'] ?? '')
  const gzip = accepted === 'gzip' || /\bgzip\b(?!\s*;\s*q=0(\.0*)?\s*(,|$))/i.test(accepted)
  return { ifNoneMatch: headers['if-none-match'], gzip }
}

/** A complete response that is small enough to keep in memory. */
export interface RenderedResponse {
  /** Without headers that depend on the request or on the encoding. */
  readonly headers: Readonly<Record<string, string>>
  /** Without a body, the status is 204. */
  readonly bytes?: Buffer<ArrayBuffer>
  /** The gzipped body, for clients that accept it. */
  readonly compressed?: Buffer<ArrayBuffer> | undefined
  /** True if `If-None-Match` shows that the client already has this body. */
  matches?(ifNoneMatch: string | undefined): boolean
}

/** A serialized JSON body with its headers. */
export class RenderedJsonResponse implements RenderedResponse {
  readonly bytes: Buffer<ArrayBuffer>
  readonly headers: Readonly<Record<string, string>>
  /** The quoted part of the ETag, which is weak because it also names the compressed body. */
  readonly #tag: string
  #compressed: Buffer<ArrayBuffer> | undefined

  constructor({ value, outcome }: ValueWithCacheOutcome<unknown>, cacheControl: string, vary: readonly string[] = []) {
    this.bytes = Buffer.from(JSON.stringify(value))
    this.#tag = `"${createHash('sha256').update(this.bytes).digest('base64url').slice(0, 22)}"`
    this.headers = {
      'Content-Type': 'application/json',
      'Cache-Control': cacheControl,
      Vary: ['Accept-Encoding', ...vary].join(', '),
      ETag: `W/${this.#tag}`,
      'Terramirror-Cache': outcome,
    }
  }

  matches(ifNoneMatch: string | undefined): boolean {
    return ifNoneMatch !== undefined && (ifNoneMatch.includes(this.#tag) || ifNoneMatch.trim() === '*')
  }

  /**
   * Undefined if the body is too small to be worth compressing. It is compressed at the first call, which is faster
   * than rendering it, so that every response to the same request has the same length.
   */
  get compressed(): Buffer<ArrayBuffer> | undefined {
    if (this.bytes.length < MIN_COMPRESSED_BYTES) return undefined
    this.#compressed ??= recentlyCompressed.get(this.#tag) ?? gzipSync(this.bytes)
    recentlyCompressed.set(this.#tag, this.#compressed)
    return this.#compressed
  }
}

/** Which form of a response a request gets. */
export function chooseResponseForm(
  rendered: RenderedResponse,
  { ifNoneMatch, gzip }: EtagAndGzipHeaders,
): ResponseFormName {
  if (rendered.matches?.(ifNoneMatch)) return 'unmodified'
  return gzip && rendered.compressed !== undefined ? 'compressed' : 'plain'
}

export type ResponseFormName = 'plain' | 'compressed' | 'unmodified'

/** A response as it is sent, except for the headers that differ each time. */
export interface ResponseForm {
  readonly status: 200 | 204 | 304
  readonly headers: Readonly<Record<string, string>>
  readonly body?: Buffer<ArrayBuffer>
}

export function buildResponseForm(rendered: RenderedResponse, name: ResponseFormName): ResponseForm {
  const { headers } = rendered
  if (name === 'unmodified') return { status: 304, headers }
  const body = name === 'compressed' ? rendered.compressed : rendered.bytes
  if (body === undefined) return { status: 204, headers }
  const encoding = name === 'compressed' ? { 'Content-Encoding': 'gzip' } : {}
  return { status: 200, headers: { ...headers, ...encoding, 'Content-Length': String(body.length) }, body }
}
