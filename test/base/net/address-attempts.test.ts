import { once } from 'node:events'
import { Agent } from 'node:http'
import {
  connect,
  getDefaultAutoSelectFamilyAttemptTimeout,
  type LookupFunction,
  setDefaultAutoSelectFamilyAttemptTimeout,
} from 'node:net'
import { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { Worker } from 'node:worker_threads'
import { Client } from 'undici'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { sendHttpRequest } from '../../../src/base/net/http-transport.ts'
import { createConnector } from '../../../src/server/upstream/http/connector.ts'
import { reservePort } from '../../fixtures/free-port.ts'

/** Nothing listens at the last one. */
const ADDRESSES = [
  { address: '127.0.0.1', family: 4 },
  { address: '::1', family: 6 },
]

const ECHO_SERVER = `
  const { parentPort, workerData } = require('node:worker_threads')
  const server = require('node:http').createServer((request, response) => request.pipe(response))
  server.listen({ host: '127.0.0.1', port: 0, backlog: 1 }, () => {
    parentPort.postMessage(server.address().port)
    Atomics.wait(workerData, 0, 0)
  })`

/**
 * A server whose backlog is full, so that Linux drops a client's first packet, and the client repeats it a second
 * later. The server starts to accept connections once the first packet of the second round is sent.
 */
async function startDistantServer(): Promise<{ url: URL; lookup: LookupFunction }> {
  const gate = new Int32Array(new SharedArrayBuffer(4))
  const worker = new Worker(ECHO_SERVER, { eval: true, workerData: gate, execArgv: [] })
  const [port] = await once(worker, 'message')
  const waiting = [connect(port, '127.0.0.1'), connect(port, '127.0.0.1')]
  onTestFinished(async () => {
    for (const socket of waiting) socket.destroy()
    await worker.terminate()
  })
  await Promise.all(waiting.map((socket) => once(socket, 'connect')))
  let rounds = 0
  const lookup: LookupFunction = (_host, _options, callback) =>
    setImmediate(() => {
      callback(null, ADDRESSES)
      if (++rounds === 2) Atomics.notify(gate, 0)
    })
  return { url: new URL(`http://distant.example.test:${port}/`), lookup }
}

async function postAsCommand(url: URL, lookup: LookupFunction): Promise<string> {
  const limitMs = getDefaultAutoSelectFamilyAttemptTimeout()
  onTestFinished(() => setDefaultAutoSelectFamilyAttemptTimeout(limitMs))
  const request = { method: 'POST', body: Readable.from(['whole ', 'body']), agent: new Agent({ lookup }) }
  return await text(await sendHttpRequest(url, request))
}

async function postAsServer(url: URL, lookup: LookupFunction): Promise<string> {
  const client = new Client(url, { connect: createConnector({ lookup }) })
  onTestFinished(() => client.destroy())
  return await (await client.request({ method: 'POST', path: '/', body: 'whole body' })).body.text()
}

describe.runIf(process.platform === 'linux').each([
  ['a command', postAsCommand],
  ['the server', postAsServer],
])('%s', (_, post) => {
  test('reaches a distant host whose IPv6 address does not work', async () => {
    const { url, lookup } = await startDistantServer()
    expect(await post(url, lookup)).toBe('whole body')
  })

  test('starts no second round if all addresses refuse the connection', async () => {
    using closed = await reservePort()
    const lookup = vi.fn<LookupFunction>((_host, _options, callback) => setImmediate(() => callback(null, ADDRESSES)))
    const url = new URL(`http://closed.example.test:${closed.port}/`)
    await expect(post(url, lookup)).rejects.toMatchObject({ code: 'ECONNREFUSED' })
    expect(lookup).toHaveBeenCalledOnce()
  })
})
