import { hash } from 'node:crypto'
import type { IncomingMessage } from 'node:http'
import type { Socket } from 'node:net'
import { LRUCache } from 'lru-cache'
import { tryOrUndefined } from '../../base/errors.ts'
import type { CallerAuthenticator, RequestCaller } from '../access/caller-authenticator.ts'
import { ParsedRequest } from './requests/parsed-request.ts'
import { nextRequestId } from './requests/request-id.ts'
import type { TrustedProxies } from './requests/trusted-proxies.ts'
import type { HotResponseCache } from './responses/hot-response-cache.ts'
import { SocketWriteBatch } from './responses/write-batch.ts'

/** A request whose exact bytes were seen before. */
interface KnownRequest {
  readonly parsed: ParsedRequest
  /** In the response cache. */
  readonly key: string
  /** The view in `key`. */
  readonly viewId: string
}

const HEAD_END = '\r\n\r\n'
/** Enough for a JWT with many claims. */
const MAX_REQUEST_BYTES = 8_192
const MAX_BYTES = 4 * 1024 * 1024
/** The size of an entry without what it has copied from the request. */
const ENTRY_BYTES = 512
/** As in Node, connections stay open this much longer than advertised, for requests that are in flight. */
const GRACE_MS = 1_000

/**
 * Serves repeated requests on the raw socket, bypassing Node's HTTP server, which takes more CPU time than all of
 * nginx. It parses nothing: it recognizes whole requests that Node has parsed before, and authenticates each again.
 * In any other case it hands the connection over to Node permanently: a partial request, pipelined requests, a response
 * that is no longer cached, a caller that is not accepted, or a client that does not read its responses.
 */
export class SocketFastPath {
  readonly #responseCache: HotResponseCache
  readonly #authenticator: () => CallerAuthenticator
  readonly #proxies: () => TrustedProxies
  readonly #idleMs: number
  readonly #writes = new SocketWriteBatch()
  readonly #known = new LRUCache<string, KnownRequest>({ maxSize: MAX_BYTES })
  /** The bytes with which each connection was handed over, until Node has parsed them. */
  readonly #handedOver = new WeakMap<Socket, Buffer>()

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
      const known = this.#findAuthenticated(bytes, peer)
      // TLS reports the end of a write only in the next tick, so the last response may still count as unsent.
      const isReading = socket.writableLength <= lastResponseBytes && !this.#writes.has(socket)
      const variant = known && isReading ? this.#responseCache.find(known.key, known.parsed.accepted) : undefined
      if (known === undefined || variant === undefined) {
        detach()
        if (isWholeRequest(bytes)) this.#handedOver.set(socket, bytes)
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
      variant.recordHit(id, this.#proxies().getClientAddress(peer, known.parsed.forwardingHeaders))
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

  /**
   * Call it for every request that Node has parsed, before its credentials are removed from its URL. The result, if
   * there is one, remembers the request once its caller is identified.
   */
  prepareToLearn(incoming: IncomingMessage): ((caller: RequestCaller) => void) | undefined {
    const bytes = this.#handedOver.get(incoming.socket)
    if (bytes === undefined) return undefined
    this.#handedOver.delete(incoming.socket)
    const parsed = ParsedRequest.from(bytes, incoming)
    if (parsed === undefined) return undefined
    return ({ view }) => {
      const key = this.#responseCache.getKey(view, incoming)
      if (key === undefined) return
      const size = ENTRY_BYTES + key.length + bytes.length
      this.#known.set(
        this.#nameRequest(bytes, incoming.socket.remoteAddress),
        { parsed, key, viewId: view.id },
        { size },
      )
    }
  }

  /** The request that had these bytes, if they still identify the same caller. */
  #findAuthenticated(bytes: Buffer, peer: string | undefined): KnownRequest | undefined {
    if (bytes.length > MAX_REQUEST_BYTES) return undefined
    const name = this.#nameRequest(bytes, peer)
    const known = this.#known.get(name)
    if (known === undefined) return undefined
    // Credentials expire, and a reload gives every caller another view, or none.
    if (this.#identify(known.parsed, bytes)?.view.id === known.viewId) return known
    this.#known.delete(name)
    return undefined
  }

  /** A digest, because the bytes may have a token. They can name another host if a trusted proxy sends them. */
  #nameRequest(bytes: Buffer, peer: string | undefined): string {
    const digest = hash('sha256', bytes, 'base64')
    return this.#proxies().has(peer) ? `proxy ${digest}` : digest
  }

  /** Undefined for a caller that is rejected, or whose JWT must be verified first. The HTTP server handles both. */
  #identify(parsed: ParsedRequest, bytes: Buffer): RequestCaller | undefined {
    const authenticator = this.#authenticator()
    if (authenticator.identify === undefined) return authenticator.anonymous
    const caller = tryOrUndefined(() => authenticator.identify?.(parsed.readCredentials(bytes)))
    if (!(caller instanceof Promise)) return caller
    caller.catch(() => undefined)
    return undefined
  }
}

/** True for exactly one complete request head: then the first request that Node parses is this one. */
function isWholeRequest(bytes: Buffer): boolean {
  return bytes.length <= MAX_REQUEST_BYTES && /^GET [^\r\n]+(\r\n[^\r\n]+)+\r\n\r\n$/.test(bytes.toString('latin1'))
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
