import { expect, test } from 'vitest'
import {
  archiveRequest,
  catchMirrorError,
  createTestOriginClient,
  metadataRequest,
  readArchiveStream,
  startRecordingServer,
  TEST_ORIGIN_HOST,
  type TestRequestHandler,
} from '../origin-fixture.ts'

const url = `https://${TEST_ORIGIN_HOST}/doc`
const whole = Buffer.alloc(300_000, 'x')

/** Each way in which a response can end. */
const responses: [string, TestRequestHandler][] = [
  ['a 200 response', (_request, response) => response.end('{}')],
  ['an empty response', (_request, response) => response.writeHead(204).end()],
  ['a 404', (_request, response) => response.writeHead(404).end('no')],
  ['an outage', (_request, response) => response.writeHead(503).end('down')],
  // A download would wait out a shorter rate limit.
  ['a rate limit', (_request, response) => response.writeHead(429, { 'retry-after': '300' }).end('later')],
  ['a large, discarded error body', (_request, response) => response.writeHead(500).end(whole)],
  ['a redirect loop', (_request, response) => response.writeHead(302, { location: url }).end('there')],
  [
    'a truncated body',
    (_request, response) => response.writeHead(200, { 'content-length': 9 }).write('{', () => response.destroy()),
  ],
  ['a connection that breaks', (request) => request.socket.destroy()],
  [
    'a broken content encoding',
    (_request, response) => response.writeHead(200, { 'content-encoding': 'gzip' }).end('no'),
  ],
]

test.each(responses)('the count of in-flight upstream requests returns to zero after %s', async (_, handler) => {
  await using server = await startRecordingServer(handler)
  await using client = await createTestOriginClient(server, { retries: 1 })
  await client.fetchMetadata(metadataRequest(url)).catch(() => undefined)
  const reading = async () => readArchiveStream(await client.openArchive(archiveRequest(url)))
  await reading().catch(() => undefined)
  expect(client.observed.responses.length).toBeGreaterThan(0)
  await expect.poll(() => client.observed.inFlight).toBe(0)
})

test('an upstream request counts as in flight until its body is abandoned, rejected or timed out', async () => {
  await using server = await startRecordingServer((_request, response) => {
    response.writeHead(200, { 'content-length': whole.length * 2 }).write(whole)
  })
  await using client = await createTestOriginClient(server, { retries: 0 })
  const stream = await client.openArchive(archiveRequest(url))
  expect(client.observed.inFlight).toBe(1)
  for await (const _ of stream) break
  await expect.poll(() => client.observed.inFlight).toBe(0)
  await catchMirrorError(client.fetchMetadata(metadataRequest(url, { maxBytes: 10 })))
  await expect.poll(() => client.observed.inFlight).toBe(0)
  await using impatient = await createTestOriginClient(server, { retries: 0, idleTimeoutMs: 300 })
  await catchMirrorError(impatient.fetchMetadata(metadataRequest(url)))
  await expect.poll(() => impatient.observed.inFlight).toBe(0)
})
