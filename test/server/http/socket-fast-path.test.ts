import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { Duplex } from 'node:stream'
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises'
import { Hono } from 'hono'
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { createPublicRequestHandler } from '../../../src/server/http/public-request-handler.ts'
import { getRequestLogContext, type HonoNodeEnv } from '../../../src/server/http/requests/request-log-context.ts'
import { RequestLogAndMetricsRecorder } from '../../../src/server/http/requests/request-recorder.ts'
import { HotResponseCache } from '../../../src/server/http/responses/hot-response-cache.ts'
import { sendMetadataResponse } from '../../../src/server/http/responses/metadata-response.ts'
import { SocketFastPath } from '../../../src/server/http/socket-fast-path.ts'
import { type HttpListener, openHttpListener } from '../../../src/server/listener/listener.ts'
import { Metrics } from '../../../src/server/metrics/metrics.ts'
import { createRecordingLog } from '../mirror/parts-fixture.ts'
import { STUB_REQUEST_RECORDER_PARTS } from '../stub-parts.ts'
import { noAuthListenerParts } from './no-auth-listener-parts.ts'

const HEADERS = 'Host: localhost\r\nUser-Agent: Terraform/1.11.4\r\nAccept-Encoding: identity\r\n'
const REQUEST = `GET /documents/some.json HTTP/1.1\r\n${HEADERS}\r\n`
const TEXT = JSON.stringify({ text: 'ä€😀'.repeat(100) })

let listener: HttpListener
let fastPath: SocketFastPath
let lines: Record<string, unknown>[]
let metrics: Metrics
let current: boolean
/** How many requests Node's HTTP server has parsed. */
let parsed: number
let sockets: Socket[]

beforeEach(() => start(60_000))
afterEach(stop)

async function start(idleMs: number): Promise<void> {
  const recording = createRecordingLog()
  lines = recording.lines
  metrics = new Metrics({ origins: [], perProvider: false })
  current = true
  parsed = 0
  sockets = []
  const recorder = new RequestLogAndMetricsRecorder({ ...STUB_REQUEST_RECORDER_PARTS, log: recording.log, metrics })
  const responseCache = new HotResponseCache(recorder, 'this-mirror')
  fastPath = new SocketFastPath({ ...noAuthListenerParts, responseCache, idleMs })
  const handle = createPublicRequestHandler(createApp(responseCache), {
    ...noAuthListenerParts,
    recorder,
    socketFastPath: fastPath,
  })
  listener = await openHttpListener({
    address: { host: '127.0.0.1', port: 0 },
    key: 'listen',
    identity: undefined,
    handle: (incoming, outgoing) => {
      parsed += 1
      handle(incoming, outgoing)
    },
    accept: (socket, handOver) => fastPath.accept(socket, handOver),
    onHandshakeFailure: () => undefined,
  })
}

async function stop(): Promise<void> {
  for (const socket of sockets) socket.destroy()
  await listener.close(0)
}

function createApp(responseCache: HotResponseCache): Hono<HonoNodeEnv> {
  const app = new Hono<HonoNodeEnv>()
  app.get('/documents/:name', (context) => {
    const exchange = getRequestLogContext(context.env.incoming)
    exchange.route = '/documents/:name'
    exchange.fields.provider = 'acme/widget'
    const response = { value: JSON.parse(TEXT), outcome: 'hit' as const, isCurrent: () => current }
    return sendMetadataResponse(context, response, responseCache)
  })
  return app
}

/** A raw client connection that collects what it receives. */
class Client {
  readonly socket: Socket
  text = ''

  constructor(options: { allowHalfOpen?: boolean } = {}) {
    this.socket = connect({ port: listener.port, host: '127.0.0.1', ...options })
    this.socket.on('data', (bytes: Buffer) => {
      this.text += bytes.toString('latin1')
    })
    this.socket.on('error', () => undefined)
    sockets.push(this.socket)
  }

