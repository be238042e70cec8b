import 'reflect-metadata'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { mkdir, mkdtemp, rename, rm, symlink, writeFile } from 'node:fs/promises'
import type { ServerResponse } from 'node:http'
import https from 'node:https'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { type ConnectionOptions, connect, type TLSSocket } from 'node:tls'
import * as x509 from '@peculiar/x509'
import { pino } from 'pino'
import { afterEach, beforeAll, beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { silentLog } from '../../../src/base/log.ts'
import {
  openServerCertificateSource,
  type ServerCertificateSource,
  type TlsSettings,
} from '../../../src/base/tls/server-certificate-source.ts'
import { openHttpListener } from '../../../src/server/listener/listener.ts'
import { createTestCa, type TestCa } from '../../fixtures/tls-fixture.ts'

type Pair = { cert: string; key: string }
const POLL_MS = 10

let directory: string
let ca: TestCa
let first: Pair
let second: Pair
beforeAll(async () => {
  ca = await createTestCa()
  first = await ca.issue(['localhost', 'first.test'])
  second = await ca.issue(['localhost', 'second.test'])
})
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'terramirror-cert-'))
})
afterEach(() => rm(directory, { recursive: true }))

const path = (name: string) => join(directory, name)

async function writePair({ cert, key }: Pair): Promise<void> {
  await writeFile(path('tls.crt'), cert)
  await writeFile(path('tls.key'), key)
}

async function open(
  settings: Partial<Exclude<TlsSettings, string>> = {},
  log = silentLog(),
): Promise<ServerCertificateSource> {
  const tls = { certFile: path('tls.crt'), keyFile: path('tls.key'), ...settings }
  const identity = await openServerCertificateSource({
    tls,
    stateDir: directory,
    dataDir: directory,
    listenHost: '::',
    log,
    pollIntervalMs: POLL_MS,
  })
  if (identity === undefined) throw new Error('no identity')
  return identity
}

function logLines() {
  const lines: string[] = []
  return { log: pino({ level: 'warn' }, { write: (line: string) => lines.push(JSON.parse(line).msg) }), lines }
}

/** A server that follows the identity as the composition root does. */
async function serve(identity: ServerCertificateSource) {
  const server = https.createServer(identity.secureContext(), (_, response) => response.end('ok'))
  identity.onChange(() => server.setSecureContext(identity.secureContext()))
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  const stop = () => {
    server.closeAllConnections()
    server.close()
  }
  return { port, [Symbol.dispose]: stop }
}

async function shownName(port: number, options: ConnectionOptions = {}): Promise<string> {
  const socket = await handshake(port, options)
  const names = socket.getPeerCertificate().subjectaltname ?? ''
  socket.destroy()
  return names
}

async function handshake(port: number, options: ConnectionOptions = {}): Promise<TLSSocket> {
  const socket = connect({ host: '127.0.0.1', port, servername: 'localhost', ca: ca.caPem, ...options })
  await once(socket, 'secureConnect')
  return socket
}

async function requestStatusLine(socket: TLSSocket): Promise<string> {
  const closed = once(socket, 'close').then(() => {
    throw new Error('closed without an answer')
  })
  socket.write('GET / HTTP/1.1\r\nHost: localhost\r\n\r\n')
  const [chunk] = await Promise.race([once(socket, 'data'), closed])
  return String(chunk).split('\r\n')[0] ?? ''
}

/** A self-signed client certificate. */
async function createClient(): Promise<Pair> {
  const algorithm = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' }
  x509.cryptoProvider.set(crypto)
  const keys = await crypto.subtle.generateKey(algorithm, true, ['sign', 'verify'])
  const certificate = await x509.X509CertificateGenerator.createSelfSigned({
    name: `CN=client ${randomUUID()}`,
    keys,
    signingAlgorithm: algorithm,
    notBefore: new Date(Date.now() - 86_400_000),
    notAfter: new Date(Date.now() + 86_400_000),
  })
  const key = x509.PemConverter.encode(await crypto.subtle.exportKey('pkcs8', keys.privateKey), 'PRIVATE KEY')
  return { cert: certificate.toString('pem'), key }
}

test('a changed certificate is used for new connections, and open connections keep working', async () => {
  await writePair(first)
  await using identity = await open()
  using server = await serve(identity)
  const kept = await handshake(server.port)
  expect(await requestStatusLine(kept)).toBe('HTTP/1.1 200 OK')
  expect(await shownName(server.port)).toContain('first.test')
  await writePair(second)
  await expect.poll(() => shownName(server.port)).toContain('second.test')
  expect(await requestStatusLine(kept)).toBe('HTTP/1.1 200 OK')
  kept.destroy()
})

test("the certificate is reloaded when Kubernetes swaps a secret's symbolic link", async () => {
  for (const [name, pair] of [
    ['..1', first],
    ['..2', second],
  ] as const) {
    await mkdir(path(name))
    await writeFile(path(`${name}/tls.crt`), pair.cert)
    await writeFile(path(`${name}/tls.key`), pair.key)
  }
  await symlink('..1', path('..data'))
  await symlink('..data/tls.crt', path('tls.crt'))
  await symlink('..data/tls.key', path('tls.key'))
  await using identity = await open()
  using server = await serve(identity)
  expect(await shownName(server.port)).toContain('first.test')
  await symlink('..2', path('..data_tmp'))
  await rename(path('..data_tmp'), path('..data'))
  await expect.poll(() => shownName(server.port)).toContain('second.test')
})

