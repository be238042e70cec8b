import { setTimeout as delay } from 'node:timers/promises'
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { type MirrorRequestOptions, startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import type { TestProviderRelease } from '../../../fixtures/origin/release.ts'

const PLATFORM = 'linux_amd64'
const ARCHIVE_BYTES = 700_000

let origin: TestOrigin
let mirror: TestMirror
let release: TestProviderRelease
let bytes: Buffer
let etag: string

beforeAll(async () => {
  origin = await startOrigin()
  release = await origin.publish({ provider: 'acme/widget', version: '1.0.0', archiveBytes: ARCHIVE_BYTES })
  mirror = await startMirror({ origin })
  bytes = await release.package(PLATFORM).bytes()
  etag = `"${release.package(PLATFORM).sha256}"`
  const warmed = await mirror.archive('acme/widget', '1.0.0', PLATFORM)
  expect(warmed.body.equals(bytes)).toBe(true)
  // The h1 is added in the background, and must not appear between two responses that are compared.
  while (!(await mirror.version('acme/widget', '1.0.0')).body.includes('"h1:')) await delay(20)
})
beforeEach(() => origin.reset())
afterAll(async () => {
  await mirror[Symbol.asyncDispose]()
  await origin[Symbol.asyncDispose]()
})

const get = (headers: Record<string, string>, method = 'GET') =>
  mirror.archive('acme/widget', '1.0.0', PLATFORM, { headers, method })

describe('methods', () => {
  const paths = [
    '/',
    '/healthz',
    '/providers/registry.example.test/acme/widget/index.json',
    '/providers/registry.example.test/acme/widget/1.0.0.json',
    '/providers/registry.example.test/acme/widget/1.0.0/linux_amd64/x.zip',
  ]
  const methods = ['POST', 'PUT', 'DELETE', 'PATCH', 'OPTIONS', 'PROPFIND']
  test.each(methods)(
    '%s returns 405 with an Allow header on every path, without contacting the origin',
    async (method) => {
      for (const path of paths) {
        const response = await mirror.request(path, { method })
        expect(response.status).toBe(405)
        expect(response.headers.allow).toBe('GET, HEAD')
        expect(response.json()).toMatchObject({
          code: 'METHOD_NOT_ALLOWED',
          request_id: response.headers['x-request-id'],
        })
      }
      expect(origin.connections).toBe(0)
    },
  )

  test.each([
    ['POST', '/admin/api/v1/warm', 405],
    ['POST', '/warm', 405],
    ['GET', '/admin/api/v1/jobs', 404],
    ['GET', '/console/', 404],
  ])('%s %s at the port for clients names the admin port', async (method, path, status) => {
    const response = await mirror.request(path, { method })
    expect([response.status, response.json().error]).toEqual([status, expect.stringMatching(/admin\.listen.*8444/)])
  })
})

describe('HEAD requests', () => {
  const paths: [string, string][] = [
    ['index.json', '/providers/registry.example.test/acme/widget/index.json'],
    ['VERSION.json', '/providers/registry.example.test/acme/widget/1.0.0.json'],
    ['a cached archive', '/providers/registry.example.test/acme/widget/1.0.0/linux_amd64/x.zip'],
    ['a version that does not exist', '/providers/registry.example.test/acme/widget/9.9.9.json'],
    ['an archive that does not exist', '/providers/registry.example.test/acme/widget/1.0.0/plan9_mips/x.zip'],
    ['a provider that does not exist', '/providers/registry.example.test/acme/nothing/index.json'],
    ['an origin that is not allowed', '/providers/elsewhere.example/acme/widget/index.json'],
    ['a hostile host', '/providers/127.0.0.1/acme/widget/index.json'],
    ['a hostile path', '/providers/%2e%2e/acme/widget/index.json'],
    ['a misplaced registry request', '/v1/providers/acme/widget/versions'],
    ['/healthz', '/healthz'],
    ['/readyz', '/readyz'],
  ]
  test.each(paths)('HEAD returns the same status and headers as GET, without a body, for %s', async (_what, path) => {
    const whole = await mirror.request(path)
    const head = await mirror.request(path, { method: 'HEAD' })
    expect(head.status).toBe(whole.status)
    expect(head.headers['content-type']).toBe(whole.headers['content-type'])
    expect(head.body).toHaveLength(0)
    expect(whole.headers['content-length']).toBe(String(whole.body.length))
    expect(head.headers['content-length']).toBe(whole.headers['content-length'])
    expect(head.headers['transfer-encoding']).toBeUndefined()
    expect(head.headers['cache-control']).toBe(whole.headers['cache-control'])
    expect(head.headers.etag).toBe(whole.headers.etag)
  })

  test('HEAD /metrics returns 200 without a body', async () => {
    const head = await mirror.request('/metrics', { method: 'HEAD' })
    expect(head.status).toBe(200)
    expect(head.headers['content-type']).toMatch(/^text\/plain/)
    expect(head.body).toHaveLength(0)
  })

  test('HEAD for an uncached archive responds immediately without a length, and starts one shared download', async () => {
    await origin.publish({ provider: 'acme/cold', version: '1.0.0' })
    const slow = origin.fault({ kind: 'archive', provider: 'acme/cold' }, { stall: 0.5 })
    const head = await mirror.archive('acme/cold', '1.0.0', PLATFORM, { method: 'HEAD' })
    expect(head.status).toBe(200)
    expect(head.headers['content-type']).toBe('application/zip')
    expect(head.headers['content-length']).toBeUndefined()
    expect(head.headers['accept-ranges']).toBeUndefined()
    await origin.until(() => slow.hitCount === 1)

    const second = await mirror.archive('acme/cold', '1.0.0', PLATFORM, { method: 'HEAD' })
    expect(second.headers['terramirror-cache']).toBe('coalesced')
    expect(origin.count('archive acme/cold')).toBe(1)
    expect(origin.count('HEAD')).toBe(0)
  })

  test('a GET after a HEAD for an uncached archive joins the same origin download', async () => {
    const cold = await origin.publish({ provider: 'acme/cool', version: '1.0.0' })
    origin.fault({ kind: 'archive' }, { delayMs: 300 })
    const head = await mirror.archive('acme/cool', '1.0.0', PLATFORM, { method: 'HEAD' })
    expect(head.headers['terramirror-cache']).toBe('miss')
    const whole = await mirror.archive('acme/cool', '1.0.0', PLATFORM)
    expect(whole.headers['terramirror-cache']).toBe('coalesced')
    expect(whole.body.equals(await cold.package(PLATFORM).bytes())).toBe(true)
    expect(origin.count('archive acme/cool')).toBe(1)
    const after = await mirror.archive('acme/cool', '1.0.0', PLATFORM, { method: 'HEAD' })
    expect(after.headers).toMatchObject({ 'content-length': String(whole.body.length), 'accept-ranges': 'bytes' })
  })
})

describe('ranges of a cached archive', () => {
  const satisfiable: [string, number, number][] = [
    ['bytes=0-99', 0, 100],
    ['bytes=100-', 100, -1],
    ['bytes=-100', -100, -1],
    ['bytes=0-0', 0, 1],
    ['bytes=600000-99999999', 600_000, -1],
    ['bytes=-99999999', 0, -1],
    ['BYTES=5-9', 5, 10],
  ]
  test.each(satisfiable)('Range: %s returns 206 with the requested bytes', async (range, start, end) => {
    const response = await get({ range })
    const size = bytes.length
    const from = start < 0 ? size + start : start
    const to = end < 0 ? size : end
    expect(response.status).toBe(206)
    expect(response.headers['content-range']).toBe(`bytes ${from}-${to - 1}/${size}`)
    expect(response.headers['content-length']).toBe(String(to - from))
    expect(response.body.equals(bytes.subarray(from, to))).toBe(true)
    expect(response.headers.etag).toBe(etag)
  })

  const ignored = ['bytes=0-1,5-9', 'bytes=0-1, 700-', 'lines=1-2', 'bytes=9-5', 'bytes=', 'bytes=-', 'bytes=a-b', 'x']
  test.each(ignored)('Range: %s is ignored and returns the whole archive with 200', async (range) => {
    const response = await get({ range })
    expect(response.status).toBe(200)
    expect(response.headers['content-range']).toBeUndefined()
    expect(response.body.equals(bytes)).toBe(true)
  })

  test.each(['bytes=99999999-', 'bytes=99999999-999999999', 'bytes=-0'])(
    "Range: %s returns 416 with the archive's size",
    async (range) => {
      const response = await get({ range })
      expect(response.status).toBe(416)
      expect(response.headers['content-range']).toBe(`bytes */${bytes.length}`)
      expect(response.body).toHaveLength(0)
    },
  )

  test('If-Range returns the range if the ETag matches, and otherwise the whole archive', async () => {
    expect((await get({ range: 'bytes=0-9', 'if-range': etag })).status).toBe(206)
    for (const ifRange of ['"other"', `W/${etag}`, new Date().toUTCString()]) {
      const whole = await get({ range: 'bytes=0-9', 'if-range': ifRange })
      expect(whole.status).toBe(200)
      expect(whole.body).toHaveLength(bytes.length)
    }
    // If-Range is evaluated before the range itself.
    expect((await get({ range: 'bytes=99999999-', 'if-range': '"other"' })).status).toBe(200)
  })

  test('a matching If-None-Match returns 304, also for range and HEAD requests', async () => {
    for (const ifNoneMatch of [etag, `"other", ${etag}`, `W/${etag}`, '*']) {
      const response = await get({ 'if-none-match': ifNoneMatch })
      expect(response.status, ifNoneMatch).toBe(304)
      expect(response.body).toHaveLength(0)
      expect(response.headers.etag).toBe(etag)
      expect((await get({ 'if-none-match': ifNoneMatch, range: 'bytes=0-9' })).status).toBe(304)
      expect((await get({ 'if-none-match': ifNoneMatch }, 'HEAD')).status).toBe(304)
    }
    expect((await get({ 'if-none-match': '"other"' })).status).toBe(200)
  })

  test('HEAD ignores a range', async () => {
    const head = await get({ range: 'bytes=0-9' }, 'HEAD')
    expect(head.status).toBe(200)
    expect(head.headers['content-length']).toBe(String(bytes.length))
  })

  test('a range request for an uncached archive downloads the whole archive once and returns the range', async () => {
    const cold = await origin.publish({ provider: 'acme/ranged', version: '1.0.0' })
    const response = await mirror.archive('acme/ranged', '1.0.0', PLATFORM, { headers: { range: 'bytes=10-19' } })
    expect(response.status).toBe(206)
    expect(response.body.equals((await cold.package(PLATFORM).bytes()).subarray(10, 20))).toBe(true)
    expect(origin.requests.filter(({ kind }) => kind === 'archive').map(({ headers }) => headers.range)).toEqual([
      undefined,
    ])
  })
})

describe('content encoding and media types', () => {
  const encodings = ['gzip', 'gzip, deflate, br, zstd', 'br;q=1.0, *;q=0.5', 'identity;q=0, gzip']
  test.each(encodings)('Accept-Encoding: %s gets the identity coding with an exact length', async (encoding) => {
    const options: MirrorRequestOptions = { headers: { 'accept-encoding': encoding } }
    const index = await mirror.index('acme/widget', options)
    const version = await mirror.version('acme/widget', '1.0.0', options)
    const archive = await mirror.archive('acme/widget', '1.0.0', PLATFORM, options)
    for (const response of [index, version, archive]) {
      expect(response.headers['content-encoding']).toBeUndefined()
      expect(response.headers['content-length']).toBe(String(response.body.length))
      expect(response.headers['cache-control']).toContain('no-transform')
    }
    expect(archive.body.equals(bytes)).toBe(true)
  })

  test('metadata and archives have exactly the media types that clients require', async () => {
    expect((await mirror.index('acme/widget')).headers['content-type']).toBe('application/json')
    expect((await mirror.version('acme/widget', '1.0.0')).headers['content-type']).toBe('application/json')
    expect((await get({})).headers['content-type']).toBe('application/zip')
  })
})
