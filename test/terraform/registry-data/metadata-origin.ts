import { once } from 'node:events'
import { createServer as createHttpServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import type { Duplex } from 'node:stream'
import { encodeAsRecorded } from '../../fixtures/recorded-headers.ts'

const DEFAULT_HEADERS = { 'content-type': 'application/json', 'content-length': '' }
const NOT_FOUND: FakeSiteResponse = { status: 404, body: '{"errors":["Not Found"]}' }

export interface FakeSiteResponse {
  readonly status?: number
  /** As recorded. Default: the media type `application/json`, and a length. */
  readonly headers?: Readonly<Record<string, string | readonly string[]>>
  readonly body: string | Uint8Array
}

/** Returns the response for a full URL, exactly as the client sent it. Undefined means 404. */
export type FakeSiteHandler = (url: string) => FakeSiteResponse | undefined | Promise<FakeSiteResponse | undefined>

export interface MetadataOnlyOrigin extends AsyncDisposable {
  /** `127.0.0.1:PORT`, which serves every host of the site over HTTPS, by the Host header. */
  readonly address: string
  /** The URL of a proxy that sends every CONNECT to the same server, for hosts that appear only in metadata. */
  readonly proxy: string
  /** The number of requests for each URL. */
  readonly requestCounts: ReadonlyMap<string, number>
}

/**
 * Starts an HTTPS server on loopback that serves the metadata of many hosts. It is simpler and faster than
 * `test/fixtures/origin`, because it handles tens of thousands of requests.
 */
export async function startMetadataOnlyOrigin(
  site: FakeSiteHandler,
  certificate: { readonly cert: string; readonly key: string },
): Promise<MetadataOnlyOrigin> {
  const requestCounts = new Map<string, number>()
  const sockets = new Set<Duplex>()
  const track = (socket: Duplex): void => {
    sockets.add(socket)
    socket.on('error', () => socket.destroy())
    socket.once('close', () => sockets.delete(socket))
  }
  const server = createServer(
    certificate,
    (request, response) => void respond(request, response, { site, requestCounts }),
  )
  server.keepAliveTimeout = 60_000
  server.on('secureConnection', track)
  const tunnel = createHttpServer()
  tunnel.on('connect', (_request: IncomingMessage, socket: Duplex) => {
    track(socket)
    socket.write('HTTP/1.1 200 OK\r\n\r\n')
    server.emit('connection', socket)
  })
  const port = await listen(server)
  const proxyPort = await listen(tunnel)
  return {
    address: `127.0.0.1:${port}`,
    proxy: `http://127.0.0.1:${proxyPort}`,
    requestCounts,
    async [Symbol.asyncDispose]() {
      const closed = [server, tunnel].map((each) => once(each.close(), 'close'))
      for (const socket of sockets) socket.destroy()
      await Promise.all(closed)
    },
  }
}

async function respond(
  request: IncomingMessage,
  response: ServerResponse,
  { site, requestCounts }: { site: FakeSiteHandler; requestCounts: Map<string, number> },
): Promise<void> {
  request.resume()
  const url = `https://${request.headers.host}${request.url}`
  requestCounts.set(url, (requestCounts.get(url) ?? 0) + 1)
  const { status = 200, headers = DEFAULT_HEADERS, body } = (await site(url)) ?? NOT_FOUND
  const list = Object.entries(headers).flatMap(([name, values]) => [values].flat().map((each) => [name, each] as const))
  const encoded = encodeAsRecorded({ status, headers: list, body: Buffer.from(body) })
  response.writeHead(status, encoded.headers.flat()).end(encoded.body)
}

async function listen(server: Server): Promise<number> {
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  return (server.address() as AddressInfo).port
}