  /** The responses so far, with request ids, dates, header order and header case normalized. */
  responses(): string[] {
    return this.text
      .split(/(?=HTTP\/1\.1 )/)
      .filter(Boolean)
      .map((response) => {
        const [head = '', ...body] = response.split('\r\n\r\n')
        const [status = '', ...headers] = head.split('\r\n')
        const sorted = headers
          .map((line) => line.replace(/^[^:]+/, (name) => name.toLowerCase()))
          .map((line) => line.replace(/^(x-request-id|date): .+$/, '$1: some').replace(/timeout=\d+$/, 'timeout=some'))
          .sort()
        return [[status, ...sorted].join('\r\n'), ...body].join('\r\n\r\n')
      })
  }

  async send(text: string, total: number): Promise<string[]> {
    this.socket.write(text, 'latin1')
    await expect.poll(() => this.responses().filter(isWhole).length, { interval: 2 }).toBe(total)
    return this.responses()
  }
}

function isWhole(response: string): boolean {
  const [head = '', body = ''] = response.split('\r\n\r\n')
  return response.includes('\r\n\r\n') && Number(/content-length: (\d+)/i.exec(head)?.[1] ?? 0) === body.length
}

/** Sends the request once, so that the fast path learns its bytes. Returns the app's response. */
async function primeFastPath(): Promise<string> {
  const [response = ''] = await new Client().send(REQUEST, 1)
  parsed = 0
  return response
}

describe('a repeated request on the socket fast path', () => {
  it('resets the idle timeout of its connection', async () => {
    await primeFastPath()
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
    onTestFinished(() => void vi.useRealTimers())
    const client = new Client()
    for (let total = 1; total <= 5; total++) {
      await client.send(REQUEST, total)
      vi.advanceTimersByTime(25_000)
    }
    expect(parsed).toBe(0)
  })

  it('gets the same response as from the app without being parsed, many times on one connection', async () => {
    const fromApp = await primeFastPath()
    expect(fromApp).toContain('HTTP/1.1 200 OK\r\n')
    const client = new Client()
    for (let each = 1; each <= 3; each++) {
      const responses = await client.send(REQUEST, each)
      expect(responses.at(-1)).toBe(fromApp)
    }
    expect(parsed).toBe(0)
  })

  it('is logged and counted in the metrics like any other request', async () => {
    await primeFastPath()
    await new Client().send(REQUEST, 1)
    await expect.poll(() => lines.length).toBe(2)
    const [fromApp = {}, fromFastPath = {}] = lines
    expect(Object.keys(fromFastPath)).toEqual(Object.keys(fromApp))
    expect({ ...fromFastPath, time: '', requestId: '', ms: 0 }).toEqual({ ...fromApp, time: '', requestId: '', ms: 0 })
    expect(fromFastPath.requestId).not.toBe(fromApp.requestId)
    const text = await metrics.text()
    expect(text).toContain('terramirror_requests_total{route="/documents/:name",status="200",outcome="hit"} 2')
  })

  it('is passed to the app once the cached response is out of date', async () => {
    const fromApp = await primeFastPath()
    const client = new Client()
    await client.send(REQUEST, 1)
    current = false
    expect(await client.send(REQUEST, 2)).toEqual([fromApp, fromApp])
    expect(parsed).toBe(1)
    current = true
    expect(await client.send(REQUEST, 3)).toEqual([fromApp, fromApp, fromApp])
    parsed = 0
    await new Client().send(REQUEST, 1)
    expect(parsed).toBe(0)
  })

  it('gets 304 if its If-None-Match matches the ETag', async () => {
    const fromApp = await primeFastPath()
    const etag = /^etag: (.*)$/m.exec(fromApp)?.[1]?.trim()
    const conditional = REQUEST.replace(HEADERS, `${HEADERS}If-None-Match: ${etag}\r\n`)
    const [fromAppConditional = ''] = await new Client().send(conditional, 1)
    parsed = 0
    const [fromFastPath] = await new Client().send(conditional, 1)
    expect([parsed, fromFastPath]).toEqual([0, fromAppConditional])
    expect(fromFastPath).toMatch(/^HTTP\/1\.1 304 Not Modified\r\n/)
  })
})

