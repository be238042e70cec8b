import { Readable } from 'node:stream'
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { parseRetryAfter } from '../../../../src/server/upstream/http/backoff.ts'
import { HostRateLimitTracker } from '../../../../src/server/upstream/http/rate-limit-tracker.ts'
import type { StreamingOriginResponse } from '../../../../src/server/upstream/http/response.ts'
import { AttemptFailed } from '../../../../src/server/upstream/http/upstream-errors.ts'
import { measureCpuMs } from '../../../terraform/protocol/parser-assertions.ts'
import {
  archiveRequest,
  catchMirrorError,
  createTestOriginClient,
  metadataRequest,
  readArchiveStream,
  startRecordingServer,
  TEST_ORIGIN_HOST,
} from '../origin-fixture.ts'

const url = `https://${TEST_ORIGIN_HOST}/doc`

function createResponse(status: number, headers = {}): StreamingOriginResponse {
  return { url: new URL(url), status, headers, body: Readable.from([]) as StreamingOriginResponse['body'] }
}

function catchRateLimit(check: () => void): AttemptFailed {
  try {
    check()
  } catch (error) {
    if (error instanceof AttemptFailed) return error
    throw error
  }
  throw new Error('there is no limit')
}

test('after a 429, no path of the host is requested before Retry-After has passed', async () => {
  let nowMs = 1_000_000
  await using server = await startRecordingServer((_request, response) => {
    if (server.requests.length === 1) response.writeHead(429, { 'retry-after': '30' }).end()
    else response.end('{}')
  })
  await using client = await createTestOriginClient(server, { now: () => nowMs })
  const first = await catchMirrorError(client.fetchMetadata(metadataRequest(url)))
  expect(first.is('UPSTREAM_RATE_LIMITED') && first.fields).toEqual({
    host: TEST_ORIGIN_HOST,
    upstreamUrl: url,
    upstreamStatus: 429,
    retryAfterMs: 30_000,
  })
  expect(first.message).toContain('upstream 429')
  nowMs += 29_000
  const second = await catchMirrorError(client.fetchMetadata(metadataRequest(`https://${TEST_ORIGIN_HOST}/other`)))
  expect(second.is('UPSTREAM_RATE_LIMITED') && second.fields.retryAfterMs).toBe(1_000)
  expect(server.requests.length).toBe(1)
  nowMs += 1_000
  expect((await client.fetchMetadata(metadataRequest(url))).status).toBe(200)
})

test('a request waits out a short Retry-After, and then succeeds', async () => {
  await using server = await startRecordingServer((_request, response) => {
    if (server.requests.length === 1) response.writeHead(429, { 'retry-after': '1' }).end()
    else response.end('{}')
  })
  await using client = await createTestOriginClient(server)
  const started = performance.now()
  expect((await client.fetchMetadata(metadataRequest(url))).status).toBe(200)
  expect(performance.now() - started).toBeGreaterThan(900)
  expect(client.observed.retried).toEqual(['rate-limit'])
})

test('a 503 with a long Retry-After fails immediately, and does not block later requests', async () => {
  await using server = await startRecordingServer((_request, response) =>
    response.writeHead(503, { 'retry-after': '60' }).end(),
  )
  await using client = await createTestOriginClient(server)
  expect((await catchMirrorError(client.fetchMetadata(metadataRequest(url)))).code).toBe('UPSTREAM_STATUS')
  expect(server.requests.length).toBe(1)
  await catchMirrorError(client.fetchMetadata(metadataRequest(url)))
  expect(server.requests.length).toBe(2)
})

test.each([
  [429, {}, 1_000],
  [429, { 'retry-after': '100000' }, 300_000],
  [429, { 'x-ratelimit-reset': '20' }, 20_000],
  [429, { 'x-ratelimit-reset': '0.5' }, 500],
  [403, { 'x-ratelimit-remaining': '0' }, 1_000],
  [403, { 'x-ratelimit-remaining': '0', 'x-ratelimit-reset': '1800000020' }, 20_000],
  [403, { 'retry-after': '30' }, 30_000],
])('a %i response with the headers %j is a rate limit of %i ms', (status, headers, retryAfterMs) => {
  const limits = new HostRateLimitTracker(() => 1_800_000_000_000)
  const failed = catchRateLimit(() => limits.assertNotLimited(createResponse(status, headers)))
  expect(failed.failure.is('UPSTREAM_RATE_LIMITED') && failed.failure.fields).toMatchObject({
    upstreamStatus: status,
    retryAfterMs,
  })
})

