import { once } from 'node:events'
import type { RequestListener } from 'node:http'
import { connect, type Socket } from 'node:net'
import { text } from 'node:stream/consumers'
import { expect, test } from 'vitest'
import { openHttpListener } from '../../../src/server/listener/listener.ts'

/** Far beyond the test timeout, so a shutdown that waits for it fails the test. */
const GRACE_MS = 600_000

test.skipIf(process.platform !== 'linux')(
  "shutdown closes both connections if one client port is connected to two of the server's addresses",
  async () => {
    const accepted: Socket[] = []
    const both = Promise.withResolvers<void>()
    const listener = await openHttpListener({
      address: { host: '0.0.0.0', port: 0 },
      key: 'listen',
      identity: undefined,
      handle: (_, outgoing) => outgoing.end(),
      // Hold the socket, as `SocketFastPath` does until a request arrives.
      accept: (socket) => {
        socket.on('error', () => undefined)
        if (accepted.push(socket) === 2) both.resolve()
      },
      onHandshakeFailure: () => undefined,
    })
    const from = { port: listener.port, localAddress: '127.0.0.1' }
    const first = connect({ ...from, host: '127.0.0.1' })
    await once(first, 'connect')
    const second = connect({ ...from, host: '127.0.0.2', localPort: first.localPort })
    await once(second, 'connect')
    try {
      await both.promise
      expect(new Set(accepted.map(({ remotePort }) => remotePort)).size).toBe(1)
      expect(accepted.map(({ localAddress }) => localAddress).toSorted()).toEqual(['127.0.0.1', '127.0.0.2'])
      await listener.close(GRACE_MS)
      expect(accepted.map(({ destroyed }) => destroyed)).toEqual([true, true])
    } finally {
      for (const socket of [first, second]) socket.destroy()
    }
  },
)

/** A client that has sent `count` requests at once. */
async function pipeline(count: number, handle: RequestListener) {
  const listener = await openHttpListener({
    address: { host: '127.0.0.1', port: 0 },
    key: 'listen',
    identity: undefined,
    handle,
    onHandshakeFailure: () => undefined,
  })
  const socket = connect(listener.port, '127.0.0.1').on('error', () => undefined)
  const head = 'GET / HTTP/1.1\r\nHost: mirror\r\n'
  socket.write(`${`${head}\r\n`.repeat(count - 1)}${head}Connection: close\r\n\r\n`)
  return { socket, [Symbol.asyncDispose]: () => listener.close(0) }
}

test('pipelined requests are all served, one at a time', async () => {
  let running = 0
  await using client = await pipeline(500, (_, outgoing) => {
    running++
    setImmediate(() => outgoing.end(`<${running--}>`))
  })
  expect((await text(client.socket)).match(/<\d+>/g)).toEqual(Array(500).fill('<1>'))
})

test('a connection with too many waiting pipelined requests is closed', async () => {
  await using client = await pipeline(2_000, () => undefined)
  await expect.poll(() => client.socket.resume().destroyed).toBe(true)
})
