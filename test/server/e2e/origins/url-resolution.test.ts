import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import type { JsonResponseBody, TestProviderRelease } from '../../../fixtures/origin/release.ts'

const HOST = 'registry.example.test'
const CDN = 'cdn.example.test'

const opened = new AsyncDisposableStack()
let origin: TestOrigin
let mirror: TestMirror
let provider: string

beforeAll(async () => {
  origin = opened.use(await startOrigin())
  mirror = opened.use(await start())
})
beforeEach(() => {
  origin.reset()
  provider = origin.unusedProvider()
})
afterAll(() => opened.disposeAsync())

/** The hosts that metadata links to are on loopback here, under `/at/HOST/` at the origin's IP address. */
function start(more: Record<string, unknown> = {}): Promise<TestMirror> {
  return startMirror({ origin, config: { origins: { [HOST]: { allowPrivateAddresses: true, ...more } } } })
}

async function expectInstallable(mirror: TestMirror, release: TestProviderRelease): Promise<void> {
  expect((await mirror.index(provider)).json()).toEqual({ versions: { '1.0.0': {} } })
  const { archives } = (await mirror.version(provider, '1.0.0')).json()
  expect(Object.keys(archives)).toHaveLength(4)
  const archive = await mirror.archive(provider, '1.0.0', 'linux_amd64')
  expect(archive.body.equals(await release.package('linux_amd64').bytes())).toBe(true)
  for (const response of [await mirror.index(provider), await mirror.version(provider, '1.0.0')]) {
    expect(`${response.body}${JSON.stringify(response.headers)}`).not.toMatch(/127\.0\.0\.1|cdn\.example|https:/)
  }
}

/** Makes the origin respond to `path` with JSON. */
function stubJson(path: string, document: JsonResponseBody): void {
  const body = JSON.stringify(document)
  origin.fault({ when: ({ url }) => url === path }, { status: 200, contentType: 'application/json', body })
}

describe('service URLs in the discovery document', () => {
  const services: [string, () => string, string][] = [
    ['a path', () => '/v1/providers/', '/v1/providers/acme/widget/versions'],
    ['a path without a trailing slash', () => '/v1/providers', '/v1/providers/acme/widget/versions'],
    ['another path', () => '/api/tf/', '/api/tf/acme/widget/versions'],
    ['a relative path', () => '../api/tf/', '/api/tf/acme/widget/versions'],
    ['a relative path without a trailing slash', () => '../api/tf', '/api/tf/acme/widget/versions'],
    ['a path beside the document', () => 'tf/', '/.well-known/tf/acme/widget/versions'],
    ['an absolute URL', () => `https://${HOST}/x/`, '/x/acme/widget/versions'],
    ['an absolute URL at another host', () => `${origin.url(CDN)}x/`, `/at/${CDN}/x/acme/widget/versions`],
    ['an absolute URL with a query', () => `https://${HOST}/x/?secret=1`, '/x/acme/widget/versions'],
  ]
  test.each(services)('the providers.v1 service URL can be %s', async (_what, service, path) => {
    stubJson('/.well-known/terraform.json', { 'providers.v1': service(), 'modules.v1': '/m/', 'other.v9': 7 })
    stubJson(path, { versions: [{ version: '3.2.1', protocols: ['5.0'], platforms: [] }] })
    await using mirror = await start()
    expect((await mirror.index('acme/widget')).json()).toEqual({ versions: { '3.2.1': {} } })
    // If discovery is slow, the usual path is requested too.
    const urls = origin.requests.map(({ url }) => url).filter((url) => url === path || !url.startsWith('/v1/'))
    expect(urls.sort()).toEqual(['/.well-known/terraform.json', path].sort())
  })

  test('a relative service URL is resolved against the host that discovery redirected to', async () => {
    const target = `${origin.url(CDN)}deep/inside/discovery.json`
    origin.fault({ kind: 'discovery', host: HOST }, { redirect: target })
    stubJson(`/at/${CDN}/deep/inside/discovery.json`, { 'providers.v1': '../api/tf' })
    stubJson(`/at/${CDN}/deep/api/tf/acme/widget/versions`, { versions: [{ version: '3.2.1' }] })
    await using mirror = await start()
    expect((await mirror.index('acme/widget')).json()).toEqual({ versions: { '3.2.1': {} } })
  })

  test('configured service URLs are used without a discovery request', async () => {
    const release = await origin.publish({ provider, version: '1.0.0' })
    await using mirror = await start({ services: { 'providers.v1': `${origin.url(HOST)}v1/providers/` } })
    origin.fault({ kind: 'discovery' }, { status: 500 })
    await expectInstallable(mirror, release)
    expect(origin.count('discovery')).toBe(0)
  })
})

