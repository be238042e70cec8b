import { createHash, randomBytes } from 'node:crypto'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { gzipSync, zstdCompressSync } from 'node:zlib'
import { expect, test } from 'vitest'
import { MirrorError } from '../../../../src/base/errors.ts'
import {
  archiveRequest,
  catchMirrorError,
  createTestOriginClient,
  readArchiveStream,
  startRecordingServer,
  TEST_ORIGIN_HOST,
} from '../origin-fixture.ts'

const url = `https://${TEST_ORIGIN_HOST}/provider.zip`
const archive = randomBytes(3_000_000)

/** Sends a part of the archive and breaks the connection. */
function sendAndDisconnect(response: ServerResponse, headers: Record<string, string | number>, bytes: Buffer) {
  response.writeHead(headers['content-range'] === undefined ? 200 : 206, headers)
  response.write(bytes, () => setTimeout(() => response.destroy(), 20))
}

function rangeStart(request: IncomingMessage): number {
  return Number(/^bytes=(\d+)-$/.exec(request.headers.range ?? '')?.[1] ?? 0)
}

/** Serves `archive` with ranges. Every response but the last is interrupted after a megabyte. */
function serveInterrupted(headers: Record<string, string>) {
  return (request: IncomingMessage, response: ServerResponse) => {
    const start = rangeStart(request)
    const rest = archive.subarray(start)
    const range = start === 0 ? {} : { 'content-range': `bytes ${start}-${archive.length - 1}/${archive.length}` }
    const all = { ...headers, ...range, 'content-length': rest.length }
    if (rest.length > 1_000_000) sendAndDisconnect(response, all, rest.subarray(0, 1_000_000))
    else response.writeHead(start === 0 ? 200 : 206, all).end(rest)
  }
}

test('an archive is downloaded completely with its size, and requested without compression', async () => {
  await using server = await startRecordingServer((_request, response) =>
    response.writeHead(200, { 'content-length': archive.length }).end(archive),
  )
  await using client = await createTestOriginClient(server)
  const stream = await client.openArchive(archiveRequest(url))
  expect(stream.size).toBe(archive.length)
  const { bytes, restarts } = await readArchiveStream(stream)
  expect(bytes.equals(archive)).toBe(true)
  expect(restarts).toBe(0)
  expect(server.requests[0]?.headers['accept-encoding']).toBe('identity')
  expect(client.observed.received).toBe(archive.length)
  await expect(readArchiveStream(stream)).rejects.toThrow('only once')
})

test.each([
  ['a strong ETag', { etag: '"one"', 'last-modified': 'Sun, 06 Nov 1994 08:49:37 GMT' }, '"one"'],
  [
    'Last-Modified',
    { etag: 'W/"one"', 'last-modified': 'Sun, 06 Nov 1994 08:49:37 GMT' },
    'Sun, 06 Nov 1994 08:49:37 GMT',
  ],
  ['nothing but its size', {}, undefined],
])('an interrupted download is resumed with Range, validated by %s', async (_name, headers, ifRange) => {
  await using server = await startRecordingServer(serveInterrupted(headers))
  await using client = await createTestOriginClient(server, { retries: 1 })
  const { bytes, restarts } = await readArchiveStream(await client.openArchive(archiveRequest(url)))
  expect(bytes.equals(archive)).toBe(true)
  expect(restarts).toBe(0)
  expect(server.requests.map((request) => [request.headers.range, request.headers['if-range']])).toEqual([
    [undefined, undefined],
    ['bytes=1000000-', ifRange],
    ['bytes=2000000-', ifRange],
  ])
  expect(client.observed.received).toBe(archive.length)
  expect(client.observed.retried).toEqual(['torn', 'torn'])
})

test('a started download survives more connection failures than the retry limit, and is resumed', async () => {
  const serve = serveInterrupted({ etag: '"one"' })
  await using server = await startRecordingServer((request, response) => {
    const isDown = server.requests.length > 1 && server.requests.length <= 9
    return isDown ? request.socket.destroy() : serve(request, response)
  })
  await using client = await createTestOriginClient(server, { retries: 1 })
  const { bytes, restarts } = await readArchiveStream(await client.openArchive(archiveRequest(url)))
  expect([bytes.equals(archive), restarts]).toEqual([true, 0])
  expect(server.requests.slice(1, 10).map(({ headers }) => headers.range)).toEqual(Array(9).fill('bytes=1000000-'))
})

