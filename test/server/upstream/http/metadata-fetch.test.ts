import { brotliCompressSync, deflateSync, gzipSync, zstdCompressSync } from 'node:zlib'
import { expect, test } from 'vitest'
import { MirrorError } from '../../../../src/base/errors.ts'
import { freePort } from '../../../fixtures/free-port.ts'
import { startForwardProxy } from '../../../fixtures/proxy-fixture.ts'
import {
  catchMirrorError,
  createTestOriginClient,
  metadataRequest,
  startRecordingServer,
  TEST_ORIGIN_HOST,
} from '../origin-fixture.ts'

const url = `https://${TEST_ORIGIN_HOST}/doc`
const text = JSON.stringify({ text: 'x'.repeat(5_000) })

test.each([false, true])('response headers of 100 kB are accepted (through a proxy: %s)', async (isProxied) => {
  await using server = await startRecordingServer((_request, response) =>
    response.writeHead(200, { 'content-security-policy': 'x'.repeat(100_000) }).end('{}'),
  )
  await using proxy = await startForwardProxy(server.port)
  const settings = { httpsProxy: `http://localhost:${proxy.port}`, noProxy: '' }
  await using client = await (isProxied
    ? createTestOriginClient(undefined, { proxy: settings })
    : createTestOriginClient(server))
  expect((await client.fetchMetadata(metadataRequest(`https://${TEST_ORIGIN_HOST}/`))).status).toBe(200)
})

test.each([
  ['gzip', gzipSync(text)],
  ['x-gzip', gzipSync(text)],
  ['deflate', deflateSync(text)],
  ['br', brotliCompressSync(text)],
  ['zstd', zstdCompressSync(text)],
  ['br, gzip', gzipSync(brotliCompressSync(text))],
  ['identity', Buffer.from(text)],
])('a metadata response with Content-Encoding %s is decoded', async (encoding, body) => {
  await using server = await startRecordingServer((_request, response) =>
    response.writeHead(200, { 'content-encoding': encoding }).end(body),
  )
  await using client = await createTestOriginClient(server)
  const response = await client.fetchMetadata(metadataRequest(url))
  expect(response.body.toString()).toBe(text)
  expect(server.requests[0]?.headers['accept-encoding']).toBe('gzip')
  expect(client.observed.received).toBe(body.length)
})

test.each([
  ['gzip', Buffer.from(text)],
  ['br', Buffer.from(text)],
  ['gzip, gzip, gzip, gzip, gzip', Buffer.from(text)],
])('a broken or too deeply nested Content-Encoding (%s) fails without a retry', async (encoding, body) => {
  await using server = await startRecordingServer((_request, response) =>
    response.writeHead(200, { 'content-encoding': encoding }).end(body),
  )
  await using client = await createTestOriginClient(server)
  expect((await catchMirrorError(client.fetchMetadata(metadataRequest(url)))).code).toBe('UPSTREAM_INVALID')
  expect(server.requests.length).toBe(1)
})

test('a gzip bomb is stopped at the limit on decoded bytes', async () => {
  const bomb = gzipSync(Buffer.alloc(100_000_000))
  await using server = await startRecordingServer((_request, response) =>
    response.writeHead(200, { 'content-encoding': 'gzip' }).end(bomb),
  )
  await using client = await createTestOriginClient(server)
  const before = process.memoryUsage().rss
  const error = await catchMirrorError(client.fetchMetadata(metadataRequest(url, { maxBytes: 1_000_000 })))
  expect(error.is('UPSTREAM_TOO_LARGE') && error.fields.maxBytes).toBe(1_000_000)
  expect(process.memoryUsage().rss - before).toBeLessThan(60_000_000)
})

test.each([true, false])('an endless response is stopped at the size limit (length declared: %s)', async (declared) => {
  await using server = await startRecordingServer((_request, response) => {
    response.writeHead(200, declared ? { 'content-length': '100000000' } : {})
    const timer = setInterval(() => response.write(Buffer.alloc(10_000)), 1)
    response.on('close', () => clearInterval(timer))
  })
  await using client = await createTestOriginClient(server)
  const error = await catchMirrorError(client.fetchMetadata(metadataRequest(url, { maxBytes: 100_000 })))
  expect(error.code).toBe('UPSTREAM_TOO_LARGE')
  await expect.poll(() => server.sockets.size).toBe(0)
})

test.each([400, 401, 403, 404, 410])(
  'a response with status %i is returned with its body instead of thrown',
  async (status) => {
    await using server = await startRecordingServer((_request, response) =>
      response.writeHead(status).end('{"errors":["no"]}'),
    )
    await using client = await createTestOriginClient(server)
    const response = await client.fetchMetadata(metadataRequest(url))
    expect([response.status, response.body.toString(), response.mediaType]).toEqual([status, '{"errors":["no"]}', ''])
  },
)

