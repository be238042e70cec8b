import { once } from 'node:events'
import { createServer, type IncomingHttpHeaders, type IncomingMessage, request } from 'node:http'
import { type AddressInfo, connect } from 'node:net'
import { Hono } from 'hono'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { MirrorError } from '../../../src/base/errors.ts'
import { createRequestListener } from '../../../src/server/http/request-listener.ts'
import { getRequestLogContext, type HonoNodeEnv } from '../../../src/server/http/requests/request-log-context.ts'
import { RequestLogAndMetricsRecorder } from '../../../src/server/http/requests/request-recorder.ts'
import { toErrorResponse } from '../../../src/server/http/responses/error-response.ts'
import { Metrics } from '../../../src/server/metrics/metrics.ts'
import { createRecordingLog } from '../mirror/parts-fixture.ts'
import { STUB_REQUEST_RECORDER_PARTS } from '../stub-parts.ts'
import { noAuthListenerParts } from './no-auth-listener-parts.ts'

const UUID = /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/

let stack: AsyncDisposableStack
let metrics: Metrics
let lines: Record<string, unknown>[]
let port: number

function createApp(): Hono<HonoNodeEnv> {
  const app = new Hono<HonoNodeEnv>()
  app.get('/fine/:name', (context) => {
    const exchange = getRequestLogContext(context.env.incoming)
    exchange.route = '/fine/:name'
    exchange.fields.provider = 'acme/widget'
    exchange.outcome = 'hit'
    exchange.sentBytes = 2
    return context.text('ok')
  })
  app.get('/refused', (context) => {
    getRequestLogContext(context.env.incoming).route = '/refused'
    throw new MirrorError('SIGNATURE_REQUIRED', 'no key', { reason: 'no key' })
  })
  app.get('/bug', () => {
    throw Object.assign(new TypeError('undefined is not a function'), { headers: { authorization: 'Bearer s3cret' } })
  })
  app.get('/slow', async (context) => {
    getRequestLogContext(context.env.incoming).route = '/slow'
    const { outgoing } = context.env
    outgoing.writeHead(200, { 'Content-Length': 100 })
    outgoing.write('a beginning')
    await once(outgoing, 'close')
    return new Response(null, { headers: { 'x-hono-already-sent': 'true' } })
  })
  app.onError((error, context) => {
    const exchange = getRequestLogContext(context.env.incoming)
    exchange.error = error
    const { status, headers, body } = toErrorResponse(error, exchange.id)
    return new Response(body, { status, headers })
  })
  return app
}

beforeEach(async () => {
  stack = new AsyncDisposableStack()
  metrics = new Metrics({ origins: [], perProvider: false })
  const recording = createRecordingLog()
  lines = recording.lines
  const server = createServer(
    createRequestListener(createApp(), {
      ...noAuthListenerParts,
      recorder: new RequestLogAndMetricsRecorder({ ...STUB_REQUEST_RECORDER_PARTS, log: recording.log, metrics }),
    }),
  )
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  port = (server.address() as AddressInfo).port
  stack.defer(() => {
    server.close()
    server.closeAllConnections()
  })
})
afterEach(() => stack.disposeAsync())

async function send(
  path: string,
  method = 'GET',
): Promise<{ status: number; headers: IncomingHttpHeaders; text: string }> {
  const sent = request({ host: '127.0.0.1', port, path, method, agent: false })
  sent.end()
  const [response] = (await once(sent, 'response')) as [IncomingMessage]
  let text = ''
  for await (const chunk of response) text += chunk
  return { status: response.statusCode ?? 0, headers: response.headers, text }
}

/** Sends exactly these bytes, and returns everything received until the connection ends. */
async function sendRaw(text: string): Promise<string> {
  const socket = connect(port, '127.0.0.1')
  socket.write(text, 'latin1')
  let response = ''
  for await (const chunk of socket) response += chunk
  return response
}

async function onlyLine(): Promise<Record<string, unknown>> {
  await expect.poll(() => lines.length).toBe(1)
  return lines[0] ?? {}
}

