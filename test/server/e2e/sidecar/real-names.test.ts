import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { readdir, readFile, stat, writeFile } from 'node:fs/promises'
import { request as httpRequest, type IncomingMessage } from 'node:http'
import { request as httpsRequest } from 'node:https'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { parseCertificateAuthority } from '../../../../src/base/tls/certificate-authority.ts'
import { issueServerCertificate } from '../../../../src/base/tls/server-certificate.ts'
import { freePort } from '../../../fixtures/free-port.ts'
import { GitTestbed, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { type MirrorRequestOptions, startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { createZipArchive } from '../../../fixtures/origin/provider-archive.ts'
import { fileReply } from '../../../fixtures/origin/reply.ts'
import { startForwardProxy } from '../../../fixtures/proxy-fixture.ts'
import { startReleaseSite, type TestReleaseSite } from '../../../fixtures/release-site.ts'
import { startReverseProxy, type TestReverseProxy } from '../../../fixtures/reverse-proxy.ts'
import { createTestCa } from '../../../fixtures/tls-fixture.ts'
import { hasPrograms } from '../../../prerequisites.ts'
import { BASE_ENV } from '../../../programs.ts'

type Settings = Record<string, unknown>

const RELEASES = 'releases.hashicorp.com'
const KEY_HOST = 'www.hashicorp.com'
/** Only the sidecar's wildcard matches it, and it has other files than the default origin. */
const OTHER = 'other.example.test'
const HOSTS = [REGISTRY_HOST, OTHER, RELEASES, KEY_HOST]
const MODULES = `${REGISTRY_HOST}/v1/modules/acme`
const DISCOVERY = `${REGISTRY_HOST}/.well-known/terraform.json`
const run = promisify(execFile)
/** The limit only ends a failing test. Its sidecar would otherwise wait for minutes. */
const asTrivy = () => ({ headers: { 'user-agent': 'trivy/0.70.0' }, signal: AbortSignal.timeout(30_000) })

const shared = new AsyncDisposableStack()
let testbed: GitTestbed
let site: TestReleaseSite
let proxy: TestReverseProxy
/** The parent does not respond to these requests. */
let heldPath: RegExp | undefined
let sidecar: Awaited<ReturnType<typeof start>>

/** `get` requests `HOST/PATH` as if that name resolved to the mirror. */
async function start(
  settings: Settings = {},
  { hosts = HOSTS, tls = 'auto' as unknown, ca = '', directory = '' } = {},
) {
  const port = await freePort()
  const config = {
    listen: { port: await freePort(), tls: 'off' },
    clientConfigDir: './client',
    parent: { url: proxy.url, caFile: './origin-ca.pem' },
    origins: { [REGISTRY_HOST]: {}, '*.example.test': {} },
    defaultOrigin: REGISTRY_HOST,
    git: { [REGISTRY_HOST]: { include: ['git/acme/*'] } },
    programs: { terraform: { keys: site.programs.terraform.keys } },
    transparent: { hosts, listen: { port, tls } },
    log: { level: 'trace', format: 'json' },
    ...settings,
  }
  const origin = { hosts: [], address: '', caPem: proxy.caPem }
  const mirror = await startMirror({ origin, config, ...(directory && { directory }) })
  const caFile = join(mirror.dataDir, 'transparent/trust/ca.pem')
  const get = async (url: string, { headers, ...options }: MirrorRequestOptions = {}) => {
    const { host, hostname, pathname, search } = new URL(url.includes('://') ? url : `https://${url}`)
    const target = { host: '127.0.0.1', port, path: pathname + search, headers: { host, ...headers }, ...options }
    const request =
      tls === 'off'
        ? httpRequest({ ...target, agent: false })
        : httpsRequest({ ...target, agent: false, servername: hostname, ca: ca || readFileSync(caFile) })
    const [response] = (await once(request.end(), 'response')) as [IncomingMessage]
    const body = await buffer(response)
    return { status: response.statusCode, headers: response.headers, body, json: () => JSON.parse(`${body}`) }
  }
  return Object.assign(mirror, { get, port, caFile, config })
}

async function startForTest(...args: Parameters<typeof start>) {
  const mirror = await start(...args)
  onTestFinished(async () => await mirror[Symbol.asyncDispose]())
  return mirror
}

async function readAllFiles({ directory }: TestMirror): Promise<string> {
  const entries = await readdir(directory, { recursive: true, withFileTypes: true })
  const paths = entries.filter((entry) => entry.isFile()).map(({ parentPath, name }) => join(parentPath, name))
  return (await Promise.all(paths.map((path) => readFile(path, 'latin1').catch(() => '')))).join()
}

describe.runIf(hasPrograms('git', 'curl', 'openssl'))('a sidecar with real names', () => {
  beforeAll(async () => {
    testbed = shared.use(await GitTestbed.open({ hosts: [REGISTRY_HOST, OTHER] }))
    site = shared.use(await startReleaseSite())
    const { origin } = testbed
    for (const host of [REGISTRY_HOST, OTHER]) {
      const { body, sha256 } = await createZipArchive({ 'main.tf': Buffer.from(`# ${host}\n`) })
      for (const name of ['net', 'slow']) origin.page(host, `/${name}.zip`, fileReply(body, sha256))
    }
    for (const version of ['1.0.0', '1.10.0', '1.9.0', '2.0.0', '3.0.0-rc1'])
      origin.publishModule({ module: 'acme/net/aws', version, location: '/net.zip' })
    origin.publishModule({ module: `${OTHER}/acme/net/aws`, version: '7.0.0', location: '/net.zip' })
    origin.publishModule({ module: 'acme/slow/aws', version: '1.0.0', location: '/slow.zip' })
    origin.publishModule({ module: 'acme/beta/aws', version: '1.0.0-rc1', location: '/net.zip' })
    await origin.publish({ provider: 'acme/widget', version: '1.0.0', platforms: ['linux_amd64'] })
    await site.publish('terraform', '1.9.8', { platforms: ['linux_amd64'] })
    await testbed.publish('net')
    const policy = { versions: { [`${REGISTRY_HOST}/acme/net/aws`]: '!= 2.0.0' } }
    const parent = shared.use(await testbed.start({ listen: { port: 0, tls: 'off' }, programs: site.programs, policy }))
    const intercept = (path: string) => heldPath?.test(path) === true
    proxy = shared.use(await startReverseProxy({ prefix: '', target: parent.url, intercept }))
    sidecar = shared.use(await start())
  })
  afterAll(() => shared.disposeAsync())

  test('links only to the requested name, with or without the origin in the path, whatever a client forwards', async () => {
    const headers = { 'x-forwarded-host': OTHER, forwarded: `host=${OTHER}`, 'user-agent': 'Terraform/1.15.5' }
    const services = (await sidecar.get(DISCOVERY, { headers })).json()
    const links: string[] = []
    for (const [providers, modules] of [
      [services['providers.v1'], services['modules.v1']],
      [`${REGISTRY_HOST}/v1/providers/`, `${REGISTRY_HOST}/v1/modules/`],
    ]) {
      const provider = (await sidecar.get(`${providers}acme/widget/1.0.0/download/linux/amd64`, { headers })).json()
      const module = await sidecar.get(`${modules}acme/net/aws/1.0.0/download`, { headers })
      links.push(provider.download_url, provider.shasums_url, provider.shasums_signature_url)
      links.push(String(module.headers['x-terraform-get']))
    }
    for (const link of links)
      expect([new URL(link).origin, (await sidecar.get(link)).status]).toEqual([`https://${REGISTRY_HOST}`, 200])
  })

  test("serves a name that only a wildcard matches from that origin, and never from the default origin's items", async () => {
    const { modules } = (await sidecar.get(`${OTHER}/v1/modules/acme/net/aws/versions`)).json()
    expect(modules[0].versions).toEqual([{ version: '7.0.0' }])
    expect((await sidecar.get(`${OTHER}/v1/providers/acme/widget/versions`)).status).toBe(404)
  })

  test("does not serve the main listener's cached responses", async () => {
    const path = `/providers/${REGISTRY_HOST}/acme/widget/index.json`
    for (let round = 0; round < 3; round++)
      expect((await sidecar.request(path, { headers: { host: REGISTRY_HOST } })).status).toBe(200)
    expect((await sidecar.get(REGISTRY_HOST + path)).status).toBe(421)
  })

  test('redirects a module without a version to the newest allowed release', async () => {
    const { status, headers } = await sidecar.get(`${MODULES}/net/aws/download`)
    expect([status, headers.location]).toEqual([302, `https://${MODULES}/net/aws/1.10.0/download`])
    expect((await sidecar.get(`${MODULES}/beta/aws/download`)).json().error).toContain('only prereleases')
    expect((await sidecar.get(`${MODULES}/none/aws/download`)).status).toBe(404)
  })

  test("sends a module's link before its download ends, because Trivy does not wait", async () => {
    const patient = await startForTest({ upstream: { metadataTimeout: '2m' } })
    const held = Promise.withResolvers<void>()
    testbed.origin.fault({ when: ({ url }) => url === '/slow.zip' }, { until: held.promise })
    const { headers } = await patient.get(`${MODULES}/slow/aws/1.0.0/download`, asTrivy()).finally(held.resolve)
    expect((await patient.get(String(headers['x-terraform-get']))).status).toBe(200)
  })

  test('sends Trivy the cached versions while the parent waits for its origin', async () => {
    const patient = await startForTest({ upstream: { metadataTimeout: '2m' }, freshness: { versions: '0s' } })
    const versions = `${MODULES}/net/aws/versions`
    await patient.get(versions)
    heldPath = /\/versions$/
    onTestFinished(() => {
      heldPath = undefined
    })
    expect((await patient.get(versions, asTrivy())).headers['terramirror-cache']).toBe('stale')
  })

  test("serves Terraform's release site and its key", async () => {
    expect(Object.keys((await sidecar.get(`${RELEASES}/terraform/index.json`)).json().versions)).toEqual(['1.9.8'])
    const [{ url }] = (await sidecar.get(`${RELEASES}/terraform/1.9.8/index.json`)).json().builds
    expect((await sidecar.get(url)).body).toEqual(site.files.get(url.replace('https://', '/releases/')))
    expect(`${(await sidecar.get(`${KEY_HOST}/.well-known/pgp-key.txt`)).body}`).toContain('BEGIN PGP PUBLIC KEY')
  })

  test('lets git clone from a listed host with only the generated gitconfig, and warns about that host', async () => {
    await using route = await startForwardProxy(sidecar.port)
    const env = {
      ...BASE_ENV,
      GIT_CONFIG_NOSYSTEM: undefined,
      GIT_CONFIG_SYSTEM: join(sidecar.directory, 'client/gitconfig'),
      https_proxy: `http://127.0.0.1:${route.port}`,
    }
    const directory = testbed.newPath()
    await run('git', ['clone', `https://job:secret@${REGISTRY_HOST}/git/acme/net.git`, directory], { env })
    expect(await readFile(join(directory, 'main.tf'), 'utf8')).toBe('# one')
    await expect(run('git', ['push'], { env, cwd: directory })).rejects.toThrow(/terramirror: .*read-only/)
    const warnings = sidecar.logLines.filter(({ msg }) => String(msg).includes('has the git host'))
    expect(warnings.map(({ host }) => host)).toEqual([REGISTRY_HOST])
  })

  test.each([
    ...['', 'install.sh', 'metrics', 'healthz', 'ca.pem', 'v1/client', 'browse/providers', 'v2/modules'].map(
      (path) => `GET ${REGISTRY_HOST}/${path}`,
    ),
    `GET ${MODULES}/net/aws`,
    `GET ${REGISTRY_HOST}/providers/${REGISTRY_HOST}/acme/widget/index.json`,
    `GET ${REGISTRY_HOST}/v1/modules/${OTHER}/acme/net/aws/versions`,
    `GET ${REGISTRY_HOST}/git/acme/net/archive/v1.0.0.zip`,
    `GET ${REGISTRY_HOST}/releases/${RELEASES}/terraform/`,
    `POST ${REGISTRY_HOST}/git/acme/net.git/git-receive-pack`,
    `DELETE ${MODULES}/net/aws/versions`,
    `GET ${OTHER}/git/acme/net.git/info/refs?service=git-upload-pack`,
    `GET ${RELEASES}/vault/index.json`,
    `GET ${RELEASES}/.well-known/terraform.json`,
    `GET ${KEY_HOST}/`,
  ])('rejects %s with 421 and a line that names Terramirror, and logs it', async (request) => {
    const [method = '', url = ''] = request.split(' ')
    const { status, headers, body } = await sidecar.get(url, { method, headers: { accept: 'text/html' } })
    expect([status, `${body}`]).toEqual([421, expect.stringMatching(/^.* leads to Terramirror .*\n$/)])
    await expect
      .poll(() => sidecar.logLines.find(({ requestId }) => requestId === headers['x-request-id']))
      .toMatchObject({ level: 'warn', status: 421, method, host: url.split('/')[0] })
  })

  test("keeps a job's credentials out of the log, the files and the requests to the parent", async () => {
    const fresh = await startForTest()
    const secret = 'the-token-of-the-job'
    const headers = { authorization: `Bearer ${secret}`, cookie: `terramirror-session=${secret}` }
    const statuses = []
    for (const url of [
      `${MODULES}/net/aws/1.0.0/download?token=${secret}`,
      `${MODULES}/none/aws/versions?token=${secret}`,
      `${REGISTRY_HOST}/git/acme/net.git/info/refs?service=git-upload-pack`,
      `${REGISTRY_HOST}/api/${secret}`,
    ])
      statuses.push((await fresh.get(url, { headers })).status)
    expect(statuses).toEqual([204, 404, 200, 421])
    await fresh.stop()
    expect(fresh.logText + JSON.stringify(proxy.requestHeaders) + (await readAllFiles(fresh))).not.toContain(secret)
  })

  test("puts a sealed mirror's misses on the wanted list, and counts requests in the metrics", async () => {
    const sealed = await startForTest({ parent: undefined, mode: 'sealed' })
    for (const url of [`${MODULES}/net/aws/download`, `${OTHER}/v1/modules/acme/db/aws/1.0.0/download`, `${OTHER}/`])
      await sealed.get(url)
    await expect
      .poll(async () => (await runAdminCommand(sealed, 'wanted')).stdout)
      .toBe(`module ${OTHER}/acme/db/aws 1.0.0\nmodule ${REGISTRY_HOST}/acme/net/aws latest\n`)
    const metrics = await sealed.metrics()
    expect(metrics).toMatch(/^terramirror_requests_total{route="\/v1\/modules\/.*:system\/download",status="404".* 1$/m)
    expect(metrics).toMatch(/^terramirror_requests_total{route="misdirected",status="421".* 1$/m)
  })

  test('has a CA that can sign for no other name and no address', async () => {
    const keyPem = await readFile(join(sidecar.dataDir, 'state/transparent/tls/ca-key.pem'), 'utf8')
    const ca = await parseCertificateAuthority(keyPem, await readFile(sidecar.caFile, 'utf8'))
    const accepted = []
    for (const name of [REGISTRY_HOST, 'bank.example', 'localhost', '127.0.0.1', '10.1.2.3', '2001:db8::1']) {
      const file = testbed.newPath()
      await writeFile(file, (await issueServerCertificate(ca, [name], new Date())).certificate)
      if (await run('openssl', ['verify', '-CAfile', sidecar.caFile, file]).catch(() => false)) accepted.push(name)
    }
    expect(accepted).toEqual([REGISTRY_HOST])
  })

  test('gives curl of any user its CA through SSL_CERT_DIR, whatever the umask', async () => {
    const umask = process.umask(0o077)
    const strict = await startForTest().finally(() => process.umask(umask))
    for (const directory of [join(strict.directory, 'client'), join(strict.caFile, '..')]) {
      const args = ['-fsS', '--connect-to', `::127.0.0.1:${strict.port}`, `https://${DISCOVERY}`]
      const env = { PATH: BASE_ENV.PATH, SSL_CERT_DIR: `/etc/ssl/certs:${directory}` }
      expect((await run('curl', args, { env })).stdout).toContain('modules.v1')
    }
    for (const path of ['transparent', 'transparent/trust', 'transparent/trust/ca.pem'])
      expect((await stat(join(strict.dataDir, path))).mode & 0o004, path).toBe(0o004)
  })

  test("keeps its CA working for the old names when a name is added, and never changes the mirror's own CA", async () => {
    const settings = { listen: { port: 0 }, clientConfigDir: undefined }
    const directory = testbed.newPath()
    const plain = await startForTest({ ...settings, transparent: undefined }, { directory })
    await plain.stop()
    await expect(stat(join(plain.dataDir, 'transparent'))).rejects.toThrow('ENOENT')
    const first = await startForTest(settings, { directory, hosts: [REGISTRY_HOST] })
    const ca = await readFile(first.caFile, 'utf8')
    await first.stop()
    const second = await startForTest(settings, { directory, ca })
    expect((await second.get(DISCOVERY)).status).toBe(200)
    expect(second.caPem).toBe(plain.caPem)
    await second.stop()
    expect((await (await startForTest(settings, { directory })).get(`${RELEASES}/terraform/`)).status).toBe(200)
  })

  test("uses the operator's certificate, and warns about a host that it lacks", async () => {
    const authority = await createTestCa()
    const { cert, key } = await authority.issue([REGISTRY_HOST])
    const tls = { certFile: testbed.newPath(), keyFile: testbed.newPath() }
    await Promise.all([writeFile(tls.certFile, cert), writeFile(tls.keyFile, key)])
    const own = await startForTest({}, { hosts: [REGISTRY_HOST, OTHER], tls, ca: authority.caPem })
    expect((await own.get(DISCOVERY)).status).toBe(200)
    expect(own.logText).toContain(`is not valid for ${OTHER};`)
    expect(await readdir(join(own.directory, 'client'))).not.toContain('ca.pem')
  })

  test("has a metric for the expiry of the operator's certificate, which follows a renewal", async () => {
    const authority = await createTestCa()
    const tls = { certFile: testbed.newPath(), keyFile: testbed.newPath() }
    const installUntil = async (seconds: number) => {
      const { cert, key } = await authority.issue(HOSTS, { notBefore: new Date(0), notAfter: new Date(seconds * 1000) })
      await Promise.all([writeFile(tls.certFile, cert), writeFile(tls.keyFile, key)])
    }
    await installUntil(1_600_000_000)
    const own = await startForTest({}, { tls })
    const readSeries = async () => (await own.metrics()).match(/\{certificate=.*/g)
    expect(await readSeries()).toEqual(['{certificate="transparent"} 1600000000'])
    await installUntil(2_500_000_000)
    await expect.poll(readSeries, { timeout: 30_000 }).toEqual(['{certificate="transparent"} 2500000000'])
  })

  test('sends https links behind an ingress, and rejects a host that is not listed', async () => {
    const plain = await startForTest({}, { hosts: [REGISTRY_HOST], tls: 'off' })
    expect((await plain.get(DISCOVERY)).json()['modules.v1']).toMatch(`https://${REGISTRY_HOST}/v1/modules/`)
    const { status, body } = await plain.get(`${OTHER}/v1/modules/acme/net/aws/versions`)
    expect([status, `${body}`]).toEqual([421, expect.stringContaining('not in its transparent.hosts')])
  })

  test('applies a reload that removes an origin, and rejects one that adds auth', async () => {
    const changing = await startForTest()
    const without = { ...changing.config, transparent: undefined }
    await changing.reload({ ...without, origins: { [REGISTRY_HOST]: {} } })
    expect((await changing.get(`${OTHER}/v1/modules/acme/net/aws/versions`)).status).toBe(421)
    await changing.reload({ ...without, auth: { tokens: { ci: { sha256: 'a'.repeat(64) } } } })
    expect(changing.logText).toContain('auth: cannot be added while transparent.hosts is served')
  })

  test.each(['transparent', 'listen'])('leaves no port open if the port of %s is taken', async (key) => {
    const [taken, other] = [await freePort(), await freePort()]
    await using blocker = createServer().listen(taken, '127.0.0.1')
    await once(blocker, 'listening')
    const [main, port] = key === 'listen' ? [taken, other] : [other, taken]
    const settings = { listen: { port: main, tls: 'off' }, transparent: { hosts: HOSTS, listen: { port } } }
    await expect(start(settings, { directory: testbed.newPath() })).rejects.toThrow(`set ${key}.`)
    await using again = createServer().listen(other, '127.0.0.1')
    await once(again, 'listening')
  })
})
