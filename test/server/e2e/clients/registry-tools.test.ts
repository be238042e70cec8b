import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { freePort } from '../../../fixtures/free-port.ts'
import { startMirror, type TestMirror, type TestMirrorResponse } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { jsonReply } from '../../../fixtures/origin/reply.ts'
import { publishSampleModules } from '../../../fixtures/origin/sample-modules.ts'
import { resolveMirrorLink } from '../../../fixtures/registry-client.ts'
import { TestClock } from '../../../fixtures/test-clock.ts'

/** Tests for tools other than Terraform and OpenTofu that use the registry protocols. */

/** A host name of the mirror other than the one in `publicUrl`. */
const OTHER_NAME = 'mirror.svc.cluster.local'
const CLIENTS = ['HashiCorp Terraform/1.11.4 (+https://www.terraform.io)', 'Terraform/0.13.7', 'OpenTofu/1.11.5']
const PROVIDER = 'acme/widget'
const MODULE = 'acme/net/aws'

const opened = new AsyncDisposableStack()
const clock = new TestClock()
let origin: TestOrigin
let mirror: TestMirror
/** As behind a reverse proxy that strips the path prefix. */
let publicUrl: string

beforeAll(async () => {
  origin = opened.use(await startOrigin())
  await origin.publish({ provider: PROVIDER, version: '1.0.0' })
  await publishSampleModules(origin, opened)
  const port = await freePort()
  publicUrl = `https://localhost:${port}/terraform/`
  const config = { listen: { port }, admin: { listen: { port: 0 } }, defaultOrigin: REGISTRY_HOST, publicUrl }
  mirror = opened.use(await startMirror({ origin, now: clock.now, config }))
})
afterAll(() => opened.disposeAsync())

function requestByOtherName(path: string): Promise<TestMirrorResponse> {
  return mirror.request(path, { headers: { host: OTHER_NAME } })
}

describe('service discovery', () => {
  const endpoints = [
    ['of the mirror itself', '/.well-known/terraform.json', REGISTRY_HOST, '../'],
    ['of one origin', '/other.example.test/.well-known/terraform.json', 'other.example.test', '../../'],
    [
      'of a host that is not served',
      '/secret.example.test/.well-known/terraform.json',
      'secret.example.test',
      '../../',
    ],
  ] as const

  test.each(endpoints)(
    'discovery %s returns relative paths to Terraform and OpenTofu, and absolute ones to other tools',
    async (_, path, host, up) => {
      const services = (root: string) => ({
        'modules.v1': `${root}v1/modules/${host}/`,
        'providers.v1': `${root}v1/providers/${host}/`,
      })
      for (const userAgent of CLIENTS) {
        const response = await mirror.request(path, { headers: { 'user-agent': userAgent } })
        expect(response.json()).toEqual(services(up))
      }
      expect((await mirror.request(path)).json()).toEqual(services(publicUrl))
      expect((await requestByOtherName(path)).json()).toEqual(services('/'))
    },
  )

  test('service discovery returns 400 for an origin that is not a host name', async () => {
    expect((await mirror.request('/127.0.0.1/.well-known/terraform.json')).status).toBe(400)
  })
})

test('a trusted proxy that rewrites Host can pass the public host in Forwarded or X-Forwarded-Host', async () => {
  const port = await freePort()
  const publicUrl = `https://localhost:${port}/terraform/`
  const config = (trustedProxies: string[]) => ({
    admin: 'off',
    listen: { port, trustedProxies },
    defaultOrigin: REGISTRY_HOST,
    publicUrl,
  })
  await using behind = await startMirror({ origin, config: config(['127.0.0.1', '::1']) })
  const { host, hostname } = new URL(publicUrl)
  const isAbsolute = async (forwarded: Record<string, string>) => {
    const path = `/v1/providers/${REGISTRY_HOST}/${PROVIDER}/1.0.0/download/linux/amd64`
    const response = await behind.request(path, { headers: { host: OTHER_NAME, ...forwarded } })
    return response.json().download_url.startsWith(publicUrl)
  }
  for (const name of [host, hostname, `${host}, inner.example`])
    expect(await isAbsolute({ 'x-forwarded-host': name })).toBe(true)
  expect(await isAbsolute({ forwarded: `for=192.0.2.1;host="${host}"` })).toBe(true)
  expect([await isAbsolute({}), await isAbsolute({ 'x-forwarded-host': `${hostname}:1` })]).toEqual([false, false])
  await behind.reload(config([]))
  expect(await isAbsolute({ 'x-forwarded-host': host })).toBe(false)
})