describe("the socket fast path's fallback to Node's HTTP server", () => {
  it('a request that arrives in two chunks gets the normal response, wherever it is split', async () => {
    const fromApp = await primeFastPath()
    const cuts = Array.from({ length: REQUEST.length - 1 }, (_, each) => each + 1)
      // All positions are alike, except those around line ends.
      .filter((cut) => cut % 9 === 1 || /[\r\n]/.test(REQUEST.slice(cut - 1, cut + 1)))
    await Promise.all(
      cuts.map(async (cut) => {
        const client = new Client()
        client.socket.setNoDelay(true)
        client.socket.write(REQUEST.slice(0, cut))
        await sleep(20)
        expect(await client.send(REQUEST.slice(cut), 1)).toEqual([fromApp])
      }),
    )
  })

  it('two pipelined requests and the start of a third are all parsed by Node', async () => {
    const fromApp = await primeFastPath()
    const client = new Client()
    await client.send(REQUEST + REQUEST + REQUEST.slice(0, 30), 2)
    expect(await client.send(REQUEST.slice(30), 3)).toEqual([fromApp, fromApp, fromApp])
    expect(parsed).toBe(3)
  })

  it('a pair of pipelined requests is parsed by Node even when it is repeated', async () => {
    const fromApp = await primeFastPath()
    for (let each = 0; each < 2; each++)
      expect(await new Client().send(REQUEST + REQUEST, 2)).toEqual([fromApp, fromApp])
    expect(parsed).toBe(4)
  })

  it.each(['\r\n\r\n', `\r\n${REQUEST}`, `${REQUEST.replaceAll('\r\n', '\n')}\r\n\r\n`])(
    'stray bytes before a request are never learned as that request: %j',
    async (bytes) => {
      await primeFastPath()
      for (let each = 0; each < 2; each++) {
        const first = new Client()
        first.socket.setNoDelay(true)
        first.socket.write(bytes, 'latin1')
        await sleep(20)
        first.socket.write(REQUEST)
        await expect.poll(() => first.text).toMatch(/^HTTP/)
      }
      const silent = new Client()
      silent.socket.write(bytes.slice(0, 4), 'latin1')
      await sleep(50)
      expect(silent.text).toBe('')
      const [response = ''] = await new Client().send(REQUEST, 1)
      expect(response).toMatch(/^HTTP\/1\.1 200 OK\r\n/)
    },
  )

  it.each([
    ['another header', `${HEADERS}X-Other: 1\r\n`],
    ['a wish to stay', `${HEADERS}Connection: Keep-Alive\r\n`],
    ['a token', `${HEADERS}Authorization: Bearer s3cret\r\n`],
    ['a cookie', `${HEADERS}Cookie: a=b\r\n`],
    ['a body', `${HEADERS}Content-Length: 0\r\n`],
    ['Connection: close', `${HEADERS}Connection: close\r\n`],
    ['another mirror', `${HEADERS}Terramirror-Hops: other\r\n`],
    ['a loop', `${HEADERS}Terramirror-Hops: this-mirror, other\r\n`],
    ['Expect: 100-continue', `${HEADERS}Expect: 100-continue\r\n`],
  ])('a request is learned for the fast path only if its headers are harmless: %s', async (what, headers) => {
    await primeFastPath()
    const request = `GET /documents/some.json HTTP/1.1\r\n${headers}\r\n`
    for (let each = 0; each < 2; each++) await sendOnce(request)
    // Requests with significant headers are never learned. Others take the fast path the second time.
    expect(parsed).toBe(['another header', 'a wish to stay', 'a token', 'another mirror'].includes(what) ? 1 : 2)
  })

  it('HEAD, POST, HTTP/1.0 and malformed requests get the usual responses from Node', async () => {
    await primeFastPath()
    for (const text of ['HEAD', 'POST']) await sendOnce(REQUEST.replace('GET', text), /^HTTP\/1\.1 (200|405) /)
    await sendOnce(REQUEST.replace('1.1', '1.0'))
    await sendOnce(`\x16\x03\x01${REQUEST}`, /^HTTP\/1\.1 400 /)
    await sendOnce(`${REQUEST}rubbish\r\n\r\n`, /^HTTP\/1\.1 (200|400) /)
  })

  async function sendOnce(request: string, response = /^HTTP\/1\.1 (200|100) /): Promise<void> {
    const client = new Client()
    client.socket.write(request, 'latin1')
    await expect.poll(() => client.text).toMatch(response)
  }
})