test('a download that never starts fails once its retries are used up', async () => {
  await using server = await startRecordingServer((request) => request.socket.destroy())
  await using client = await createTestOriginClient(server, { retries: 1 })
  expect((await catchMirrorError(client.openArchive(archiveRequest(url)))).code).toBe('UPSTREAM_UNREACHABLE')
  expect(server.requests.length).toBe(2)
})

const changed = randomBytes(2_000_000)

test.each<[string, (request: IncomingMessage, response: ServerResponse) => void, number]>([
  ['an upstream without ranges', (_request, response) => response.writeHead(200).end(changed), 2],
  [
    'a part of another archive (ETag)',
    (request, response) => {
      if (request.headers.range === undefined) return response.writeHead(200).end(changed)
      const range = `bytes 1000000-${archive.length - 1}/${archive.length}`
      return response.writeHead(206, { etag: '"two"', 'content-range': range }).end(archive.subarray(1_000_000))
    },
    3,
  ],
  [
    'a part of another archive (size)',
    (request, response) => {
      if (request.headers.range === undefined) return response.writeHead(200).end(changed)
      return response
        .writeHead(206, { 'content-range': `bytes 1000000-${changed.length - 1}/${changed.length}` })
        .end(changed.subarray(1_000_000))
    },
    3,
  ],
  [
    'a different range than requested',
    (request, response) => {
      if (request.headers.range === undefined) return response.writeHead(200).end(changed)
      return response
        .writeHead(206, { 'content-range': `bytes 0-${archive.length - 1}/${archive.length}` })
        .end(archive)
    },
    3,
  ],
  [
    '416',
    (request, response) => {
      if (request.headers.range === undefined) return response.writeHead(200).end(changed)
      return response.writeHead(416).end()
    },
    3,
  ],
])('a download restarts from the beginning if the attempt to resume it gets %s', async (_name, then, requests) => {
  await using server = await startRecordingServer((request, response) => {
    if (server.requests.length > 1) return then(request, response)
    return sendAndDisconnect(
      response,
      { etag: '"one"', 'content-length': archive.length },
      archive.subarray(0, 1_000_000),
    )
  })
  await using client = await createTestOriginClient(server)
  const { bytes, restarts } = await readArchiveStream(await client.openArchive(archiveRequest(url)))
  expect(bytes.equals(changed)).toBe(true)
  expect(restarts).toBe(1)
  expect(server.requests.length).toBe(requests)
})

test('if a response is interrupted before its first byte, the archive size comes from the next response', async () => {
  await using server = await startRecordingServer((_request, response) => {
    if (server.requests.length === 1)
      return sendAndDisconnect(response, { 'content-length': 9_000_000 }, Buffer.alloc(0))
    return response.writeHead(200, { 'content-length': archive.length }).end(archive)
  })
  await using client = await createTestOriginClient(server)
  const stream = await client.openArchive(archiveRequest(url))
  expect(stream.size).toBe(9_000_000)
  const sizes: unknown[] = []
  for await (const chunk of stream) if (chunk.kind === 'restart') sizes.push(stream.size)
  expect(sizes).toEqual([archive.length])
})

test('an interrupted download without a length or validator restarts from the beginning', async () => {
  await using server = await startRecordingServer((_request, response) => {
    if (server.requests.length > 1) return response.end(archive)
    return sendAndDisconnect(response, {}, archive.subarray(0, 1_000_000))
  })
  await using client = await createTestOriginClient(server)
  const { bytes, restarts } = await readArchiveStream(await client.openArchive(archiveRequest(url)))
  expect([bytes.equals(archive), restarts]).toEqual([true, 1])
  expect(server.requests[1]?.headers.range).toBeUndefined()
})

test.each([
  ['gzip', gzipSync(archive)],
  ['zstd', zstdCompressSync(archive)],
])(
  'an archive that arrives %s-encoded is decoded, and restarts instead of resuming if interrupted',
  async (encoding, body) => {
    await using server = await startRecordingServer((_request, response) => {
      const headers = { 'content-encoding': encoding, 'content-length': body.length, etag: '"one"' }
      if (server.requests.length > 1) return response.writeHead(200, headers).end(body)
      return sendAndDisconnect(response, headers, body.subarray(0, 1_000_000))
    })
    await using client = await createTestOriginClient(server)
    const stream = await client.openArchive(archiveRequest(url))
    expect(stream.size).toBeUndefined()
    const { bytes, restarts } = await readArchiveStream(stream)
    expect([bytes.equals(archive), restarts]).toEqual([true, 1])
    expect(server.requests[1]?.headers.range).toBeUndefined()
  },
)

