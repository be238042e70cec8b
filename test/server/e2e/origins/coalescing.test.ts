import { createHash } from 'node:crypto'
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest'
import { openDownload } from '../../../fixtures/download.ts'
import { startMirror, type TestMirror, type TestMirrorResponse } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import type { OriginRequestKind } from '../../../fixtures/origin/origin-request.ts'

const CLIENTS = 50
const PLATFORMS = ['linux_amd64', 'linux_arm64', 'darwin_arm64', 'windows_amd64']

let origin: TestOrigin

beforeAll(async () => {
  origin = await startOrigin()
})

afterEach(() => origin.reset())

afterAll(() => origin[Symbol.asyncDispose]())

function times<T>(count: number, action: (index: number) => Promise<T>): Promise<T[]> {
  return Promise.all(Array.from({ length: count }, (_, index) => action(index)))
}

function sha256(bytes: Uint8Array): string {
  return createHash('sha256').update(bytes).digest('hex')
}

/** The distinct combinations of status and body. */
function distinct(responses: readonly TestMirrorResponse[]): string[] {
  return [...new Set(responses.map(({ status, body }) => `${status} ${sha256(body)}`))]
}

/** Waits until all requests that were sent earlier have reached the mirror. */
async function untilArrived(mirror: TestMirror): Promise<void> {
  for (let i = 0; i < 3; i++) await mirror.request('/healthz')
}

describe.each([
  ['acme/widget', 'verified'],
  ['other.example.test/beta/gadget-x', 'progressive'],
])('concurrent requests for the uncached %s, with %s delivery', (provider, delivery) => {
  const config = { archives: { delivery } }

  test('50 clients share one origin request per file and get the same bytes, even if the first disconnects', async () => {
    const release = await origin.publish({ provider, version: '1.0.0', archiveBytes: 2_000_000 })
    await using mirror = await startMirror({ origin, config })

    const indexes = await times(CLIENTS, () => mirror.index(provider))
    expect(distinct(indexes)).toHaveLength(1)
    expect(indexes[0]?.json()).toEqual({ versions: { '1.0.0': {} } })
    expect(origin.requests.map(({ kind }) => kind)).toEqual(['discovery', 'versions'])

    const metadata = await times(CLIENTS, () => mirror.version(provider, '1.0.0'))
    expect(distinct(metadata)).toHaveLength(1)
    const archives = metadata[0]?.json().archives
    for (const { platform, sha256 } of release.packages) expect(archives[platform].hashes[0]).toBe(`zh:${sha256}`)
    const keys = Object.keys(origin.counts)
    expect(keys.map((key) => key.split(' ')[0]).toSorted()).toEqual(
      ['discovery', 'download', 'download', 'download', 'download', 'signature', 'sums', 'versions'].toSorted(),
    )
    expect(Object.values(origin.counts)).toEqual(keys.map(() => 1))

    origin.fault({ kind: 'archive' }, { trickle: 1_500_000 })
    const controller = new AbortController()
    const first = mirror.archive(provider, '1.0.0', 'linux_amd64', { signal: controller.signal })
    await origin.until(() => origin.count('archive') === 1)
    const others = times(CLIENTS - 1, () => mirror.archive(provider, '1.0.0', 'linux_amd64'))
    await untilArrived(mirror)
    controller.abort()
    await expect(first).rejects.toThrow('aborted')
    const responses = await others
    expect(distinct(responses)).toEqual([`200 ${release.package('linux_amd64').sha256}`])
    expect(new Set(responses.map(({ headers }) => headers['terramirror-cache']))).toEqual(new Set(['coalesced']))
    expect(origin.count('archive')).toBe(1)
    expect(origin.aborted).toBe(0)
  })

  test('50 clients that request all files in any order share one origin request per file', async () => {
    const release = await origin.publish({ provider, version: '1.0.0', archiveBytes: 300_000 })
    await using mirror = await startMirror({ origin, config })
    const all = await times(CLIENTS, (client) =>
      Promise.all([
        mirror.archive(provider, '1.0.0', PLATFORMS[client % 4] ?? ''),
        mirror.version(provider, '1.0.0'),
        mirror.index(provider),
      ]),
    )
    for (const [client, [archive, version, index]] of all.entries()) {
      expect(index.json()).toEqual({ versions: { '1.0.0': {} } })
      expect(Object.keys(version.json().archives).toSorted()).toEqual(PLATFORMS.toSorted())
      expect(sha256(archive.body)).toBe(release.package(PLATFORMS[client % 4] ?? '').sha256)
    }
    expect(Object.keys(origin.counts)).toHaveLength(1 + 1 + 4 + 1 + 1 + 4)
    expect(Math.max(...Object.values(origin.counts))).toBe(1)
  })
})

