import type { IncomingHttpHeaders, IncomingMessage } from 'node:http'
import type { Socket } from 'node:net'
import { LRUCache } from 'lru-cache'
import { HOPS_HEADER } from '../../terraform/protocol/hops.ts'
import type { CallerAuthenticator } from '../access/caller-authenticator.ts'
import { requestTargetMayHaveCredentials } from './requests/credentials.ts'
import { nextRequestId } from './requests/request-id.ts'
import { isForwardedFromAnotherMachine, type TrustedProxies } from './requests/trusted-proxies.ts'
import { userAgentAcceptsOnlyH1Hashes } from './requests/user-agent.ts'
import { getResponseCacheKey, type HotResponseCache } from './responses/hot-response-cache.ts'
import { type EtagAndGzipHeaders, parseEtagAndGzipHeaders } from './responses/rendered-json-response.ts'
import { SocketWriteBatch } from './responses/write-batch.ts'

/** A request whose exact bytes were seen before. */
interface KnownRequest extends EtagAndGzipHeaders {
  readonly key: string
  /** The view in `key`. */
  readonly viewId: string
  readonly headers: IncomingHttpHeaders
}

const HEAD_END = '\r\n\r\n'
const MAX_REQUEST_BYTES = 2_048
const MAX_BYTES = 4 * 1024 * 1024
/** Requests with one of these headers are left to the HTTP server. */
const EXCLUDED_HEADERS = [
  ...['authorization', 'cookie', 'content-length', 'expect', 'transfer-encoding', 'upgrade'],
  HOPS_HEADER.toLowerCase(),
]
/** As in Node, connections stay open this much longer than advertised, for requests that are in flight. */
const GRACE_MS = 1_000

/**
 * Serves repeated requests on the raw socket, bypassing Node's HTTP server, which takes more CPU time than all of
 * nginx. It parses nothing: it compares whole requests, byte by byte, with requests that Node has parsed before.
 * In any other case it hands the connection over to Node permanently: a partial request, pipelined requests, a response
 * that is no longer cached, or a client that does not read its responses.
 */
export class SocketFastPath {
  readonly #responseCache: HotResponseCache
  readonly #authenticator: () => CallerAuthenticator
  readonly #proxies: () => TrustedProxies
  readonly #idleMs: number
  readonly #writes = new SocketWriteBatch()
  readonly #known = new LRUCache<string, KnownRequest>({ maxSize: MAX_BYTES })
  /** The bytes with which each connection was handed over, until Node has parsed them. */
  readonly #handedOver = new WeakMap<Socket, string>()

  /** `idleMs`: how long clients may expect an idle connection to stay open. */
  constructor(parts: {
    responseCache: HotResponseCache
    authenticator: () => CallerAuthenticator
    proxies: () => TrustedProxies
    idleMs: number
  }) {
    this.#responseCache = parts.responseCache
    this.#authenticator = parts.authenticator
    this.#proxies = parts.proxies
    this.#idleMs = parts.idleMs
  }

  /** Serves a new connection, plain or TLS; `handOver` passes it to Node's HTTP server. */
  accept(socket: Socket, handOver: () => void): void {
    const end = `Connection: keep-alive\r\nKeep-Alive: timeout=${Math.floor(this.#idleMs / 1_000)}${HEAD_END}`
    const peer = socket.remoteAddress
    let lastResponseBytes = 0
    const onData = (bytes: Buffer): void => {
      const text = bytes.toString('latin1')
      const known = this.#known.get(text)
      // After a reload, anonymous callers have another view, or none.
      const isAllowed = known !== undefined && known.viewId === this.#authenticator().anonymous?.view.id
      // TLS reports the end of a write only in the next tick, so the last response may still count as unsent.
      const isReading = socket.writableLength <= lastResponseBytes && !this.#writes.has(socket)
      const variant = isAllowed && isReading ? this.#responseCache.find(known.key, known) : undefined
      if (known === undefined || variant === undefined) {
        detach()
        if (isWholeRequest(text)) this.#handedOver.set(socket, text)
        socket.pause()
        socket.unshift(bytes)
        handOver()
        socket.resume()
        return
      }
      idle.refresh()
      const id = nextRequestId()
      const response = `${variant.head}${id}\r\nDate: ${httpDate()}\r\n${end}${variant.body}`
      lastResponseBytes = response.length
      this.#writes.add(socket, response)
      variant.recordHit(id, this.#proxies().getClientAddress(peer, known.headers))
    }
    const onEnd = (): void => {
      this.#writes.flush()
      socket.end()
    }
    const destroySocket = (): void => void socket.destroy()
    // The socket's own timeout would be refreshed three times for each request.
    const idle = setTimeout(destroySocket, this.#idleMs + GRACE_MS).unref()
    const onClose = (): void => clearTimeout(idle)
    const detach = (): void => {
      this.#writes.flush()
      socket.off('data', onData).off('end', onEnd).off('error', destroySocket).off('close', onClose)
      clearTimeout(idle)
    }
    socket.on('data', onData).on('end', onEnd).on('error', destroySocket).on('close', onClose)
  }

  /** Remembers the bytes of a request that Node has parsed, if it is a plain GET without credentials. */
  learn(incoming: IncomingMessage): void {
    const text = this.#handedOver.get(incoming.socket)
    if (text === undefined) return
    this.#handedOver.delete(incoming.socket)
    const { method, httpVersion, headers } = incoming
    if (method !== 'GET' || httpVersion !== '1.1' || !/^keep-alive$/i.test(headers.connection ?? 'keep-alive')) return
    if (
      EXCLUDED_HEADERS.some((name) => headers[name] !== undefined) ||
      userAgentAcceptsOnlyH1Hashes(headers['user-agent'])
    )
      return
    const { anonymous, isLocalOnly } = this.#authenticator()
    const view = anonymous?.view
    if (view === undefined || requestTargetMayHaveCredentials(incoming.url ?? '')) return
    if (isLocalOnly && isForwardedFromAnotherMachine(headers)) return
    const known = {
      ...parseEtagAndGzipHeaders(incoming),
      key: getResponseCacheKey(view, incoming),
      viewId: view.id,
      headers,
    }
    this.#known.set(text, known, { size: 3 * text.length + 256 })
  }
}

/** True for exactly one complete request head: then the first request that Node parses is this one. */
function isWholeRequest(text: string): boolean {
  return text.length <= MAX_REQUEST_BYTES && /^GET [^\r\n]+(\r\n[^\r\n]+)+\r\n\r\n$/.test(text)
}

let dateAtMs = 0
let dateText = ''

/** The current time in the format of the `Date` header, formatted once a second. */
function httpDate(): string {
  const now = Date.now()
  if (now - dateAtMs >= 1_000 || now < dateAtMs) {
    dateAtMs = now - (now % 1_000)
    dateText = new Date(now).toUTCString()
  }
  return dateText
}
