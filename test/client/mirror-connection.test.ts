import { once } from 'node:events'
import { createServer, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { describe, expect, test } from 'vitest'
import { MirrorConnection } from '../../src/client/mirror-connection.ts'

const breakOff: RequestListener = (_, response) => void response.write('first half', () => response.destroy())

/** Sends one request to a built-in mirror whose processes respond in these ways, one after the other. */
async function request(processes: readonly RequestListener[], path = 'a', body?: string): Promise<string> {
  await using servers = new AsyncDisposableStack()
  const endpoints: { url: URL }[] = []
  for (const listener of processes) {
    const server = servers.use(createServer(listener))
    await once(server.listen(0, '127.0.0.1'), 'listening')
    endpoints.push({ url: new URL(`http://127.0.0.1:${(server.address() as AddressInfo).port}/`) })
  }
  const next = () => (endpoints.length > 1 ? endpoints.shift() : endpoints[0]) as { url: URL }
  using connection = new MirrorConnection(next(), async () => next())
  const options = body === undefined ? {} : { method: 'POST', body: Readable.from([Buffer.from(body)]) }
  return await text(await connection.request(path, options))
}

describe('a connection to the built-in mirror', () => {
  test('resumes an interrupted response from the restarted mirror process', async () => {
    const whole: RequestListener = (_, response) => void response.end('first half, second half')
    expect(await request([breakOff, breakOff, whole])).toBe('first half, second half')
  })

  test.each(['other half, second half', 'first'])(
    'fails to resume if the restarted mirror sends the different response "%s"',
    async (other) => {
      await expect(request([breakOff, (_, response) => response.end(other)])).rejects.toThrow('has changed')
    },
  )

  test('does not resume a response that a still running mirror aborted', async () => {
    let requests = 0
    await expect(request([(...exchange) => ++requests && breakOff(...exchange)])).rejects.toThrow('aborted')
    expect(requests).toBe(1)
  })

  test('retries a request after a restart with its body, and without the link signature', async () => {
    const processes: RequestListener[] = [
      (incoming) => incoming.socket.destroy(),
      (_, response) => response.writeHead(503).end(),
      async (incoming, response) => response.end(`${incoming.url} ${await text(incoming)}`),
    ]
    expect(await request(processes, 'v1/a/~local.1.2.3/b.zip', 'wanted')).toBe('/v1/a/b.zip wanted')
  })
})
