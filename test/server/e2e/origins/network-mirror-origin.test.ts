import { hash } from 'node:crypto'
import { expect, test } from 'vitest'
import { runDiagnostics } from '../../../../src/doctor/diagnostics.ts'
import { requestAdmin } from '../../../fixtures/admin-client.ts'
import { startMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin } from '../../../fixtures/origin/origin.ts'
import { startLoopbackHttpServer } from '../../fleet/s3-server.ts'
import {
  buildExecutableZip,
  type FileContentsByPath,
  fetchProviderVersions,
  IN_HOUSE_HOST,
  IN_HOUSE_MODULE,
  IN_HOUSE_PROVIDER,
  NO_UPSTREAM_ORIGIN,
} from '../../in-house/in-house-fixture.ts'

const LINUX = 'linux_amd64'
const PROGRAM = 'terraform-provider-tool'
const UNSIGNED = { allowPrivateAddresses: true, verification: { signatures: 'whenListed' } }

const h1Of = (program: string) => `h1:${hash('sha256', `${hash('sha256', program)}  ${PROGRAM}\n`, 'base64')}`

test('a static network mirror on a web server works as an origin, and its hashes are enforced', async () => {
  const zip = buildExecutableZip({ [PROGRAM]: 'program' })
  const archives = (url: string, hashes?: string[]) => JSON.stringify({ archives: { [LINUX]: { url, hashes } } })
  const files: FileContentsByPath = {
    'index.json': JSON.stringify({ versions: { '1.0.0': {}, '1.1.0': {}, '2.0.0': {}, '2.1.0': {}, latest: {} } }),
    '1.0.0.json': archives('h1.zip', [h1Of('program')]),
    '1.1.0.json': archives('plain.zip'),
    'plain.zip': buildExecutableZip({ [PROGRAM]: 'without hashes' }),
    '2.0.0.json': archives('wrong.zip', [h1Of('other')]),
    '2.1.0.json': archives('wrong-zh.zip', [`zh:${'0'.repeat(64)}`]),
  }
  const requests: string[] = []
  await using web = await startLoopbackHttpServer(({ url = '', headers }, response) => {
    const name = url.replace(`/providers/${IN_HOUSE_PROVIDER}/`, '')
    requests.push(name)
    const body = name.endsWith('.zip') ? (files[name] ?? zip) : files[name]
    const statusWithToken = body === undefined ? 404 : 200
    response.writeHead(headers.authorization === 'Bearer secret' ? statusWithToken : 401).end(body)
  })
  const networkMirror = `http://127.0.0.1:${web.port}/providers`
  const origins = { [IN_HOUSE_HOST]: { networkMirror, allowHttp: true, token: 'secret', ...UNSIGNED } }
  await using mirror = await startMirror({ origin: NO_UPSTREAM_ORIGIN, config: { origins } })
  const hashesOf = async (version: string) =>
    (await mirror.version(IN_HOUSE_PROVIDER, version)).json().archives?.[LINUX]?.hashes

  expect(await fetchProviderVersions(mirror)).toEqual(['1.0.0', '1.1.0', '2.0.0', '2.1.0'])
  await expect.poll(() => hashesOf('1.0.0')).toEqual([`zh:${hash('sha256', zip)}`, h1Of('program')])
  await expect.poll(() => hashesOf('1.1.0')).toEqual([`zh:${hash('sha256', files['plain.zip'] ?? '')}`])
  expect((await mirror.archive(IN_HOUSE_PROVIDER, '1.0.0', LINUX)).body).toEqual(zip)
  for (const version of ['2.0.0', '2.0.0', '2.1.0']) {
    await expect
      .poll(async () => (await mirror.archive(IN_HOUSE_PROVIDER, version, LINUX)).json().code)
      .toBe('CHECKSUM_MISMATCH')
  }
  expect(requests.filter((name) => name === 'wrong.zip')).toHaveLength(1)

  // Without a restart, the copy that was downloaded for its hashes would be served.
  await mirror.restart()
  files['plain.zip'] = buildExecutableZip({ [PROGRAM]: 'rebuilt before anyone installed it' })
  await expect
    .poll(async () => (await mirror.archive(IN_HOUSE_PROVIDER, '1.1.0', LINUX)).body)
    .toEqual(files['plain.zip'])

  expect((await mirror.index(`${IN_HOUSE_HOST}/team/none`)).json().code).toBe('PROVIDER_NOT_FOUND')
  expect((await mirror.request(`/v1/modules/${IN_HOUSE_MODULE}/versions`)).json().code).toBe('NO_MODULE_SERVICE')
  expect((await requestAdmin(mirror, `/explain?address=${IN_HOUSE_PROVIDER}&version=1.0.0`)).text).toContain(
    'hashes are unsigned',
  )
  const findings = await runDiagnostics({
    set: [],
    cwd: mirror.directory,
    env: {},
    isOffline: false,
    providers: [IN_HOUSE_PROVIDER],
  })
  expect(findings.filter(({ check }) => check.startsWith('origin'))).toMatchObject([{ verdict: 'ok' }])
})

