import { execFile } from 'node:child_process'
import { X509Certificate } from 'node:crypto'
import { cp, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { isIP } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { checkServerIdentity, connect, type PeerCertificate } from 'node:tls'
import { promisify } from 'node:util'
import { pino } from 'pino'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { DAY_MS } from '../../../src/base/time-units.ts'
import { parseCertificateAuthority } from '../../../src/base/tls/certificate-authority.ts'
import { issueServerCertificate } from '../../../src/base/tls/server-certificate.ts'
import {
  openServerCertificateSource,
  type ServerCertificateSourceOptions,
} from '../../../src/base/tls/server-certificate-source.ts'
import { loadUserSpecifiedCa } from '../../../src/client/mirror-trust.ts'
import { openHttpListener } from '../../../src/server/listener/listener.ts'
import { hasPrograms } from '../../prerequisites.ts'
import { BASE_ENV } from '../../programs.ts'

let stateDir: string
beforeEach(async () => {
  stateDir = await mkdtemp(join(tmpdir(), 'terramirror-tls-'))
})
afterEach(() => rm(stateDir, { recursive: true }))

const inDays = (days: number) => ({ now: () => new Date(Date.now() + days * DAY_MS) })
const pathOf = (name: string) => join(stateDir, 'tls', name)

/** A listener with the automatic certificate. `host` is the address at which all connections arrive. */
async function serve(names: string[], options: Partial<ServerCertificateSourceOptions> = {}, host = '127.0.0.1') {
  const warnings: string[] = []
  const log = pino({ level: 'warn' }, { write: (line: string) => warnings.push(JSON.parse(line).msg) })
  const usual = { stateDir, dataDir: stateDir, listenHost: '::', machineName: 'builder', log }
  const identity = await openServerCertificateSource({ tls: { auto: true, names }, ...usual, ...options })
  const listener = await openHttpListener({
    address: { host, port: 0 },
    key: 'listen',
    identity,
    handle: (_, response) => response.end(identity?.caPem?.()),
    onHandshakeFailure: () => undefined,
  })
  const { port } = listener
  /** Whether a client with the right time accepts the server under this name. */
  const accepts = (ca: string, name: string) =>
    new Promise<boolean>((resolve) => {
      const check = (_: string, peer: PeerCertificate) => checkServerIdentity(name, peer)
      const socket = connect({ host, port, ca, servername: isIP(name) ? '' : name, checkServerIdentity: check })
      socket.once('error', () => resolve(false)).once('secureConnect', () => resolve(!socket.end().destroyed))
    })
  const close = () => listener.close(0).then(() => identity?.[Symbol.asyncDispose]())
  return { ca: identity?.caPem?.() ?? '', port, warnings, accepts, [Symbol.asyncDispose]: close }
}

/** Starts and stops. Returns `ca.pem`. */
async function startAndStop(names: string[], options?: Partial<ServerCertificateSourceOptions>): Promise<string> {
  await using server = await serve(names, options)
  return server.ca
}

test('every ca.pem keeps working for its names while names are added, removed and added again', async () => {
  const steps = [['a.test'], ['a.test', 'b.test'], ['b.test', '*.c.test'], ['a.test'], ['a.test', 'b.test', '*.c.test']]
  const clients = new Map<string, string[]>()
  for (const names of steps) {
    await using server = await serve(names)
    if (!clients.has(server.ca)) clients.set(server.ca, [...new Set([...clients.values(), names].flat())])
    for (const [ca, known] of clients) {
      for (const name of ['localhost', '127.0.0.1', 'a.test', 'b.test', '*.c.test']) {
        const works = !name.endsWith('.test') || (names.includes(name) && known.includes(name))
        expect(await server.accepts(ca, name.replace('*', 'X')), `${name} with ${names}, for ${known}`).toBe(works)
      }
    }
  }
  expect(clients.size).toBe(3)
})

test('a new name reissues the CA with one warning, and works for a client that trusts both CA files', async () => {
  const first = await startAndStop([])
  {
    await using server = await serve(['new.test'])
    expect(server.warnings).toEqual([
      expect.stringMatching(/reissued .* not allowed to sign for new\.test; .*ca\.pem$/),
    ])
    for (const both of [first + server.ca, server.ca + first]) expect(await server.accepts(both, 'new.test')).toBe(true)
  }
  await using again = await serve(['new.test'])
  expect(again.warnings).toEqual([])
})

test('the fingerprint of every earlier CA certificate still works after a reissue', async () => {
  const earlier = [await startAndStop([]), await startAndStop(['a.test'])]
  await using server = await serve(['a.test', 'b.test'])
  for (const ca of [...earlier, server.ca]) {
    const caFingerprint = new X509Certificate(ca).fingerprint256
    expect(
      await loadUserSpecifiedCa(new URL(`https://127.0.0.1:${server.port}/`), { caFingerprint }, String),
    ).toContain(ca)
  }
})

test.runIf(hasPrograms('git', 'curl'))('git and curl accept the oldest names with every ca.pem', async () => {
  const earlier = [
    await startAndStop([]),
    await startAndStop(['a.test']),
    await startAndStop(['b.test'], inDays(30)),
  ].slice(0, 2)
  await using server = await serve(['a.test', 'b.test'])
  const [url, file] = [`https://127.0.0.1:${server.port}/`, join(stateDir, 'trusted.pem')]
  for (const ca of [...earlier, server.ca]) {
    await writeFile(file, ca)
    const run = (...args: [string, string[]]) =>
      promisify(execFile)(...args, { env: { ...BASE_ENV, GIT_SSL_CAINFO: file } })
    expect((await run('curl', ['-sS', '--cacert', file, url])).stdout).toBe(server.ca)
    // Debian's git uses GnuTLS. It complains about the response only after a good handshake.
    await expect(run('git', ['ls-remote', url])).rejects.toThrow('is this a git repository')
  }
})

test.runIf(process.platform === 'linux')(
  'a client without SNI gets the certificate for the address that it connected to',
  async () => {
    const first = await startAndStop(['127.0.0.2'])
    for (const [address, worksWithFirst] of [
      ['127.0.0.1', true],
      ['127.0.0.2', true],
      ['127.0.0.3', false],
    ] as const) {
      await using server = await serve(['127.0.0.2', '127.0.0.3'], {}, address)
      expect([await server.accepts(first, address), await server.accepts(server.ca, address)]).toEqual([
        worksWithFirst,
        true,
      ])
    }
  },
)

test.runIf(process.platform === 'linux')(
  'behind NAT, the certificate for the oldest external address is served, with a warning',
  async () => {
    await startAndStop([])
    const second = await startAndStop(['192.0.2.1'])
    await using server = await serve(['192.0.2.1', '192.0.2.2'], {}, '127.0.0.9')
    expect(await server.accepts(second, '192.0.2.1')).toBe(true)
    expect(server.warnings.at(-1)).toContain(
      '192.0.2.2 through NAT or a load balancer get the certificate for 192.0.2.1',
    )
  },
)

test.each([30, 8000, -3700, -20_000])('a CA that was created with a clock %i days off is repaired', async (days) => {
  const wrong = await startAndStop([], inDays(days))
  await using server = await serve([])
  expect([await server.accepts(wrong, 'localhost'), await server.accepts(server.ca, 'localhost')]).toEqual([
    false,
    true,
  ])
  expect(server.warnings).toEqual([expect.stringMatching(/reissued .* the clock says/)])
})

test.each([-20_000, -60, 800, 3640, 8000])('a good CA survives a start with a clock %i days off', async (days) => {
  const good = await startAndStop([])
  await startAndStop([], inDays(days))
  await using server = await serve([])
  for (const ca of [good, server.ca]) expect(await server.accepts(ca, 'localhost')).toBe(true)
})

test('a machine that boots in 1970 serves all its names with an unchanged ca.pem', async () => {
  const [first, second] = [await startAndStop([], inDays(-100)), await startAndStop(['a.test'])]
  await using server = await serve(['a.test'], { now: () => new Date(0) })
  expect(server.ca).toBe(second)
  expect([await server.accepts(first, 'localhost'), await server.accepts(second, 'a.test')]).toEqual([true, true])
  expect(server.warnings).toEqual([expect.stringContaining('the clock says 1970')])
})

test('certificates recover without a restart when a wrong clock is corrected', async () => {
  const good = await startAndStop([])
  let clock = inDays(8000)
  await using server = await serve([], { now: () => clock.now(), checkIntervalMs: 5 })
  expect(await server.accepts(good, 'localhost')).toBe(false)
  clock = inDays(0)
  await expect.poll(() => server.accepts(good, 'localhost')).toBe(true)
  await expect.poll(() => readFile(join(stateDir, 'trust/ca.pem'), 'utf8')).toBe(good)
})

test('clients have a month to replace a CA certificate that expires', async () => {
  const old = await startAndStop([], inDays(-3640))
  await using server = await serve([])
  expect(server.ca).not.toBe(old)
  for (const ca of [old, server.ca]) expect(await server.accepts(ca, 'localhost')).toBe(true)
  expect(server.warnings.at(-1)).toContain('an earlier CA certificate expires on')
})

test('a crash at any point while the CA is reissued locks no client out', async () => {
  const first = await startAndStop([])
  await cp(pathOf('.'), join(stateDir, 'before'), { recursive: true })
  const second = await startAndStop(['a.test'])
  const writes = ['ca-key.pem', 'ca.pem', 'server-key.pem', 'server.pem', 'ca-bundle.pem']
  for (let done = 1; done < writes.length; done++) {
    for (const name of writes.slice(done)) await cp(join(stateDir, 'before', name), pathOf(name))
    await using server = await serve(['a.test'])
    expect([await server.accepts(first, 'localhost'), await server.accepts(second, 'a.test')]).toEqual([true, true])
    expect(await readFile(join(stateDir, 'trust/ca-bundle.pem'), 'utf8')).toContain(second)
  }
})

test('clients keep working after a reissue even if ca-key.pem lacked the CA certificate', async () => {
  const first = await startAndStop([])
  await writeFile(pathOf('ca-key.pem'), (await readFile(pathOf('ca-key.pem'), 'utf8')).replace(first, ''))
  await startAndStop(['a.test'])
  await using server = await serve(['a.test'])
  expect(await server.accepts(first, 'localhost')).toBe(true)
})

test('the key of a reissued CA still cannot sign for other names', async () => {
  await startAndStop([])
  await using server = await serve(['a.test'])
  const key = await readFile(pathOf('ca-key.pem'), 'utf8')
  const forged = await issueServerCertificate(await parseCertificateAuthority(key, key), ['other.test'], new Date())
  const [certFile, keyFile] = [join(stateDir, 'forged.pem'), join(stateDir, 'forged-key.pem')]
  await Promise.all([writeFile(certFile, forged.certificate), writeFile(keyFile, forged.key)])
  await using impostor = await serve([], { tls: { certFile, keyFile } })
  expect(await impostor.accepts(server.ca, 'other.test')).toBe(false)
})

test('with a new name at every start, the first ca.pem keeps working and only 50 are stored', async () => {
  const first = await startAndStop([])
  await startAndStop(['pod.test'])
  // Copies of the newest certificate stand in for 48 further starts.
  const stored = await readFile(pathOf('ca-key.pem'), 'utf8')
  const certificate = /-----BEGIN CERTIFICATE.*?END CERTIFICATE-----\n/s
  await writeFile(
    pathOf('ca-key.pem'),
    stored.replace(certificate, (newest) => newest.repeat(49)),
  )
  await using server = await serve(['last.test'])
  expect([await server.accepts(first, 'localhost'), await server.accepts(server.ca, 'last.test')]).toEqual([true, true])
  expect((await readFile(pathOf('ca-key.pem'), 'utf8')).match(/BEGIN CERTIFICATE/g)).toHaveLength(50)
})
