import { readdir } from 'node:fs/promises'
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { freePort } from '../../../fixtures/free-port.ts'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'

const HOST = 'registry.example.test'
const HOST_WITH_PORT = 'ported.example.test:8443'
const PUNYCODE_HOST = 'xn--bcher-kva.example'

let origin: TestOrigin
/** For tests that check only their own responses. */
let shared: TestMirror

beforeAll(async () => {
  origin = await startOrigin({ hosts: [HOST, 'other.example.test', HOST_WITH_PORT, PUNYCODE_HOST] })
  shared = await startMirror({ origin })
})
beforeEach(() => origin.reset())
afterAll(async () => {
  await shared[Symbol.asyncDispose]()
  await origin[Symbol.asyncDispose]()
})

/** Installs as a client does, by resolving the link in VERSION.json against that file's URL. */
async function install(mirror: TestMirror, provider: string, version: string, platform = 'linux_amd64') {
  const index = await mirror.index(provider)
  const document = await mirror.version(provider, version)
  const { url } = document.json().archives[platform]
  const path = `/providers/${provider}/${encodeURIComponent(version)}.json`
  const archive = await mirror.request(new URL(url, new URL(path, mirror.url)).pathname)
  return { index, document, url, archive }
}

describe('names that look like versions or platforms', () => {
  const rows: [string, string][] = [
    ['google-beta', '4.57.0-beta.1'],
    ['null', '3.2.2'],
    ['a1', '1.0.0'],
    ['foo-rc1', '1.0.0-rc1'],
    ['x_y', '0.1.0'],
    ['linux_amd64', '1.0.0'],
    ['1', '1.0.0-linux.amd64'],
    ['versions', '1.0.0'],
    ['index', '1.0.0-index.json'],
    ['json', '1.0.0-alpha.json'],
  ]
  test.each(rows)('a provider named %s with version %s is listed and served', async (type, version) => {
    const provider = `${HOST}/acme/${type}`
    const release = await origin.publish({ provider, version, platforms: ['linux_amd64', 'darwin_arm64'] })
    const { index, document, archive } = await install(shared, provider, version)
    expect(index.json()).toEqual({ versions: { [version]: {} } })
    expect(Object.keys(document.json().archives)).toEqual(['darwin_arm64', 'linux_amd64'])
    expect(archive.body.equals(await release.package('linux_amd64').bytes())).toBe(true)
  })

  test('a version with build metadata can be requested with a literal or an encoded "+"', async () => {
    const release = await origin.publish({ provider: 'acme/built', version: '1.1.0+b1' })
    await using mirror = await startMirror({ origin })
    const { url, archive } = await install(mirror, `${HOST}/acme/built`, '1.1.0+b1')
    expect(url).toContain('%2B')
    const bytes = await release.package('linux_amd64').bytes()
    expect(archive.body.equals(bytes)).toBe(true)
    expect((await mirror.request(`/providers/${HOST}/acme/built/1.1.0+b1.json`)).status).toBe(200)
    const literal = await mirror.request(`/providers/${HOST}/acme/built/1.1.0+b1/linux_amd64/any-name.zip`)
    expect(literal.body.equals(bytes)).toBe(true)
    expect(origin.count('archive acme/built')).toBe(1)
  })
})

describe('an invalid entry in a version list', () => {
  test.each([
    ['v2.5.3-alpha1', '2.5.2'],
    ['latest', '1.0.0'],
    ['1.2.3.4', '1.0.0'],
    ['', '1.0.0'],
  ])('the invalid version %j is omitted with one warning, and %s is still listed', async (bad, good) => {
    const provider = `acme/listed${bad.length}`
    await origin.publish({ provider, version: good })
    const list = { versions: [good, bad].map((version) => ({ version, protocols: ['5.0'], platforms: [] })) }
    origin.fault({ kind: 'versions', provider }, { body: JSON.stringify(list) })
    await using mirror = await startMirror({ origin })
    const index = await mirror.index(provider)
    expect(index.status).toBe(200)
    expect(index.json()).toEqual({ versions: { [good]: {} } })
    const warnings = mirror.logLines.filter(({ problems }) => problems !== undefined)
    expect(warnings).toHaveLength(1)
    expect(warnings[0]).toMatchObject({ level: 'warn', provider: `${HOST}/${provider}` })
    expect(JSON.stringify(warnings[0])).toContain(JSON.stringify(JSON.stringify(bad)).slice(1, -1))
  })

  test('a non-canonical version is listed in canonical form, and requested from the origin as published', async () => {
    await origin.publish({ provider: 'acme/short', version: '1.1' })
    await using mirror = await startMirror({ origin })
    expect((await mirror.index('acme/short')).json()).toEqual({ versions: { '1.1.0': {} } })
    expect((await mirror.version('acme/short', '1.1.0')).status).toBe(200)
    expect((await mirror.archive('acme/short', '1.1.0', 'linux_amd64')).status).toBe(200)
    expect(origin.count('download acme/short 1.1 linux_amd64')).toBeGreaterThan(0)
    expect(origin.count('download acme/short 1.1.0')).toBe(0)
  })
})