test('another Terramirror works as an origin, and metadata requests download no archive from it', async () => {
  await using origin = await startOrigin()
  const [host = ''] = origin.hosts
  await origin.publish({ provider: 'acme/widget', version: '1.0.0', platforms: [LINUX, 'darwin_arm64'] })
  await using first = await startMirror({ origin, config: { listen: { port: 0, tls: 'off' } } })
  const networkMirror = first.baseUrl.replace('localhost', '127.0.0.1')
  const origins = { [host]: { networkMirror, allowHttp: true, ...UNSIGNED } }
  await using second = await startMirror({ origin: NO_UPSTREAM_ORIGIN, config: { origins } })
  const widget = `${host}/acme/widget`
  expect(Object.keys((await second.version(widget, '1.0.0')).json().archives)).toEqual(['darwin_arm64', LINUX])
  expect((await requestAdmin(first, '/packages')).json.items).toEqual([])
  expect((await second.archive(widget, '1.0.0', LINUX)).body).toEqual(
    (await first.archive(widget, '1.0.0', LINUX)).body,
  )
  expect((await second.version(widget, '9.0.0')).json()).toEqual({ archives: {} })
})

test('every archive that a client could install directly is served, whatever is wrong with the other platforms', async () => {
  const good = ['linux_amd64', 'linux_arm64', 'linux_386']
  const bad = { darwin_arm64: 403, darwin_amd64: 500, windows_amd64: 200, windows_386: 'hangs' }
  const zipFor = (platform: string) => buildExecutableZip({ [PROGRAM]: platform })
  const entry = (platform: string) => ({
    URL: `/download?platform=${platform}`,
    Hashes: [h1Of(platform), ...(platform === 'linux_386' ? [`zh:${'0'.repeat(64)}`] : [])],
  })
  const listed = Object.fromEntries([...good, ...Object.keys(bad)].map((platform) => [platform, entry(platform)]))
  const downloads: string[] = []
  await using web = await startLoopbackHttpServer(({ url = '' }, response) => {
    const [, platform] = url.split('=')
    if (platform === undefined) {
      return void response.end(JSON.stringify({ Versions: { '1.0.0': {} }, Archives: { ...listed, plan9_amd64: {} } }))
    }
    downloads.push(platform)
    const status = Reflect.get(bad, platform)
    if (status === 'hangs') return
    response.writeHead(status ?? 200).end(status === undefined ? zipFor(platform) : 'not a zip')
  })
  const origins = { [IN_HOUSE_HOST]: { networkMirror: `http://127.0.0.1:${web.port}/`, allowHttp: true, ...UNSIGNED } }
  await using mirror = await startMirror({ origin: NO_UPSTREAM_ORIGIN, config: { origins, upstream: { retries: 0 } } })
  const platforms = async () => Object.keys((await mirror.version(IN_HOUSE_PROVIDER, '1.0.0')).json().archives ?? {})
  await expect.poll(platforms).toEqual(good.toSorted())
  for (const platform of good.toReversed()) {
    expect((await mirror.archive(IN_HOUSE_PROVIDER, '1.0.0', platform)).body).toEqual(zipFor(platform))
  }
  expect(downloads.filter((platform) => platform === LINUX)).toHaveLength(1)
  expect((await mirror.archive(IN_HOUSE_PROVIDER, '1.0.0', 'darwin_arm64')).json()).toMatchObject({
    upstream_status: 403,
  })
})
