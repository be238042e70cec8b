import { inspect } from 'node:util'
import { pino } from 'pino'
import { expect, test } from 'vitest'
import { createProxySelector } from '../../../../src/base/net/proxy.ts'
import { freePort } from '../../../fixtures/free-port.ts'
import { startForwardProxy, startSocksProxy } from '../../../fixtures/proxy-fixture.ts'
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
const basic = `Basic ${Buffer.from('user:p@ss').toString('base64')}`

test.each(['http', 'https'])(
  'metadata, archives and redirects go through an %s proxy with its credentials',
  async (scheme) => {
    await using server = await startRecordingServer((request, response) => {
      if (request.url === '/away') response.writeHead(302, { location: 'https://cdn.test.example/file' }).end()
      else response.end('{}')
    })
    await using proxy = await startForwardProxy(server.port, { tls: scheme === 'https' })
    await using client = await createTestOriginClient(undefined, {
      token: () => 'origin-token',
      proxy: { httpsProxy: `${scheme}://user:p%40ss@localhost:${proxy.port}`, noProxy: '' },
    })
    expect((await client.fetchMetadata(metadataRequest(`https://${TEST_ORIGIN_HOST}/away`))).body.toString()).toBe('{}')
    await readArchiveStream(await client.openArchive(archiveRequest(`https://${TEST_ORIGIN_HOST}/x.zip`)))
    expect(proxy.requests).toEqual([
      `CONNECT ${TEST_ORIGIN_HOST}:443`,
      'CONNECT cdn.test.example:443',
      `CONNECT ${TEST_ORIGIN_HOST}:443`,
    ])
    expect(proxy.authorizations).toEqual([basic, basic, basic])
    expect(server.requests.map(({ url, headers }) => [url, headers.host, headers.authorization])).toEqual([
      ['/away', TEST_ORIGIN_HOST, 'Bearer origin-token'],
      ['/file', 'cdn.test.example', undefined],
      ['/x.zip', TEST_ORIGIN_HOST, 'Bearer origin-token'],
    ])
    for (const request of server.requests) expect(request.headers['proxy-authorization']).toBeUndefined()
  },
)

test('plain http goes through the http proxy', async () => {
  await using server = await startRecordingServer((_request, response) => response.end('{}'), { http: true })
  await using proxy = await startForwardProxy(server.port)
  await using client = await createTestOriginClient(undefined, {
    allowHttp: true,
    proxy: { httpProxy: `user:p%40ss@localhost:${proxy.port}`, noProxy: '' },
  })
  expect((await client.fetchMetadata(metadataRequest(`http://${TEST_ORIGIN_HOST}/doc`))).status).toBe(200)
  expect(proxy.requests).toEqual([`GET http://${TEST_ORIGIN_HOST}/doc`])
  expect(proxy.authorizations).toEqual([basic])
})

test('metadata and archives go through a SOCKS5 proxy, which resolves the host names', async () => {
  await using server = await startRecordingServer((_request, response) => response.end('{}'))
  await using proxy = await startSocksProxy(server.port)
  await using client = await createTestOriginClient(undefined, {
    proxy: { httpsProxy: `socks5://user:p%40ss@localhost:${proxy.port}`, noProxy: '' },
  })
  expect((await client.fetchMetadata(metadataRequest(`https://${TEST_ORIGIN_HOST}/doc`))).body.toString()).toBe('{}')
  await readArchiveStream(await client.openArchive(archiveRequest('https://cdn.test.example:8443/x.zip')))
  expect(proxy.requests).toEqual([`user:p@ss@${TEST_ORIGIN_HOST}:443`, 'user:p@ss@cdn.test.example:8443'])
})

test('an unreachable SOCKS5 proxy fails with UPSTREAM_UNREACHABLE, without revealing its password', async () => {
  await using client = await createTestOriginClient(undefined, {
    retries: 0,
    proxy: { httpsProxy: `socks5://user:planted@localhost:${await freePort()}`, noProxy: '' },
  })
  const error = await catchMirrorError(client.fetchMetadata(metadataRequest(`https://${TEST_ORIGIN_HOST}/doc`)))
  expect(error.code).toBe('UPSTREAM_UNREACHABLE')
  expect(inspect(error, { depth: 9 })).not.toContain('planted')
})