test('the oversized body of an error response is truncated to 64 KiB', async () => {
  await using server = await startRecordingServer((_request, response) =>
    response.writeHead(404).end('x'.repeat(300_000)),
  )
  await using client = await createTestOriginClient(server)
  const response = await client.fetchMetadata(metadataRequest(url))
  expect([response.status, response.body.length]).toEqual([404, 65_536])
})

test.each([408, 500, 502, 503, 504])('a transient %i response is retried', async (status) => {
  await using server = await startRecordingServer((_request, response) => {
    if (server.requests.length === 1) response.writeHead(status).end('wait')
    else response.end('{}')
  })
  await using client = await createTestOriginClient(server)
  expect((await client.fetchMetadata(metadataRequest(url))).status).toBe(200)
  expect(client.observed.retried).toEqual(['status'])
  expect(client.observed.responses.map(({ status }) => status)).toEqual([status, 200])
})

test("a persistent 503 fails after all retries, with the upstream's status and sanitized message", async () => {
  await using server = await startRecordingServer((_request, response) =>
    response
      .writeHead(503, { 'content-type': 'application/json' })
      .end('{"errors":["down\\u0000for\\n\\u001b[31mrepair"]}'),
  )
  await using client = await createTestOriginClient(server)
  const error = await catchMirrorError(client.fetchMetadata(metadataRequest(url)))
  expect(error.is('UPSTREAM_STATUS') && error.fields).toEqual({
    host: TEST_ORIGIN_HOST,
    upstreamUrl: url,
    upstreamStatus: 503,
    detail: 'down for [31mrepair',
  })
  expect(server.requests.length).toBe(3)
})

test('a 501 response is not retried', async () => {
  await using server = await startRecordingServer((_request, response) => response.writeHead(501).end())
  await using client = await createTestOriginClient(server)
  expect((await catchMirrorError(client.fetchMetadata(metadataRequest(url)))).code).toBe('UPSTREAM_STATUS')
  expect(server.requests.length).toBe(1)
})

test('a truncated response and a broken connection are retried', async () => {
  await using server = await startRecordingServer((request, response) => {
    if (server.requests.length === 1) return request.socket.destroy()
    if (server.requests.length > 2) return response.end('{}')
    response.writeHead(200, { 'content-length': '100' }).write('{')
    return setTimeout(() => response.destroy(), 50)
  })
  await using client = await createTestOriginClient(server)
  expect((await client.fetchMetadata(metadataRequest(url))).body.toString()).toBe('{}')
  expect(client.observed.retried).toEqual(['connection', 'torn'])
})

test('a truncated gzip response without Content-Length is retried', async () => {
  await using server = await startRecordingServer((_request, response) => {
    const whole = server.requests.length > 1
    response.shouldKeepAlive = false
    response.removeHeader('transfer-encoding')
    response.writeHead(200, { 'content-encoding': 'gzip', 'transfer-encoding': 'identity' })
    const body = gzipSync(text)
    response.end(whole ? body : body.subarray(0, 40))
  })
  await using client = await createTestOriginClient(server)
  expect((await client.fetchMetadata(metadataRequest(url))).body.toString()).toBe(text)
})

test('a stalled request is repeated without waiting for its idle timeout', async () => {
  let requests = 0
  await using server = await startRecordingServer((_request, response) => {
    if (++requests > 1) response.end('{}')
  })
  await using client = await createTestOriginClient(server, { idleTimeoutMs: 600_000, metadataTimeoutMs: 800 })
  expect((await client.fetchMetadata(metadataRequest(url))).status).toBe(200)
})

test('a request that gets no response is retried after the idle timeout', async () => {
  await using server = await startRecordingServer((_request, response) => {
    if (server.requests.length > 1) response.end('{}')
  })
  await using client = await createTestOriginClient(server, { idleTimeoutMs: 300 })
  expect((await client.fetchMetadata(metadataRequest(url))).status).toBe(200)
  expect(client.observed.retried).toEqual(['timeout'])
})

test('a response whose body stalls is retried', async () => {
  await using server = await startRecordingServer((_request, response) => {
    if (server.requests.length > 1) response.end('{}')
    else response.writeHead(200, { 'content-length': '100' }).write('{')
  })
  await using client = await createTestOriginClient(server, { idleTimeoutMs: 300 })
  expect((await client.fetchMetadata(metadataRequest(url))).status).toBe(200)
  expect(client.observed.retried).toEqual(['timeout'])
})

test("the caller's deadline ends the request with UPSTREAM_TIMEOUT, and closes the connection", async () => {
  await using server = await startRecordingServer(() => undefined)
  await using client = await createTestOriginClient(server)
  const error = await catchMirrorError(client.fetchMetadata(metadataRequest(url, { ms: 300 })))
  expect(error.code).toBe('UPSTREAM_TIMEOUT')
  await expect.poll(() => server.sockets.size).toBe(0)
})