test('a download that makes almost no progress fails once its retries are used up', async () => {
  await using server = await startRecordingServer((request, response) => {
    const start = rangeStart(request)
    const range = start === 0 ? {} : { 'content-range': `bytes ${start}-${archive.length - 1}/${archive.length}` }
    sendAndDisconnect(
      response,
      { etag: '"one"', 'content-length': archive.length - start, ...range },
      archive.subarray(start, start + 10),
    )
  })
  await using client = await createTestOriginClient(server, { retries: 2 })
  const error = await catchMirrorError(readArchiveStream(await client.openArchive(archiveRequest(url))))
  expect(error.code).toBe('UPSTREAM_UNREACHABLE')
  expect(error.message).toContain('was interrupted')
  expect(server.requests.length).toBe(3)
})

test('a stalled download is resumed', async () => {
  await using server = await startRecordingServer((request, response) => {
    const start = rangeStart(request)
    const headers = { etag: '"one"', 'content-length': archive.length - start }
    if (start === 0) return response.writeHead(200, headers).write(archive.subarray(0, 1_000_000))
    const range = `bytes ${start}-${archive.length - 1}/${archive.length}`
    return response.writeHead(206, { ...headers, 'content-range': range }).end(archive.subarray(start))
  })
  await using client = await createTestOriginClient(server, { idleTimeoutMs: 400 })
  const { bytes, restarts } = await readArchiveStream(await client.openArchive(archiveRequest(url)))
  expect([bytes.equals(archive), restarts]).toEqual([true, 0])
  expect(client.observed.retried).toEqual(['timeout'])
})

test('a download that is slower than minBytesPerSecond fails', async () => {
  await using server = await startRecordingServer((_request, response) => {
    response.writeHead(200, { 'content-length': archive.length })
    const timer = setInterval(() => response.write(Buffer.alloc(50)), 50)
    response.on('close', () => clearInterval(timer))
  })
  await using client = await createTestOriginClient(server, {
    idleTimeoutMs: 400,
    minBytesPerSecond: 20_000,
    retries: 0,
  })
  const error = await catchMirrorError(readArchiveStream(await client.openArchive(archiveRequest(url))))
  expect(error.code).toBe('UPSTREAM_TIMEOUT')
  expect(error.message).toContain('minimum')
  await expect.poll(() => server.sockets.size).toBe(0)
})

test("a slow reader does not trigger the upstream's idle timeout or minimum rate", async () => {
  await using server = await startRecordingServer((_request, response) =>
    response.writeHead(200, { 'content-length': archive.length }).end(archive),
  )
  await using client = await createTestOriginClient(server, {
    idleTimeoutMs: 200,
    minBytesPerSecond: 1_000_000,
    retries: 0,
  })
  const hash = createHash('sha256')
  let pauses = 0
  for await (const chunk of await client.openArchive(archiveRequest(url))) {
    if (chunk.kind === 'bytes') hash.update(chunk.bytes)
    if (pauses++ < 4) await new Promise((resolve) => setTimeout(resolve, 300))
  }
  expect(hash.digest('hex')).toBe(createHash('sha256').update(archive).digest('hex'))
})

test('a fast download arrives in chunks that are much larger than a TLS record, but limited', async () => {
  await using server = await startRecordingServer((_request, response) =>
    response.writeHead(200, { 'content-length': archive.length }).end(archive),
  )
  await using client = await createTestOriginClient(server)
  const chunks = await Array.fromAsync(await client.openArchive(archiveRequest(url)))
  const largest = Math.max(...chunks.map((chunk) => (chunk.kind === 'bytes' ? chunk.bytes.length : 0)))
  expect(largest).toBeGreaterThan(128 * 1024)
  expect(largest).toBeLessThan(512 * 1024)
})

test('an archive whose Content-Length exceeds the size limit is rejected', async () => {
  await using server = await startRecordingServer((_request, response) =>
    response.writeHead(200, { 'content-length': archive.length }).end(archive),
  )
  await using client = await createTestOriginClient(server)
  const error = await catchMirrorError(client.openArchive(archiveRequest(url, { maxBytes: 1_000 })))
  expect(error.code).toBe('UPSTREAM_TOO_LARGE')
  await expect.poll(() => server.sockets.size).toBe(0)
})

