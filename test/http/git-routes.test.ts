import { once } from 'node:events'
import { createServer, type Server } from 'node:http'
import { type AddressInfo, connect } from 'node:net'
import { Hono } from 'hono'
import { expect, it, onTestFinished } from 'vitest'
import type { HttpEnv } from '../../src/http/exchange.ts'
import { createGitRoutes, GIT_BASE } from '../../src/http/git-routes.ts'
import { createPublicListener } from '../../src/http/public-listener.ts'
import type { Repositories } from '../../src/mirror/repositories/repositories.ts'
import { openToAll } from './open-gate.ts'

async function serve(answer: Repositories['answer'], maxStallMs?: number): Promise<Server> {
  const app = new Hono<HttpEnv>().route(GIT_BASE, createGitRoutes({ answer } as Repositories, maxStallMs))
  const listener = createPublicListener(app, {
    ...openToAll,
    account: { end: () => undefined },
    findRefusal: () => undefined,
  })
  const server = createServer(listener)
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => server.close().closeAllConnections())
  return server
}

/** Nobody reads from the connection. */
function askForPack(server: Server): void {
  const client = connect((server.address() as AddressInfo).port, '127.0.0.1').on('error', () => undefined)
  onTestFinished(() => void client.destroy())
  client.write(
    'POST /git/git.example.test/acme/net.git/git-upload-pack HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\n\r\n',
  )
}

it('the connection of a client that takes nothing more of its pack is closed', async () => {
  const ended = Promise.withResolvers<string>()
  const endless = async function* () {
    for (;;) yield Buffer.alloc(65_536)
  }
  askForPack(await serve((_address, _request, send) => send(endless()).catch(() => ended.resolve('ended')), 200))
  expect(await ended.promise).toBe('ended')
})

it('one piece of all packs is sent in each turn of the event loop, so that documents come in between', async () => {
  const [clients, pieces] = [5, 10]
  let turn = 0
  const count = (): NodeJS.Immediate =>
    setImmediate(() => {
      turn++
      counter = count()
    })
  let counter = count()
  onTestFinished(() => clearImmediate(counter))
  const turns: number[] = []
  const pack = async function* () {
    for (let piece = 0; piece < pieces; piece++) {
      yield Buffer.from('x')
      turns.push(turn)
    }
  }
  const server = await serve((_address, _request, send) => send(pack()))
  for (let client = 0; client < clients; client++) askForPack(server)
  await expect.poll(() => turns.length).toBe(clients * pieces)
  expect(new Set(turns).size).toBe(clients * pieces)
})
