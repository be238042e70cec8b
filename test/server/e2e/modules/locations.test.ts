import { createHash } from 'node:crypto'
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { SourceFolder } from '../../../fixtures/archive-fixture.ts'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { HOST } from '../../../fixtures/mirror-workspace.ts'
import { askModule, fetchModule, locationOf } from '../../../fixtures/module-client.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { bufferBody, fileReply } from '../../../fixtures/origin/reply.ts'

const FILES = { 'main.tf': '# root\n', 'modules/a/main.tf': '# a\n' }

let opened: AsyncDisposableStack
let origin: TestOrigin
let mirror: TestMirror
let archive: Buffer
let count = 0

beforeAll(async () => {
  opened = new AsyncDisposableStack()
  origin = opened.use(await startOrigin({ tokens: { [HOST]: 'origin-token' } }))
  mirror = opened.use(
    await startMirror({
      origin,
      config: {
        upstream: { retries: 0 },
        origins: { [HOST]: { token: 'origin-token' } },
        log: { format: 'json', level: 'trace' },
      },
    }),
  )
  await using folder = await SourceFolder.make(FILES)
  archive = folder.run('tar', '-cz', 'main.tf', 'modules')
  for (const path of ['/files/net.tgz', '/files/net', '/files//net.tgz'])
    origin.page(HOST, path, fileReply(bufferBody(archive), 'archive'))
})
afterAll(() => opened.disposeAsync())
beforeEach(() => origin.reset())

/** Publishes a module under a name of its own. */
function publish(location: string, fields?: Record<string, unknown>): string {
  count += 1
  const module = `acme/located${count}/aws`
  const answer = fields === undefined ? {} : ({ answer: 'json', fields } as const)
  origin.publishModule({ module, version: '1.0.0', location, ...answer })
  return module
}

function page(path: string, content: string, headers: Record<string, string> = {}): void {
  origin.page(HOST, path, {
    status: 200,
    headers: { 'content-type': 'text/html', ...headers },
    body: bufferBody(content),
  })
}

const url = (rest: string): string => `https://${HOST}/${rest}`
/** The requests below `/files`, with their `Authorization`. */
const asked = (): [string, string | undefined][] =>
  origin.requests.filter(({ kind }) => kind === 'other').map((request) => [request.url, request.headers.authorization])

