import { createServer as createHttpServer, type RequestListener, type Server } from 'node:http'
import { createServer as createHttpsServer, type Server as HttpsServer, type ServerOptions } from 'node:https'
import type { ListenOptions, Socket } from 'node:net'
import { MirrorError } from '../../base/errors.ts'
import { getKeyExchangeOptions } from '../../base/tls/key-exchange.ts'
import type { ServerCertificateSource } from '../../base/tls/server-certificate-source.ts'
import { toBindAddress } from '../../config/address-schemas.ts'
import { ConnectionTracker } from './connections.ts'
import { type HeaderSizeLimitOptions, rejectMalformedRequests, rejectPlainHttp } from './malformed-requests.ts'
import { serializePipelinedRequests } from './pipelining.ts'
import { listenOnPrivateUnixSocket } from './unix-socket.ts'

/** A connection without any traffic is closed after this time. */
const SOCKET_IDLE_TIMEOUT_MS = 300_000
/** A connection without a running request is closed after this time. */
export const HTTP_KEEP_ALIVE_TIMEOUT_MS = 65_000

/** Time limits for the request headers and for the whole request. */
const HEADERS_TIMEOUT_MS = 60_000
const REQUEST_TIMEOUT_MS = 300_000

/** Where to listen: a host and a port (0: any free one), or the absolute path of a Unix socket. */
export type ListenAddress = { readonly host: string; readonly port: number } | { readonly socket: string }

export interface HttpListenerOptions extends HeaderSizeLimitOptions {
  readonly address: ListenAddress
  /** The configuration key of the address, for messages. */
  readonly key: 'listen' | 'admin.listen' | 'transparent.listen'
  /** Undefined for plain HTTP, for example behind a proxy that terminates TLS. */
  readonly identity: Pick<ServerCertificateSource, 'secureContext' | 'contextForName' | 'onChange'> | undefined
  readonly handle: RequestListener
  /** If set, receives every connection first. `handOver` passes the connection on to the HTTP server. */
  readonly accept?: (socket: Socket, handOver: () => void) => void
  /** See `ConnectionTracker`. Default: 256. */
  readonly maxConnections?: number
  /** Requests may take any time, as long as bytes keep arriving. Default: five minutes at most. */
  readonly takesUploads?: boolean
  /** Called when a TLS handshake fails, usually because the client distrusts our certificate or uses plain HTTP. */
  readonly onHandshakeFailure: (error: Error) => void
}

export interface HttpListener {
  /** The port, chosen by the system if 0 was configured; 0 for a socket. */
  readonly port: number
  /** Accepts nothing new, gives running responses up to `graceMs`, then closes all connections. */
  close(graceMs: number): Promise<void>
}

/**
 * Opens the port or socket. A new server certificate drops no connection. A new client CA closes each connection after
 * its running response.
 * @throws MirrorError `CONFIGURATION`
 */
export async function openHttpListener(options: HttpListenerOptions): Promise<HttpListener> {
  const { address, key, identity, accept, takesUploads = false, onHandshakeFailure } = options
  const handle = serializePipelinedRequests(options.handle)
  const http = {
    keepAliveTimeout: HTTP_KEEP_ALIVE_TIMEOUT_MS,
    optimizeEmptyRequests: true,
    headersTimeout: HEADERS_TIMEOUT_MS,
    requestTimeout: takesUploads ? 0 : REQUEST_TIMEOUT_MS,
  }
  const server =
    identity === undefined
      ? createHttpServer(http, handle)
      : createSecureServer(identity, http, handle).on('tlsClientError', onHandshakeFailure)
  rejectMalformedRequests(server, options)
  server.setTimeout(SOCKET_IDLE_TIMEOUT_MS)
  if (accept !== undefined)
    interceptConnections(server, identity === undefined ? 'connection' : 'secureConnection', accept)
  const connections = new ConnectionTracker(server, options.maxConnections ?? 256)
  if (identity !== undefined) closeConnectionsWhenClientCaChanges(identity, connections)
  const release = await bind(server, address, key)
  const bound = server.address()
  return {
    port: typeof bound === 'object' && bound !== null ? bound.port : 0,
    async close(graceMs) {
      await release()
      await closeServer(server, connections, graceMs)
    },
  }
}