test("the caller's deadline also interrupts the wait between retries", async () => {
  await using server = await startRecordingServer((_request, response) =>
    response.writeHead(503, { 'retry-after': '6' }).end(),
  )
  await using client = await createTestOriginClient(server)
  const deadline = new AbortController()
  const failure = catchMirrorError(client.fetchMetadata({ ...metadataRequest(url), signal: deadline.signal }))
  await expect.poll(() => client.observed.retried).not.toEqual([])
  deadline.abort(new DOMException('too late', 'TimeoutError'))
  const error = await Promise.race([failure, new Promise((resolve) => setImmediate(resolve, 'still waiting'))])
  expect(error).toMatchObject({ code: 'UPSTREAM_TIMEOUT', message: expect.stringContaining('503') })
})

test('a request that a shutdown aborts fails with SHUTTING_DOWN', async () => {
  await using server = await startRecordingServer(() => undefined)
  await using client = await createTestOriginClient(server)
  const stop = new AbortController()
  const stopping = new MirrorError('SHUTTING_DOWN', 'stopping', {})
  const failure = catchMirrorError(client.fetchMetadata({ ...metadataRequest(url), signal: stop.signal }))
  await expect.poll(() => server.requests.length).toBe(1)
  stop.abort(stopping)
  expect(await failure).toBe(stopping)
})

test('closing the origin client ends running requests, and rejects new requests', async () => {
  await using server = await startRecordingServer((request, response) => {
    if (request.url === '/doc') response.writeHead(200).write('{')
  })
  await using client = await createTestOriginClient(server)
  const running = [client.fetchMetadata(metadataRequest(url)), client.fetchMetadata(metadataRequest(`${url}2`))]
  const failures = Promise.all(running.map(catchMirrorError))
  await expect.poll(() => server.requests.length).toBe(2)
  await client.close()
  expect((await failures).map(({ code }) => code)).toEqual(['SHUTTING_DOWN', 'SHUTTING_DOWN'])
  await expect.poll(() => server.sockets.size).toBe(0)
  expect((await catchMirrorError(client.fetchMetadata(metadataRequest(url)))).code).toBe('SHUTTING_DOWN')
})

test('a refused connection fails with UPSTREAM_UNREACHABLE after all retries', async () => {
  await using server = await startRecordingServer(() => undefined)
  await using client = await createTestOriginClient({ ...server, port: await freePort() })
  const error = await catchMirrorError(client.fetchMetadata(metadataRequest(url)))
  expect(error.code).toBe('UPSTREAM_UNREACHABLE')
  expect(error.message).toContain('ECONNREFUSED')
  expect(client.observed.retried).toEqual(['connection', 'connection'])
})

test('an invalid URL fails with UPSTREAM_INVALID', async () => {
  await using client = await createTestOriginClient(undefined)
  expect((await catchMirrorError(client.fetchMetadata(metadataRequest('providers/x')))).code).toBe('UPSTREAM_INVALID')
})

test('the concurrency setting limits the connections to a host', async () => {
  let most = 0
  await using server = await startRecordingServer((_request, response) => {
    most = Math.max(most, server.sockets.size)
    setTimeout(() => response.end('{}'), 20)
  })
  await using client = await createTestOriginClient(server, { concurrency: 3 })
  await Promise.all(Array.from({ length: 20 }, () => client.fetchMetadata(metadataRequest(url))))
  expect(most).toBe(3)
})

test('a JSON response over 8 MB is accepted only if it is pruned to its top levels', async () => {
  const body = JSON.stringify({ version: '1.0.0', root: { readme: 'x'.repeat(9_000_000) } })
  await using server = await startRecordingServer((_request, response) => response.end(body))
  await using client = await createTestOriginClient(server)
  const request = metadataRequest(url, { maxBytes: 10_000_000, ms: 60_000 })
  expect(String((await client.fetchMetadata({ ...request, outlineDepth: 1 })).body)).toBe(
    '{"version":"1.0.0","root":{}}',
  )
  expect(await catchMirrorError(client.fetchMetadata(request))).toMatchObject({ fields: { maxBytes: 8_000_000 } })
})

test('large responses release their memory reservation, whether they are read or rejected', async () => {
  const body = gzipSync(Buffer.alloc(8_000_001))
  await using server = await startRecordingServer((request, response) =>
    response
      .writeHead(200, { 'content-encoding': 'gzip' })
      .end(request.url === '/doc' ? body : gzipSync(Buffer.alloc(300_000))),
  )
  await using client = await createTestOriginClient(server)
  const fetch = (path: string) => client.fetchMetadata(metadataRequest(url + path, { maxBytes: 8_000_000, ms: 60_000 }))
  const codes = await Promise.all(Array.from({ length: 5 }, async () => (await catchMirrorError(fetch(''))).code))
  expect(codes).toEqual(Array(5).fill('UPSTREAM_TOO_LARGE'))
  await expect(Promise.all(Array.from({ length: 5 }, () => fetch('/small')))).resolves.toHaveLength(5)
})
