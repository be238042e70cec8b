import { Agent, type ClientRequestArgs } from 'node:http'
import { connect, type Socket } from 'node:net'
import { connect as connectTls } from 'node:tls'
import type { GatewayBackendTlsSettings } from '../routing-table.ts'

const CONNECT_TIMEOUT_MS = 5_000
/** Shorter than the five seconds after which many servers close an idle connection. */
const KEEP_ALIVE_MS = 4_000

/** All connections read into this buffer. Its content is copied before the next read. */
const readBuffer = Buffer.allocUnsafeSlow(256 * 1024)

/** Gets bytes that are valid only during the call. Returns false to leave them to the HTTP parser. */
export type GatewaySocketReadInterceptor = (bytes: Buffer) => boolean

const interceptors = new WeakMap<Socket, GatewaySocketReadInterceptor>()

/** Offers all further bytes of a `GatewayBackendHttpAgent` connection to the interceptor first. */
export function interceptGatewaySocketReads(socket: Socket, interceptor: GatewaySocketReadInterceptor): void {
  interceptors.set(socket, interceptor)
}

export interface GatewayBackendRequestOptions extends ClientRequestArgs {
  readonly backendTls?: GatewayBackendTlsSettings | undefined
}

/** The pool of connections to backends, with or without TLS. */
export class GatewayBackendHttpAgent extends Agent {
  constructor() {
    super({ keepAlive: true, timeout: KEEP_ALIVE_MS })
  }

  /** A connection is reused only under the policy by which it was verified. */
  override getName({ host, port, backendTls }: GatewayBackendRequestOptions = {}): string {
    return `${host} ${port} ${backendTls?.servername ?? ''} ${backendTls?.ca ?? ''}`
  }

  override createConnection({ host, port, backendTls }: GatewayBackendRequestOptions): Socket {
    const callback = (length: number): boolean => {
      const bytes = readBuffer.subarray(0, length)
      return interceptors.get(socket)?.(bytes) || socket.push(Buffer.from(bytes))
    }
    const options = { host: String(host), port: Number(port), onread: { buffer: readBuffer, callback } }
    const socket: Socket = backendTls ? connectTls({ ...options, ...backendTls }) : connect(options)
    const timer = setTimeout(() => socket.destroy(new Error('connecting timed out')), CONNECT_TIMEOUT_MS)
    for (const event of [backendTls ? 'secureConnect' : 'connect', 'close'])
      socket.once(event, () => clearTimeout(timer))
    return socket.setNoDelay()
  }
}