test('while certificate and key do not match, the old pair stays in use, with one log line', async () => {
  await writePair(first)
  const { log, lines } = logLines()
  await using identity = await open({}, log)
  const changed = vi.fn()
  identity.onChange(changed)
  await writeFile(path('tls.crt'), second.cert)
  await expect.poll(() => lines).toHaveLength(1)
  await new Promise((resolve) => setTimeout(resolve, POLL_MS * 10))
  expect(lines).toEqual([expect.stringContaining('tls.key does not belong to the first certificate of')])
  expect(identity.secureContext().cert).toBe(first.cert)
  expect(changed).not.toHaveBeenCalled()
  await rm(path('tls.key'))
  await expect.poll(() => lines).toHaveLength(2)
  expect(lines[1]).toContain('tls.key cannot be read (ENOENT)')
  await writeFile(path('tls.key'), second.key)
  await expect.poll(() => changed).toHaveBeenCalledTimes(1)
  expect(identity.secureContext()).toMatchObject({ ...second, minVersion: 'TLSv1.2' })
})

test('clientCaFile admits only clients with a certificate from that CA, also after a reload', async () => {
  const client = await createClient()
  await writePair(first)
  await writeFile(path('clients.pem'), client.cert)
  await using identity = await open({ clientCaFile: path('clients.pem') })
  expect(identity.secureContext()).toMatchObject({ requestCert: true, rejectUnauthorized: true })
  using server = await serve(identity)
  const check = async () => {
    const good = await handshake(server.port, client)
    expect(await requestStatusLine(good)).toBe('HTTP/1.1 200 OK')
    good.destroy()
    for (const options of [{}, await createClient()])
      await expect(connectAndRequest(server.port, options)).rejects.toThrow()
  }
  await check()
  await writePair(second)
  await expect.poll(() => shownName(server.port, client)).toContain('second.test')
  await check()

  const other = await createClient()
  await writeFile(path('clients.pem'), other.cert)
  await expect.poll(() => connectAndRequest(server.port, other)).toBe('HTTP/1.1 200 OK')
  await expect(connectAndRequest(server.port, client)).rejects.toThrow()
})

test('after clientCaFile changes, an open connection finishes its response and serves no further request', async () => {
  const [client, other] = [await createClient(), await createClient()]
  await writePair(first)
  await writeFile(path('clients.pem'), client.cert)
  await using identity = await open({ clientCaFile: path('clients.pem') })
  const download = Promise.withResolvers<ServerResponse>()
  const { port, close } = await openHttpListener({
    address: { host: '127.0.0.1', port: 0 },
    key: 'listen',
    identity,
    handle: ({ url }, response) => (url === '/download' ? download.resolve(response) : response.end()),
    onHandshakeFailure: () => undefined,
  })
  onTestFinished(() => close(0))
  const [idle, busy] = [await handshake(port, client), await handshake(port, client)]
  const requestAgain = async () => {
    idle.write('GET / HTTP/1.1\r\nHost: mirror\r\n\r\n')
    expect(String(await once(idle, 'data'))).toContain('200 OK')
  }
  await requestAgain()
  busy.write('GET /download HTTP/1.1\r\nHost: mirror\r\n\r\n')
  const running = await download.promise
  // A new server certificate closes nothing.
  await writePair(second)
  await expect.poll(() => shownName(port, client)).toContain('second.test')
  await requestAgain()
  // A resumed session needs no certificate.
  const earlier = await handshake(port, client)
  const [session] = await once(earlier.end().resume(), 'session')
  expect(await connectAndRequest(port, { session })).toBe('HTTP/1.1 200 OK')

  await writeFile(path('clients.pem'), other.cert)

  await expect.poll(() => connectAndRequest(port, other)).toBe('HTTP/1.1 200 OK')
  await expect.poll(() => idle.destroyed).toBe(true)
  running.end('the whole file')
  expect(await text(busy)).toMatch(/the whole file$/)
  await expect(connectAndRequest(port, { session })).rejects.toThrow()
})

/** With TLS 1.3, a client sees its rejection only after the handshake. */
async function connectAndRequest(port: number, options: ConnectionOptions): Promise<string> {
  const socket = await handshake(port, options)
  return requestStatusLine(socket).finally(() => socket.destroy())
}

test('TLS versions below 1.2 are rejected', async () => {
  await writePair(first)
  await using identity = await open()
  using server = await serve(identity)
  await expect(handshake(server.port, { minVersion: 'TLSv1', maxVersion: 'TLSv1.1' })).rejects.toThrow()
})

test.each([
  ['absent', async () => {}, 'tls.crt cannot be read (ENOENT)'],
  ['no certificate', () => writePair({ cert: 'x', key: first.key }), 'tls.crt is not a certificate in PEM'],
  ['no key', () => writePair({ cert: first.cert, key: 'x' }), 'tls.key is not a private key in PEM'],
  ['half a key', () => writePair({ cert: first.cert, key: first.key.slice(0, 90) }), 'tls.key is not a private key'],
  ['a foreign key', () => writePair({ cert: first.cert, key: second.key }), 'does not belong to the first certificate'],
])('unusable certificate files prevent startup: %s', async (_, prepare, message) => {
  await prepare()
  await expect(open()).rejects.toMatchObject({ code: 'CONFIGURATION', message: expect.stringContaining(message) })
})

test('a clientCaFile without a certificate prevents startup', async () => {
  await writePair(first)
  await writeFile(path('clients.pem'), 'nothing')
  await expect(open({ clientCaFile: path('clients.pem') })).rejects.toThrow('is not a list of certificates in PEM')
})
