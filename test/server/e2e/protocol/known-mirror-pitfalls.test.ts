import { existsSync } from 'node:fs'
import { readFile, rm, writeFile } from 'node:fs/promises'
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { refreshProviderVersion } from '../../../fixtures/admin-client.ts'
import {
  assertArchiveServed,
  assertDigestListed,
  getBlobFilePath,
  publishTestArchive,
  requestTestArchive,
  sha256,
  startWarmMirror,
} from '../../../fixtures/cached-archive.ts'
import { startMirror, type TestMirror, type TestMirrorResponse } from '../../../fixtures/mirror-fixture.ts'
import type { FaultBehavior } from '../../../fixtures/origin/fault.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { createOriginSigningKey, type OriginSigningKey } from '../../../fixtures/origin/origin-key.ts'
import { TestClock } from '../../../fixtures/test-clock.ts'

/**
 * Bugs that other mirrors have had (code-anchors, sections 4 to 12, and field reports). Most have more tests elsewhere.
 * This file has the whole list, and tests each bug with one variation from its original report.
 */

const MINUTE = 60_000
const YEAR = 365 * 24 * 60 * MINUTE
const SLOW_HOST = 'other.example.test'

const opened = new AsyncDisposableStack()
let origin: TestOrigin
/** For the tests that need nothing but a provider of their own. */
let shared: TestMirror

beforeAll(async () => {
  origin = opened.use(await startOrigin())
  shared = opened.use(await startMirror({ origin }))
})
beforeEach(() => origin.reset())
afterAll(() => opened.disposeAsync())

function jsonResponse(document: unknown): FaultBehavior {
  return { status: 200, contentType: 'application/json', body: JSON.stringify(document) }
}

async function listed(mirror: TestMirror, provider: string): Promise<string[]> {
  const response = await mirror.index(provider)
  expect(response.status, response.body.toString()).toBe(200)
  return Object.keys(response.json().versions)
}

describe('archive file names', () => {
  const names: [string, string, (platform: string) => string][] = [
    ['acme/widget', '1.2.0', (platform) => `terraform-provider-other_v1.2.0_${platform}.zip`],
    ['acme/google-beta', '2.0.0-rc.1', (platform) => `2.0.0+rc-1.${platform}.archive`],
  ]
  test.each(names)(
    '%s %s is verified by the file name in its metadata, not by the conventional name or the URL',
    async (provider, version, filename) => {
      const derived = `${'b'.repeat(64)}  terraform-provider-${provider.split('/')[1]}_${version}_linux_amd64.zip\n`
      const release = await origin.publish({
        provider,
        version,
        filename,
        sums: (text) => `${derived}${text}`,
        document: (each) => ({ ...each, download_url: `${each.download_url}`.replace(/[^/]+$/, 'blob') }),
      })
      const { archives } = (await shared.version(provider, version)).json()
      for (const { platform, sha256 } of release.packages) expect(archives[platform].hashes[0]).toBe(`zh:${sha256}`)
      assertArchiveServed(await shared.archive(provider, version, 'linux_amd64'), release.package('linux_amd64'))
    },
  )
})

describe('multiple keys and signatures', () => {
  let keys: Record<'own' | 'second' | 'stranger', OriginSigningKey>
  beforeAll(async () => {
    const [own, second, stranger] = await Promise.all([
      createOriginSigningKey(),
      createOriginSigningKey(),
      createOriginSigningKey(),
    ])
    keys = { own, second, stranger }
  })

  type Name = 'own' | 'second' | 'stranger'
  const orders: [signers: Name[], listed: Name[]][] = [
    [['own'], ['own', 'second', 'stranger']],
    [['own'], ['second', 'own', 'stranger']],
    [['own'], ['stranger', 'second', 'own']],
    [['stranger', 'own'], ['own']],
    [
      ['own', 'stranger'],
      ['second', 'own'],
    ],
  ]
  test.each(orders)('a release signed by %j verifies if the listed keys are %j', async (signers, names) => {
    const provider = `keys/${[...signers, 'of', ...names].join('-')}`
    const [key, listedKeys] = [signers, names].map((some) => some.map((name) => keys[name]))
    const release = await origin.publish({ provider, version: '1.0.0', key: key ?? null, listedKeys: listedKeys ?? [] })
    assertArchiveServed(await shared.archive(provider, '1.0.0', 'linux_amd64'), release.package('linux_amd64'))
  })
})