describe('listings with a partly filled cache', () => {
  test("index.json lists all of the origin's versions, not only the cached one", async () => {
    for (const version of ['1.0.0', '1.1.0', '2.0.0-rc.1']) await origin.publish({ provider: 'acme/many', version })
    await using mirror = await startMirror({ origin })
    await install(mirror, `${HOST}/acme/many`, '1.0.0')
    const { versions } = (await mirror.index('acme/many')).json()
    expect(Object.keys(versions)).toEqual(['1.0.0', '1.1.0', '2.0.0-rc.1'])
  })

  test('VERSION.json lists every published platform, cached or not', async () => {
    const release = await origin.publish({ provider: 'acme/wide', version: '1.0.0' })
    await using mirror = await startMirror({ origin })
    await install(mirror, `${HOST}/acme/wide`, '1.0.0')
    const { archives } = (await mirror.version('acme/wide', '1.0.0')).json()
    expect(Object.keys(archives).sort()).toEqual(release.packages.map(({ platform }) => platform).sort())
    expect(origin.count('archive acme/wide')).toBe(1)
  })
})

describe('a request with the wrong protocol or path', () => {
  const paths = [
    '/v1/providers/acme/widget/versions',
    '/v1/providers/hashicorp/aws/5.0.0/download/linux/amd64',
    `/${HOST}/acme/widget/index.json`,
    `/${HOST}/acme/widget/1.0.0.json`,
    `/providers/${HOST}/acme/widget`,
    `/providers/${HOST}/acme/widget/versions`,
    '/providers',
    '/anything/else',
  ]
  test.each(paths)('%s returns 404 with the correct base URL', async (path) => {
    const response = await shared.request(path)
    expect(response.status).toBe(404)
    expect(response.json().code).toBe('ROUTE_NOT_FOUND')
    const base = /versions$|download/.test(path) ? 'v1/providers/REGISTRY/' : 'providers/'
    expect(response.json().base_url).toBe(`${shared.url}${base}`)
    expect(response.json().error).toContain(` = "${shared.url}${base}"`)
    const requestId = response.headers['x-request-id']
    await expect
      .poll(() => shared.logLines.filter((line) => line.requestId === requestId))
      .toMatchObject([{ level: 'warn', msg: 'request', route: 'not found' }])
    expect(origin.connections).toBe(0)
  })

  test('the base URL in a 404 uses publicUrl if that is configured', async () => {
    const port = await freePort()
    const publicUrl = `https://localhost:${port}/terraform/`
    await using mirror = await startMirror({
      origin,
      config: { listen: { port }, admin: { listen: { port: 0 } }, publicUrl },
    })
    expect((await mirror.request('/acme/widget/index.json')).json().base_url).toBe(`${publicUrl}providers/`)
    const registryBase = `${publicUrl}v1/providers/REGISTRY/`
    expect((await mirror.request('/v1/providers/acme/widget/versions')).json().base_url).toBe(registryBase)
  })
})

describe('legacy provider addresses without a namespace', () => {
  test.each(['aws', 'google-beta'])(
    'the legacy address -/%s returns 404 with a replace-provider hint, and stores nothing',
    async (type) => {
      await using mirror = await startMirror({ origin })
      const response = await mirror.index(`${HOST}/-/${type}`)
      expect(response.status).toBe(404)
      expect(response.json().hint).toContain(`terraform state replace-provider ${HOST}/-/${type}`)
      expect((await mirror.version(`${HOST}/-/${type}`, '1.0.0')).json()).toEqual({ archives: {} })
      expect(origin.connections).toBe(0)
      expect((await readdir(mirror.dataDir, { recursive: true })).filter((path) => /(^|\/)-$/.test(path))).toEqual([])
    },
  )
})