describe('the socket fast path with several events in one tick, as TLS delivers them', () => {
  /** `isStuck`: no write ever ends. */
  async function accept({ isStuck = false } = {}): Promise<{ socket: Duplex; events: string[] }> {
    await primeFastPath()
    const events: string[] = []
    const socket = new Duplex({
      read: () => undefined,
      write(_bytes, _encoding, done) {
        events.push('answer')
        if (!isStuck) done()
      },
    })
    sockets.push(socket as Socket)
    fastPath.accept(socket as Socket, () => events.push('handed over'))
    await nextTurn()
    return { socket, events }
  }

  it('a second request is handed over to Node only after the first response is written', async () => {
    const { socket, events } = await accept()
    socket.push(REQUEST)
    socket.push(REQUEST)
    await expect.poll(() => events).toEqual(['answer', 'handed over'])
  })

  it('the response is written even if the client ends the connection in the same tick', async () => {
    const { socket, events } = await accept()
    socket.push(REQUEST)
    socket.push(null)
    await once(socket, 'close')
    expect(events).toEqual(['answer'])
  })

  it('a connection is handed over to Node with two unsent responses, but not with one', async () => {
    const { socket, events } = await accept({ isStuck: true })
    for (const isHandedOver of [false, false, true]) {
      socket.push(REQUEST)
      await nextTurn()
      expect(events.includes('handed over')).toBe(isHandedOver)
    }
  })
})

describe('connections on the socket fast path', () => {
  it('an idle connection is closed after the idle timeout', async () => {
    await stop()
    await start(100)
    await primeFastPath()
    const client = new Client()
    const closed = once(client.socket, 'close')
    await client.send(REQUEST, 1)
    await closed
  })

  it('a connection that the client half-closes gets its response before it is closed', async () => {
    const fromApp = await primeFastPath()
    const client = new Client({ allowHalfOpen: true })
    client.socket.end(REQUEST)
    await once(client.socket, 'end')
    expect(client.responses()).toEqual([fromApp])
  })

  it('clients that reset their connections do not affect other clients', async () => {
    const fromApp = await primeFastPath()
    for (let each = 0; each < 20; each++) {
      const client = new Client()
      client.socket.write(REQUEST)
      await once(client.socket, 'connect')
      client.socket.resetAndDestroy()
    }
    expect(await new Client().send(REQUEST, 1)).toEqual([fromApp])
  })

  it("an idle connection does not delay the server's shutdown", async () => {
    await primeFastPath()
    const client = new Client()
    await client.send(REQUEST, 1)
    const closed = once(client.socket, 'close')
    await listener.close(60_000)
    await closed
  })

  it('a client that reads no responses is handed over to Node before they fill the memory', async () => {
    await primeFastPath()
    const client = new Client()
    await once(client.socket, 'connect')
    client.socket.pause()
    const before = process.memoryUsage().rss
    for (let each = 0; each < 20_000; each++) {
      if (!client.socket.write(REQUEST)) await Promise.race([once(client.socket, 'drain'), sleep(50)])
      if (client.socket.writableLength > 1_000_000) break
    }
    await expect.poll(() => parsed).toBeGreaterThan(0)
    expect(process.memoryUsage().rss - before).toBeLessThan(64 * 1024 * 1024)
  })
})
