import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type RequestListener, type ServerResponse } from 'node:http'
import { createServer as createHttpsServer } from 'node:https'
import { type AddressInfo, connect, createServer as createTcpServer } from 'node:net'
import { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import { createLog } from '../../src/base/log.ts'
import { GatewayDataPlane } from '../../src/gateway/data-plane/data-plane.ts'
import { GATEWAY_LARGE_BODY_THRESHOLD_BYTES } from '../../src/gateway/data-plane/large-body.ts'
import { parseGatewayListenerCertificate } from '../../src/gateway/listener-certificate.ts'
import type { GatewayRouteRuleAction } from '../../src/gateway/routing-table.ts'
import { freePort } from '../fixtures/free-port.ts'
import { createTestCa } from '../fixtures/tls-fixture.ts'
import { CLIENT_CURVE_LISTS, countTlsRoundTrips } from '../fixtures/tls-round-trips.ts'
import { takeTurns } from '../repetitions.ts'
import { startRecordingServer } from '../server/upstream/origin-fixture.ts'
import { createEchoHandler, fetchFullResponse, fetchRoutingOutcome, openHttpResponse, sha256OfStream } from './http.ts'

const address = '127.0.0.1'
const ca = await createTestCa()
const pair = await ca.issue([address, 'backend'])
const certificate = parseGatewayListenerCertificate({ certificate: pair.cert, key: pair.key })
const BYTES = randomBytes(5 * GATEWAY_LARGE_BODY_THRESHOLD_BYTES + 1)

/** A data plane whose prefix `/a` leads to one backend. Both sides use the same scheme. */
async function startProxy(handler: RequestListener = createEchoHandler('backend'), scheme: 'http' | 'https' = 'http') {
  const server = (scheme === 'https' ? createHttpsServer(pair, handler) : createServer(handler)).listen(0, address)
  await once(server, 'listening')
  const tls = scheme === 'https' ? { servername: 'backend', ca: ca.caPem } : undefined
  const backend = { endpoints: [{ host: address, port: (server.address() as AddressInfo).port }], tls }
  const log: string[] = []
  const plane = new GatewayDataPlane(
    address,
    createLog({ level: 'warn', format: 'json' }, { write: (line) => log.push(line) }),
  )
  const port = await freePort()
  const setRule = (changes: Partial<GatewayRouteRuleAction>) => {
    const rule = { route: 'ns/route', backends: [{ weight: 1, backend }], ...changes }
    const matches = new Map([
      ['*', [{ isExact: false, path: '/a', method: undefined, headers: [], queryParams: [], rule }]],
    ])
    return plane.apply(
      new Map([
        [port, { gateway: 'ns/main', port: 8080, scheme, listeners: new Map([['*', { certificate, matches }]]) }],
      ]),
    )
  }
  await setRule({})
  return {
    target: { address, port, path: '/a', ...(tls && { ca: tls.ca }) },
    backend,
    log,
    setRule,
    plane,
    async [Symbol.asyncDispose]() {
      await plane.close(0)
      server.close().closeAllConnections()
    },
  }
}

describe("the gateway's request handling", () => {
  test("replaces a client's forwarding headers with the connection's real address", async () => {
    await using proxy = await startProxy()
    const claims = ['X-Forwarded-For', 'X_Forwarded_For', 'Forwarded', 'X-Real-IP', 'X-Forwarded-Proto', 'X-Hop']
    const headers = {
      ...Object.fromEntries(claims.map((name) => [name, ['192.0.2.1', '192.0.2.2']])),
      connection: 'x-forwarded-for, X-Hop',
    }
    const { echoed } = await fetchFullResponse({
      ...proxy.target,
      host: 'a.example:8080',
      localAddress: '127.0.0.9',
      headers,
    })
    expect(echoed.headers).toEqual({
      host: 'a.example:8080',
      connection: 'keep-alive',
      'x-forwarded-for': '127.0.0.9',
      'x-forwarded-host': 'a.example:8080',
      'x-forwarded-proto': 'http',
    })
  })

  test.each([{ 'content-length': '5' }, { 'transfer-encoding': 'chunked' }])(
    'forwards a request body intact with the framing %j',
    async (framing) => {
      await using proxy = await startProxy()
      const headers = { ...framing, connection: Object.keys(framing), expect: '100-continue' }
      const { echoed } = await fetchFullResponse({ ...proxy.target, path: '/a/%2F..x?q=/../', headers, body: 'hello' })
      expect(echoed).toMatchObject({ url: '/a/%2F..x?q=/../', body: 'hello' })
    },
  )

  test.each([{ path: '/a/../b' }, { path: '/a/%2E%2e/b' }, { path: '/a/..%2fb' }, { path: '/a/..' }, { host: 'a/b' }])(
    'rejects the ambiguous request %j with 400',
    async (change) => {
      await using proxy = await startProxy()
      expect(await fetchRoutingOutcome({ ...proxy.target, ...change })).toBe(400)
    },
  )

  test.each([
    [{}, '/a/b?c', 'http://h:8080/a/b?c'],
    [{ scheme: 'https' }, '/a', 'https://h/a'],
    [{ scheme: 'https', port: 80 }, '/a', 'https://h:80/a'],
    [{ port: 80, path: { replaceFullPath: '/x' } }, '/a/b?c', 'http://h/x?c'],
    [{ port: 80, path: { replacePrefixMatch: '/x/' } }, '/a/b', 'http://h/x/b'],
    [{ port: 80, path: { replacePrefixMatch: '' } }, '/a', 'http://h/'],
  ] as const)('applies the redirect filter %j, from %s to %s', async (redirect, path, location) => {
    await using proxy = await startProxy()
    await proxy.setRule({ redirect: { statusCode: 308, ...redirect } })
    expect(await fetchRoutingOutcome({ ...proxy.target, host: 'h:1', path })).toBe(`308 ${location}`)
  })

  test("returns a backend's redirect to the client, and does not follow it with the client's token", async () => {
    await using other = await startRecordingServer((_, response) => response.end(), { http: true })
    const location = `http://${address}:${other.port}/`
    await using proxy = await startProxy((_, response) => response.writeHead(307, { location }).end())
    const outcome = await fetchRoutingOutcome({ ...proxy.target, headers: { authorization: 'Bearer planted' } })
    expect([outcome, other.requests.length]).toEqual([`307 ${location}`, 0])
  })

  test('fails the request, without crashing, if a filter has a value that HTTP forbids', async () => {
    await using proxy = await startProxy()
    await proxy.setRule({ redirect: { statusCode: 302, path: { replaceFullPath: '/\n' } } })
    expect(await fetchRoutingOutcome(proxy.target)).toBe(500)
    await proxy.setRule({ headerModifier: { set: [{ name: 'a', value: '\n' }] } })
    expect(await fetchRoutingOutcome(proxy.target)).toBe(502)
  })

  test("returns 500 for an invalid backend's weighted share of the requests", async () => {
    await using proxy = await startProxy()
    await proxy.setRule({
      backends: [
        { weight: 3, backend: proxy.backend },
        { weight: 1, backend: undefined },
      ],
    })
    const outcomes = await Promise.all(Array.from({ length: 100 }, () => fetchRoutingOutcome(proxy.target)))
    expect(outcomes.filter((each) => each === 500).length / 100).toBeCloseTo(0.25, 1)
  })

  test('retries a GET but not a POST after a dropped connection, and does not log the path', async () => {
    const seen: unknown[] = []
    await using proxy = await startProxy(({ method, socket }) => seen.push(method) && socket.destroy())
    for (const method of ['GET', 'POST'])
      expect(await fetchRoutingOutcome({ ...proxy.target, method, path: '/a/secret' })).toBe(502)
    expect(seen).toEqual(['GET', 'GET', 'GET', 'POST'])
    expect(proxy.log.join()).toContain('ns/route')
    expect(proxy.log.join()).not.toContain('secret')
  })

  test('returns 404 on a connection that is still open after its Gateway was removed', async () => {
    await using proxy = await startProxy()
    const socket = connect(proxy.target.port, address)
    await new Promise((resolve) => socket.write('GET /a HTTP/1.1\r\n', resolve))
    expect(await fetchRoutingOutcome(proxy.target)).toBe('backend')
    await proxy.plane.apply(new Map())
    socket.write('Host: a\r\n\r\n')
    expect(await text(socket)).toMatch(/^HTTP\/1.1 404/)
  })

  test('waits for a slow backend longer than the connect and keep-alive timeouts', async () => {
    await using proxy = await startProxy((_, response) => setTimeout(() => response.end(), 5500), 'https')
    expect(await fetchRoutingOutcome(proxy.target)).toBe(200)
  })

  test("does not reuse a backend connection after the TLS policy's server name changes", async () => {
    await using proxy = await startProxy(createEchoHandler('backend'), 'https')
    expect(await fetchRoutingOutcome(proxy.target)).toBe('backend')
    const backend = { ...proxy.backend, tls: { servername: 'other', ca: ca.caPem } }
    await proxy.setRule({ backends: [{ weight: 1, backend }] })
    expect(await fetchRoutingOutcome(proxy.target)).toBe(502)
  })
})

const TIMEOUT_NAMES = ['requestMs', 'backendRequestMs']

describe.each(TIMEOUT_NAMES)('the route timeout %s', (name) => {
  const withTimeout = (ms: number) => ({ timeouts: { requestMs: Infinity, backendRequestMs: Infinity, [name]: ms } })

  test('returns 504 for an unresponsive backend, without a retry', async () => {
    let requests = 0
    await using proxy = await startProxy(() => requests++)
    await proxy.setRule(withTimeout(100))
    expect(await fetchRoutingOutcome(proxy.target)).toBe(504)
    expect(requests).toBeLessThan(2)
  })

  test('returns 504 for a backend that never finishes the TLS handshake', async () => {
    await using proxy = await startProxy()
    await using silent = createTcpServer((socket) => socket.resume()).listen(0, address)
    await once(silent, 'listening')
    const endpoints = [{ host: address, port: (silent.address() as AddressInfo).port }]
    await proxy.setRule({
      ...withTimeout(100),
      backends: [{ weight: 1, backend: { endpoints, tls: { servername: 'a' } } }],
    })
    expect(await fetchRoutingOutcome(proxy.target)).toBe(504)
  })

  test.each(takeTurns([10, 1e10], name, TIMEOUT_NAMES))(
    'aborts a stalled response body of %d bytes',
    async (length) => {
      await using proxy = await startProxy((_, response) =>
        response.writeHead(200, { 'content-length': length }).write('a'),
      )
      await proxy.setRule(withTimeout(1000))
      await expect(fetchFullResponse(proxy.target)).rejects.toThrow('aborted')
    },
  )

  test('does not fire early if it exceeds the maximum timer delay', async () => {
    await using proxy = await startProxy((_, response) => setTimeout(() => response.end(), 50))
    await proxy.setRule(withTimeout(99_999 * 3_600_000))
    expect(await fetchRoutingOutcome(proxy.target)).toBe(200)
  })
})

describe.each(['http', 'https'] as const)('responses proxied over %s', (scheme) => {
  test('keep their reason phrase and repeated headers, and reuse backend connections', async () => {
    const sockets = new Set()
    await using proxy = await startProxy(({ socket }, response) => {
      sockets.add(socket)
      response.writeHead(404, 'No such provider', { 'set-cookie': ['a', 'b'] }).end('x'.repeat(500_000))
    }, scheme)
    for (let count = 0; count < 10; count++) {
      expect(await fetchFullResponse(proxy.target)).toMatchObject({
        statusMessage: 'No such provider',
        headers: { 'set-cookie': ['a', 'b'] },
      })
    }
    expect(sockets.size).toBeLessThan(10)
  })

  test.each([
    ['HEAD', 200],
    ['GET', 304],
  ])(
    'a response to %s with status %i keeps its large Content-Length, although it has no body',
    async (method, status) => {
      await using proxy = await startProxy(
        (_, response) => response.writeHead(status, { 'content-length': 1e9 }).end(),
        scheme,
      )
      expect(await fetchFullResponse({ ...proxy.target, method })).toMatchObject({
        status,
        headers: { 'content-length': '1000000000' },
      })
    },
  )

  test.each(['keep-alive', 'close'])(
    'concurrent response bodies of every size arrive intact (Connection: %s)',
    async (connection) => {
      const bodies = [
        0,
        1,
        70_000,
        GATEWAY_LARGE_BODY_THRESHOLD_BYTES - 1,
        GATEWAY_LARGE_BODY_THRESHOLD_BYTES,
        BYTES.length - 7,
        BYTES.length,
      ].map((size) => BYTES.subarray(BYTES.length - size))
      await using proxy = await startProxy(
        ({ headers }, response) => response.setHeader('connection', connection).end(bodies[Number(headers.index)]),
        scheme,
      )
      const received = bodies.map(async (_, index) => {
        const response = await openHttpResponse({ ...proxy.target, headers: { index: String(index) } })
        await sleep(100 * (index % 2))
        return sha256OfStream(response)
      })
      expect(await Promise.all(received)).toEqual(await Promise.all(bodies.map((body) => sha256OfStream([body]))))
      expect(proxy.log).toEqual([])
    },
  )

  describe.each([{ 'content-length': 1e10 }, { 'transfer-encoding': 'chunked' }])(
    'a streamed response with %j',
    (headers) => {
      test('each chunk is forwarded immediately, and a truncated body does not look complete', async () => {
        let sending: ServerResponse | undefined
        await using proxy = await startProxy((_, response) => {
          sending = response.writeHead(200, headers)
          response.flushHeaders()
        }, scheme)
        const chunks = (await openHttpResponse(proxy.target))[Symbol.asyncIterator]()
        for (const chunk of 'abc') {
          sending?.write(chunk)
          expect(String((await chunks.next()).value)).toBe(chunk)
        }
        sending?.destroy()
        await expect(chunks.next()).rejects.toThrow('aborted')
      })

      test("a client that stops reading pauses the backend, and a disconnect closes the backend's response", async () => {
        let megabytes = 0
        let sending: ServerResponse | undefined
        const source = new Readable({ read: () => source.push(++megabytes < 300 ? BYTES.subarray(0, 1e6) : null) })
        await using proxy = await startProxy((_, response) => {
          sending = source.pipe(response.writeHead(200, headers))
        }, scheme)
        const response = await openHttpResponse(proxy.target)
        await expect.poll(async () => megabytes - (await sleep(200).then(() => megabytes))).toBe(0)
        expect(megabytes).toBeLessThan(100)
        response.destroy()
        await expect.poll(() => sending?.destroyed).toBe(true)
      })
    },
  )
})

test('a TLS handshake with the gateway takes one round trip, with or without SNI', async () => {
  await using proxy = await startProxy(undefined, 'https')
  for (const ecdhCurve of CLIENT_CURVE_LISTS) {
    for (const servername of ['', 'backend'])
      expect(await countTlsRoundTrips(proxy.target.port, { ecdhCurve, servername }), ecdhCurve).toBe(1)
  }
})