test('without Retry-After, rate limit pauses double up to 60 s, and reset after a success', () => {
  let now = 1_800_000_000_000
  const limits = new HostRateLimitTracker(() => now)
  const pauses = Array.from({ length: 8 }, () => {
    const { retryAfterMs = 0 } = catchRateLimit(() => limits.assertNotLimited(createResponse(429)))
    // Requests that were sent together are limited together.
    expect(catchRateLimit(() => limits.assertNotLimited(createResponse(429))).retryAfterMs).toBe(retryAfterMs)
    now += retryAfterMs
    return retryAfterMs / 1_000
  })
  expect(pauses).toEqual([1, 2, 4, 8, 16, 32, 60, 60])
  limits.assertNotLimited(createResponse(200))
  expect(catchRateLimit(() => limits.assertNotLimited(createResponse(429))).retryAfterMs).toBe(1_000)
})

test('an archive download waits out a rate limit that is too long for a metadata request', async () => {
  await using server = await startRecordingServer((_request, response) => {
    if (server.requests.length === 1) response.writeHead(429, { 'retry-after': '9' }).end()
    else response.end('zip')
  })
  await using client = await createTestOriginClient(server)
  expect((await readArchiveStream(await client.openArchive(archiveRequest(url)))).bytes.toString()).toBe('zip')
  expect(server.requests.length).toBe(2)
}, 30_000)

test('a 403 with remaining quota is returned as a normal response, not a rate limit', async () => {
  await using server = await startRecordingServer((_request, response) =>
    response.writeHead(403, { 'x-ratelimit-remaining': '7' }).end(),
  )
  await using client = await createTestOriginClient(server)
  expect((await client.fetchMetadata(metadataRequest(url))).status).toBe(403)
})

test("one host's rate limit does not affect another host", async () => {
  await using other = await startRecordingServer((_request, response) => response.end('{}'))
  await using server = await startRecordingServer((_request, response) =>
    response.writeHead(429, { 'retry-after': '30' }).end(),
  )
  await using client = await createTestOriginClient(server, { allowPrivateAddresses: true })
  await catchMirrorError(client.fetchMetadata(metadataRequest(url)))
  expect((await client.fetchMetadata(metadataRequest(`https://localhost:${other.port}/`))).status).toBe(200)
})

test('Retry-After is read as seconds and in all three date formats of HTTP', () => {
  const now = Date.UTC(1994, 10, 6, 8, 49, 7)
  expect(parseRetryAfter('120', now)).toBe(120_000)
  expect(parseRetryAfter('Sun, 06 Nov 1994 08:49:37 GMT', now)).toBe(30_000)
  expect(parseRetryAfter('Sunday, 06-Nov-94 08:49:37 GMT', now)).toBe(30_000)
  expect(parseRetryAfter('Sun Nov  6 08:49:37 1994', now)).toBe(30_000)
  expect(parseRetryAfter('Sun, 06 Nov 1994 08:00:00 GMT', now)).toBe(0)
  for (const text of [undefined, '', '-1', '1.5', 'soon']) expect(parseRetryAfter(text, now)).toBeUndefined()
})

test('Retry-After values round-trip, and arbitrary or huge text is handled safely', () => {
  const now = Date.UTC(2026, 0, 1)
  const second = fc.integer({ min: 0, max: 4_000_000_000 })
  fc.assert(
    fc.property(second, fc.string(), (seconds, text) => {
      expect(parseRetryAfter(String(seconds), now)).toBe(seconds * 1_000)
      const date = new Date(seconds * 1_000).toUTCString()
      expect(parseRetryAfter(date, now)).toBe(Math.max(0, seconds * 1_000 - now))
      expect(parseRetryAfter(`Sun, ${text}`, now) ?? 0).toBeGreaterThanOrEqual(0)
    }),
  )
  for (const long of [
    '1'.repeat(1e6),
    `Sun, ${'1'.repeat(1e6)}`,
    `Sun, ${'('.repeat(1e6)}`,
    `Sun, ${'a '.repeat(5e5)}`,
  ]) {
    expect(measureCpuMs(() => parseRetryAfter(long, now))).toBeLessThan(2_000)
  }
})