test('IP addresses and allowedHosts are checked behind a proxy too', async () => {
  await using server = await startRecordingServer((_request, response) => response.end('{}'))
  await using proxy = await startForwardProxy(server.port)
  const options = { httpsProxy: `http://localhost:${proxy.port}`, noProxy: '' }
  await using client = await createTestOriginClient(undefined, {
    proxy: options,
    allowedHosts: ['cdn.test.example', '0.0.0.0'],
  })
  for (const host of ['0.0.0.0', '0x0', 'elsewhere.test.example']) {
    expect((await catchMirrorError(client.fetchMetadata(metadataRequest(`https://${host}/`)))).code).toBe(
      'UPSTREAM_REFUSED',
    )
  }
  expect(proxy.requests).toEqual([])
})

test("the origin's certificate is verified when connecting through a proxy", async () => {
  await using server = await startRecordingServer((_request, response) => response.end('{}'), {
    certificateNames: ['wrong.example'],
  })
  await using proxy = await startForwardProxy(server.port)
  await using client = await createTestOriginClient(undefined, {
    proxy: { httpsProxy: `http://localhost:${proxy.port}`, noProxy: '' },
  })
  expect((await catchMirrorError(client.fetchMetadata(metadataRequest(url)))).code).toBe('UPSTREAM_TLS')
  await using strict = await createTestOriginClient(undefined, {
    ca: [],
    proxy: { httpsProxy: `http://localhost:${proxy.port}`, noProxy: '' },
  })
  expect((await catchMirrorError(strict.fetchMetadata(metadataRequest(url)))).code).toBe('UPSTREAM_TLS')
})

test('an https proxy with an untrusted certificate fails with UPSTREAM_TLS', async () => {
  await using server = await startRecordingServer((_request, response) => response.end('{}'))
  await using proxy = await startForwardProxy(server.port, { tls: true })
  await using client = await createTestOriginClient(undefined, {
    ca: [],
    proxy: { httpsProxy: `https://localhost:${proxy.port}`, noProxy: '' },
  })
  expect((await catchMirrorError(client.fetchMetadata(metadataRequest(url)))).code).toBe('UPSTREAM_TLS')
})

test.each([
  [407, 1],
  [403, 1],
  [503, 2],
  [0, 2],
])(
  'a proxy that responds with %i fails the request, and its password is in no error or log',
  async (status, attempts) => {
    const lines: string[] = []
    const log = pino({ level: 'trace' }, { write: (line: string) => lines.push(line) })
    await using server = await startRecordingServer((_request, response) => response.end('{}'))
    await using proxy = await startForwardProxy(server.port)
    proxy.status = status
    await using client = await createTestOriginClient(undefined, {
      log,
      retries: 1,
      connectTimeoutMs: 300,
      proxy: { httpsProxy: `http://user:hunter2@localhost:${proxy.port}`, noProxy: '' },
    })
    const error = await catchMirrorError(client.fetchMetadata(metadataRequest(url)))
    expect(error.code).toBe(status === 0 ? 'UPSTREAM_TIMEOUT' : 'UPSTREAM_UNREACHABLE')
    if (status !== 0) expect(error.message).toContain('the proxy')
    if (status === 403) expect(error.message).toContain('upstream.noProxy')
    expect(proxy.requests.length).toBe(attempts)
    log.error({ err: error }, 'failed')
    const everything = inspect(error, { depth: 20, showHidden: true }) + lines.join('')
    expect(everything).not.toContain('hunter2')
    expect(everything).not.toContain(Buffer.from('user:hunter2').toString('base64'))
  },
)

test('if a proxy refuses connections, the error names it and the proxy environment variables', async () => {
  await using client = await createTestOriginClient(undefined, {
    proxy: { httpsProxy: `http://u:hunter2@localhost:${await freePort()}`, noProxy: '' },
  })
  const error = await catchMirrorError(client.fetchMetadata(metadataRequest(url)))
  expect(error.code).toBe('UPSTREAM_UNREACHABLE')
  expect(error.message).toMatch(/the proxy localhost:\d+ does not accept connections: .*HTTPS_PROXY, then HTTP_PROXY/)
  expect(inspect(error, { depth: 20, showHidden: true })).not.toContain('hunter2')
})

