import { expect, test } from 'vitest'
import { classifyIpAddress } from '../../../../src/server/upstream/http/address-guard.ts'
import { createOutboundUrlGuard } from '../../../../src/server/upstream/http/outbound-url-guard.ts'
import type { Hostname } from '../../../../src/terraform/protocol/hostname.ts'
import {
  catchMirrorError,
  createTestOriginClient,
  metadataRequest,
  startRecordingServer,
  TEST_ORIGIN_HOST,
} from '../origin-fixture.ts'

test.each(['1.1.1.1', '8.8.8.8', '2606:4700::1111', '64:ff9b::8.8.8.8', '::ffff:8.8.8.8', '2002:0808:0808::1'])(
  'the IP address %s is classified as public',
  (address) => {
    expect(classifyIpAddress(address)).toBe('public')
  },
)

test.each([
  '10.0.0.1',
  '172.16.0.1',
  '172.31.255.255',
  '192.168.1.1',
  '127.0.0.1',
  '127.255.0.1',
  '100.64.0.1',
  '::1',
  'fd12::1',
  '::ffff:127.0.0.1',
  '64:ff9b::10.0.0.1',
  '2002:0a00:0001::1',
])('the IP address %s is classified as private', (address) => {
  expect(classifyIpAddress(address)).toBe('private')
})

test.each([
  '0.0.0.0',
  '0.1.2.3',
  '169.254.169.254',
  '169.254.1.1',
  '100.100.100.200',
  '168.63.129.16',
  '224.0.0.1',
  '239.1.1.1',
  '255.255.255.255',
  '240.0.0.1',
  '192.0.0.192',
  '198.18.0.1',
  '203.0.113.5',
  '::',
  'fe80::1',
  'fec0::1',
  'ff02::1',
  'fd00:ec2::254',
  'fd20:ce::254',
  '::ffff:169.254.169.254',
  '64:ff9b::169.254.169.254',
  '64:ff9b:1::1',
  '2002:a9fe:a9fe::1',
  '::7f00:1',
  '2001:db8::1',
  '2001::1',
  '4000::1',
  'not an address',
])('%s is never allowed as the address of an origin', (address) => {
  expect(classifyIpAddress(address)).toBe('forbidden')
})

const loopbackForms = [
  '127.0.0.1',
  '127.1',
  '0x7f.1',
  '0x7f000001',
  '2130706433',
  '0177.0.0.1',
  '127.0.0.1.',
  '%31%32%37.0.0.1',
  '①②⑦.0.0.1',
  '[::1]',
  '[::ffff:127.0.0.1]',
  '[0:0:0:0:0:ffff:7f00:1]',
  '[64:ff9b::7f00:1]',
  'localhost',
  'LOCALHOST',
]

test.each(loopbackForms)('the loopback address https://%s is blocked before a socket opens', async (host) => {
  await using server = await startRecordingServer((_request, response) => response.end('secret'))
  await using client = await createTestOriginClient(undefined)
  const error = await catchMirrorError(client.fetchMetadata(metadataRequest(`https://${host}:${server.port}/x`)))
  expect(error.code).toBe('UPSTREAM_REFUSED')
  expect(error.message).toMatch(/allowPrivateAddresses/)
  expect(server.sockets.size + server.requests.length).toBe(0)
})

test.each([
  '0.0.0.0',
  '0',
  '[::]',
  '169.254.169.254',
  '[::ffff:a9fe:a9fe]',
  '0xa9fea9fe',
  '[fd00:ec2::254]',
  '[fe80::1]',
])('https://%s is blocked even with allowPrivateAddresses', (host) => {
  const check = createOutboundUrlGuard({
    hostname: TEST_ORIGIN_HOST,
    hasAddress: false,
    allowHttp: false,
    allowPrivateAddresses: true,
    allowedHosts: undefined,
  })
  expect(() => check(new URL(`https://${host}/latest/meta-data`))).toThrow(/never allowed as the address of an origin/)
})

// Systems connect 0.0.0.0 to loopback, so the server would be reached.
test.each(['0.0.0.0', '0'])('no connection is made to https://%s, even with allowPrivateAddresses', async (host) => {
  await using server = await startRecordingServer((_request, response) => response.end('secret'))
  await using client = await createTestOriginClient(undefined, { allowPrivateAddresses: true })
  const error = await catchMirrorError(client.fetchMetadata(metadataRequest(`https://${host}:${server.port}/x`)))
  expect(error.code).toBe('UPSTREAM_REFUSED')
  expect(server.sockets.size + server.requests.length).toBe(0)
})

test.each(loopbackForms)('a redirect to the loopback address %s is blocked', async (host) => {
  await using inner = await startRecordingServer((_request, response) => response.end('secret'))
  await using server = await startRecordingServer((_request, response) => {
    // Headers are bytes: what is not ASCII comes percent-encoded.
    const location = `https://${host.replaceAll(/[^ -~]/gu, encodeURIComponent)}:${inner.port}/x`
    response.writeHead(302, { location }).end()
  })
  await using client = await createTestOriginClient(server)
  const error = await catchMirrorError(client.fetchMetadata(metadataRequest(`https://${TEST_ORIGIN_HOST}/x`)))
  expect(error.code).toBe('UPSTREAM_REFUSED')
  expect(server.requests.length).toBe(1)
  expect(inner.sockets.size + inner.requests.length).toBe(0)
})