describe('incomplete archive files', () => {
  const contents: [string, (bytes: Buffer) => Buffer][] = [
    ['all of it is zeros', (bytes) => Buffer.alloc(bytes.length)],
    ['its second half is zeros', (bytes) => Buffer.concat([bytes.subarray(0, bytes.length / 2)], bytes.length)],
  ]
  test.each(contents)(
    'a cached archive of the right size is fetched again on first use if %s',
    async (_what, corrupt) => {
      const archive = await publishTestArchive(origin)
      await using mirror = await startWarmMirror({ origin }, archive)
      const file = getBlobFilePath(mirror, archive.sha256)
      const corrupted = corrupt(await readFile(file))
      expect(corrupted).toHaveLength(archive.body.size)
      await rm(file)
      await writeFile(file, corrupted)
      await mirror.restart()
      assertArchiveServed(await requestTestArchive(mirror), archive)
      expect(origin.count('archive')).toBe(1)
    },
  )

  test('during a download, no blob exists under its final name and HEAD reports no length', async () => {
    const archive = await publishTestArchive(origin)
    await using mirror = await startMirror({ origin, config: { upstream: { idleTimeout: '2s' } } })
    await mirror.version('acme/widget', '1.0.0')
    const stalled = origin.fault({ kind: 'archive', times: 1 }, { stall: 0.5 })
    const download = requestTestArchive(mirror)
    await origin.until(() => stalled.hitCount === 1)
    const head = await mirror.archive('acme/widget', '1.0.0', 'linux_amd64', { method: 'HEAD' })
    expect([head.status, head.headers['content-length'], head.headers['accept-ranges']]).toEqual([
      200,
      undefined,
      undefined,
    ])
    expect(existsSync(getBlobFilePath(mirror, archive.sha256))).toBe(false)
    assertArchiveServed(await download, archive)
    expect(existsSync(getBlobFilePath(mirror, archive.sha256))).toBe(true)
  })
})

describe('expiry of service discovery', () => {
  test.each([
    ['without a restart', false],
    ['across a restart', true],
  ])('the mirror follows a registry whose service URL changes, %s', async (_what, restart) => {
    const clock = new TestClock()
    await using mirror = await startMirror({ origin, now: clock.now })
    await origin.publish({ provider: 'acme/moving', version: '1.0.0' })
    expect(await listed(mirror, 'acme/moving')).toEqual(['1.0.0'])

    origin.fault({ kind: 'versions' }, { status: 404 })
    origin.fault({ kind: 'discovery' }, jsonResponse({ 'providers.v1': '/moved/' }))
    origin.fault(
      { when: ({ url }) => url === '/moved/acme/moving/versions' },
      jsonResponse({ versions: [{ version: '2.0.0' }] }),
    )
    clock.advance(61 * MINUTE)
    if (restart) await mirror.restart()
    expect(await listed(mirror, 'acme/moving')).toEqual(['2.0.0'])
    expect(origin.count('discovery')).toBe(2)
  })
})

describe('media type parsing', () => {
  test.each(['application/json; charset=utf-8', 'Application/JSON', 'application/json;charset="UTF-8"'])(
    'the mirror accepts %s from an origin as JSON, and responds with plain application/json',
    async (contentType) => {
      const provider = `acme/typed-${contentType.length}`
      const release = await origin.publish({ provider, version: '1.0.0' })
      origin.fault({ kind: ['discovery', 'versions', 'download'] }, { contentType })
      await using mirror = await startMirror({ origin })
      expect(await listed(mirror, provider)).toEqual(['1.0.0'])
      const document = await mirror.version(provider, '1.0.0')
      expect([document.status, document.headers['content-type']]).toEqual([200, 'application/json'])
      assertArchiveServed(await mirror.archive(provider, '1.0.0', 'linux_amd64'), release.package('linux_amd64'))
    },
  )
})

