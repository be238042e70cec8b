import { once } from 'node:events'
import { Agent, createServer, request, type Server } from 'node:http'
import { type AddressInfo, connect, type Socket } from 'node:net'
import { text } from 'node:stream/consumers'
import { gzipSync } from 'node:zlib'
import { Hono } from 'hono'
import { expect, it, onTestFinished } from 'vitest'
import { createPublicRequestHandler } from '../../../../src/server/http/public-request-handler.ts'
import type { HonoNodeEnv } from '../../../../src/server/http/requests/request-log-context.ts'
import { createGitRoutes, GIT_BASE_PATH } from '../../../../src/server/http/routes/git-routes.ts'
import type { GitRepositoryService } from '../../../../src/server/mirror/repositories/git-repository-service.ts'
import { noAuthListenerParts } from '../no-auth-listener-parts.ts'

const REFS = 'GET /git/git.example.test/acme/net.git/info/refs?service=git-upload-pack HTTP/1.1\r\nHost: x\r\n\r\n'
const PACK = 'POST /git/git.example.test/acme/net.git/git-upload-pack HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\n\r\n'
const CLIENTS = 5

async function serve(repositories: Partial<GitRepositoryService>, maxStallMs?: number): Promise<Server> {
  const find: GitRepositoryService['find'] = async (_view, address) => address
  const app = new Hono<HonoNodeEnv>().route(
    GIT_BASE_PATH,
    createGitRoutes({ find, ...repositories } as GitRepositoryService, { maxStallMs }),
  )
  const listener = createPublicRequestHandler(app, {
    ...noAuthListenerParts,
    recorder: { end: () => undefined },
    findRejection: () => undefined,
  })
  const server = createServer(listener)
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => server.close().closeAllConnections())
  return server
}

/** A connection that the server has accepted. Nobody reads from it. */
async function connectTo(server: Server): Promise<{ client: Socket; accepted: Socket }> {
  const client = connect((server.address() as AddressInfo).port, '127.0.0.1').on('error', () => undefined)
  onTestFinished(() => void client.destroy())
  const [[accepted]] = await Promise.all([once(server, 'connection'), once(client, 'connect')])
  return { client, accepted }
}

/** Returns a function that returns the number of the current event loop tick. */
function countTicks(): () => number {
  let tick = 0
  let next = setImmediate(function count() {
    tick++
    next = setImmediate(count)
  })
  onTestFinished(() => clearImmediate(next))
  return () => tick
}

async function* endless(): AsyncGenerator<Buffer> {
  for (;;) yield Buffer.alloc(65_536)
}

it('the connection is closed if a git client stops reading its pack', async () => {
  const ended = Promise.withResolvers<string>()
  const serveUploadPack: GitRepositoryService['serveUploadPack'] = (_view, _address, _request, send) =>
    send(endless()).catch(() => ended.resolve('ended'))
  const { client } = await connectTo(await serve({ serveUploadPack }, 200))
  client.write(PACK)
  expect(await ended.promise).toBe('ended')
})

it('a git client that disconnects during the fetch does not keep its repository in use', async () => {
  const fetch = Promise.withResolvers<'miss'>()
  const state = { isFetching: false, hasEnded: false }
  const server = await serve({
    refresh: () => {
      state.isFetching = true
      return fetch.promise
    },
    serveUploadPack: (_view, _address, _request, send) =>
      send(endless()).finally(() => {
        state.hasEnded = true
      }),
  })
  const { client, accepted } = await connectTo(server)
  client.write(REFS)
  await expect.poll(() => state.isFetching).toBe(true)
  client.destroy()
  await once(accepted, 'close')
  fetch.resolve('miss')
  await expect.poll(() => state.hasEnded).toBe(true)
})