describe('links in download metadata', () => {
  const shapes: [string, (document: JsonResponseBody) => JsonResponseBody][] = [
    [
      'that are relative to the metadata URL',
      (each) => ({ ...each, download_url: `../../../../../../..${String(each.download_url)}` }),
    ],
    [
      'with dot segments and doubled slashes in a query',
      (each) => ({ ...each, download_url: `${String(each.download_url)}?next=//../x` }),
    ],
    [
      'at another host',
      (each) => ({ ...each, download_url: `${origin.url(CDN)}${String(each.download_url).slice(1)}` }),
    ],
    [
      'to checksums and a signature at another host',
      (each) => ({
        ...each,
        shasums_url: `${origin.url(CDN)}${String(each.shasums_url).slice(1)}`,
        shasums_signature_url: `${origin.url(CDN)}${String(each.shasums_signature_url).slice(1)}`,
      }),
    ],
    ['without a scheme', (each) => ({ ...each, download_url: `//${HOST}${String(each.download_url)}` })],
    [
      'that are relative, with root-relative checksums',
      (each) => {
        const file = String(each.download_url).split('/').slice(-2).join('/')
        return { ...each, download_url: `../../../../../../../releases/${HOST}/${provider}/1.0.0/${file}` }
      },
    ],
  ]
  test.each(shapes)('the mirror resolves download links %s', async (_what, document) => {
    const release = await origin.publish({ provider, version: '1.0.0', document })
    await expectInstallable(mirror, release)
  })

  test('relative links in redirected metadata are resolved against the final URL', async () => {
    const moved = '/moved/deep/down/document.json'
    const release = await origin.publish({ provider, version: '1.0.0', platforms: ['linux_amd64'] })
    const file = String(release.document('linux_amd64')?.download_url)
    stubJson(moved, {
      ...release.document('linux_amd64'),
      download_url: `../..${file.replace('/releases', '/../releases')}`,
    })
    origin.fault({ kind: 'download' }, { redirect: moved })
    const archive = await mirror.archive(provider, '1.0.0', 'linux_amd64')
    expect(archive.body.equals(await release.package('linux_amd64').bytes())).toBe(true)
  })

  test.each([301, 302, 303, 307, 308])(
    'the mirror follows a %i redirect for archives, checksums and signatures',
    async (status) => {
      const release = await origin.publish({ provider, version: '1.0.0' })
      origin.fault(
        { kind: ['archive', 'sums', 'signature'], host: HOST },
        { status, redirect: ({ url }) => `${origin.url(CDN)}${url.slice(1)}` },
      )
      await expectInstallable(mirror, release)
    },
  )

  const outOfBounds: [string, Record<string, unknown>, () => string][] = [
    ['a private address', { allowPrivateAddresses: false }, () => `${origin.url(CDN)}x.zip`],
    ['a host outside allowedHosts', { allowedHosts: ['*.acme.example'] }, () => `${origin.url(CDN)}x.zip`],
    ['plain http', {}, () => `http://${HOST}/x.zip`],
    ['the unspecified address', {}, () => `https://${origin.address.replace('127.0.0.1', '0.0.0.0')}/x.zip`],
  ]
  test.each(outOfBounds)('a download link to %s is rejected before any request is sent', async (_what, rules, link) => {
    const document = (each: JsonResponseBody): JsonResponseBody => ({ ...each, download_url: link() })
    await origin.publish({ provider, version: '1.0.0', document })
    await using mirror = await start(rules)
    const archive = await mirror.archive(provider, '1.0.0', 'linux_amd64')
    expect([archive.status, archive.json().code]).toEqual([502, 'UPSTREAM_REFUSED'])
    expect(origin.requests.filter(({ url }) => url.endsWith('x.zip'))).toEqual([])
  })
})

describe('an origin behind a compressing reverse proxy', () => {
  test.each([
    ['the version list', { kind: 'versions' }],
    ['SHA256SUMS and its signature', { kind: ['sums', 'signature'] }],
    ['the archive', { kind: 'archive' }],
  ] as const)('the mirror accepts %s with Content-Encoding: gzip', async (_what, matcher) => {
    const release = await origin.publish({ provider, version: '1.0.0' })
    const packed = origin.fault({ ...matcher, provider }, { gzip: true })
    await expectInstallable(mirror, release)
    expect(packed.hitCount).toBeGreaterThan(0)
  })

  test('a provider installs if every origin response is gzip-encoded, including service discovery', async () => {
    const release = await origin.publish({ provider, version: '1.0.0' })
    await using mirror = await start()
    origin.fault({}, { gzip: true })
    await expectInstallable(mirror, release)
    expect(origin.count('discovery')).toBe(1)
  })

  test.each(['br', 'gzip'])('an archive that falsely declares Content-Encoding: %s is rejected', async (encoding) => {
    await origin.publish({ provider, version: '1.0.0' })
    origin.fault({ kind: 'archive' }, { headers: { 'content-encoding': encoding } })
    const archive = await mirror.archive(provider, '1.0.0', 'linux_amd64')
    expect([archive.status, archive.json().code]).toEqual([502, 'UPSTREAM_INVALID'])
  })

  test('archives are requested with Accept-Encoding: identity', async () => {
    await origin.publish({ provider, version: '1.0.0' })
    await mirror.archive(provider, '1.0.0', 'linux_amd64', { headers: { 'accept-encoding': 'gzip' } })
    const archives = origin.requests.filter(({ kind }) => kind === 'archive')
    expect(archives.map(({ headers }) => headers['accept-encoding'])).toEqual(['identity'])
  })
})
