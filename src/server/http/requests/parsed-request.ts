import type { IncomingHttpHeaders, IncomingMessage } from 'node:http'
import { EXPECTED_IDENTITY_HEADER } from '../../../terraform/protocol/client-profile.ts'
import type { RequestCredentials } from '../../access/caller-authenticator.ts'
import { type EtagAndGzipHeaders, parseEtagAndGzipHeaders } from '../responses/rendered-response.ts'
import { extractRequestCredentials } from './credentials.ts'

/** Requests with one of these headers are left to the HTTP server. */
const EXCLUDED_HEADERS = ['cookie', 'content-length', 'expect', 'transfer-encoding', 'upgrade']

type ByteRange = readonly [start: number, end: number]

/**
 * What Node has parsed from the bytes of one request. It keeps only the position of each part that may have a secret,
 * and reads that part again from the request that repeats those bytes.
 */
export class ParsedRequest {
  readonly accepted: EtagAndGzipHeaders
  /** Only those that name the client behind a proxy. */
  readonly forwardingHeaders: IncomingHttpHeaders
  readonly #url: ByteRange
  readonly #authorization: ByteRange | undefined
  readonly #expectedIdentity: string | string[] | undefined

  private constructor(incoming: IncomingMessage, url: ByteRange, authorization: ByteRange | undefined) {
    const { headers } = incoming
    this.accepted = parseEtagAndGzipHeaders(incoming)
    this.forwardingHeaders = { 'x-forwarded-for': headers['x-forwarded-for'], forwarded: headers.forwarded }
    this.#url = url
    this.#authorization = authorization
    this.#expectedIdentity = headers[EXPECTED_IDENTITY_HEADER]
  }

  /** Undefined unless it is a plain GET that keeps its connection open. `incoming.url` must still be as it was sent. */
  static from(bytes: Buffer, incoming: IncomingMessage): ParsedRequest | undefined {
    const { method, httpVersion, url = '', headers } = incoming
    const staysOpen = /^keep-alive$/i.test(headers.connection ?? 'keep-alive')
    if (method !== 'GET' || httpVersion !== '1.1' || !staysOpen) return undefined
    if (EXCLUDED_HEADERS.some((name) => headers[name] !== undefined)) return undefined
    const urlRange = findRange(bytes, url)
    if (urlRange === undefined) return undefined
    if (headers.authorization === undefined) return new ParsedRequest(incoming, urlRange, undefined)
    const authorizationRange = findRange(bytes, headers.authorization)
    return authorizationRange && new ParsedRequest(incoming, urlRange, authorizationRange)
  }

  /** `bytes` must equal those that Node has parsed. */
  readCredentials(bytes: Buffer): RequestCredentials {
    const url = bytes.toString('latin1', ...this.#url)
    const authorization = this.#authorization && bytes.toString('latin1', ...this.#authorization)
    const headers = { authorization, [EXPECTED_IDENTITY_HEADER]: this.#expectedIdentity }
    return extractRequestCredentials({ method: 'GET', url, headers })
  }
}

/** Any occurrence will do, because it has the same text. */
function findRange(bytes: Buffer, text: string): ByteRange | undefined {
  const start = bytes.indexOf(text, 0, 'latin1')
  return start < 0 ? undefined : [start, start + text.length]
}
