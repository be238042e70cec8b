import { randomBytes } from 'node:crypto'
import { createServer, type IncomingMessage, type Server } from 'node:http'
import type { AddressInfo, Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { isMirrorError, MirrorError } from '../../../base/errors.ts'
import { getUrlHostAndPort, type HostPort } from '../../../base/net/host-port.ts'
import { redactUrl } from '../../../base/redaction.ts'
import { AddressRefused } from '../http/address-guard.ts'
import { blockedUrlError, type OutboundUrlGuard } from '../http/outbound-url-guard.ts'
import { toUpstreamError } from '../http/upstream-errors.ts'
import type { TcpDialer } from './dial.ts'

export interface GitEgressProxyOptions {
  /** Checks every host before a connection is made. */
  readonly assertUrlAllowed: OutboundUrlGuard
  readonly dial: TcpDialer
  /** Limit of the bytes received over all tunnels together. */
  readonly maxBytes: number
  /** Tunnels without any data for this long are closed. */
  readonly idleTimeoutMs: number
  /** Called for received bytes. */
  readonly received: (host: string, bytes: number) => void
}

/**
 * A proxy on the loopback interface for the programs of one fetch. They make each connection by CONNECT, so we check it
 * and open it ourselves, under the rules of the origin. A password keeps other programs on the machine out. The caller
 * disposes of the proxy, which closes all tunnels.
 */
export class GitEgressProxy implements AsyncDisposable {
  readonly #options: GitEgressProxyOptions
  readonly #server: Server
  /** By the value of `Proxy-Authorization`: the only host that may be reached with it, or `any`. */
  readonly #logins = new Map<string, HostPort | 'any'>()
  readonly #sockets = new Set<Duplex>()
  #received = 0
  #failure: MirrorError | undefined

  private constructor(options: GitEgressProxyOptions) {
    this.#options = options
    this.#server = createServer((_request, response) => void response.writeHead(405).end())
    this.#server.on('connect', (request, socket, head) => void this.#connect(request, socket, head))
  }

  /** Listens on a free port of 127.0.0.1. */
  static async start(options: GitEgressProxyOptions): Promise<GitEgressProxy> {
    const proxy = new GitEgressProxy(options)
    const { promise, resolve, reject } = Promise.withResolvers<void>()
    proxy.#server.once('error', reject)
    proxy.#server.listen(0, '127.0.0.1', resolve)
    await promise
    return proxy
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port
  }

  /** `user:password` for programs that may connect to every host that the rules allow. */
  readonly credentials = this.#addLogin('any')

  /** `user:password` for programs that may connect to the host of `url` only, because they carry its secrets. */
  credentialsFor(url: URL): string {
    return this.#addLogin(getUrlHostAndPort(url))
  }

  /** Why the first failed connection was rejected or closed. Git and ssh do not learn the reason. */
  get failure(): MirrorError | undefined {
    return this.#failure
  }

  /** For a session that goes on after a failure, which would otherwise be taken for the cause of the next one. */
  clearFailure(): void {
    this.#failure = undefined
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const socket of this.#sockets) socket.destroy()
    const { promise, resolve } = Promise.withResolvers<void>()
    this.#server.close(() => resolve())
    this.#server.closeAllConnections()
    await promise
  }

  async #connect(request: IncomingMessage, client: Duplex, head: Buffer): Promise<void> {
    this.#trackSocket(client)
    const allowed = this.#logins.get(request.headers['proxy-authorization'] ?? '')
    if (allowed === undefined) return void client.end('HTTP/1.1 407 Proxy Authentication Required\r\n\r\n')
    const url = URL.parse(`https://${request.url ?? ''}/`)
    if (url === null) return void client.end('HTTP/1.1 400 Bad Request\r\n\r\n')
    if (allowed !== 'any' && allowed !== getUrlHostAndPort(url))
      return void client.end('HTTP/1.1 403 Forbidden\r\n\r\n')
    try {
      this.#options.assertUrlAllowed(url)
      const server = await this.#options.dial(url)
      this.#trackSocket(server)
      if (client.destroyed) return void server.destroy()
      this.#openTunnel(client, server, { url, head })
    } catch (error) {
      this.#failure ??= toMirrorError(error, url)
      client.end('HTTP/1.1 403 Forbidden\r\n\r\n')
    }
  }

  #openTunnel(client: Duplex, server: Socket, { url, head }: { url: URL; head: Buffer }): void {
    client.write('HTTP/1.1 200 Connection Established\r\n\r\n')
    server.write(head)
    client.pipe(server)
    server.pipe(client)
    // `pipe` passes on the end of a stream, but not its failure: the other side would wait forever.
    client.once('close', () => server.destroy())
    server.once('close', (hadError: boolean) => hadError && client.destroy())
    server.setTimeout(this.#options.idleTimeoutMs, () => this.#onIdleTimeout(url))
    server.on('data', (bytes: Buffer) => {
      this.#received += bytes.length
      this.#options.received(url.host, bytes.length)
      if (this.#received > this.#options.maxBytes) this.#closeAllTunnels(tooLarge(url, this.#options.maxBytes))
    })
  }

  #onIdleTimeout(url: URL): void {
    const message = `${url.host} sent nothing for ${this.#options.idleTimeoutMs} ms`
    this.#closeAllTunnels(new MirrorError('UPSTREAM_TIMEOUT', message, { host: url.host, upstreamUrl: redactUrl(url) }))
  }

  #closeAllTunnels(failure: MirrorError): void {
    this.#failure ??= failure
    for (const socket of this.#sockets) socket.destroy()
  }

  #trackSocket(socket: Duplex): void {
    this.#sockets.add(socket)
    socket.on('error', () => socket.destroy())
    socket.once('close', () => this.#sockets.delete(socket))
  }

  #addLogin(allowed: HostPort | 'any'): string {
    const login = `terramirror:${randomBytes(24).toString('base64url')}`
    this.#logins.set(`Basic ${Buffer.from(login).toString('base64')}`, allowed)
    return login
  }
}

function tooLarge(url: URL, maxBytes: number): MirrorError {
  const message = `${url.host} sends more than the limit of ${maxBytes} bytes for one module`
  return new MirrorError('UPSTREAM_TOO_LARGE', message, { host: url.host, upstreamUrl: redactUrl(url), maxBytes })
}

function toMirrorError(error: unknown, url: URL): MirrorError {
  if (error instanceof AddressRefused) return blockedUrlError(url, error.reason, error)
  const failure = toUpstreamError(error, { url, signal: new AbortController().signal })
  return isMirrorError(failure) ? failure : failure.failure
}