describe('host and address normalization', () => {
  test.each([HOST_WITH_PORT, HOST_WITH_PORT.replace(':', '%3A'), HOST_WITH_PORT.toUpperCase()])(
    '%s reaches the origin that is configured with its port',
    async (host) => {
      await origin.publish({ provider: `${HOST_WITH_PORT}/acme/widget`, version: '1.0.0' })
      await using mirror = await startMirror({ origin })
      const response = await mirror.request(`/providers/${host}/acme/widget/index.json`)
      expect(response.json()).toEqual({ versions: { '1.0.0': {} } })
      expect(origin.requests.map(({ headers }) => headers.host)).toEqual([HOST_WITH_PORT, HOST_WITH_PORT])
    },
  )

  test('a host with port 443 is the same origin as the host without a port', async () => {
    await origin.publish({ provider: 'acme/default', version: '1.0.0' })
    await using mirror = await startMirror({ origin })
    for (const host of [HOST, `${HOST}:443`, `${HOST}%3A0443`]) {
      expect((await mirror.request(`/providers/${host}/acme/default/index.json`)).status).toBe(200)
    }
    expect(origin.count('versions acme/default')).toBe(1)
  })

  test('Unicode, punycode and case variants of a host share one cache entry', async () => {
    await origin.publish({ provider: `${PUNYCODE_HOST}/acme/widget`, version: '1.0.0' })
    await using mirror = await startMirror({ origin })
    for (const host of [PUNYCODE_HOST, 'b%C3%BCcher.example', 'B%C3%9CCHER.example', 'XN--BCHER-KVA.Example']) {
      const response = await mirror.request(`/providers/${host}/acme/widget/index.json`)
      expect(response.json()).toEqual({ versions: { '1.0.0': {} } })
    }
    expect(origin.count(`versions ${PUNYCODE_HOST}/acme/widget`)).toBe(1)
  })

  test('case variants of a provider address share one cache entry', async () => {
    await origin.publish({ provider: 'acme/cased', version: '1.0.0' })
    await using mirror = await startMirror({ origin })
    for (const provider of ['acme/cased', 'Acme/Cased', 'ACME/CASED']) {
      expect((await mirror.index(provider)).status).toBe(200)
      expect((await mirror.archive(provider, '1.0.0', 'linux_amd64')).status).toBe(200)
    }
    expect(origin.count('versions acme/cased')).toBe(1)
    expect(origin.count('archive acme/cased')).toBe(1)
    expect(origin.requests.filter(({ url }) => /[A-Z]/.test(url.replace('SHA256SUMS', '')))).toEqual([])
  })

  test('a provider that is missing at one origin is not looked up at another', async () => {
    await origin.publish({ provider: 'other.example.test/acme/only', version: '1.0.0' })
    await using mirror = await startMirror({ origin })
    expect((await mirror.index(`${HOST}/acme/only`)).status).toBe(404)
    expect(origin.count('versions other.example.test/acme/only')).toBe(0)
    expect((await mirror.index('other.example.test/acme/only')).status).toBe(200)
  })
})

describe('links to archives', () => {
  test.each(['1.0.0', '2.0.0-beta.1+meta.5'])(
    'archive links are relative, URL-safe and have no query (%s)',
    async (version) => {
      const provider = `acme/linked${version.length}`
      await origin.publish({ provider, version })
      const { archives } = (await shared.version(provider, version)).json()
      for (const { url } of Object.values<{ url: string }>(archives)) {
        expect(url).toMatch(/^(?:[A-Za-z0-9._~-]|%2B)+(?:\/(?:[A-Za-z0-9._~-]|%2B)+)*$/)
      }
    },
  )

  test('an archive is served with or without client credentials, which never reach the origin', async () => {
    await origin.publish({ provider: 'acme/open', version: '1.0.0' })
    await using mirror = await startMirror({ origin })
    for (const authorization of ['Bearer planted-client-token', 'Basic cGxhbnRlZDpjbGllbnQ=', '']) {
      const headers: Record<string, string> = authorization === '' ? {} : { authorization }
      expect((await mirror.archive('acme/open', '1.0.0', 'linux_amd64', { headers })).status).toBe(200)
    }
    expect(origin.requests.filter(({ headers }) => headers.authorization !== undefined)).toEqual([])
  })
})
