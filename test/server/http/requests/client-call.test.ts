import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { Hono } from 'hono'
import { expect, it, onTestFinished, vi } from 'vitest'
import { callOf, waitInSilence } from '../../../../src/server/http/requests/client-call.ts'
import type { HttpEnv } from '../../../../src/server/http/requests/exchange.ts'

it('a request has a deadline of 8 s, because clients give up after 10 s', async () => {
  vi.useFakeTimers({ toFake: ['performance'] })
  onTestFinished(() => void vi.useRealTimers())
  const app = new Hono<HttpEnv>().get('/', (context) => context.json(callOf(context, 'mirror').deadline.remainingMs()))
  expect(await (await app.request('/')).json()).toBe(8_000)
})

it('a connection is not closed for its silence while a client waits, and has its limit again afterwards', async () => {
  const limits: (number | undefined)[] = []
  await using server = createServer(async (incoming, outgoing) => {
    await waitInSilence(incoming, () => sleep(600))
    limits.push(incoming.socket.timeout)
    outgoing.end('patience')
  })
  server.setTimeout(200)
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const answer = await fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}/`)
  expect(await answer.text()).toBe('patience')
  expect(limits).toEqual([200])
})
