import { inspect } from 'node:util'
import { expect, test } from 'vitest'
import {
  catchMirrorError,
  createTestOriginClient,
  metadataRequest,
  startRecordingServer,
  TEST_ORIGIN_HOST,
} from '../origin-fixture.ts'

const cdn = 'localhost'

test("a host's credentials are not sent to another port of that host", async () => {
  await using other = await startRecordingServer((_request, response) => response.end('{}'))
  await using client = await createTestOriginClient(undefined, {
    token: () => 'origin-token',
    hosts: new Map([[cdn, { token: 'for-443' }]]),
    allowPrivateAddresses: true,
  })
  await client.fetchMetadata(metadataRequest(`https://${cdn}:${other.port}/`))
  expect(other.requests[0]?.headers.authorization).toBeUndefined()
})

test('a trusted service host gets the token of the origin until the first redirect to another host', async () => {
  await using away = await startRecordingServer((_request, response) =>
    response.writeHead(302, { location: `https://${cdn}:${service.port}/back` }).end(),
  )
  await using service = await startRecordingServer((request, response) => {
    if (request.url === '/start') response.writeHead(302, { location: '/second' }).end()
    else if (request.url === '/second') response.writeHead(302, { location: `https://127.0.0.1:${away.port}/` }).end()
    else response.end('{}')
  })
  await using client = await createTestOriginClient(undefined, {
    token: () => 'origin-token',
    allowPrivateAddresses: true,
  })
  await client.fetchMetadata(metadataRequest(`https://${cdn}:${service.port}/start`, { trusted: true }))
  expect(service.requests.map(({ url, headers }) => [url, headers.authorization])).toEqual([
    ['/start', 'Bearer origin-token'],
    ['/second', 'Bearer origin-token'],
    ['/back', undefined],
  ])
  expect(away.requests[0]?.headers.authorization).toBeUndefined()
})

test('per-host credentials are sent to exactly that host, even after a redirect', async () => {
  await using away = await startRecordingServer((_request, response) => response.end('{}'))
  await using server = await startRecordingServer((_request, response) =>
    response.writeHead(307, { location: `https://${cdn}:${away.port}/` }).end(),
  )
  await using client = await createTestOriginClient(server, {
    token: () => 'origin-token',
    allowPrivateAddresses: true,
    hosts: new Map([[`${cdn}:${away.port}`, { basic: 'user:pass:word' }]]),
  })
  await client.fetchMetadata(metadataRequest(`https://${TEST_ORIGIN_HOST}/`))
  expect(server.requests[0]?.headers.authorization).toBe('Bearer origin-token')
  expect(away.requests[0]?.headers.authorization).toBe(`Basic ${Buffer.from('user:pass:word').toString('base64')}`)
})

test('no credential is sent after a redirect from https to http', async () => {
  await using plain = await startRecordingServer((_request, response) => response.end('{}'), { http: true })
  await using server = await startRecordingServer((_request, response) =>
    response.writeHead(302, { location: `http://localhost:${plain.port}/` }).end(),
  )
  await using client = await createTestOriginClient(server, {
    allowHttp: true,
    allowPrivateAddresses: true,
    hosts: new Map([[`localhost:${plain.port}`, { token: 'plain-token' }]]),
  })
  await client.fetchMetadata(metadataRequest(`https://${TEST_ORIGIN_HOST}/`))
  expect(plain.requests[0]?.headers.authorization).toBeUndefined()
  await client.fetchMetadata(metadataRequest(`http://localhost:${plain.port}/`))
  expect(plain.requests[1]?.headers.authorization).toBe('Bearer plain-token')
})

test('errors and their causes reveal neither the token nor the query of a signed URL', async () => {
  await using server = await startRecordingServer((request) => request.socket.destroy())
  await using client = await createTestOriginClient(server, { token: () => 'origin-token' })
  const error = await catchMirrorError(
    client.fetchMetadata(metadataRequest(`https://${TEST_ORIGIN_HOST}/x?signature=secret-query`)),
  )
  expect(error.is('UPSTREAM_UNREACHABLE') && error.fields).toEqual({
    host: TEST_ORIGIN_HOST,
    upstreamUrl: `https://${TEST_ORIGIN_HOST}/x`,
  })
  const everything = inspect(error, { depth: 20, showHidden: true })
  expect(everything).not.toContain('origin-token')
  expect(everything).not.toContain('secret-query')
})

