import { once } from 'node:events'
import { request as httpRequest, type OutgoingHttpHeaders } from 'node:http'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { buffer } from 'node:stream/consumers'
import { createTestCa } from '../fixtures/tls-fixture.ts'

export interface ProxiedResponse {
  readonly path: string
  status: number
  headers: OutgoingHttpHeaders
  body: Buffer
}

/** A TLS reverse proxy that modifies the mirror's responses. */
export interface RewritingProxy extends AsyncDisposable {
  readonly url: string
  readonly caPem: string
}

/** Listens at `https://localhost:PORT/`. `alter` changes each response after it has been buffered. */
export async function startRewritingProxy(
  target: string,
  alter: (response: ProxiedResponse) => void,
): Promise<RewritingProxy> {
  const ca = await createTestCa()
  const { hostname, port } = new URL(target)
  const server = createServer(await ca.issue(['localhost']), (incoming, outgoing) => {
    const { url: path = '/', method, headers } = incoming
    const passed = httpRequest({ hostname, port, path, method, headers, agent: false }, async (response) => {
      const body = await buffer(response)
      const altered: ProxiedResponse = {
        path,
        status: response.statusCode ?? 0,
        headers: { ...response.headers },
        body,
      }
      alter(altered)
      outgoing.writeHead(altered.status, altered.headers).end(method === 'HEAD' ? undefined : altered.body)
    })
    passed.on('error', () => outgoing.destroy())
    passed.end()
  })
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  return {
    url: `https://localhost:${(server.address() as AddressInfo).port}/`,
    caPem: ca.caPem,
    async [Symbol.asyncDispose]() {
      const closed = once(server, 'close')
      server.close()
      server.closeAllConnections()
      await closed
    },
  }
}
