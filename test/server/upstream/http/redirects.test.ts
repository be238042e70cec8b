import { expect, test } from 'vitest'
import {
  catchMirrorError,
  createTestOriginClient,
  metadataRequest,
  startRecordingServer,
  TEST_ORIGIN_HOST,
} from '../origin-fixture.ts'

test('redirects are followed, and the response has the final URL', async () => {
  await using server = await startRecordingServer((request, response) => {
    if (request.url === '/a') response.writeHead(301, { location: 'sub/b?q=1#part' }).end('moved')
    else response.setHeader('content-type', 'Application/JSON; charset=utf-8').end('{"ok":true}')
  })
  await using client = await createTestOriginClient(server)
  const response = await client.fetchMetadata(metadataRequest(`https://${TEST_ORIGIN_HOST}/a`))
  expect(response.url.href).toBe(`https://${TEST_ORIGIN_HOST}/sub/b?q=1`)
  expect(response.mediaType).toBe('application/json')
  expect(response.body.toString()).toBe('{"ok":true}')
})

test('a redirect loop fails as soon as a URL repeats', async () => {
  await using server = await startRecordingServer((request, response) =>
    response.writeHead(302, { location: request.url === '/a' ? '/b' : '/a' }).end(),
  )
  await using client = await createTestOriginClient(server)
  const error = await catchMirrorError(client.fetchMetadata(metadataRequest(`https://${TEST_ORIGIN_HOST}/a`)))
  expect(error.code).toBe('UPSTREAM_INVALID')
  expect(server.requests.length).toBe(2)
})

test('a request fails if it needs more than maxRedirects redirects', async () => {
  await using server = await startRecordingServer((_request, response) =>
    response.writeHead(302, { location: `/${server.requests.length}` }).end(),
  )
  await using client = await createTestOriginClient(server)
  const error = await catchMirrorError(
    client.fetchMetadata({ ...metadataRequest(`https://${TEST_ORIGIN_HOST}/a`), maxRedirects: 3 }),
  )
  expect(error.code).toBe('UPSTREAM_INVALID')
  expect(server.requests.length).toBe(4)
})

test('a redirect to an invalid URL fails, and a 300 without Location is returned as is', async () => {
  await using server = await startRecordingServer((request, response) => {
    if (request.url === '/bad') response.writeHead(302, { location: 'https://[' }).end()
    else response.writeHead(300).end('choose')
  })
  await using client = await createTestOriginClient(server)
  const error = await catchMirrorError(client.fetchMetadata(metadataRequest(`https://${TEST_ORIGIN_HOST}/bad`)))
  expect(error.code).toBe('UPSTREAM_INVALID')
  const response = await client.fetchMetadata(metadataRequest(`https://${TEST_ORIGIN_HOST}/none`))
  expect([response.status, response.body.toString()]).toEqual([300, 'choose'])
})

test('every upstream request has the standard headers, and Terramirror-Hops ends with this instance', async () => {
  await using server = await startRecordingServer((request, response) => {
    if (request.url === '/a') response.writeHead(302, { location: '/b' }).end()
    else response.end('{}')
  })
  await using client = await createTestOriginClient(server)
  await client.fetchMetadata({ ...metadataRequest(`https://${TEST_ORIGIN_HOST}/a`), hops: ['first', 'second'] })
  expect(server.requests.length).toBe(2)
  for (const { headers } of server.requests) {
    expect(headers['user-agent']).toBe('Terramirror/test')
    expect(headers['x-terraform-version']).toBe('1.11.4')
    expect(headers['terramirror-hops']).toBe('first, second, instance-1')
    expect(headers.accept).toBe('application/json')
  }
})

test('connections are reused after their bodies were read or discarded', async () => {
  await using server = await startRecordingServer((request, response) => {
    if (request.url === '/a') response.writeHead(302, { location: `https://127.0.0.1:${server.port}/` }).end('moved')
    else response.end('{}')
  })
  await using client = await createTestOriginClient(server)
  for (let round = 0; round < 5; round += 1) {
    await catchMirrorError(client.fetchMetadata(metadataRequest(`https://${TEST_ORIGIN_HOST}/a`)))
    await client.fetchMetadata(metadataRequest(`https://${TEST_ORIGIN_HOST}/b`))
  }
  expect(server.requests.length).toBe(10)
  // undici frees a connection shortly after the end of a body, so the next request may open a second one.
  expect(new Set(server.requests.map((request) => request.socket)).size).toBeLessThanOrEqual(2)
})
