import { once } from 'node:events'
import { createServer, type IncomingHttpHeaders, type IncomingMessage, request } from 'node:http'
import type { AddressInfo } from 'node:net'
import { gunzipSync } from 'node:zlib'
import { Hono } from 'hono'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { createPublicRequestHandler } from '../../../src/server/http/public-request-handler.ts'
import { createRequestFastPath } from '../../../src/server/http/request-fast-path.ts'
import { getRequestLogContext, type HonoNodeEnv } from '../../../src/server/http/requests/request-log-context.ts'
import { RequestLogAndMetricsRecorder } from '../../../src/server/http/requests/request-recorder.ts'
import { HotResponseCache } from '../../../src/server/http/responses/hot-response-cache.ts'
import { sendMetadataResponse } from '../../../src/server/http/responses/metadata-response.ts'
import { Metrics } from '../../../src/server/metrics/metrics.ts'
import { createRecordingLog, unrestrictedView } from '../mirror/parts-fixture.ts'
import { STUB_REQUEST_RECORDER_PARTS } from '../stub-parts.ts'
import { noAuthListenerParts } from './no-auth-listener-parts.ts'

const PATH = '/documents/large.json'
const TEXT = 'not only ASCII: ä€😀'

interface Reply {
  readonly status: number
  readonly headers: IncomingHttpHeaders
  readonly body: Buffer
}

let stack: AsyncDisposableStack
let metrics: Metrics
let lines: Record<string, unknown>[]
let port: number
let responseCache: HotResponseCache
/** How many requests have reached the app. */
let appRequests: number
let current: boolean

function createApp(): Hono<HonoNodeEnv> {
  const app = new Hono<HonoNodeEnv>()
  app.get('/documents/:name', (context) => {
    appRequests += 1
    const exchange = getRequestLogContext(context.env.incoming)
    exchange.route = '/documents/:name'
    exchange.fields.provider = 'acme/widget'
    const size = context.req.param('name') === 'large.json' ? 200 : 1
    const value = { text: TEXT.repeat(size) }
    const isCurrent = (): boolean => current
    return sendMetadataResponse(context, { value, outcome: 'hit', isCurrent }, responseCache)
  })
  return app
}