describe('the source of listed hashes', () => {
  const wrong: [string, FaultBehavior][] = [
    ['a changed byte', { wrongBytes: true }],
    ['a truncated body', { shortChunked: 0.9 }],
  ]
  test.each(wrong)(
    'an archive with %s is rejected, and VERSION.json keeps the signed hash',
    async (_what, behavior) => {
      const archive = await publishTestArchive(origin)
      await using mirror = await startMirror({ origin })
      await assertDigestListed(mirror, archive)
      const corrupted = origin.fault({ kind: 'archive' }, behavior)
      const rejected = await requestTestArchive(mirror)
      expect([rejected.status, rejected.json().code]).toEqual([502, 'CHECKSUM_MISMATCH'])
      await assertDigestListed(mirror, archive)
      corrupted.clear()
      await refreshProviderVersion(mirror, 'registry.example.test/acme/widget', '1.0.0')
      assertArchiveServed(await requestTestArchive(mirror), archive)
      await assertDigestListed(mirror, archive)
    },
  )
})

describe('conditional requests to the origin', () => {
  test.each([
    ['right', 0],
    ['a year ahead', YEAR],
    ['a year behind', -YEAR],
  ])(
    'a new version appears if the clock is %s, because the mirror never sends If-Modified-Since',
    async (_what, skew) => {
      const provider = `acme/dated-${skew}`.replace('-', 'm')
      await origin.publish({ provider, version: '1.0.0' })
      const lastModified = { 'last-modified': 'Sun, 06 Nov 1994 08:49:37 GMT' }
      origin.fault({ kind: ['versions', 'discovery', 'download'] }, { headers: lastModified })
      const unchanged = origin.fault(
        { when: ({ headers }) => headers['if-modified-since'] !== undefined },
        { status: 304 },
      )
      const clock = new TestClock()
      clock.advance(skew)
      await using mirror = await startMirror({ origin, now: clock.now })
      expect(await listed(mirror, provider)).toEqual(['1.0.0'])
      await origin.publish({ provider, version: '1.1.0' })
      clock.advance(6 * MINUTE)
      expect(await listed(mirror, provider)).toEqual(['1.0.0', '1.1.0'])
      expect(unchanged.hitCount).toBe(0)
    },
  )

  test("an interrupted download is resumed with the origin's ETag in If-Range", async () => {
    const archive = await publishTestArchive(origin)
    origin.fault({ kind: 'archive', times: 1 }, { torn: 0.5 })
    await using mirror = await startMirror({ origin })
    assertArchiveServed(await requestTestArchive(mirror), archive)
    const [, rest] = origin.requests.filter(({ kind }) => kind === 'archive')
    expect(rest?.headers).toMatchObject({
      'if-range': `"${archive.sha256}"`,
      range: expect.stringMatching(/^bytes=\d+-$/),
    })
  })
})

describe('the version list of an online mirror', () => {
  test.each([
    ['one of three versions', '1.0.0', ['0.9.0', '1.0.0', '1.1.0']],
    ['a pre-release', '2.0.0-rc.1', ['1.0.0', '2.0.0-rc.1', '2.0.0']],
  ])(
    "all of the origin's versions are listed if only %s is cached, also after a restart",
    async (_what, cached, versions) => {
      const provider = `lists/of-${cached.length}`
      for (const version of versions) await origin.publish({ provider, version })
      await using mirror = await startMirror({ origin })
      expect((await mirror.archive(provider, cached, 'linux_amd64')).status).toBe(200)
      expect(await listed(mirror, provider)).toEqual(versions)
      await mirror.restart()
      expect(await listed(mirror, provider)).toEqual(versions)
    },
  )
})