describe('a module location that clients accept works through the mirror', () => {
  test('a URL whose answer leads on by X-Terraform-Get', async () => {
    page('/module', '', { 'x-terraform-get': './files/net.tgz' })
    expect(await fetchModule(mirror, publish(url('module')), '1.0.0')).toEqual(FILES)
    expect(asked().map(([path]) => path)).toEqual(['/module?terraform-get=1', '/files/net.tgz'])
  })

  test('a URL whose page leads on by <meta name="terraform-get">, subfolders joined', async () => {
    const link = url('files/net.tgz//modules?token=a&amp;b=1')
    page('/page', `<html><head><meta charset="utf-8"><META content="${link}" name="terraform-get" /></head></html>`)
    const module = publish(url('page//a?x=1'))
    const { subfolder } = locationOf(await askModule(mirror, module, '1.0.0'), module, '1.0.0')
    expect(subfolder).toBe('modules/a')
    expect(asked().map(([path]) => path)).toEqual(['/page?x=1&terraform-get=1', '/files/net.tgz?token=a&b=1'])
  })

  test('pages that lead in a circle are refused', async () => {
    page('/circle', '', { 'x-terraform-get': url('circle') })
    const answer = await askModule(mirror, publish(url('circle')), '1.0.0')
    expect([answer.status, answer.json().code]).toEqual([502, 'UPSTREAM_INVALID'])
    expect(asked().length).toBeLessThan(15)
  })

  test('an archive without a suffix, which clients refuse but the mirror always served', async () => {
    expect(await fetchModule(mirror, publish(url('files/net')), '1.0.0')).toEqual(FILES)
  })

  test('a fragment, which nobody gets', async () => {
    expect(await fetchModule(mirror, publish(url('files/net.tgz?x=1#readme')), '1.0.0')).toEqual(FILES)
    expect(asked().map(([path]) => path)).toEqual(['/files/net.tgz?x=1'])
  })

  test('a user name and password, which go with this download only and are shown nowhere', async () => {
    const module = publish(`https://me:planted%21@${HOST}/files/net.tgz`)
    expect(await fetchModule(mirror, module, '1.0.0')).toEqual(FILES)
    expect(await fetchModule(mirror, publish(url('files/net.tgz')), '1.0.0')).toEqual(FILES)
    expect(asked()).toEqual([
      ['/files/net.tgz', `Basic ${btoa('me:planted!')}`],
      ['/files/net.tgz', 'Bearer origin-token'],
    ])
    expect(mirror.logText).not.toMatch(/planted/)
  })

  test('a checksum file, in every format that clients read', async () => {
    const hex = createHash('sha256').update(archive).digest('hex')
    const location = (path: string): string => url(`files/net.tgz?checksum=file:${encodeURIComponent(url(path))}`)
    const other = '0'.repeat(64)
    for (const list of [hex, `${other}  other.tgz\n${hex} *net.tgz\n`, `SHA256 (net.tgz) = ${hex}\n`]) {
      page('/files/sums', list)
      expect(await fetchModule(mirror, publish(location('files/sums')), '1.0.0')).toEqual(FILES)
    }
    page('/files/sums', `${other}  ./net.tgz`)
    const wrong = await askModule(mirror, publish(location('files/sums')), '1.0.0')
    expect([wrong.status, wrong.json().code]).toEqual([502, 'CHECKSUM_MISMATCH'])
    page('/files/sums', `${hex}  other.tgz`)
    const absent = await askModule(mirror, publish(location('files/sums')), '1.0.0')
    expect([absent.status, absent.json().code]).toEqual([502, 'UPSTREAM_INVALID'])
    expect(absent.json().error).toContain('no checksum of net.tgz')
  })

  test('a direct location of OpenTofu 1.12, a plain URL with the token only if the registry wants that', async () => {
    const elsewhere = `${origin.url('cdn.example.test')}files/net`
    origin.page('cdn.example.test', '/files/net', fileReply(bufferBody(archive), 'archive'))
    await using private_ = await startMirror({
      origin,
      config: { origins: { [HOST]: { token: 'origin-token', allowPrivateAddresses: true } } },
    })
    for (const wanted of [true, false]) {
      origin.reset()
      const module = publish(elsewhere, { use_registry_credentials: wanted })
      expect(await fetchModule(private_, module, '1.0.0')).toEqual(FILES)
      expect(asked()).toEqual([['/at/cdn.example.test/files/net', wanted ? 'Bearer origin-token' : undefined]])
    }
    const literal = publish('/files//net.tgz?archive=none&checksum=1', { use_registry_credentials: false })
    expect(await fetchModule(private_, literal, '1.0.0')).toEqual(FILES)
    expect(asked().at(-1)?.[0]).toBe('/files//net.tgz?archive=none&checksum=1')
  })

  test('a zip whose paths have backslashes', async () => {
    const script = `import zipfile
info = zipfile.ZipInfo('x'); info.filename = 'modules\\\\a\\\\main.tf'
with zipfile.ZipFile('net.zip', 'w') as zip:
    zip.writestr('main.tf', '# root\\n'); zip.writestr(info, '# a\\n')`
    await using folder = await SourceFolder.make({ 'make.py': script })
    folder.run('python3', 'make.py')
    origin.page(HOST, '/files/net.zip', fileReply(bufferBody(folder.run('cat', 'net.zip')), 'zip'))
    expect(await fetchModule(mirror, publish(url('files/net.zip')), '1.0.0')).toEqual(FILES)
  })
})

test('a list of module versions may be larger than one of provider versions', async () => {
  const module = publish('./unused.zip')
  const body = JSON.stringify({ modules: [{ versions: [{ version: '1.0.0', readme: 'x'.repeat(6_000_000) }] }] })
  const fault = origin.fault({ kind: 'module-versions', module }, { body })
  const answer = await mirror.ask(`/v1/modules/${HOST}/${module}/versions`)
  expect(answer.json()).toMatchObject({ modules: [{ versions: [{ version: '1.0.0' }] }] })
  expect(fault.struck).toBe(1)
})