describe('links in responses', () => {
  const metadataPath = `/v1/providers/${REGISTRY_HOST}/${PROVIDER}/1.0.0/download/linux/amd64`
  const location = `/v1/modules/${REGISTRY_HOST}/${MODULE}/1.0.0/download`

  test('provider download links are absolute for the public host name, and relative for any other', async () => {
    const absolute = (await mirror.request(metadataPath)).json()
    const relative = (await requestByOtherName(metadataPath)).json()
    for (const key of ['download_url', 'shasums_url', 'shasums_signature_url']) {
      const path = resolveMirrorLink(metadataPath, relative[key])
      expect(relative[key]).toMatch(/^\.\.\//)
      expect(absolute[key]).toBe(`${publicUrl}${path.slice(1)}`)
      expect((await mirror.request(path)).status).toBe(200)
    }
  })

  test('module download links are absolute for the public host name, and relative for any other', async () => {
    const absolute = (await mirror.request(location)).headers['x-terraform-get']
    const relative = String((await requestByOtherName(location)).headers['x-terraform-get'])
    expect(relative).toMatch(/^\.\/archives\/[0-9a-f]{64}\/module\.tar\.gz\?checksum=sha256:[0-9a-f]{64}$/)
    expect(absolute).toBe(new URL(relative, new URL(location.slice(1), publicUrl)).href)
  })

  const GO = { 'user-agent': 'Go-http-client/1.1' }
  const INDIRECT = [
    { 'x-forwarded-for': '192.0.2.1' },
    { 'x-forwarded-host': 'proxy.example.test' },
    { 'x-forwarded-proto': 'https' },
    { 'x-real-ip': '192.0.2.1' },
    { forwarded: 'for=192.0.2.1' },
    { via: '1.1 cache' },
    { 'terramirror-relative-links': 'true' },
    { host: 'not_a_name_' },
  ]
  const RELATIVE = { provider: [undefined], module: undefined }

  /** The scheme, host and port of the links. A relative link has none. */
  async function readBases(server: TestMirror, headers: Record<string, string>) {
    const baseOf = (link: unknown) => URL.parse(String(link))?.origin
    const links = (await server.request(metadataPath, { headers })).json()
    return {
      provider: [...new Set([links.download_url, links.shasums_url, links.shasums_signature_url].map(baseOf))],
      module: baseOf((await server.request(location, { headers })).headers['x-terraform-get']),
    }
  }

  test("Terragrunt's provider cache gets absolute provider links at any name, if it connects directly", async () => {
    await using plain = await startMirror({ origin, config: { auth: 'off' } })
    const headers = { ...GO, host: OTHER_NAME }
    for (const server of [plain, mirror]) {
      expect(await readBases(server, headers)).toEqual({ provider: [`https://${OTHER_NAME}`], module: undefined })
      for (const more of INDIRECT) expect(await readBases(server, { ...headers, ...more })).toEqual(RELATIVE)
    }
  })

  test("no cache can pass the links for Terragrunt's provider cache to another client", async () => {
    const request = (headers: object) => mirror.request(metadataPath, { headers: { host: OTHER_NAME, ...headers } })
    for (const userAgent of CLIENTS) {
      const { headers } = await request(GO)
      expect(headers).toMatchObject({ vary: 'Accept-Encoding, User-Agent', 'cache-control': 'no-cache, no-transform' })
      const revalidated = await request({ 'user-agent': userAgent, 'if-none-match': headers.etag })
      expect(revalidated.json().download_url).toMatch(/^\.\.\//)
    }
  })

  test.each([{ tls: 'off' }, { behindTlsProxy: true }])(
    'links stay relative behind a reverse proxy that adds no header, with %o',
    async (listen) => {
      await using behind = await startMirror({ origin, config: { listen: { port: 0, ...listen } } })
      expect(await readBases(behind, { ...GO, host: `127.0.0.1:${new URL(behind.url).port}` })).toEqual(RELATIVE)
    },
  )

  test('a sidecar gives every client absolute links, but only at its own address', async () => {
    const port = await freePort()
    const config = { listen: { port, tls: 'off' }, clientConfigDir: './client', auth: 'off' }
    await using sidecar = await startMirror({ origin, config })
    const host = `127.0.0.1:${port}`
    expect(await readBases(sidecar, { host })).toEqual({ provider: [`http://${host}`], module: `http://${host}` })
    for (const more of [...INDIRECT, { host: OTHER_NAME }])
      expect(await readBases(sidecar, { host, ...more })).toEqual(RELATIVE)
  })
})

describe('a registry path without an origin', () => {
  test.each([
    `providers/${PROVIDER}/versions`,
    `providers/${PROVIDER}/1.0.0/download/linux/amd64`,
    `modules/${MODULE}/versions`,
    `modules/${MODULE}/1.0.0/download`,
  ])('%s is served from the default origin', async (path) => {
    const [kind = '', ...rest] = path.split('/')
    const short = await requestByOtherName(`/v1/${path}`)
    const full = await requestByOtherName(`/v1/${kind}/${REGISTRY_HOST}/${rest.join('/')}`)
    expect(short.status).toBeLessThan(300)
    expect([short.status, short.headers['x-terraform-get'], short.body]).toEqual([
      full.status,
      full.headers['x-terraform-get'],
      full.body,
    ])
  })

  test('responses for the default origin link to archives and checksums that can be downloaded', async () => {
    const path = `/v1/providers/${PROVIDER}/1.0.0/download/linux/amd64`
    const { download_url, shasums_url, shasums_signature_url } = (await requestByOtherName(path)).json()
    for (const link of [download_url, shasums_url, shasums_signature_url]) {
      expect((await mirror.request(resolveMirrorLink(path, link))).status).toBe(200)
    }
    const endpoint = `/v1/modules/${MODULE}/1.0.0/download`
    const [archive = ''] = String((await requestByOtherName(endpoint)).headers['x-terraform-get']).split('?')
    expect((await mirror.request(resolveMirrorLink(endpoint, archive))).status).toBe(200)
  })
})

describe('informational metadata', () => {
  test("a module's source URL is passed on without its credentials and query", async () => {
    const source = 'https://me:secret@git.example.test/acme/net?token=secret'
    const modules = [{ source, versions: [{ version: '1.0.0' }] }]
    origin.page(REGISTRY_HOST, '/v1/modules/acme/sourced/aws/versions', jsonReply(200, { modules }))
    const response = await mirror.request(`/v1/modules/${REGISTRY_HOST}/acme/sourced/aws/versions`)
    expect(response.json()).toEqual({
      modules: [{ source: 'https://git.example.test/acme/net', versions: [{ version: '1.0.0' }] }],
    })
  })

  test('version details come from the origin, and are served stale while the origin fails', async () => {
    const details = { id: 'acme/widget/1.0.0', source: 'https://git.example.test/acme/widget', docs: [{ id: 1 }] }
    origin.page(REGISTRY_HOST, '/v1/providers/acme/widget/1.0.0', jsonReply(200, details))
    const request = () => mirror.request(`/v1/providers/${REGISTRY_HOST}/acme/widget/1.0.0`)
    const first = await request()
    expect([first.status, first.json()]).toEqual([200, details])
    expect((await request()).headers['terramirror-cache']).toBe('hit')
    expect((await mirror.request('/v1/providers/acme/widget/1.0.0')).json()).toEqual(details)

    clock.advance(301_000)
    origin.page(REGISTRY_HOST, '/v1/providers/acme/widget/1.0.0', jsonReply(500, {}))
    const stale = await request()
    expect([stale.headers['terramirror-cache'], stale.json()]).toEqual(['stale', details])
  })

  test('version details return 404 if the origin does not provide them', async () => {
    await origin.publish({ provider: 'acme/plain', version: '1.0.0' })
    const response = await mirror.request(`/v1/providers/${REGISTRY_HOST}/acme/plain/1.0.0`)
    expect([response.status, response.json().code]).toEqual([404, 'VERSION_NOT_FOUND'])
  })
})