it('each step of concurrent clones runs in its own event loop tick, so other requests can run between', async () => {
  const tick = countTicks()
  const ticks: number[] = []
  const fetch = Promise.withResolvers<'miss'>()
  const chunks = async function* () {
    for (const chunk of ['a', 'b', 'c']) {
      ticks.push(tick())
      yield Buffer.from(chunk)
    }
  }
  const server = await serve({
    refresh: () => {
      if (ticks.push(tick()) === CLIENTS) fetch.resolve('miss')
      return fetch.promise
    },
    serveUploadPack: (_view, _address, _request, send) => send(chunks()),
  })
  const clients: Socket[] = []
  while (clients.length < CLIENTS) clients.push((await connectTo(server)).client)
  for (const client of clients) client.write(REFS)
  await expect.poll(() => ticks.length).toBe(CLIENTS * 4)
  expect(new Set(ticks).size).toBe(CLIENTS * 4)
})

const MIB = 1024 * 1024

async function post(server: Server, body: Buffer, { agent = new Agent(), encoding = 'gzip' } = {}) {
  const { port } = server.address() as AddressInfo
  const path = '/git/git.example.test/acme/net.git/git-upload-pack'
  const sent = request({
    host: '127.0.0.1',
    port,
    path,
    method: 'POST',
    agent,
    headers: { 'content-encoding': encoding },
  })
  // The server may reject a body and close the connection while the rest is still being written.
  sent.on('error', () => undefined).on('socket', (socket) => socket.on('error', () => undefined))
  const [response] = await once(sent.end(body), 'response')
  return { status: response.statusCode, headers: response.headers, text: await text(response) }
}

async function* done(): AsyncGenerator<Buffer> {
  yield Buffer.from('done')
}

it('large git requests share 32 MiB and get 503 in a flood, while small requests still succeed', async () => {
  const release = Promise.withResolvers<void>()
  const held = { now: 0, peak: 0 }
  const server = await serve({
    serveUploadPack: async (_view, _address, { body: { length } = [] }, send) => {
      held.now += length
      held.peak = Math.max(held.peak, held.now)
      if (length > MIB) await release.promise
      await send(done())
      held.now -= length
    },
  })
  const large = gzipSync(Buffer.alloc(15 * MIB))
  const admitted = Array.from({ length: 3 }, () => post(server, large))
  await expect.poll(() => held.now).toBe(30 * MIB)
  const medium = gzipSync(Buffer.alloc(100_000))
  const flood = Array.from({ length: 105 }, () => post(server, medium))
  expect(await Promise.race(flood)).toMatchObject({
    status: 503,
    headers: { 'retry-after': '1' },
    text: expect.stringContaining('limit for large git requests'),
  })
  expect(await post(server, gzipSync('0000'))).toMatchObject({ status: 200 })
  release.resolve()
  const statuses = (await Promise.all([...admitted, ...flood])).map(({ status }) => status)
  expect(statuses.filter((status) => status === 200).length).toBeGreaterThanOrEqual(102)
  expect(held.peak).toBeLessThanOrEqual(32 * MIB)
})

it.each([
  ['too large', 'identity', () => Buffer.alloc(17 * MIB), /16 MiB/],
  ['too large after decompression', 'gzip', () => gzipSync(Buffer.alloc(17 * MIB)), /16 MiB/],
  ['cut off', 'gzip', () => gzipSync(Buffer.alloc(MIB)).subarray(0, -20), /damaged/],
])(
  'a git request that is %s gets 400 with the reason, and releases its memory',
  async (_, encoding, create, message) => {
    const server = await serve({ serveUploadPack: (_view, _address, _request, send) => send(done()) })
    const agent = new Agent({ keepAlive: true, maxSockets: 1 })
    onTestFinished(() => agent.destroy())
    const body = create()
    for (let round = 0; round < 2; round++)
      expect(await post(server, body, { agent, encoding })).toMatchObject({
        status: 400,
        text: expect.stringMatching(message),
      })
    expect(await post(server, gzipSync(Buffer.alloc(MIB)), { agent })).toMatchObject({ status: 200 })
  },
)