test('a host in NO_PROXY is reached directly, with address checks', async () => {
  await using server = await startRecordingServer((_request, response) => response.end('{}'))
  await using proxy = await startForwardProxy(server.port)
  const noProxy = '10.0.0.0/8,.nip.example'
  const options = { httpsProxy: `http://localhost:${proxy.port}`, noProxy: `${noProxy},127.0.0.0/8` }
  await using client = await createTestOriginClient(undefined, { proxy: options, allowPrivateAddresses: true })
  expect((await client.fetchMetadata(metadataRequest(`https://127.0.0.1:${server.port}/`))).status).toBe(200)
  await using guarded = await createTestOriginClient(undefined, { proxy: options })
  expect(
    (await catchMirrorError(guarded.fetchMetadata(metadataRequest(`https://localhost:${server.port}/`)))).code,
  ).toBe('UPSTREAM_REFUSED')
  expect(proxy.requests).toEqual([])
})

test('the configured address of the origin is reached without the proxy', async () => {
  await using server = await startRecordingServer((_request, response) => response.end('{}'))
  await using proxy = await startForwardProxy(server.port)
  await using client = await createTestOriginClient(server, {
    proxy: { httpsProxy: `http://localhost:${proxy.port}`, noProxy: '' },
  })
  expect((await client.fetchMetadata(metadataRequest(url))).status).toBe(200)
  expect(proxy.requests).toEqual([])
})

test.each([
  ['corp.example', 'https://corp.example/', true],
  ['corp.example', 'https://a.b.corp.example/', true],
  ['corp.example', 'https://notcorp.example/', false],
  ['.corp.example', 'https://a.corp.example/', true],
  ['*.corp.example', 'https://a.corp.example/', true],
  ['CORP.example', 'https://Corp.Example/', true],
  ['a.example, b.example', 'https://b.example/', true],
  ['a.example b.example', 'https://b.example/', true],
  ['corp.example:8443', 'https://corp.example:8443/', true],
  ['corp.example:8443', 'https://corp.example/', false],
  ['corp.example:443', 'https://corp.example/', true],
  ['*', 'https://any.example/', true],
  ['10.1.2.3', 'https://10.1.2.3/', true],
  ['10.1.2.3:8443', 'https://10.1.2.3:8443/', true],
  ['10.0.0.0/8', 'https://10.200.0.1:8443/', true],
  ['10.0.0.0/8', 'https://11.0.0.1/', false],
  ['10.0.0.0/8', 'https://10.corp.example/', false],
  ['10.0.0.0/99', 'https://10.0.0.1/', false],
  ['fd00::/8', 'https://[fd00::1]/', true],
  ['2001:4860::1', 'https://[2001:4860::1]/', true],
  ['[2001:4860::1]:8443', 'https://[2001:4860::1]:8443/', true],
  ['', 'https://localhost/', true],
  ['', 'https://127.0.0.1/', true],
  ['', 'https://[::1]/', true],
  ['', 'https://registry.example/', false],
  ['.', 'https://registry.example/', false],
])('with NO_PROXY "%s", %s bypasses the proxy: %s', (noProxy, url, direct) => {
  const proxies = createProxySelector({ httpsProxy: 'proxy.example:3128', noProxy })
  expect(proxies.find(new URL(url)) === undefined).toBe(direct)
})

test.each(['socks4://proxy.example', 'http://', 'https://:secret@'])(
  'the invalid proxy URL %s is a configuration error',
  (httpsProxy) => {
    expect(() => createProxySelector({ httpsProxy, noProxy: '' })).toThrow(
      expect.objectContaining({ code: 'CONFIGURATION' }),
    )
  },
)

test('the HTTPS proxy is not used for http URLs', () => {
  const proxies = createProxySelector({ httpsProxy: 'http://a:1', noProxy: '' })
  expect(proxies.find(new URL('http://registry.example'))).toBeUndefined()
  expect(proxies.find(new URL('https://registry.example'))?.url.href).toBe('http://a:1/')
})
