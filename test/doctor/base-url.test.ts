import dns from 'node:dns'
import { writeFile } from 'node:fs/promises'
import { networkInterfaces } from 'node:os'
import { join } from 'node:path'
import { brotliCompressSync, gzipSync } from 'node:zlib'
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { runDiagnostics } from '../../src/doctor/diagnostics.ts'
import { freePort } from '../fixtures/free-port.ts'
import { startMirror, type TestMirror } from '../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../fixtures/origin/origin.ts'
import { startReverseProxy } from '../fixtures/reverse-proxy.ts'
import { prefers } from '../prerequisites.ts'
import { createDoctorFixture, DoctorReport } from './doctor-fixture.ts'
import { type ProxiedResponse, type RewritingProxy, startRewritingProxy } from './rewriting-proxy.ts'

const HOST = 'registry.example.test'

let origin: TestOrigin
let mirror: TestMirror

beforeAll(async () => {
  origin = await startOrigin({ hosts: [HOST] })
  await origin.publish({ provider: 'acme/widget', version: '1.0.0', archiveBytes: 100_000 })
  const config = {
    listen: { port: await freePort(), tls: 'off' },
    admin: 'off',
    archives: { maxSize: '100MB' },
    defaultOrigin: HOST,
  }
  mirror = await startMirror({ origin, config })
  expect((await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')).status).toBe(200)
})
afterAll(async () => {
  await mirror[Symbol.asyncDispose]()
  await origin[Symbol.asyncDispose]()
})

async function examineBehind(
  proxy: Pick<RewritingProxy, 'caPem'>,
  baseUrl: string,
  set: string[] = [],
): Promise<DoctorReport> {
  const roots = join(mirror.directory, 'front-ca.pem')
  await writeFile(roots, proxy.caPem)
  const file = join(mirror.directory, 'config.yaml')
  const usual = { file, set, cwd: mirror.directory, env: { SSL_CERT_FILE: roots }, isOffline: true, providers: [] }
  return new DoctorReport(await runDiagnostics({ ...usual, baseUrl: new URL(baseUrl) }))
}

async function examineAltered(alter: (response: ProxiedResponse) => void): Promise<DoctorReport> {
  await using proxy = await startRewritingProxy(mirror.url, alter)
  return await examineBehind(proxy, proxy.url)
}

const setBody = (response: ProxiedResponse, body: Buffer, headers: Record<string, string> = {}) => {
  response.body = body
  response.headers = { ...response.headers, 'content-length': String(body.length), ...headers }
}
const isMetadata = ({ path }: ProxiedResponse) => /\/providers\/.*\.json$/.test(path)
const isArchive = ({ path }: ProxiedResponse) => path.endsWith('.zip')

test('doctor accepts a reverse proxy that forwards responses unchanged', async () => {
  expect((await examineAltered(() => undefined)).warningsAndProblems).toEqual([])
})

test('doctor accepts a reverse proxy that compresses metadata with gzip', async () => {
  const findings = await examineAltered((response) => {
    if (isMetadata(response)) setBody(response, gzipSync(response.body), { 'content-encoding': 'gzip' })
  })
  expect(findings.warningsAndProblems).toEqual([])
})

test('doctor accepts a reverse proxy that strips its path prefix', async () => {
  await using proxy = await startReverseProxy({ prefix: '/mirrors/tf', target: mirror.url, redirectDiscovery: true })
  expect((await examineBehind(proxy, proxy.url)).warningsAndProblems).toEqual([])
})

const broken: readonly [string, (response: ProxiedResponse) => void, RegExp][] = [
  [
    'changes the media type of metadata',
    (response) => {
      if (isMetadata(response)) response.headers = { ...response.headers, 'content-type': 'text/plain' }
    },
    /problem base URL: documents: .*media type text\/plain; clients accept only application\/json.*forward Content-Type unchanged/,
  ],
  [
    'compresses metadata with brotli',
    (response) => {
      if (isMetadata(response)) setBody(response, brotliCompressSync(response.body), { 'content-encoding': 'br' })
    },
    /problem base URL: documents: .*compressed as br.*Turn off this compression/,
  ],
  [
    'makes links absolute',
    (response) => {
      if (!response.path.endsWith('/1.0.0.json')) return
      setBody(response, Buffer.from(response.body.toString().replaceAll('"url":"', '"url":"https://cdn.example.test/')))
    },
    /problem base URL: documents: .*leads to https:\/\/cdn\.example\.test\/.*writes relative links only.*rewriting of bodies/,
  ],
  [
    'compresses archives',
    (response) => {
      if (isArchive(response)) setBody(response, gzipSync(response.body), { 'content-encoding': 'gzip' })
    },
    /problem base URL: archives: archives are compressed a second time \(gzip\).*Turn off compression/,
  ],
  [
    'removes Content-Length from archives',
    (response) => {
      if (!isArchive(response)) return
      const { 'content-length': _, ...headers } = response.headers
      response.headers = { ...headers, 'transfer-encoding': 'chunked' }
    },
    /problem base URL: archives: .*have no Content-Length.*chunking/,
  ],
  [
    'responds to a range request with status 200',
    (response) => {
      if (isArchive(response) && response.status === 206) response.status = 200
    },
    /warning base URL: archives: a range .* status 200.*forward the Range header/,
  ],
  [
    'redirects archives',
    (response) => {
      if (!isArchive(response)) return
      response.status = 302
      response.headers = { location: 'https://cdn.example.test/x.zip?signature=hunter2' }
    },
    /problem base URL: archives: .*redirects to https:\/\/cdn\.example\.test\/x\.zip; the mirror never redirects/,
  ],
  [
    'returns a sign-in page',
    (response) => {
      response.headers = { 'content-type': 'text/html' }
      response.body = Buffer.from('<html>')
    },
    /problem base URL: .*healthz returned status 200 \(text\/html\), which did not come from this mirror/,
  ],
  [
    'requires credentials',
    (response) => {
      response.status = 401
    },
    /problem base URL: .*returns 401: a proxy in front of the mirror requires credentials/,
  ],
]
test.each(broken)('doctor reports a reverse proxy that %s', async (_, alter, expected) => {
  const findings = await examineAltered(alter)
  expect(findings.warningsAndProblems.join('\n')).toMatch(expected)
  expect(findings.lines.join()).not.toContain('hunter2')
})

test('doctor accepts a gateway that does not expose /healthz', async () => {
  const findings = await examineAltered((response) => {
    if (response.path === '/healthz') Object.assign(response, { status: 404, headers: {}, body: Buffer.of() })
  })
  expect(findings.warningsAndProblems).toEqual([])
  expect(findings.linesStartingWith('ok base URL: archives')).toContain('arrive unchanged')
})

test('doctor reports a reverse proxy that does not strip its path prefix', async () => {
  await using proxy = await startRewritingProxy(mirror.url, () => undefined)
  const findings = await examineBehind(proxy, `${proxy.url}mirrors/tf/`)
  expect(findings.linesStartingWith('problem base URL')).toMatch(
    /receives \/mirrors\/tf\/ as part of each path.*remove \/mirrors\/tf\/ before/,
  )
})

test('doctor warns if service discovery is not reachable at the root of the host', async () => {
  await using proxy = await startReverseProxy({ prefix: '/mirrors/tf', target: mirror.url })
  const findings = await examineBehind(proxy, proxy.url)
  expect(findings.linesStartingWith('warning base URL: service discovery')).toMatch(
    /returns 404.*Configure the proxy to redirect it/,
  )
})

test('doctor reports an https base URL whose server speaks plain HTTP', async () => {
  const findings = await examineBehind({ caPem: origin.caPem }, mirror.url.replace('http:', 'https:'))
  expect(findings.linesStartingWith('problem base URL')).toMatch(/speaks plain http.*TLS proxy/)
})

test('doctor reports a base URL that begins with http://', async () => {
  const findings = await examineBehind({ caPem: origin.caPem }, mirror.url)
  expect(findings.linesStartingWith('problem base URL')).toMatch(/is plain http, which clients reject.*https address/)
})

test.each([
  ['a running mirror', [], 'the address for clients is not known; give --base-url'],
  ['a stopped mirror', ['dataDir=unused'], 'the mirror is not running'],
  ['a sidecar', ['clientConfigDir=clients'], 'clients connect over loopback'],
])('doctor says why it has no base URL to check for %s', async (_, set, reason) => {
  const file = join(mirror.directory, 'config.yaml')
  const findings = await runDiagnostics({ file, set, cwd: mirror.directory, env: {}, isOffline: true, providers: [] })
  expect(new DoctorReport(findings).linesStartingWith('skipped base URL')).toContain(reason)
})

async function examineStopped(settings: Record<string, unknown>, baseUrl: string): Promise<string> {
  await using fixture = await createDoctorFixture(origin, settings)
  const report = await fixture.runDoctor({ baseUrl: new URL(baseUrl), isOffline: true })
  return report.linesStartingWith('problem base URL')
}

const hasIpv6 = Object.values(networkInterfaces()).some((all) => all?.some(({ address }) => address === '::1'))

test.runIf(prefers('IPv6', hasIpv6)).each([
  [{ host: '0.0.0.0' }, ['::1'], /only IPv6.*listen\.dualStack/],
  [{ host: '0.0.0.0' }, ['::1', '::ffff:7f00:1'], /only IPv6.*listen\.dualStack/],
  [{ host: '127.0.0.1' }, ['::1'], /only IPv6.*listen\.host to "::"/],
  [{ host: '127.0.0.1' }, ['::1', '127.0.0.1'], /listen\.host to 0\.0\.0\.0/],
  [{ host: '0.0.0.0' }, ['127.0.0.1'], /Start the mirror or its proxy\.$/],
  [{ host: '0.0.0.0', dualStack: true }, ['::1'], /Start the mirror or its proxy\.$/],
])('doctor advises only a change that helps for %j and a name with the addresses %j', async (listen, all, advice) => {
  const addresses = all.map((address) => ({ address, family: address.includes(':') ? 6 : 4 }))
  const { lookup } = dns
  const resolve = (name: string, options: dns.LookupAllOptions, done: (...result: unknown[]) => void) =>
    name === 'mirror.localhost' ? process.nextTick(done, null, addresses) : lookup(name, options, done)
  const spy = vi.spyOn(dns, 'lookup').mockImplementation(resolve as never)
  onTestFinished(() => spy.mockRestore())
  const url = `https://mirror.localhost:${await freePort()}/`
  expect(await examineStopped({ listen: { ...listen, port: 0 } }, url)).toMatch(advice)
})

test.each(['http://127.0.0.1', 'http://localhost', 'https://127.0.0.1'])(
  "doctor points to a sidecar's files, and not to settings that a sidecar rejects, for its own URL %s",
  async (address) => {
    const { port } = new URL(mirror.url)
    const sidecar = { listen: { host: '127.0.0.1', port: Number(port), tls: 'off' }, clientConfigDir: 'clients' }
    const problem = await examineStopped(sidecar, `${address}:${port}/`)
    expect(problem).toMatch(/files in \S+clients.*without --base-url/)
    expect(problem).not.toMatch(/listen\./)
  },
)

test('doctor does not request a cached provider whose origin was removed', async () => {
  await using proxy = await startRewritingProxy(mirror.url, () => undefined)
  const report = await examineBehind(proxy, proxy.url, [
    'origins=other.example.test',
    'defaultOrigin=other.example.test',
  ])
  expect(report.linesStartingWith('skipped base URL: documents')).toContain('no provider is cached')
})