function createSecureServer(
  identity: NonNullable<HttpListenerOptions['identity']>,
  http: ServerOptions,
  handle: RequestListener,
): HttpsServer {
  const keyExchange = getKeyExchangeOptions()
  let inUse = identity.secureContext()
  const SNICallback: ServerOptions['SNICallback'] = (name, done) => done(null, identity.contextForName?.(name))
  const tls = { ...inUse, ...keyExchange, ...(identity.contextForName && { SNICallback }) }
  const server = createHttpsServer({ ...http, ...tls }, handle).on('tlsClientError', rejectPlainHttp)
  const use = (context: typeof inUse): void => {
    if (context !== inUse) server.setSecureContext({ ...context, ...keyExchange })
    inUse = context
  }
  identity.onChange(() => use(identity.secureContext()))
  // Clients send no SNI for an IP address, so Node.js does not call `SNICallback`. A connection keeps the context that
  // it began with.
  if (identity.contextForName)
    server.prependListener('connection', (socket: Socket) => use(identity.secureContext(socket.localAddress)))
  return server
}

/** Only the handshake checks a client's certificate, and a client can keep its connection open indefinitely. */
function closeConnectionsWhenClientCaChanges(
  identity: NonNullable<HttpListenerOptions['identity']>,
  connections: ConnectionTracker,
): void {
  let trusted = identity.secureContext().ca
  if (trusted === undefined) return
  identity.onChange(() => {
    const { ca } = identity.secureContext()
    if (ca !== trusted) connections.closeAfterResponses()
    trusted = ca
  })
}

/** Resolves to a function that must be called before the server is closed. */
async function bind(
  server: Server,
  address: ListenAddress,
  key: HttpListenerOptions['key'],
): Promise<() => Promise<void>> {
  if ('socket' in address) return listenOnPrivateUnixSocket(address.socket, (path) => listen(server, { path }))
  const { host, port } = address
  await listen(server, { host: toBindAddress(host), port }).catch((error: NodeJS.ErrnoException) => {
    // Without a code it is not an error of the system, but a bug.
    throw error.code === undefined ? error : listenError(error, { host, port, key })
  })
  return async () => undefined
}

function listen(server: Server, options: ListenOptions): Promise<void> {
  return new Promise((resolve, reject) => {
    server.once('error', reject)
    server.listen(options, resolve)
  })
}

/** The URL of a listener on this machine; ends with `/`. `unix:PATH` for a socket. */
export function formatListenerUrl(address: ListenAddress, { port, secure }: { port: number; secure: boolean }): string {
  if ('socket' in address) return `unix:${address.socket}`
  const { host } = address
  const everywhere = host === '0.0.0.0' || host === '::' || host === '127.0.0.1' || host === '::1'
  const urlHost = host.includes(':') ? `[${host}]` : host
  const name = everywhere ? 'localhost' : urlHost
  return `${secure ? 'https' : 'http'}://${name}:${port}/`
}

/** The HTTP server gets connections by listening to this event. `accept` takes its place and may call it. */
function interceptConnections(server: Server, event: string, accept: NonNullable<HttpListenerOptions['accept']>): void {
  const listeners = server.listeners(event)
  server.removeAllListeners(event)
  server.on(event, (socket: Socket) => {
    accept(socket, () => {
      for (const listener of listeners) listener.call(server, socket)
    })
  })
}

async function closeServer(server: Server, connections: ConnectionTracker, graceMs: number): Promise<void> {
  const closed = new Promise<void>((resolve) => server.close(() => resolve()))
  connections.closeIdle()
  // Busy connections become idle one by one. Node would keep them open for the whole keep-alive time.
  const sweep = setInterval(() => server.closeIdleConnections(), 100)
  const limit = setTimeout(() => connections.closeAll(), graceMs)
  await closed
  clearInterval(sweep)
  clearTimeout(limit)
}

function listenError(
  error: NodeJS.ErrnoException,
  { host, port, key }: { host: string; port: number; key: string },
): MirrorError {
  const without = key === 'admin.listen' ? ' (admin: off disables the admin API)' : ''
  const isTransparent = key === 'transparent.listen'
  const reasons: Record<string, string> = {
    EADDRINUSE: isTransparent
      ? `something else listens there; stop it, or set ${key}.host to another address`
      : `another process listens there; stop it or set ${key}.port${without}. A second mirror on one machine needs its own listen.port and admin.listen.port`,
    EACCES: `this user may not listen there; ${isTransparent ? `set the sysctl net.ipv4.ip_unprivileged_port_start to ${port}` : 'use a port from 1024 up, or under systemd see docs/operations.md#port-443'}`,
    EADDRNOTAVAIL: `this machine has no such address; set ${key}.host`,
  }
  const reason = reasons[error.code ?? ''] ?? error.message
  return new MirrorError('CONFIGURATION', `cannot listen on ${host} port ${port}: ${reason}`, { key }, error)
}