const RETRIES = 1
const failures: [OriginRequestKind, number, (mirror: TestMirror) => Promise<TestMirrorResponse>][] = [
  ['versions', 1, (mirror) => mirror.index('acme/widget')],
  ['download', 4, (mirror) => mirror.version('acme/widget', '1.0.0')],
  ['archive', 1, (mirror) => mirror.archive('acme/widget', '1.0.0', 'linux_arm64')],
]

test.each(failures)(
  'a failed %s request fails all 50 waiting clients, and the next request tries again',
  async (...[kind, requestCount, request]) => {
    await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await using mirror = await startMirror({ origin, config: { upstream: { retries: RETRIES } } })
    const arrived = Promise.withResolvers<void>()
    const fault = origin.fault({ kind }, { status: 500, until: arrived.promise })
    const responses = times(CLIENTS, () => request(mirror))
    await origin.until(() => fault.hitCount > 0)
    await untilArrived(mirror)
    arrived.resolve()
    for (const response of await responses) {
      expect(response.status).toBe(502)
      expect(response.json()).toMatchObject({
        code: 'UPSTREAM_STATUS',
        upstream_status: 500,
        upstream_url: expect.stringMatching(/^https:\/\/registry\.example\.test\//),
        error: expect.stringContaining('500'),
        request_id: response.headers['x-request-id'],
      })
    }
    expect(fault.hitCount).toBe(requestCount * (1 + RETRIES))

    fault.clear()
    const next = await times(CLIENTS, () => request(mirror))
    expect(distinct(next)).toHaveLength(1)
    expect(next[0]?.status).toBe(200)
  },
)

test("a download continues after its client disconnects, and the client's retry joins it", async () => {
  const release = await origin.publish({ provider: 'acme/slow', version: '5.9.1', archiveBytes: 1_500_000 })
  // The download takes twice the idle timeout, which limits only the time without data.
  await using mirror = await startMirror({ origin, config: { upstream: { idleTimeout: '3s' } } })
  origin.fault({ kind: 'archive' }, { trickle: 250_000 })
  const request = (signal?: AbortSignal) =>
    mirror.archive('acme/slow', '5.9.1', 'linux_amd64', signal === undefined ? {} : { signal })

  const controller = new AbortController()
  const cut = request(controller.signal)
  await origin.until(() => origin.count('archive') === 1)
  controller.abort()
  await expect(cut).rejects.toThrow('aborted')
  const retry = await request()
  const later = await request()
  for (const response of [retry, later]) expect(sha256(response.body)).toBe(release.package('linux_amd64').sha256)
  expect(retry.headers['terramirror-cache']).toBe('coalesced')
  expect(later.headers['terramirror-cache']).toBe('hit')
  expect(origin.count('archive')).toBe(1)
  expect(origin.aborted).toBe(0)
})

test('a download whose only client disconnected is completed and cached', async () => {
  const release = await origin.publish({ provider: 'acme/left', version: '1.0.0', archiveBytes: 400_000 })
  await using mirror = await startMirror({ origin })
  origin.fault({ kind: 'archive' }, { trickle: 400_000 })
  const controller = new AbortController()
  const cut = mirror.archive('acme/left', '1.0.0', 'darwin_arm64', { signal: controller.signal })
  await origin.until(() => origin.count('archive') === 1)
  controller.abort()
  await expect(cut).rejects.toThrow('aborted')
  await origin.until(() => origin.requests.some(({ kind, outcome }) => kind === 'archive' && outcome === 'answered'))
  origin.fault({ kind: 'archive' }, { status: 500 })
  const retry = await mirror.archive('acme/left', '1.0.0', 'darwin_arm64')
  expect(sha256(retry.body)).toBe(release.package('darwin_arm64').sha256)
  expect(origin.count('archive')).toBe(1)
})

test('an interrupted client resumes with a range request, without another download from the origin', async () => {
  const release = await origin.publish({
    provider: 'acme/large',
    version: '1.0.0',
    platforms: ['linux_amd64'],
    archiveBytes: 30_000_000,
  })
  const { sha256: digest, body } = release.package('linux_amd64')
  await using mirror = await startMirror({ origin })
  const path = mirror.archivePath('acme/large', '1.0.0', 'linux_amd64')
  const download = await openDownload(mirror, path)
  await download.until(1_000_000)
  download.abort()
  const { bytes, complete } = await download.end
  expect(complete).toBe(false)
  expect(bytes).toBeLessThan(body.size)

  const rest = await mirror.request(path, {
    headers: { range: `bytes=${bytes}-`, 'if-range': download.headers.etag ?? '' },
  })
  expect(rest.status).toBe(206)
  expect(rest.headers['content-range']).toBe(`bytes ${bytes}-${body.size - 1}/${body.size}`)
  const whole = await mirror.request(path)
  expect(sha256(whole.body)).toBe(digest)
  expect(rest.body.equals(whole.body.subarray(bytes))).toBe(true)
  expect(origin.count('archive')).toBe(1)
  const cut = mirror.logLines.find(({ msg, aborted }) => msg === 'request' && aborted === true)
  // The logged bytes are those that the client received, plus at most those in transit.
  expect(cut?.bytes).toBeGreaterThan(bytes / 2)
  expect(cut).not.toHaveProperty('err')
})

test('a warm mirror correctly serves 200 concurrent clients with mixed requests', {
  timeout: 120_000,
}, async () => {
  const providers = ['acme/one', 'acme/two', 'other.example.test/acme/three']
  const versions = ['1.0.0', '2.0.0-rc.1']
  const digests = new Map<string, string>()
  await using mirror = await startMirror({ origin })
  for (const provider of providers) {
    for (const version of versions) {
      const release = await origin.publish({ provider, version, archiveBytes: 500_000 })
      for (const { platform, sha256 } of release.packages) digests.set(`${provider} ${version} ${platform}`, sha256)
    }
  }
  for (const name of digests.keys()) {
    const [provider = '', version = '', platform = ''] = name.split(' ')
    expect((await mirror.archive(provider, version, platform)).status).toBe(200)
  }
  origin.reset()
  const metadata = new Map<string, string>()
  const assertSameMetadata = (name: string, { status, body }: TestMirrorResponse): void => {
    expect(status, name).toBe(200)
    expect(body.toString(), name).toBe(metadata.get(name) ?? body.toString())
    metadata.set(name, body.toString())
  }
  const names = [...digests.keys()]
  const requests: ((name: string, digest: string) => Promise<void>)[] = [
    async (name, digest) => {
      const [provider = '', version = '', platform = ''] = name.split(' ')
      expect(sha256((await mirror.archive(provider, version, platform)).body)).toBe(digest)
    },
    async (name, digest) => {
      const [provider = '', version = '', platform = ''] = name.split(' ')
      const head = await mirror.archive(provider, version, platform, { method: 'HEAD' })
      expect(head).toMatchObject({ status: 200, headers: { etag: `"${digest}"` } })
    },
    async (name, digest) => {
      const [provider = '', version = '', platform = ''] = name.split(' ')
      const part = await mirror.archive(provider, version, platform, { headers: { range: 'bytes=1000-1999' } })
      expect(part).toMatchObject({ status: 206, headers: { etag: `"${digest}"`, 'content-length': '1000' } })
    },
    async (name) => {
      const [provider = ''] = name.split(' ')
      assertSameMetadata(provider, await mirror.index(provider))
    },
    async (name) => {
      const [provider = '', version = ''] = name.split(' ')
      const response = await mirror.version(provider, version)
      expect(Object.keys(response.json().archives)).toHaveLength(PLATFORMS.length)
      // An h1 may be computed during the test, so the responses may differ in that. The signed hash is always first.
      for (const platform of PLATFORMS) {
        const [first] = response.json().archives[platform].hashes
        expect(first).toBe(`zh:${digests.get(`${provider} ${version} ${platform}`)}`)
      }
    },
    async () => expect((await mirror.request('/readyz')).json()).toEqual({ status: 'ready' }),
    async () => expect((await mirror.request('/providers/unknown.example.test/a/b/index.json')).status).toBe(404),
    async () => expect(await mirror.metrics()).toContain('terramirror_requests_total'),
  ]
  await times(200, async (client) => {
    const name = names[(client * 7) % names.length] ?? ''
    await requests[client % requests.length]?.(name, digests.get(name) ?? '')
  })
  expect(origin.counts).toEqual({})
})
