import { createHash } from 'node:crypto'
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { fetchModuleFiles, parseServedLocation, requestModuleDownload } from '../../../fixtures/module-client.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { bufferBody, fileReply } from '../../../fixtures/origin/reply.ts'
import { TempSourceDirectory } from '../../../fixtures/temp-source-directory.ts'

const FILES = { 'main.tf': '# root\n', 'modules/a/main.tf': '# a\n' }

let opened: AsyncDisposableStack
let origin: TestOrigin
let mirror: TestMirror
let archive: Buffer
let count = 0

beforeAll(async () => {
  opened = new AsyncDisposableStack()
  origin = opened.use(await startOrigin({ tokens: { [REGISTRY_HOST]: 'origin-token' } }))
  mirror = opened.use(
    await startMirror({
      origin,
      config: {
        upstream: { retries: 0 },
        origins: { [REGISTRY_HOST]: { token: 'origin-token' } },
        log: { format: 'json', level: 'trace' },
      },
    }),
  )
  await using directory = await TempSourceDirectory.create(FILES)
  archive = directory.run('tar', '-cz', 'main.tf', 'modules')
  for (const path of ['/files/net.tgz', '/files/net', '/files//net.tgz'])
    origin.page(REGISTRY_HOST, path, fileReply(bufferBody(archive), 'archive'))
})
afterAll(() => opened.disposeAsync())
beforeEach(() => origin.reset())

/** Publishes a module under a name of its own. */
function publish(location: string, fields?: Record<string, unknown>): string {
  count += 1
  const module = `acme/located${count}/aws`
  const jsonOptions = fields === undefined ? {} : ({ responseStyle: 'json', fields } as const)
  origin.publishModule({ module, version: '1.0.0', location, ...jsonOptions })
  return module
}

function page(path: string, content: string, headers: Record<string, string> = {}): void {
  origin.page(REGISTRY_HOST, path, {
    status: 200,
    headers: { 'content-type': 'text/html', ...headers },
    body: bufferBody(content),
  })
}

const url = (rest: string): string => `https://${REGISTRY_HOST}/${rest}`
/** The requests below `/files`, with their `Authorization`. */
const fileRequests = (): [string, string | undefined][] =>
  origin.requests.filter(({ kind }) => kind === 'other').map((request) => [request.url, request.headers.authorization])

