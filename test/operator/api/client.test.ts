import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { chmod, copyFile, mkdir, readFile, writeFile } from 'node:fs/promises'
import { createServer, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { OriginStateList } from '../../../src/admin-api/inventory.ts'
import { startForwardProxy } from '../../fixtures/proxy-fixture.ts'
import { runCommand } from '../../fixtures/run-command.ts'
import { createTempDirectory } from '../../server/store/temp-directory.ts'
import { adminErrorBody, STUB_ADMIN_TOKEN } from '../stub-admin-routes.ts'
import { StubAdminServer } from '../stub-admin-server.ts'

let api: StubAdminServer

beforeAll(async () => {
  api = await StubAdminServer.start()
  api.respondWith('GET origins', OriginStateList, { items: [], next: null })
})
afterAll(() => api[Symbol.asyncDispose]())

/** Runs `origins`, the simplest of the commands. */
const run = (args: readonly string[], env: Record<string, string | undefined> = {}) =>
  runCommand(['origins', '--json', ...args], env)

const DONE = { code: 0, stdout: '{"items":[\n],"next":null}\n', stderr: '' }
const isRoot = process.geteuid?.() === 0

describe('the admin token', () => {
  const reach = () => ['--server', api.url, '--ca-file', api.caFile]

  test.each([
    ['--token-file', () => ['--token-file', api.tokenFile], {}],
    ['--token', () => ['--token', STUB_ADMIN_TOKEN], {}],
    ['the variable', () => [], { TERRAMIRROR_ADMIN_TOKEN: STUB_ADMIN_TOKEN }],
    ['a variable that ends with a line break', () => [], { TERRAMIRROR_ADMIN_TOKEN: `${STUB_ADMIN_TOKEN}\n` }],
    ['--token rather than the variable', () => ['--token', STUB_ADMIN_TOKEN], { TERRAMIRROR_ADMIN_TOKEN: 'wrong' }],
    ['the configuration', () => ['--set', `admin.token=${STUB_ADMIN_TOKEN}`], {}],
  ])('the admin token is read from %s', async (_name, args, env) => {
    expect(await run([...reach(), ...args()], env)).toEqual(DONE)
  })

  test('the admin token is read from stateDir even if other settings cannot be resolved', async () => {
    await using tempDir = await createTempDirectory()
    await writeFile(join(tempDir.path, 'admin-token'), `${STUB_ADMIN_TOKEN}\n`)
    const config = join(tempDir.path, 'config.yaml')
    await writeFile(config, `stateDir: .\norigins: { a.example: { token: "\${env:NOT_SET_HERE}" } }\n`)
    expect(await run([...reach(), '--config', config])).toEqual(DONE)
  })

  test.each([
    ['a wrong token', ['--token', 'guess'], 'does not accept the token; it came from --token', 1],
    ['a missing token', ['--set', 'stateDir=/nonexistent'], '/nonexistent/admin-token does not exist', 1],
    [
      'an unreadable file',
      ['--token-file', '/nonexistent/token'],
      '--token-file /nonexistent/token cannot be read (ENOENT)',
      1,
    ],
    ['a token with a line break', ['--token', 'a\nb'], '--token: expected a token', 2],
  ])("the error for %s names the token's source, but not the token", async (_name, args, reason, code) => {
    const { stderr, ...rest } = await run([...reach(), ...args])
    expect(rest).toEqual({ code, stdout: '' })
    expect(stderr).toContain(reason)
    expect(stderr).not.toMatch(/guess|a\nb/)
  })

  test.skipIf(isRoot)('an unreadable token file is reported as a permission error', async () => {
    await using tempDir = await createTempDirectory()
    const file = join(tempDir.path, 'admin-token')
    await writeFile(file, STUB_ADMIN_TOKEN)
    await chmod(file, 0)
    expect((await run([...reach(), '--token-file', file])).stderr).toContain('cannot be read (EACCES)')
    expect((await run([...reach(), '--set', `stateDir=${tempDir.path}`])).stderr).toContain('permission denied for')
  })

  test("the local mirror's admin token is never sent to a remote server", async () => {
    await using tempDir = await createTempDirectory()
    await writeFile(join(tempDir.path, 'admin-token'), STUB_ADMIN_TOKEN)
    const args = ['--server', 'https://mirror.invalid/', '--set', `stateDir=${tempDir.path}`, '--set', 'admin.token=x']
    const { code, stderr } = await run(args)
    expect(code).toBe(1)
    expect(stderr).toContain('no token for https://mirror.invalid/: set TERRAMIRROR_ADMIN_TOKEN, or give --token-file')
  })
})

describe("the admin API's certificate", () => {
  const open = () => ['--server', api.url, '--token-file', api.tokenFile]

  test('a certificate from the CA in stateDir is trusted automatically', async () => {
    await using tempDir = await createTempDirectory()
    await mkdir(join(tempDir.path, 'tls'))
    await copyFile(api.caFile, join(tempDir.path, 'tls', 'ca.pem'))
    expect(await run([...open(), '--set', `stateDir=${tempDir.path}`])).toEqual(DONE)
  })

  test('an untrusted certificate is rejected with advice to pass --ca-file', async () => {
    const { code, stderr } = await run(open())
    expect(code).toBe(1)
    expect(stderr).toMatch(
      /certificate of https:\/\/localhost:\d+\/ is not trusted \(.*\); trusted CAs: the public roots/,
    )
    expect(stderr).toContain('--ca-file FILE')
  })

  test('a certificate for another name, or an expired one, is rejected with the reason', async () => {
    await using other = await StubAdminServer.start({ names: ['mirror.example'] })
    expect((await run(other.options)).stderr).toContain('is for other names: Host: localhost. is not in')
    const DAY = 86_400_000
    const validity = { notBefore: new Date(Date.now() - 2 * DAY), notAfter: new Date(Date.now() - DAY) }
    await using old = await StubAdminServer.start({ validity })
    expect((await run(old.options)).stderr).toContain('is not valid now (CERT_HAS_EXPIRED)')
  })

  test('the certificate in the configured certFile is trusted whatever its names', async () => {
    await using tempDir = await createTempDirectory()
    await using other = await StubAdminServer.start({ names: ['mirror.example'], keepIn: tempDir.path })
    other.respondWith('GET origins', OriginStateList, { items: [], next: null })
    const { port } = new URL(other.url)
    const tls = `{certFile: ${tempDir.path}/cert.pem, keyFile: ${tempDir.path}/key.pem}`
    const set = ['--set', `listen.tls=${tls}`, '--set', `admin.listen.port=${port}`]
    expect(await run([...set, '--token-file', other.tokenFile])).toEqual(DONE)
    // Another server with another certificate is not trusted.
    const stranger = new URL(api.url).port
    const { stderr } = await run([
      '--set',
      `listen.tls=${tls}`,
      '--set',
      `admin.listen.port=${stranger}`,
      '--token',
      STUB_ADMIN_TOKEN,
    ])
    expect(stderr).toContain('is not trusted')
  })

  test.each([
    ['/nonexistent.pem', 'cannot read the CA file /nonexistent.pem (ENOENT)'],
    ['/dev/null', 'the CA file /dev/null contains no certificate in PEM or DER format'],
  ])('--ca-file %s is a usage error', async (file, reason) => {
    const { code, stderr } = await run([...open(), '--ca-file', file])
    expect([code, stderr]).toEqual([2, `--ca-file: ${reason}`])
  })
})

describe('the connection to the admin API', () => {
  test('uses HTTPS_PROXY and a DER CA file, and falls back to a direct connection if the proxy denies it', async () => {
    await using other = await StubAdminServer.start({ names: ['mirror.invalid'] })
    other.respondWith('GET origins', OriginStateList, { items: [], next: null })
    await using proxy = await startForwardProxy(Number(new URL(other.url).port))
    await writeFile(`${other.caFile}.der`, new X509Certificate(await readFile(other.caFile)).raw)
    const env = {
      HTTPS_PROXY: `127.0.0.1:${proxy.port}`,
      NO_PROXY: 'other',
      TERRAMIRROR_CA_FILE: `${other.caFile}.der`,
    }
    const args = ['--server', 'https://mirror.invalid/', '--token', STUB_ADMIN_TOKEN]
    expect(await run(args, env)).toEqual(DONE)
    proxy.status = 403
    expect((await run(args, env)).stderr).toMatch(/connecting directly.*cannot be resolved/s)
  })

  test('works over a Unix socket', async () => {
    await using tempDir = await createTempDirectory()
    const socket = join(tempDir.path, 'admin.sock')
    await using other = await StubAdminServer.start({ socket })
    other.respondWith('GET origins', OriginStateList, { items: [], next: null })
    expect(await run(['--server', `unix:${socket}`, '--token', STUB_ADMIN_TOKEN])).toEqual(DONE)
    const set = ['--set', `admin.listen={socket: ${socket}}`, '--set', `admin.token=${STUB_ADMIN_TOKEN}`]
    expect(await run(set)).toEqual(DONE)
  })

  test.each([
    ['https://localhost:1/', 'nothing listens at https://localhost:1/; is the mirror running?'],
    ['unix:/nonexistent.sock', 'there is no socket at unix:/nonexistent.sock; is the mirror running?'],
    ['https://mirror.invalid/', 'the name in https://mirror.invalid/ cannot be resolved'],
  ])('a failed connection to %s is reported with its cause', async (server, reason) => {
    const { code, stdout, stderr } = await run(['--server', server, '--token', STUB_ADMIN_TOKEN])
    expect([code, stdout]).toEqual([1, ''])
    expect(stderr).toContain(reason)
  })

  test('a server that speaks the wrong protocol, or is not an admin API, is reported as such', async () => {
    await using plain = await listen(createServer((_request, response) => response.end('<html>')))
    const tls = await run(['--server', `https://localhost:${plain.port}/`, '--token', STUB_ADMIN_TOKEN])
    expect(tls.stderr).toContain('responds, but not with TLS')
    const http = await run(['--server', `http://localhost:${new URL(api.url).port}/`, '--token', STUB_ADMIN_TOKEN])
    expect(http.stderr).toContain('does not speak plain http; try https')
    const html = await run(['--server', `http://localhost:${plain.port}/`, '--token', STUB_ADMIN_TOKEN])
    expect(html.stderr).toContain('is not the admin API of a mirror: it returned status 200')
  })

  test('a 400 that asks for https is reported as the wrong protocol', async () => {
    await using server = await listen(createServer((_request, response) => response.writeHead(400).end('use HTTPS')))
    const { code, stderr } = await run(['--server', `http://localhost:${server.port}/`, '--token', STUB_ADMIN_TOKEN])
    expect([code, stderr]).toEqual([1, expect.stringContaining('does not speak plain http; try https')])
  })

  test("a connection that closes without a response is reported with the server's URL", async () => {
    await using broken = await listen(createServer((request) => request.socket.destroy()))
    const { code, stderr } = await run(['--server', `http://localhost:${broken.port}/`, '--token', STUB_ADMIN_TOKEN])
    expect([code, stderr]).toEqual([1, expect.stringContaining(`http://localhost:${broken.port}/`)])
  })

  test('a Unix socket that closes mid-request is reported as closed, not as a protocol mismatch', async () => {
    await using tempDir = await createTempDirectory()
    const socket = join(tempDir.path, 'admin.sock')
    await using broken = createServer((request) => request.socket.destroy()).listen(socket)
    await once(broken, 'listening')
    const { stderr } = await run(['--server', `unix:${socket}`, '--token', STUB_ADMIN_TOKEN])
    expect(stderr).toContain('closed the connection')
  })
})

describe('a reverse proxy', () => {
  test.each([
    [413, 'rejected the request as too large (status 413); raise its size limit'],
    [414, 'URL or headers as too large (status 414)'],
    [431, 'URL or headers as too large (status 431)'],
    [408, 'timed out (status 408); if there is a reverse proxy, raise its time limit'],
    [499, 'timed out (status 499); if there is a reverse proxy, raise its time limit (Traefik: '],
    [500, 'got no response from the mirror (status 500)'],
    [504, 'got no response from the mirror (status 504)'],
    [524, 'got no response from the mirror (status 524)'],
  ])('status %i is attributed to a reverse proxy', async (status, reason) => {
    await using proxy = await listen(createServer((_request, response) => response.writeHead(status).end('<html>')))
    expect((await run(['--server', `http://localhost:${proxy.port}/`, '--token', STUB_ADMIN_TOKEN])).stderr).toContain(
      reason,
    )
  })

  test.each([
    [401, 'application/json', '{}'],
    [403, 'text/html', '<html>'],
    [302, 'text/html', '<a>Found</a>'],
  ])("oauth2-proxy's status %i is attributed to its sign-in, not to the token", async (status, type, body) => {
    await using proxy = await listen(
      createServer((_request, response) => response.writeHead(status, { 'content-type': type }).end(body)),
    )
    const { code, stderr } = await run(['--server', `http://localhost:${proxy.port}/`, '--token', STUB_ADMIN_TOKEN])
    expect([code, stderr]).toEqual([1, expect.stringContaining('has its own sign-in, exempt admin/api/v1/')])
  })

  test.each([
    ['without a length', '', '{"items":['],
    ['before its body', '', ''],
    ['short of its length', 'Content-Length: 99\r\n', '{"items":['],
  ])('a response that ends %s is reported as incomplete, not as a wrong URL', async (_name, header, body) => {
    const response = `HTTP/1.1 200 OK\r\nContent-Type: application/json\r\n${header}\r\n${body}`
    await using proxy = await listen(createServer((request) => request.socket.end(response)))
    const { code, stderr } = await run(['--server', `http://localhost:${proxy.port}/`, '--token', STUB_ADMIN_TOKEN])
    expect([code, stderr]).toEqual([1, expect.stringContaining('is incomplete')])
  })

  test("a connection that closes during an upload gets a hint about the proxy's limits", async () => {
    await using tempDir = await createTempDirectory()
    const file = join(tempDir.path, 'export.tar')
    await writeFile(file, Buffer.alloc(1_000_000))
    await using proxy = await listen(
      createServer((request) => request.resume().on('end', () => request.socket.destroy())),
    )
    const { stderr } = await runCommand([
      'import',
      file,
      '--server',
      `http://localhost:${proxy.port}/`,
      '--token',
      STUB_ADMIN_TOKEN,
    ])
    expect(stderr).toMatch(/closed the connection during the upload.*raise its size limit.*time limit/)
  })
})

describe('unexpected admin API responses', () => {
  test('a command explains that it reached the public listener instead of the admin API', async () => {
    api.route('GET origins', () => ({
      status: 404,
      body: { ...Object(adminErrorBody('ROUTE_NOT_FOUND', 'x')), base_url: 'x' },
    }))
    const { code, stderr } = await run(api.options)
    expect([code, stderr]).toEqual([
      1,
      expect.stringContaining('is where the mirror serves clients, not its admin API'),
    ])
  })

  test('a command reports that an older mirror does not support the request yet', async () => {
    const body = { ...Object(adminErrorBody('ROUTE_NOT_FOUND', 'x')), base_url: '/admin/api/v1/' }
    api.route('GET origins', () => ({ status: 404, body }))
    const { code, stderr } = await run(api.options)
    expect([code, stderr]).toEqual([1, expect.stringContaining('does not support this yet; use the same version')])
  })

  test("a response that does not match the schema is reported with the mirror's and the command's versions", async () => {
    api.route('GET origins', () => ({ body: { items: [{ host: 7 }], next: null } }))
    api.route('GET openapi.json', () => ({ body: { openapi: '3.1.0', info: { version: '9.9.9', title: 'x' } } }))
    const { code, stderr } = await run(api.options)
    expect(code).toBe(1)
    expect(stderr).toMatch(
      /cannot be read \(items\.0\.host\): the mirror is version 9\.9\.9, and this command is version 0\.0\.0-test/,
    )
  })

  test('a server that responds to everything with unexpected JSON is asked for its version only once', async () => {
    let versionRequests = 0
    api.route('GET origins', () => ({ body: {} }))
    api.route('GET openapi.json', () => ({ status: ++versionRequests < 5 ? 200 : 500, body: {} }))
    const { code, stderr } = await run(api.options)
    expect([code, versionRequests]).toEqual([1, 1])
    expect(stderr).toContain('cannot be read (items)')
  })

  test('an error response is reported with its code, request ID and details', async () => {
    api.route('GET origins', () => ({
      status: 503,
      body: adminErrorBody('SHUTTING_DOWN', 'the mirror \u001b[2Jstops'),
    }))
    const { code, stderr } = await run(api.options)
    expect([code, stderr]).toEqual([1, expect.stringContaining('stops (SHUTTING_DOWN, request req-1)')])
    api.route('GET origins', () => ({
      status: 400,
      body: {
        ...Object(adminErrorBody('REQUEST_INVALID', 'the request is wrong')),
        problems: ['query.limit: too small'],
      },
    }))
    const wrong = await run(api.options)
    expect([wrong.code, wrong.stderr]).toEqual([2, expect.stringContaining('\nquery.limit: too small')])
  })
})

async function listen(server: Server): Promise<{ port: number } & AsyncDisposable> {
  await new Promise<void>((resolve) => server.listen(0, 'localhost', resolve))
  return {
    port: (server.address() as AddressInfo).port,
    async [Symbol.asyncDispose]() {
      server.closeAllConnections()
      server.close()
    },
  }
}
