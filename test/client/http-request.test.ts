import { gzipSync } from 'node:zlib'
import { expect, test } from 'vitest'
import { fetchBufferedForCli } from '../../src/client/http-request.ts'
import { type HeaderList, serializeResponse } from '../fixtures/recorded-headers.ts'
import { startRecordingServer } from '../server/upstream/origin-fixture.ts'

const GZIP: HeaderList = [['Content-Encoding', 'gzip']]

async function fetchResponse(status: number, headers: HeaderList, body: Uint8Array = Buffer.alloc(0)) {
  const bytes = serializeResponse({ status, headers, body })
  await using server = await startRecordingServer(({ socket }) => socket.end(bytes), { http: true })
  return await fetchBufferedForCli(new URL(`http://127.0.0.1:${server.port}/`), {})
}

test('a command decodes gzip that it did not ask for', async () => {
  expect(String((await fetchResponse(200, GZIP, gzipSync('{}'))).body)).toBe('{}')
})

test.each([200, 204])('a command does not decode an empty body with status %i', async (status) => {
  expect((await fetchResponse(status, GZIP)).body).toHaveLength(0)
})

test.each([
  ['is truncated', gzipSync('{}').subarray(0, -1), 'unexpected end'],
  ['expands beyond its limit', gzipSync(Buffer.alloc(16_000_001)), 'larger than'],
])('a command rejects gzip that %s', async (_, body, reason) => {
  await expect(fetchResponse(200, GZIP, body)).rejects.toThrow(reason)
})

test.each(['content-type', 'location', 'x-terraform-get', 'x-request-id', 'terramirror-cache'])(
  'a command reads the first of two %s headers',
  async (name) => {
    const repeated = ['a, b', 'c'].map((value) => [name, value] as const)
    expect((await fetchResponse(200, repeated)).headers[name]).toBe('a, b')
  },
)