describe('module download locations', () => {
  test('the mirror follows a module URL that redirects with X-Terraform-Get', async () => {
    page('/module', '', { 'x-terraform-get': './files/net.tgz' })
    expect(await fetchModuleFiles(mirror, publish(url('module')), '1.0.0')).toEqual(FILES)
    expect(fileRequests().map(([path]) => path)).toEqual(['/module?terraform-get=1', '/files/net.tgz'])
  })

  test('the mirror follows a <meta name="terraform-get"> tag, and joins the subdirectories', async () => {
    const link = url('files/net.tgz//modules?token=a&amp;b=1')
    page('/page', `<html><head><meta charset="utf-8"><META content="${link}" name="terraform-get" /></head></html>`)
    const module = publish(url('page//a?x=1'))
    const { subdirectory } = parseServedLocation(await requestModuleDownload(mirror, module, '1.0.0'), module, '1.0.0')
    expect(subdirectory).toBe('modules/a')
    expect(fileRequests().map(([path]) => path)).toEqual(['/page?x=1&terraform-get=1', '/files/net.tgz?token=a&b=1'])
  })

  test('an X-Terraform-Get redirect loop is rejected', async () => {
    page('/circle', '', { 'x-terraform-get': url('circle') })
    const response = await requestModuleDownload(mirror, publish(url('circle')), '1.0.0')
    expect([response.status, response.json().code]).toEqual([502, 'UPSTREAM_INVALID'])
    expect(fileRequests().length).toBeLessThan(15)
  })

  test('a module archive URL without a file extension is served, although clients would reject it', async () => {
    expect(await fetchModuleFiles(mirror, publish(url('files/net')), '1.0.0')).toEqual(FILES)
  })

  test('the fragment of a module URL is not sent to the origin', async () => {
    expect(await fetchModuleFiles(mirror, publish(url('files/net.tgz?x=1#readme')), '1.0.0')).toEqual(FILES)
    expect(fileRequests().map(([path]) => path)).toEqual(['/files/net.tgz?x=1'])
  })

  test('credentials in a module URL are sent only with that download, and are not logged', async () => {
    const module = publish(`https://me:planted%21@${REGISTRY_HOST}/files/net.tgz`)
    expect(await fetchModuleFiles(mirror, module, '1.0.0')).toEqual(FILES)
    expect(await fetchModuleFiles(mirror, publish(url('files/net.tgz')), '1.0.0')).toEqual(FILES)
    expect(fileRequests()).toEqual([
      ['/files/net.tgz', `Basic ${btoa('me:planted!')}`],
      ['/files/net.tgz', 'Bearer origin-token'],
    ])
    expect(mirror.logText).not.toMatch(/planted/)
  })

  test('a module archive is verified against a checksum file in every format that clients read', async () => {
    const hex = createHash('sha256').update(archive).digest('hex')
    const location = (path: string): string => url(`files/net.tgz?checksum=file:${encodeURIComponent(url(path))}`)
    const other = '0'.repeat(64)
    for (const list of [hex, `${other}  other.tgz\n${hex} *net.tgz\n`, `SHA256 (net.tgz) = ${hex}\n`]) {
      page('/files/sums', list)
      expect(await fetchModuleFiles(mirror, publish(location('files/sums')), '1.0.0')).toEqual(FILES)
    }
    page('/files/sums', `${other}  ./net.tgz`)
    const wrong = await requestModuleDownload(mirror, publish(location('files/sums')), '1.0.0')
    expect([wrong.status, wrong.json().code]).toEqual([502, 'CHECKSUM_MISMATCH'])
    page('/files/sums', `${hex}  other.tgz`)
    const absent = await requestModuleDownload(mirror, publish(location('files/sums')), '1.0.0')
    expect([absent.status, absent.json().code]).toEqual([502, 'UPSTREAM_INVALID'])
    expect(absent.json().error).toContain('no checksum of net.tgz')
  })

  test('an OpenTofu 1.12 direct location is used literally, with the token only if the registry requests it', async () => {
    const elsewhere = `${origin.url('cdn.example.test')}files/net`
    origin.page('cdn.example.test', '/files/net', fileReply(bufferBody(archive), 'archive'))
    await using permissiveMirror = await startMirror({
      origin,
      config: { origins: { [REGISTRY_HOST]: { token: 'origin-token', allowPrivateAddresses: true } } },
    })
    for (const sendsToken of [true, false]) {
      origin.reset()
      const module = publish(elsewhere, { use_registry_credentials: sendsToken })
      expect(await fetchModuleFiles(permissiveMirror, module, '1.0.0')).toEqual(FILES)
      expect(fileRequests()).toEqual([
        ['/at/cdn.example.test/files/net', sendsToken ? 'Bearer origin-token' : undefined],
      ])
    }
    const literal = publish('/files//net.tgz?archive=none&checksum=1', { use_registry_credentials: false })
    expect(await fetchModuleFiles(permissiveMirror, literal, '1.0.0')).toEqual(FILES)
    expect(fileRequests().at(-1)?.[0]).toBe('/files//net.tgz?archive=none&checksum=1')
  })

  test('backslashes in the paths of a module zip are treated as directory separators', async () => {
    const script = `import zipfile
info = zipfile.ZipInfo('x'); info.filename = 'modules\\\\a\\\\main.tf'
with zipfile.ZipFile('net.zip', 'w') as zip:
    zip.writestr('main.tf', '# root\\n'); zip.writestr(info, '# a\\n')`
    await using directory = await TempSourceDirectory.create({ 'make.py': script })
    directory.run('python3', 'make.py')
    origin.page(REGISTRY_HOST, '/files/net.zip', fileReply(bufferBody(directory.run('cat', 'net.zip')), 'zip'))
    expect(await fetchModuleFiles(mirror, publish(url('files/net.zip')), '1.0.0')).toEqual(FILES)
  })
})

test('a module version list may exceed the size limit for provider version lists', async () => {
  const module = publish('./unused.zip')
  const body = JSON.stringify({ modules: [{ versions: [{ version: '1.0.0', readme: 'x'.repeat(6_000_000) }] }] })
  const fault = origin.fault({ kind: 'module-versions', module }, { body })
  const response = await mirror.request(`/v1/modules/${REGISTRY_HOST}/${module}/versions`)
  expect(response.json()).toMatchObject({ modules: [{ versions: [{ version: '1.0.0' }] }] })
  expect(fault.hitCount).toBe(1)
})