test.each(['identity', 'gzip'])('a download is stopped as soon as it exceeds the size limit (%s)', async (encoding) => {
  const body = encoding === 'gzip' ? gzipSync(Buffer.alloc(50_000_000)) : archive
  await using server = await startRecordingServer((_request, response) => {
    response.writeHead(200, { 'content-encoding': encoding }).write(body)
  })
  await using client = await createTestOriginClient(server)
  const stream = await client.openArchive(archiveRequest(url, { maxBytes: 1_000_000 }))
  expect((await catchMirrorError(readArchiveStream(stream))).code).toBe('UPSTREAM_TOO_LARGE')
  await expect.poll(() => server.sockets.size).toBe(0)
})

test.each([401, 403, 404, 410, 206, 304])(
  "an archive request that gets %i fails without a retry, with the upstream's explanation",
  async (status) => {
    await using server = await startRecordingServer((_request, response) =>
      response.writeHead(status, { 'content-type': 'text/plain' }).end('go away'),
    )
    await using client = await createTestOriginClient(server)
    const error = await catchMirrorError(client.openArchive(archiveRequest(url)))
    expect(error.is('UPSTREAM_STATUS') && error.fields.upstreamStatus).toBe(status)
    if (status !== 304) expect(error.message).toContain('go away')
    expect(server.requests.length).toBe(1)
  },
)

test("a 503 after a redirect is retried from the archive's original URL", async () => {
  await using server = await startRecordingServer((request, response) => {
    if (request.url === '/provider.zip')
      response.writeHead(302, { location: `/signed?${server.requests.length}` }).end()
    else if (request.url === '/signed?1') response.writeHead(503).end()
    else response.end(archive)
  })
  await using client = await createTestOriginClient(server)
  const { bytes } = await readArchiveStream(await client.openArchive(archiveRequest(url)))
  expect(bytes.equals(archive)).toBe(true)
  expect(server.requests.map((request) => request.url)).toEqual([
    '/provider.zip',
    '/signed?1',
    '/provider.zip',
    '/signed?3',
  ])
})

test('breaking out of an archive stream closes the connection', async () => {
  await using server = await startRecordingServer((_request, response) => {
    response.writeHead(200, { 'content-length': 100_000_000 })
    response.write(Buffer.alloc(500_000))
  })
  await using client = await createTestOriginClient(server)
  for await (const _chunk of await client.openArchive(archiveRequest(url))) break
  await expect.poll(() => server.sockets.size).toBe(0)
})

test('the abort signal ends a download even if no one is reading it', async () => {
  await using server = await startRecordingServer((_request, response) => {
    response.writeHead(200, { 'content-length': 100_000_000 })
    response.write(Buffer.alloc(500_000))
  })
  await using client = await createTestOriginClient(server)
  const stop = new AbortController()
  const stopping = new MirrorError('SHUTTING_DOWN', 'stopping', {})
  const stream = await client.openArchive({ ...archiveRequest(url), signal: stop.signal })
  stop.abort(stopping)
  await expect.poll(() => server.sockets.size).toBe(0)
  expect(await catchMirrorError(readArchiveStream(stream))).toBe(stopping)
})

test('closing the origin client ends running downloads', async () => {
  await using server = await startRecordingServer((_request, response) => {
    response.writeHead(200, { 'content-length': 100_000_000 })
    response.write(Buffer.alloc(500_000))
  })
  await using client = await createTestOriginClient(server)
  const failure = catchMirrorError(readArchiveStream(await client.openArchive(archiveRequest(url))))
  await expect.poll(() => client.observed.received).toBeGreaterThanOrEqual(500_000)
  await client.close()
  expect((await failure).code).toBe('SHUTTING_DOWN')
  await expect.poll(() => server.sockets.size).toBe(0)
})

test('memory use does not grow with the size of a download', async () => {
  const chunk = randomBytes(1_000_000)
  await using server = await startRecordingServer((_request, response) => {
    let sent = 0
    response.writeHead(200, { 'content-length': 300_000_000 })
    const send = () => {
      while (sent < 300) {
        sent += 1
        if (!response.write(chunk)) return response.once('drain', send)
      }
      return response.end()
    }
    send()
  })
  await using client = await createTestOriginClient(server)
  let bytes = 0
  let most = 0
  const before = process.memoryUsage().rss
  for await (const chunk of await client.openArchive(archiveRequest(url))) {
    if (chunk.kind === 'bytes') bytes += chunk.bytes.length
    most = Math.max(most, process.memoryUsage.rss())
  }
  expect(bytes).toBe(300_000_000)
  expect(most - before).toBeLessThan(150_000_000)
})