describe('request logging', () => {
  it('logs the route, cache outcome and duration, but not the path or query', async () => {
    const { headers } = await send('/fine/secret-in-the-path?token=secret')
    const line = await onlyLine()
    expect(line).toEqual({
      level: 'info',
      time: expect.any(String),
      msg: 'request',
      requestId: expect.stringMatching(UUID),
      client: expect.stringMatching(/127\.0\.0\.1$/),
      method: 'GET',
      route: '/fine/:name',
      provider: 'acme/widget',
      status: 200,
      outcome: 'hit',
      bytes: 2,
      ms: expect.any(Number),
    })
    expect(line.requestId).toBe(headers['x-request-id'])
    expect(JSON.stringify(line)).not.toContain('secret')
  })

  it('logs a rejection as a warning with its code and the request id that the client gets', async () => {
    const { status, headers, text } = await send('/refused')
    expect(status).toBe(502)
    expect(JSON.parse(text)).toMatchObject({ code: 'SIGNATURE_REQUIRED', request_id: headers['x-request-id'] })
    expect(await onlyLine()).toMatchObject({
      level: 'warn',
      requestId: headers['x-request-id'],
      status: 502,
      err: { code: 'SIGNATURE_REQUIRED', message: 'no key' },
    })
  })

  it('logs an unexpected error with its stack but without attached data, and hides it from the client', async () => {
    const { status, text } = await send('/bug')
    expect(status).toBe(500)
    expect(text).not.toContain('not a function')
    const line = await onlyLine()
    expect(line).toMatchObject({ level: 'error', err: { message: 'undefined is not a function' } })
    expect(JSON.stringify(line)).toContain('request-listener.test.ts')
    expect(JSON.stringify(line)).not.toContain('s3cret')
  })

  it('logs a request as aborted if the client disconnects', async () => {
    const sent = request({ host: '127.0.0.1', port, path: '/slow', agent: false })
    sent.end()
    const [response] = (await once(sent, 'response')) as [IncomingMessage]
    await once(response, 'data')
    response.destroy()
    expect(await onlyLine()).toMatchObject({ route: '/slow', status: 200, aborted: true })
  })

  it('counts each request in the metrics by route, not by path', async () => {
    await send('/fine/a')
    await send('/fine/b')
    await send('/refused')
    await expect.poll(() => lines.length).toBe(3)
    const text = await metrics.text()
    expect(text).toContain('terramirror_requests_total{route="/fine/:name",status="200",outcome="hit"} 2')
    expect(text).toContain('terramirror_requests_total{route="/refused",status="502",outcome="none"} 1')
    expect(text).toContain('terramirror_sent_bytes_total{route="/fine/:name"} 4')
    expect(text).toContain('terramirror_request_duration_seconds_count{route="/fine/:name",outcome="hit"} 2')
  })
})

describe('requests that are rejected before they reach the app', () => {
  it.each(['POST', 'PUT', 'DELETE', 'OPTIONS', 'PATCH', 'TRACE'])('a %s request gets 405', async (method) => {
    const { status, headers, text } = await send('/fine/a', method)
    expect([status, headers.allow]).toEqual([405, 'GET, HEAD'])
    expect(JSON.parse(text)).toMatchObject({ code: 'METHOD_NOT_ALLOWED', request_id: headers['x-request-id'] })
    expect(await onlyLine()).toMatchObject({ level: 'warn', route: 'refused', method, status: 405 })
  })

  it('a malicious URL gets 400, and is echoed neither to the client nor to the log', async () => {
    const response = await sendRaw('GET /fine/../s3cret HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n')
    expect(response).toMatch(/^HTTP\/1\.1 400 /)
    expect(response).toContain('HOSTILE_INPUT')
    expect(response).not.toContain('s3cret')
    const line = await onlyLine()
    expect(line).toMatchObject({ level: 'warn', route: 'refused', status: 400, err: { code: 'HOSTILE_INPUT' } })
    expect(JSON.stringify(line)).not.toContain('s3cret')
  })

  it.each(['a b"c', 'a/../b', 'user@host', '[::1', 'a:99999', 'x?y'])(
    'an invalid Host header gets 400 HOSTILE_INPUT: %s',
    async (host) => {
      const response = await sendRaw(`GET /fine/a HTTP/1.1\r\nHost: ${host}\r\nConnection: close\r\n\r\n`)
      expect(response).toMatch(/^HTTP\/1\.1 400 /)
      expect(response).toContain('"code":"HOSTILE_INPUT"')
      expect(await onlyLine()).toMatchObject({ level: 'warn', status: 400, err: { code: 'HOSTILE_INPUT' } })
    },
  )

  it('the error response to HEAD has no body', async () => {
    const response = await sendRaw('HEAD /fine/%00 HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n')
    expect(response).toMatch(/^HTTP\/1\.1 400 /)
    expect(response).toMatch(/\r\n\r\n$/)
  })
})

it('an HTTP/1.0 request without a Host header, as load balancers send, is served', async () => {
  expect(await sendRaw('GET /fine/a HTTP/1.0\r\n\r\n')).toMatch(/^HTTP\/1\.[01] 200 /)
})
