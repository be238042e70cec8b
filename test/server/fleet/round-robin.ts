import { request } from 'node:http'
import { pipeline } from 'node:stream'
import type { TestMirror } from '../../fixtures/mirror-fixture.ts'
import { startReverseProxy } from '../../fixtures/reverse-proxy.ts'
import { startLoopbackHttpServer } from './s3-server.ts'

/** A load balancer that terminates TLS. */
export interface RoundRobinBalancer extends AsyncDisposable {
  readonly url: string
  readonly caPem: string
  /** The balancer without TLS. */
  readonly plainUrl: string
  /** The replicas that get requests. Tests change the list. */
  replicas: TestMirror[]
  /** Awaited before each request is passed on. */
  beforeRequest: ((path: string) => Promise<void>) | undefined
  /** How many requests a replica has not begun to respond to. */
  countPending(replica: TestMirror): number
}

/** Sends every single request to the next replica, and never repeats one. The caller disposes of it. */
export async function startRoundRobinBalancer(replicas: TestMirror[]): Promise<RoundRobinBalancer> {
  const waiting = new Map<unknown, TestMirror>()
  let turn = 0
  const server = await startLoopbackHttpServer(async ({ url: path = '', method, headers }, outgoing) => {
    await balancer.beforeRequest?.(path)
    const replica = balancer.replicas[turn++ % balancer.replicas.length] as TestMirror
    waiting.set(outgoing, replica)
    const { port } = new URL(replica.url)
    const passed = request({ host: '127.0.0.1', port, path, method, headers, agent: false }, (response) => {
      waiting.delete(outgoing)
      pipeline(response, outgoing.writeHead(response.statusCode ?? 502, response.headers), () => undefined)
    })
    passed.on('error', () => waiting.delete(outgoing.destroy())).end()
  })
  const plainUrl = `http://127.0.0.1:${server.port}/`
  const proxy = await startReverseProxy({ prefix: '', target: plainUrl })
  const balancer: RoundRobinBalancer = {
    url: proxy.url.replace('localhost', '127.0.0.1'),
    caPem: proxy.caPem,
    plainUrl,
    replicas,
    beforeRequest: undefined,
    countPending: (replica) => [...waiting.values()].filter((each) => each === replica).length,
    async [Symbol.asyncDispose]() {
      await proxy[Symbol.asyncDispose]()
      await server[Symbol.asyncDispose]()
    },
  }
  return balancer
}
