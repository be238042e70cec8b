import type { IncomingHttpHeaders, IncomingMessage } from 'node:http'
import type { Socket } from 'node:net'
import { LRUCache } from 'lru-cache'
import { HOPS_HEADER } from '../../terraform/protocol/hops.ts'
import type { Gate } from '../access/gate.ts'
import { acceptsOnlyH1 } from './requests/client-program.ts'
import { mayHaveCredentials } from './requests/credentials.ts'
import { nextRequestId } from './requests/request-id.ts'
import type { TrustedProxies } from './requests/trusted-proxies.ts'
import { type HotDocuments, keyOf } from './responses/hot-documents.ts'
import { type Accepted, acceptedBy } from './responses/rendered-document.ts'
import { WriteBatch } from './responses/write-batch.ts'

/** A request whose exact bytes were seen before. */
interface Known extends Accepted {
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
/** Connections stay open this much longer than clients are told, for requests that are on their way; Node does the same. */
const GRACE_MS = 1_000

/**
 * Serves repeated requests on the bare connection, before Node's HTTP server, which takes more CPU time than all of
 * nginx. It parses nothing: it compares whole requests, byte by byte, with those that Node has parsed before. If anything
 * else arrives, it hands the connection over to Node for good: a partial request, two at once, a document that is no
 * longer cached here, or a client that does not read its responses.
 */
export class ConnectionFront {
  readonly #documents: HotDocuments
  readonly #gate: () => Gate
  readonly #proxies: () => TrustedProxies
  readonly #idleMs: number
  readonly #writes = new WriteBatch()
  readonly #known = new LRUCache<string, Known>({ maxSize: MAX_BYTES })
  /** The bytes with which each connection was handed over, until Node has parsed them. */
  readonly #handedOver = new WeakMap<Socket, string>()

  /** `idleMs`: how long clients may expect an idle connection to stay open. */
  constructor(parts: { documents: HotDocuments; gate: () => Gate; proxies: () => TrustedProxies; idleMs: number }) {
    this.#documents = parts.documents
    this.#gate = parts.gate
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
      const isAllowed = known !== undefined && known.viewId === this.#gate().anonymous?.view.id
      // TLS reports the end of a write only in the next turn, so the last response may still count as unsent.
      const isReading = socket.writableLength <= lastResponseBytes && !this.#writes.has(socket)
      const form = isAllowed && isReading ? this.#documents.find(known.key, known) : undefined
      if (known === undefined || form === undefined) {
        leave()
        if (isWholeRequest(text)) this.#handedOver.set(socket, text)
        socket.pause()
        socket.unshift(bytes)
        handOver()
        socket.resume()
        return
      }
      idle.refresh()
      const id = nextRequestId()
      const response = `${form.head}${id}\r\nDate: ${httpDate()}\r\n${end}${form.body}`
      lastResponseBytes = response.length
      this.#writes.add(socket, response)
      form.tally(id, this.#proxies().clientOf(peer, known.headers))
    }
    const onEnd = (): void => {
      this.#writes.flush()
      socket.end()
    }
    const onTrouble = (): void => void socket.destroy()
    // The socket's own timeout would be refreshed three times for each request.
    const idle = setTimeout(onTrouble, this.#idleMs + GRACE_MS).unref()
    const onClose = (): void => clearTimeout(idle)
    const leave = (): void => {
      this.#writes.flush()
      socket.off('data', onData).off('end', onEnd).off('error', onTrouble).off('close', onClose)
      clearTimeout(idle)
    }
    socket.on('data', onData).on('end', onEnd).on('error', onTrouble).on('close', onClose)
  }

  /** Remembers the bytes of a request that Node has parsed, if it is a plain GET without credentials. */
  learn(incoming: IncomingMessage): void {
    const text = this.#handedOver.get(incoming.socket)
    if (text === undefined) return
    this.#handedOver.delete(incoming.socket)
    const { method, httpVersion, headers } = incoming
    if (method !== 'GET' || httpVersion !== '1.1' || !/^keep-alive$/i.test(headers.connection ?? 'keep-alive')) return
    if (EXCLUDED_HEADERS.some((name) => headers[name] !== undefined) || acceptsOnlyH1(headers['user-agent'])) return
    const view = this.#gate().anonymous?.view
    if (view === undefined || mayHaveCredentials(incoming.url ?? '')) return
    const known = { ...acceptedBy(incoming), key: keyOf(view, incoming), viewId: view.id, headers }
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
