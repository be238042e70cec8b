import { type Server, type ServerResponse, STATUS_CODES } from 'node:http'
import type { Duplex } from 'node:stream'

/** For the request line and all headers. A JWT with hundreds of groups needs more than other requests. */
export const MAX_HEADER_BYTES = { usual: 16 * 1024, withJwts: 64 * 1024 }

/** How long a client may keep sending. Closing immediately would reset the connection and lose the response. */
const LINGER_MS = 1_000
/** The statuses that Node.js itself would send; all other parse errors get 400. */
const STATUSES: Readonly<Record<string, number>> = { HPE_CHUNK_EXTENSIONS_OVERFLOW: 413, ERR_HTTP_REQUEST_TIMEOUT: 408 }
/** OpenSSL recognizes GET, HEAD, POST and PUT. It takes other methods for an unknown version of TLS. */
const NOT_TLS_CODES = ['ERR_SSL_HTTP_REQUEST', 'ERR_SSL_WRONG_VERSION_NUMBER']

export interface HeaderSizeLimitOptions {
  /** Whether the larger limit applies to a new connection. Every connection can hold that much memory. Default: no. */
  readonly takesJwts?: () => boolean
  /** The larger limit always applies, because the URL of an import carries its signature. Default: no. */
  readonly takesSignatures?: boolean
  /** Called with the text of each 431 response. Such requests reach no request listener. */
  readonly onOversizedHeaders?: (message: string) => void
}

/** Limits the header size, and responds to unparsable requests. Unlike Node.js, it explains a 431. */
export function rejectMalformedRequests(
  server: Server,
  { takesJwts, takesSignatures, onOversizedHeaders }: HeaderSizeLimitOptions,
): void {
  const limit = () => MAX_HEADER_BYTES[takesSignatures || takesJwts?.() ? 'withJwts' : 'usual']
  // Node.js reads this property for each connection, so a reload can change the limit.
  Object.defineProperty(server, 'maxHeaderSize', { get: limit })
  server.on('clientError', (error: NodeJS.ErrnoException, socket: Duplex & { _httpMessage?: ServerResponse }) => {
    // The parser repeats its error for each further chunk of the request.
    if (socket.writableEnded) return
    const canRespond = socket.writable && socket._httpMessage?.headersSent !== true
    if (canRespond && error.code === 'HPE_HEADER_OVERFLOW') {
      const message = [
        `the request's URL and headers are too large: the limit is ${limit()} bytes`,
        ...(takesSignatures ? ['for an import, send only the signature of one trusted key'] : []),
        ...(takesJwts?.() ? ['if you send a JWT, have its issuer include fewer groups or roles'] : []),
        "in a browser, delete this site's cookies",
      ].join('; ')
      onOversizedHeaders?.(message)
      socket.end(formatResponse(431, `${message}\n`))
      setTimeout(() => socket.destroy(), LINGER_MS).unref()
      return
    }
    if (canRespond) socket.write(formatResponse(STATUSES[error.code ?? ''] ?? 400, ''))
    socket.destroy()
  })
}

/** A `tlsClientError` listener. It tells a client that sent plain HTTP to use https, before the connection closes. */
export function rejectPlainHttp(error: NodeJS.ErrnoException, socket: Duplex & { _parent?: Duplex }): void {
  if (!NOT_TLS_CODES.includes(error.code ?? '')) return
  // The TLS socket is already destroyed. The TCP socket below it stays open until this event has been handled.
  socket._parent?.write(formatResponse(400, 'this port does not accept plain http; begin the URL with https://\n'))
}

function formatResponse(status: number, text: string): string {
  const fields = `Connection: close\r\nContent-Type: text/plain\r\nContent-Length: ${text.length}`
  return `HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n${fields}\r\n\r\n${text}`
}
