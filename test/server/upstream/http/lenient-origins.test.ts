import { once } from 'node:events'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { Duplex } from 'node:stream'
import { createServer as createTlsServer } from 'node:tls'
import { gzipSync } from 'node:zlib'
import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { withLenientHeaderParsing } from '../../../../src/server/upstream/http/lenient-responses.ts'
import { createTestCa } from '../../../fixtures/tls-fixture.ts'
import {
  archiveRequest,
  catchMirrorError,
  createTestOriginClient,
  getSharedTestCa,
  metadataRequest,
  readArchiveStream,
  startRecordingServer,
  TEST_ORIGIN_HOST,
} from '../origin-fixture.ts'

/** The mirror accepts the same responses as Go's HTTP client. */

const url = `https://${TEST_ORIGIN_HOST}/doc`
const OK = 'HTTP/1.1 200 OK\r\n'
const CHUNKS = 'Transfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n'

describe('nonstandard HTTP responses', () => {
  test.each([
    ['both a length and chunks', `${OK}Content-Length: 99\r\n${CHUNKS}`, 2],
    ['the same length twice', `${OK}Content-Length: 2\r\ncontent-length:2\r\n\r\n{}`, 1],
    ['bare LF', 'HTTP/1.1 200 OK\nContent-Length: 2\n\n{}', 1],
    ['a folded header', `${OK}X-A: one\r\n two\r\n${CHUNKS}`, 1],
    ['a space in a header name', `${OK}Content-Length : 99\r\nX Y: z\r\n${CHUNKS}`, 1],
    ['an interim response', `HTTP/1.1 103 Early Hints\r\n\r\n${OK}Content-Length: 2\r\n${CHUNKS}`, 2],
    ['an unknown content encoding', `${OK}Content-Encoding: aws-chunked\r\n${CHUNKS}`, 1],
  ])('a response with %s is accepted', async (_, response, connections) => {
    let opened = 0
    await using server = createTlsServer(await (await getSharedTestCa()).issue([TEST_ORIGIN_HOST]), (socket) => {
      opened++
      socket.on('error', () => undefined).on('data', () => socket.write(response))
    })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    const address = { host: '127.0.0.1', port: (server.address() as AddressInfo).port }
    await using client = await createTestOriginClient(undefined, { address, concurrency: 1, retries: 0 })
    for (const _ of [1, 2]) expect((await client.fetchMetadata(metadataRequest(url))).body.toString()).toBe('{}')
    expect(opened).toBe(connections)
  })

  test.each([`${OK}Content-Length: 2\r\nContent-Length: 3\r\n\r\n{}`, 'SSH-2.0-OpenSSH\r\n'])(
    'a response that is ambiguous or not HTTP is still an error: %j',
    async (response) => {
      await using server = await startRecordingServer(({ socket }) => socket.write(response))
      await using client = await createTestOriginClient(server, { retries: 0 })
      expect((await catchMirrorError(client.fetchMetadata(metadataRequest(url)))).code).toBe('UPSTREAM_UNREACHABLE')
    },
  )

  test('header repair leaves the body intact, even if it looks like headers, for any packet boundaries', () => {
    const response = `${OK}X-A: é\r\nContent-Length: 20\r\n\r\nHTTP/1.1 200\n a\n\nÿ\r\n`
    const cuts = fc.uniqueArray(fc.nat(response.length)).map((all) => [0, ...all.sort((a, b) => a - b)])
    fc.assert(
      fc.property(cuts, (starts) => {
        const socket = new Duplex({ read() {}, write() {} }) as Socket
        const target = { hostname: TEST_ORIGIN_HOST, protocol: 'https:', port: '443' }
        withLenientHeaderParsing((_, callback) => callback(null, socket))(target, () => socket.write('GET'))
        const chunks = starts.map((start, index) => {
          socket.push(Buffer.from(response.slice(start, starts[index + 1]), 'latin1'))
          return socket.read()?.toString('latin1') ?? ''
        })
        expect(chunks.join('')).toBe(response)
      }),
      { seed: 1 },
    )
  })
})

async function fetchRawResponse(response: string) {
  await using server = await startRecordingServer(({ socket }) => socket.end(response, 'latin1'))
  await using client = await createTestOriginClient(server, { retries: 0 })
  return await client.fetchMetadata(metadataRequest(url))
}