test.each(['stalls', 'is cut off'])('an error body that %s within an echoed token is not quoted', async (fault) => {
  await using server = await startRecordingServer((request, response) => {
    response.writeHead(501, { 'content-type': 'text/plain' }).write('got origin-tok')
    if (fault === 'is cut off') setTimeout(() => request.socket.end(), 50)
  })
  await using client = await createTestOriginClient(server, { token: () => 'origin-token' })
  const error = await catchMirrorError(client.fetchMetadata(metadataRequest(`https://${TEST_ORIGIN_HOST}/x`)))
  expect(error.message).toContain('returned status 501')
  expect(inspect(error, { depth: 20 })).not.toContain('origin-tok')
})

const SECRET = 'Zq7K/x9+Wm2&Rv"8L\\/p4N'
const ECHO = JSON.stringify({ errors: [`bad ${SECRET}`] })

test.each([
  ['as it is', 'text/plain', `bad ${SECRET}`],
  ['in JSON', 'application/json', ECHO],
  ['in JSON with escaped slashes', 'application/json', ECHO.replaceAll('/', '\\/')],
  ['in JSON with Unicode escapes', 'application/json', ECHO.replace('+', '\\u002B').replace('&', '\\u0026')],
  ['in JSON that is sent as text', 'text/plain', ECHO.replaceAll('/', '\\/')],
  ['with percent-encoding', 'text/plain', `bad ${encodeURIComponent(SECRET)}`],
])('a token that the origin echoes %s is redacted', async (_name, type, body) => {
  await using server = await startRecordingServer((request, response) =>
    response.writeHead(Number(request.url?.slice(1)), { 'content-type': type }).end(body),
  )
  await using client = await createTestOriginClient(server, { token: () => SECRET })
  const fetchStatus = (status: number) => client.fetchMetadata(metadataRequest(`https://${TEST_ORIGIN_HOST}/${status}`))
  const redacted = /bad +\(redacted\)("]})?$/
  expect((await catchMirrorError(fetchStatus(501))).message).toMatch(redacted)
  expect((await fetchStatus(401)).body.toString()).toMatch(redacted)
})

test.each([`ci:${SECRET}`, `${SECRET}:x`, `${SECRET}:X`, `${SECRET}:`, `${SECRET}:x-oauth-basic`])(
  'of the login %s, only the secret part is redacted',
  async (basic) => {
    await using server = await startRecordingServer((_request, response) =>
      response.writeHead(401).end(`ci: ${SECRET} has expired, see X-Reason`),
    )
    await using client = await createTestOriginClient(server, { hosts: new Map([[TEST_ORIGIN_HOST, { basic }]]) })
    const { body } = await client.fetchMetadata(metadataRequest(`https://${TEST_ORIGIN_HOST}/x`))
    expect(body.toString()).toBe('ci: (redacted) has expired, see X-Reason')
  },
)

test('a login of a short name and a placeholder garbles no word of an error', async () => {
  await using server = await startRecordingServer((_request, response) => response.writeHead(401).end('explicitly'))
  await using client = await createTestOriginClient(server, { hosts: new Map([[TEST_ORIGIN_HOST, { basic: 'ci:x' }]]) })
  const { body } = await client.fetchMetadata(metadataRequest(`https://${TEST_ORIGIN_HOST}/x`))
  expect(body.toString()).toBe('explicitly')
})

test.each([
  ['ends with its connection', '', 'got origin-tok', 'got …'],
  ['is longer than what is read', 'content-length: 4098\r\n', `${'got'.padEnd(4_086)}origin-token`, 'got …'],
  ['has a length', 'content-length: 9\r\n', 'try later', 'try later'],
  ['is chunked', 'transfer-encoding: chunked\r\n', '9\r\ntry later\r\n0\r\n\r\n', 'try later'],
])('only whole words are quoted from an error body that %s', async (_name, header, body, detail) => {
  await using server = await startRecordingServer(({ socket }) =>
    socket.end(`HTTP/1.1 501 X\r\ncontent-type: text/plain\r\nconnection: close\r\n${header}\r\n${body}`),
  )
  await using client = await createTestOriginClient(server, { token: () => 'origin-token' })
  const error = await catchMirrorError(client.fetchMetadata(metadataRequest(`https://${TEST_ORIGIN_HOST}/x`)))
  expect(error.fields).toMatchObject({ detail })
})