describe('concurrency across platforms', () => {
  const PLATFORMS = ['linux', 'freebsd', 'openbsd', 'windows', 'darwin'].flatMap((os) =>
    ['amd64', 'arm64', 'arm'].map((arch) => `${os}_${arch}`),
  )

  test('VERSION.json is served before the download metadata of all platforms has arrived', async () => {
    await origin.publish({ provider: 'acme/broad', version: '1.0.0', platforms: PLATFORMS })
    await using mirror = await startMirror({ origin })
    origin.fault({ kind: 'download' }, { delayMs: 500 })
    const { archives } = (await mirror.version('acme/broad', '1.0.0')).json()
    expect(Object.keys(archives)).toHaveLength(PLATFORMS.length)
    expect(origin.count('download')).toBeLessThan(PLATFORMS.length)
  })

  test("one platform's archive does not wait for the stalled download of another", async () => {
    const release = await origin.publish({ provider: 'acme/side-by-side', version: '1.0.0', archiveBytes: 200_000 })
    await using mirror = await startMirror({ origin, config: { upstream: { idleTimeout: '2s' } } })
    const stalled = origin.fault({ kind: 'archive', platform: 'linux_amd64', times: 1 }, { stall: 0.5 })
    const first = mirror.archive('acme/side-by-side', '1.0.0', 'linux_amd64')
    await origin.until(() => stalled.hitCount === 1)
    assertArchiveServed(
      await mirror.archive('acme/side-by-side', '1.0.0', 'darwin_arm64'),
      release.package('darwin_arm64'),
    )
    expect(origin.count('archive acme/side-by-side 1.0.0 linux_amd64')).toBe(1)
    assertArchiveServed(await first, release.package('linux_amd64'))
  })
})

describe('isolation between origins', () => {
  const slowness: [string, FaultBehavior][] = [
    ['never responds', { hang: true }],
    ['trickles its responses', { trickle: 1 }],
  ]
  test.each(slowness)(
    'an origin that %s does not block other origins, even with all its connections in use',
    async (_what, behavior) => {
      const release = await origin.publish({ provider: 'acme/quick', version: '1.0.0' })
      await using mirror = await startMirror({ origin })
      origin.fault({ host: SLOW_HOST }, jsonResponse({ 'providers.v1': '/v1/providers/' }))
      origin.fault({ host: SLOW_HOST, kind: ['versions', 'download'] }, behavior)
      const controller = new AbortController()
      const waiting = Array.from({ length: 50 }, (_, index) =>
        mirror.index(`${SLOW_HOST}/acme/slow${index}`, { signal: controller.signal }).catch(() => 'left' as const),
      )
      await origin.until(() => origin.count('versions') >= 32)

      expect(await listed(mirror, 'acme/quick')).toEqual(['1.0.0'])
      expect((await mirror.version('acme/quick', '1.0.0')).status).toBe(200)
      assertArchiveServed(await mirror.archive('acme/quick', '1.0.0', 'linux_amd64'), release.package('linux_amd64'))
      // No request to the slow origin had to end first.
      expect(origin.inFlight).toBeGreaterThanOrEqual(32)
      expect(origin.aborted).toBe(0)
      controller.abort()
      for (const end of await Promise.all(waiting)) expect(end === 'left' || end.status).toBeOneOf([true, 504])
    },
  )
})

// These tests mostly wait, so they run concurrently, each with its own origin.
describe.concurrent('origin timeouts', () => {
  test.for(['discovery', 'versions', 'download', 'sums'] as const)(
    'a hanging %s request returns 504, which is not cached once the origin responds again',
    async (kind, { expect }) => {
      await using own = await startOrigin()
      const release = await own.publish({ provider: 'acme/widget', version: '1.0.0' })
      await using mirror = await startMirror({ origin: own, config: { upstream: { retries: 0 } } })
      const hanging = own.fault({ kind }, { hang: true })
      const request = (): Promise<TestMirrorResponse> => mirror.version('acme/widget', '1.0.0')
      const response = await request()
      expect([response.status, response.json().code]).toEqual([504, 'UPSTREAM_TIMEOUT'])
      hanging.clear()
      await expect.poll(async () => (await request()).status).toBe(200)
      expect(Object.keys((await request()).json().archives)).toHaveLength(4)
      const archive = await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')
      expect(sha256(archive.body)).toBe(release.package('linux_amd64').sha256)
    },
  )
})