test("an origin's configured private address is not allowed for other hosts", async () => {
  await using server = await startRecordingServer((_request, response) => response.end('secret'))
  await using client = await createTestOriginClient(server)
  const error = await catchMirrorError(client.fetchMetadata(metadataRequest(`https://127.0.0.1:${server.port}/`)))
  expect(error.code).toBe('UPSTREAM_REFUSED')
})

test('allowPrivateAddresses allows private addresses, both as literals and through DNS', async () => {
  await using server = await startRecordingServer((_request, response) => response.end('{}'))
  await using client = await createTestOriginClient(undefined, { allowPrivateAddresses: true })
  for (const host of ['127.0.0.1', 'localhost']) {
    const response = await client.fetchMetadata(metadataRequest(`https://${host}:${server.port}/`))
    expect(response.status).toBe(200)
  }
})

test.each([
  ['http://registry.test.example/x', 'http:'],
  ['file:///etc/passwd', 'file:'],
  ['ftp://registry.test.example/x', 'ftp:'],
  ['https://user:secret@registry.test.example/x', 'user name'],
])('the URL %s is blocked for its scheme or embedded credentials', async (url, reason) => {
  await using server = await startRecordingServer((_request, response) => response.end())
  await using client = await createTestOriginClient(server)
  const error = await catchMirrorError(client.fetchMetadata(metadataRequest(url)))
  expect(error.code).toBe('UPSTREAM_REFUSED')
  expect(error.message).toContain(reason)
  expect(error.message).not.toContain('secret')
  expect(server.requests.length).toBe(0)
})

test.each(['http://registry.test.example/', 'https://a:b@registry.test.example/', 'file:///etc/passwd'])(
  'a redirect to %s is blocked',
  async (location) => {
    await using server = await startRecordingServer((_request, response) => response.writeHead(302, { location }).end())
    await using client = await createTestOriginClient(server)
    const error = await catchMirrorError(client.fetchMetadata(metadataRequest(`https://${TEST_ORIGIN_HOST}/x`)))
    expect(error.code).toBe('UPSTREAM_REFUSED')
  },
)

test('allowedHosts limits requests and redirects to the listed hosts and the origin', async () => {
  await using server = await startRecordingServer((request, response) => {
    if (request.url === '/away') response.writeHead(302, { location: `https://localhost:${server.port}/` }).end()
    else response.end('{}')
  })
  const options = { allowPrivateAddresses: true, allowedHosts: ['*.test.example', '127.0.0.1'] }
  await using client = await createTestOriginClient(server, options)
  expect((await client.fetchMetadata(metadataRequest(`https://${TEST_ORIGIN_HOST}/`))).status).toBe(200)
  expect((await client.fetchMetadata(metadataRequest(`https://127.0.0.1:${server.port}/`))).status).toBe(200)
  for (const url of [
    `https://localhost:${server.port}/`,
    `https://${TEST_ORIGIN_HOST}/away`,
    'https://test.example/',
  ]) {
    const error = await catchMirrorError(client.fetchMetadata(metadataRequest(url)))
    expect(error.code).toBe('UPSTREAM_REFUSED')
    expect(error.message).toContain('allowedHosts')
  }
})

test("with an address override, SNI, Host and the certificate check still use the origin's name", async () => {
  const servernames: (string | false | null | undefined)[] = []
  await using server = await startRecordingServer((request, response) => {
    servernames.push('servername' in request.socket ? String(request.socket.servername) : undefined)
    response.end('{}')
  })
  await using client = await createTestOriginClient(server)
  await client.fetchMetadata(metadataRequest(`https://${TEST_ORIGIN_HOST}/x`))
  expect(server.requests[0]?.headers.host).toBe(TEST_ORIGIN_HOST)
  expect(servernames).toEqual([TEST_ORIGIN_HOST])

  await using impostor = await startRecordingServer((_request, response) => response.end('{}'), {
    certificateNames: ['127.0.0.1'],
  })
  await using other = await createTestOriginClient(impostor)
  const error = await catchMirrorError(other.fetchMetadata(metadataRequest(`https://${TEST_ORIGIN_HOST}/x`)))
  expect(error.code).toBe('UPSTREAM_TLS')
})

test('an address override that is a host name may resolve to a private address', async () => {
  await using server = await startRecordingServer((_request, response) => response.end('{}'))
  await using client = await createTestOriginClient(undefined, {
    hostname: 'cdn.test.example' as Hostname,
    address: { host: 'localhost', port: server.port },
  })
  expect((await client.fetchMetadata(metadataRequest('https://cdn.test.example/'))).status).toBe(200)
})