beforeEach(async () => {
  stack = new AsyncDisposableStack()
  metrics = new Metrics({ origins: [], perProvider: false })
  appRequests = 0
  current = true
  const recording = createRecordingLog()
  lines = recording.lines
  const recorder = new RequestLogAndMetricsRecorder({ ...STUB_REQUEST_RECORDER_PARTS, log: recording.log, metrics })
  responseCache = new HotResponseCache(recorder, 'this-mirror')
  const requestFastPath = createRequestFastPath(responseCache)
  const server = createServer(
    createPublicRequestHandler(createApp(), { ...noAuthListenerParts, recorder, requestFastPath }),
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

async function send(headers: Record<string, string> = {}, path = PATH, method = 'GET'): Promise<Reply> {
  const sent = request({ host: '127.0.0.1', port, path, method, agent: false, headers })
  sent.end()
  const [response] = (await once(sent, 'response')) as [IncomingMessage]
  const chunks: Buffer[] = []
  for await (const chunk of response) chunks.push(chunk)
  return { status: response.statusCode ?? 0, headers: response.headers, body: Buffer.concat(chunks) }
}

/** A response without the headers that differ each time. */
function withoutVolatileHeaders({ status, headers, body }: Reply): unknown {
  const { date: _date, 'x-request-id': _id, ...rest } = headers
  return { status, headers: rest, body: body.toString() }
}

describe('the fast path for repeated metadata requests', () => {
  it('serves a repeated request without the app, with identical headers and body', async () => {
    const fromApp = await send()
    const fromFastPath = await send()
    expect(appRequests).toBe(1)
    expect(withoutVolatileHeaders(fromFastPath)).toEqual(withoutVolatileHeaders(fromApp))
    expect(fromFastPath.headers).toMatchObject({
      etag: expect.stringMatching(/^W\/"[\w-]{22}"$/),
      'content-length': String(fromFastPath.body.length),
      'terramirror-cache': 'hit',
      'cache-control': 'no-cache, no-transform',
      vary: 'Accept-Encoding',
    })
    expect(JSON.parse(fromFastPath.body.toString()).text).toContain(TEXT)
  })

  it('logs and counts requests as the app does, each with its own X-Request-Id', async () => {
    const replies = [await send(), await send(), await send({ 'If-None-Match': '*' })]
    await expect.poll(() => lines.length).toBe(3)
    const [fromApp = {}, fromFastPath = {}, unmodified] = lines
    expect(Object.keys(fromFastPath)).toEqual(Object.keys(fromApp))
    expect({ ...fromFastPath, time: '', requestId: '', ms: 0 }).toEqual({ ...fromApp, time: '', requestId: '', ms: 0 })
    expect(unmodified).toMatchObject({ status: 304, bytes: 0 })
    expect(lines.map(({ requestId }) => requestId)).toEqual(replies.map(({ headers }) => headers['x-request-id']))
    expect(new Set(lines.map(({ requestId }) => requestId)).size).toBe(3)
    const text = await metrics.text()
    expect(text).toContain('terramirror_requests_total{route="/documents/:name",status="200",outcome="hit"} 2')
    expect(text).toContain('terramirror_requests_total{route="/documents/:name",status="304",outcome="hit"} 1')
    expect(text).toContain('terramirror_request_duration_seconds_count{route="/documents/:name",outcome="hit"} 3')
    expect(text).toContain(`terramirror_sent_bytes_total{route="/documents/:name"} ${2 * Number(fromFastPath.bytes)}`)
  })

  it('passes requests to the app once the cached response is out of date', async () => {
    await send()
    current = false
    await send()
    await send()
    expect(appRequests).toBe(3)
  })

  it.each([
    ['another Host', { Host: 'elsewhere.example' }, PATH, 'GET'],
    ['a query', {}, `${PATH}?x`, 'GET'],
    ['another path', {}, '/documents/small.json', 'GET'],
    ['HEAD', {}, PATH, 'HEAD'],
    ['a request that passed other mirrors', { 'Terramirror-Hops': 'some-mirror' }, PATH, 'GET'],
  ])('does not use the cached response for %s', async (_what, headers, path, method) => {
    await send()
    await send(headers, path, method)
    expect(appRequests).toBe(2)
  })

  it('serves another mirror from the cache, unless its request has passed through this mirror before', async () => {
    for (const hops of ['other', 'another']) await send({ 'Terramirror-Hops': hops })
    expect(appRequests).toBe(1)
    await send({ 'Terramirror-Hops': 'this-mirror, other' })
    expect(appRequests).toBe(2)
  })

  it('never caches the response to a URL with a query string', async () => {
    await send({}, `${PATH}?x`)
    await send({}, `${PATH}?x`)
    expect(appRequests).toBe(2)
  })

  it('does not share cached responses between callers who may see different items', async () => {
    await send()
    const incoming = { method: 'GET', headers: { host: `127.0.0.1:${port}` }, url: PATH } as IncomingMessage
    const negotiation = { ifNoneMatch: undefined, gzip: false }
    const find = (id: string) =>
      responseCache.find(responseCache.getKey({ ...unrestrictedView, id }, incoming) ?? '', negotiation)
    expect(find(unrestrictedView.id)).toBeDefined()
    expect(find('other')).toBeUndefined()
  })
})

describe('conditional metadata requests', () => {
  it.each(['the long way', 'the short way'])(
    'a matching If-None-Match gets 304 without a body, from the app or the fast path: %s',
    async (way) => {
      const { headers } = await send()
      if (way === 'the long way') current = false
      for (const sent of [headers.etag ?? '', `"other", ${headers.etag}`, '*']) {
        const reply = await send({ 'If-None-Match': sent })
        expect([reply.status, reply.body.length, reply.headers.etag]).toEqual([304, 0, headers.etag])
      }
      expect(appRequests).toBe(way === 'the long way' ? 4 : 1)
      expect((await send({ 'If-None-Match': '"other"' })).status).toBe(200)
    },
  )
})

describe('gzip compression of metadata', () => {
  const encodings = ['gzip', 'br, GZIP;q=0.5', 'gzip, deflate']
  it.each(encodings)(
    'Accept-Encoding: %s gets gzip from the first response on, with the same ETag',
    async (encoding) => {
      const first = await send({ 'Accept-Encoding': encoding })
      const second = await send({ 'Accept-Encoding': encoding })
      expect(appRequests).toBe(1)
      const plain = await send()
      expect(plain.headers['content-encoding']).toBeUndefined()
      for (const { headers, body } of [first, second]) {
        expect(gunzipSync(body).equals(plain.body)).toBe(true)
        const length = String(body.length)
        expect(headers).toMatchObject({
          etag: plain.headers.etag,
          'content-encoding': 'gzip',
          'content-length': length,
        })
      }
    },
  )

  it.each([{}, { 'Accept-Encoding': 'gzip' }])('HEAD has the same Content-Length as GET: %o', async (headers) => {
    const lengths = []
    for (const method of ['HEAD', 'GET', 'GET', 'HEAD']) {
      lengths.push((await send(headers, PATH, method)).headers['content-length'])
    }
    expect(new Set(lengths).size).toBe(1)
  })

  it.each(['gzip;q=0', 'gzip; q=0.0, br', 'br', 'identity'])(
    'Accept-Encoding: %s gets an uncompressed response',
    async (encoding) => {
      await send()
      for (let each = 0; each < 5; each++) {
        expect((await send({ 'Accept-Encoding': encoding })).headers['content-encoding']).toBeUndefined()
      }
    },
  )
})
