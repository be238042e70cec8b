import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest'
import { requestAdmin } from '../../../fixtures/admin-client.ts'
import { type InProcessTestMirror, startMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { createOriginSigningKey } from '../../../fixtures/origin/origin-key.ts'
import type { PublishProviderOptions } from '../../../fixtures/origin/release.ts'
import { fetchProviderPackage, requestDownloadMetadata } from '../../../fixtures/registry-client.ts'
import { TestClock } from '../../../fixtures/test-clock.ts'

const MINUTE = 60_000
const version = '1.0.0'
const MAC = 'darwin_arm64'
const platforms = ['darwin_amd64', MAC, 'linux_386', 'linux_amd64', 'linux_arm64', 'windows_amd64']
const SAME_BYTES = { files: { 'terraform-provider-widget': Buffer.from('same') } }
const config = { upstream: { retries: 0 } }

const clock = new TestClock()
const opened = new AsyncDisposableStack()
let origin: TestOrigin
let mirror: InProcessTestMirror
let provider: string

beforeAll(async () => {
  origin = opened.use(await startOrigin())
  mirror = opened.use(await startMirror({ origin, config, now: clock.now }))
})
beforeEach(() => {
  origin.reset()
  mirror.clearLog()
  provider = origin.unusedProvider()
})
afterAll(() => opened.disposeAsync())

const publish = (more: Partial<PublishProviderOptions> = {}) =>
  origin.publish({ provider, version, platforms, ...more })
const archives = async () => (await mirror.version(provider, version)).json().archives
const refresh = async () =>
  (
    await requestAdmin(mirror, '/refresh', {
      method: 'POST',
      body: { address: `${REGISTRY_HOST}/${provider}`, version },
    })
  ).text

/** Requests for the version list, download metadata, SHA256SUMS, the signature and archives. */
const counts = () =>
  ['versions', 'download', 'sums', 'signature', 'archive'].map((kind) => origin.count(`${kind} ${provider}`))

async function init(platform = 'linux_amd64'): Promise<void> {
  await mirror.index(provider)
  await archives()
  expect((await mirror.archive(provider, version, platform)).status).toBe(200)
}

async function cached(more: Partial<PublishProviderOptions> = {}) {
  const release = await publish(more)
  await init()
  return release
}

test('a first install costs five origin requests, each further platform two, and an expired list one', async () => {
  await cached()
  expect(counts()).toEqual([1, 1, 1, 1, 1])
  await Promise.all(platforms.flatMap((each) => [init(each), fetchProviderPackage(mirror, provider, version, each)]))
  expect(counts()).toEqual([1, 6, 1, 1, 6])
  clock.advance(6 * MINUTE)
  await init()
  await fetchProviderPackage(mirror, provider, version, MAC)
  expect(counts()).toEqual([2, 6, 1, 1, 6])
})

test('uncached platforms of a known release install while the registry is down, even after a restart', async () => {
  const release = await cached({ packages: true })
  origin.fault({ kind: ['versions', 'download', 'sums', 'signature'] }, { status: 500 })
  await mirror.restart()
  expect((await archives())[MAC].hashes).toEqual([expect.stringMatching(/^zh:/), release.package(MAC).h1])
  const { document, sums, signature, archive } = await fetchProviderPackage(mirror, provider, version, MAC)
  const links = { download_url: '', shasums_url: '', shasums_signature_url: '' }
  expect({ ...document, ...links }).toEqual({ ...release.document(MAC), ...links })
  expect([sums.body, signature.body, archive.body]).toEqual([
    release.sums,
    release.signature,
    await release.package(MAC).bytes(),
  ])
})

test.each([
  ['the whole registry', {}],
  ['only its own metadata request', { platform: MAC }],
])('an uncached platform of a known release installs while %s hangs', async (_, only) => {
  const release = await cached()
  const outage = Promise.withResolvers<void>()
  origin.fault({ kind: 'download', ...only }, { until: outage.promise })
  const { archive } = await fetchProviderPackage(mirror, provider, version, MAC).finally(outage.resolve)
  expect(archive.body).toEqual(await release.package(MAC).bytes())
})

test.each([
  ['is missing', 404],
  ['contradicts SHA256SUMS', 502],
])('a platform is not served if its download metadata %s', async (_, status) => {
  await cached({ document: (given, name) => (name === MAC ? { ...given, shasum: 'a'.repeat(64) } : given) })
  if (status === 404) origin.fault({ kind: 'download', platform: MAC }, { status })
  expect((await requestDownloadMetadata(mirror, provider, version, MAC)).status).toBe(status)
  expect(Object.keys(await archives()).sort()).toEqual(platforms.filter((name) => name !== MAC))
})

test.each([
  ['is missing', 404],
  ['contradicts SHA256SUMS', 502],
])('no later check lists a platform whose download metadata %s, until that ends', async (_, status) => {
  await cached({
    ...SAME_BYTES,
    document: (given, name) => (name === MAC ? { ...given, shasum: 'a'.repeat(64) } : given),
  })
  if (status === 404) origin.fault({ kind: 'download', platform: MAC }, { status })
  expect((await requestDownloadMetadata(mirror, provider, version, MAC)).status).toBe(status)
  for (const _ of [1, 2]) {
    clock.advance(6 * MINUTE)
    expect(await archives()).not.toHaveProperty(MAC)
  }
  origin.reset()
  await publish(SAME_BYTES)
  clock.advance(6 * MINUTE)
  expect((await requestDownloadMetadata(mirror, provider, version, MAC)).status).toBe(200)
})

test('a platform whose metadata contradicts SHA256SUMS is not served, even if other platforms are slow', async () => {
  await cached({ document: (given, name) => (name === MAC ? { ...given, shasum: 'a'.repeat(64) } : given) })
  origin.fault({ kind: 'download', platform: 'linux_386' }, { delayMs: 2_000 })
  expect((await mirror.archive(provider, version, MAC)).status).toBeGreaterThanOrEqual(502)
  expect(origin.count(`archive ${provider}`)).toBe(1)
})

test.each([404, 503])('download metadata that fails with %i is not requested again for each client', async (status) => {
  await cached()
  origin.fault({ kind: 'download' }, { status })
  await requestDownloadMetadata(mirror, provider, version, MAC)
  const before = counts()
  for (const each of platforms)
    expect((await requestDownloadMetadata(mirror, provider, version, each)).status).toBe(200)
  expect(counts()).toEqual(before)
  clock.advance(MINUTE)
  await requestDownloadMetadata(mirror, provider, version, MAC)
  expect(counts()).not.toEqual(before)
})

test.each([401, 403, 404, 410])(
  'an archive that keeps failing with %i costs three requests each time',
  async (status) => {
    await publish()
    origin.fault({ kind: 'archive' }, { status })
    await mirror.archive(provider, version, MAC)
    const before = counts()
    expect((await mirror.archive(provider, version, MAC)).status).toBe(502)
    expect(counts().map((count, index) => count - (before[index] ?? 0))).toEqual([0, 1, 0, 0, 2])
    expect(mirror.logText).not.toContain('does not match')
    origin.reset()
    await init(MAC)
  },
)

test('warming all platforms of a known release leaves out one that the origin lacks', async () => {
  await cached()
  origin.fault({ kind: 'download', platform: MAC }, { status: 404 })
  const body = { providers: [{ source: `${REGISTRY_HOST}/${provider}`, version }], platforms: ['*'] }
  const { json: job } = await requestAdmin(mirror, '/warm', { method: 'POST', body })
  await expect
    .poll(async () => (await requestAdmin(mirror, `/jobs/${job.id}`)).json)
    .toMatchObject({
      state: 'done',
      progress: { total: 5 },
      outcomes: { done: 4, held: 1 },
      coverage: { notCovered: [] },
    })
})

test('an uncached platform of a known release installs after the signing key was rotated', async () => {
  await cached(SAME_BYTES)
  const { signature } = await publish({ ...SAME_BYTES, key: await createOriginSigningKey() })
  expect((await fetchProviderPackage(mirror, provider, version, MAC)).signature.body).toEqual(signature)
})

test('a withdrawn version keeps the metadata of all platforms', async () => {
  await cached()
  origin.withdraw(provider, version)
  expect((await requestDownloadMetadata(mirror, provider, version, MAC)).status).toBe(200)
  expect(Object.keys(await archives())).toHaveLength(6)
})

test('a platform that is added to a release appears once the version list is refreshed', async () => {
  await cached(SAME_BYTES)
  await publish({ ...SAME_BYTES, platforms: [...platforms, 'linux_arm'] })
  clock.advance(6 * MINUTE)
  await expect.poll(archives).toHaveProperty('linux_arm')
})

test('refresh does not report platforms that were derived from SHA256SUMS as new', async () => {
  await cached()
  expect(JSON.parse(await refresh())).toMatchObject({ outcome: 'unchanged', added: [] })
})

test.each<[string, () => unknown]>([
  ['by refresh', refresh],
  ['when another platform is requested', () => requestDownloadMetadata(mirror, provider, version, MAC)],
  ['after a restart', () => mirror.restart()],
  [
    'after an hour, even if it was used in between',
    async () => {
      clock.advance(30 * MINUTE)
      await init()
      clock.advance(30 * MINUTE)
    },
  ],
  [
    'sooner with a shorter freshness.versions',
    async () => {
      await mirror.reload({ ...config, freshness: { versions: '25s' } })
      clock.advance(5 * MINUTE)
    },
  ],
])('a republished release is reported %s', async (_, act) => {
  await mirror.reload(config)
  await cached()
  const before = (await archives())[MAC]
  await publish()
  await act()
  await init()
  await expect.poll(() => mirror.logText).toContain('RELEASE_CHANGED')
  expect((await archives())[MAC]).toEqual(before)
})