describe('content encodings', () => {
  const NO_CONTENT = 'HTTP/1.1 204 No Content\r\n'
  const gzipped = gzipSync('{}').toString('latin1')

  test.each([
    [NO_CONTENT, '\r\n'],
    [NO_CONTENT, 'Content-Length: 0\r\n\r\n'],
    [NO_CONTENT, 'Content-Length: 22\r\n\r\n'],
    [NO_CONTENT, `Content-Length: 22\r\n\r\n${gzipped}`],
    [NO_CONTENT, 'Transfer-Encoding: chunked\r\n\r\n'],
    [OK, 'Content-Length: 0\r\n\r\n'],
    [OK, 'Transfer-Encoding: chunked\r\n\r\n0\r\n\r\n'],
    ['HTTP/1.1 404 Not Found\r\n', 'Connection: close\r\n\r\n'],
  ])('an empty body is never decoded: %j %j', async (status, rest) => {
    for (const encoding of ['gzip', 'deflate', 'br', 'zstd'])
      expect((await fetchRawResponse(`${status}Content-Encoding: ${encoding}\r\n${rest}`)).body).toHaveLength(0)
  })

  test('a repeated Content-Encoding is decoded once', async () => {
    const head = `${OK}${'Content-Encoding: gzip\r\n'.repeat(2)}Connection: close\r\n\r\n`
    expect(String((await fetchRawResponse(head + gzipped)).body)).toBe('{}')
  })

  test.each([
    ['before the first declared byte', 'Content-Length: 22\r\n\r\n'],
    ['before the first chunk', 'Transfer-Encoding: chunked\r\n\r\n'],
    ['after one byte', `Connection: close\r\n\r\n${gzipped.slice(0, 1)}`],
    ['before the last byte', `Connection: close\r\n\r\n${gzipped.slice(0, -1)}`],
  ])('a body that is cut off %s is an error', async (_, rest) => {
    await expect(fetchRawResponse(`${OK}Content-Encoding: gzip\r\n${rest}`)).rejects.toThrow('was interrupted')
  })
})

test('of a repeated header that has one value, the first counts', async () => {
  const headers = { 'content-type': ['application/json', 'text/plain'], 'x-terraform-get': ['./a,b.zip', './c.zip'] }
  await using server = await startRecordingServer((request, response) => {
    if (request.url === '/doc') response.writeHead(302, ['location', '/first', 'location', '/second']).end()
    else response.setHeaders(new Map(Object.entries(headers))).end()
  })
  await using client = await createTestOriginClient(server)
  const { url: final, mediaType, terraformGet } = await client.fetchMetadata(metadataRequest(url))
  expect([final.pathname, mediaType, terraformGet]).toEqual(['/first', 'application/json', './a,b.zip'])
})

describe('authorization of archive downloads', () => {
  const XML = { 'content-type': 'application/xml' }
  test.each([
    ['is not sent to a presigned URL', '?X-Amz-Signature=0', false, 400, XML, [false]],
    ['is not sent to an Azure SAS URL', '?sv=1&sig=0', false, 403, XML, [false]],
    ['is added if a server requires it for a signed URL', '?signature=0', true, 401, {}, [false, true]],
    ['is dropped if an object store rejects it', '', false, 401, XML, [true, false]],
    ['is sent to an unsigned archive URL', '?a=1', true, 401, {}, [true]],
  ])("the origin's token %s", async (_, query, requiresToken, status, headers, sent) => {
    await using server = await startRecordingServer((request, response) => {
      if ('authorization' in request.headers === requiresToken) response.end('archive')
      else response.writeHead(status, headers).end()
    })
    await using client = await createTestOriginClient(server, { token: () => 'secret' })
    const { bytes } = await readArchiveStream(await client.openArchive(archiveRequest(url + query)))
    expect([bytes.toString(), server.requests.map((each) => 'authorization' in each.headers)]).toEqual([
      'archive',
      sent,
    ])
  })
})

describe('TLS', () => {
  test('a trusted leaf certificate is accepted, but other certificates from its CA are not', async () => {
    const ca = await createTestCa()
    const [issued, sibling] = [await ca.issue([TEST_ORIGIN_HOST]), await ca.issue([TEST_ORIGIN_HOST])]
    const pinned = { ...ca, issue: async () => issued }
    await using server = await startRecordingServer((_, response) => response.end('{}'), { authority: pinned })
    await using client = await createTestOriginClient(server, { ca: [issued.cert] })
    expect((await client.fetchMetadata(metadataRequest(url))).status).toBe(200)
    await using stranger = await createTestOriginClient(server, { ca: [sibling.cert] })
    expect((await catchMirrorError(stranger.fetchMetadata(metadataRequest(url)))).code).toBe('UPSTREAM_TLS')
  })

  test('a server without secure renegotiation requires allowLegacyTls, which the error names', async () => {
    // A TLS 1.2 ServerHello without extensions, followed by the alert "access denied".
    const hello = Buffer.from(`160303002a020000260303${'11'.repeat(32)}00c02f0015030300020231`, 'hex')
    await using server = createServer((socket) =>
      socket.on('error', () => undefined).once('data', () => socket.end(hello)),
    )
    await once(server.listen(0, '127.0.0.1'), 'listening')
    const address = { host: '127.0.0.1', port: (server.address() as AddressInfo).port }
    const failureWith = async (allowLegacyTls: boolean) => {
      await using client = await createTestOriginClient(undefined, { address, allowLegacyTls, retries: 0 })
      return (await catchMirrorError(client.fetchMetadata(metadataRequest(url)))).message
    }
    expect(await failureWith(false)).toMatch(/RFC 5746.*upstream\.allowLegacyTls/)
    expect(await failureWith(true)).toContain('access denied')
  })
})
