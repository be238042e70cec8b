import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, test, vi } from 'vitest'
import { TestGitRepository } from '../../fixtures/git-source-fixture.ts'
import type { TestMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { parseServedLocation, requestModuleDownload } from '../../fixtures/module-client.ts'
import { requestProviderVersions } from '../../fixtures/registry-client.ts'
import { useFleetS3Server } from './fleet.suite.ts'
import {
  cacheWidgetInBucket,
  downloadWidgetProvider,
  expectAdminSuccess,
  fetchDeclaredDigest,
  getDigestOrError,
  publishWidgetProvider,
  releaseObjectName,
} from './fleet-client.ts'
import { LINUX_PLATFORM, NET_MODULE, type TestFleet, WIDGET_PROVIDER } from './fleet-fixture.ts'

const openFleet = useFleetS3Server('memory')

async function listed(mirror: TestMirror): Promise<string[] | string> {
  const response = await mirror.index(WIDGET_PROVIDER)
  return response.status === 200 ? Object.keys(response.json().versions) : getDigestOrError(response)
}

describe('state shared with a new replica', () => {
  test('a new replica serves a cached version that the origin has withdrawn', async () => {
    await using fleet = await openFleet()
    await publishWidgetProvider(fleet.origin, '2.0.0')
    const digest = await cacheWidgetInBucket(fleet, await fleet.start(), '1.0.0')
    fleet.origin.withdraw(WIDGET_PROVIDER, '1.0.0')
    const replica = await fleet.start()
    await expect
      .poll(async () => (await requestProviderVersions(replica, WIDGET_PROVIDER)).json().versions)
      .toHaveLength(2)
    expect(await downloadWidgetProvider(replica, '1.0.0')).toBe(digest)
  })

  test('a cached version list shows what another replica has cached after one sync interval', async () => {
    await using fleet = await openFleet()
    const intervalMs = 3_600_000
    await publishWidgetProvider(fleet.origin, '1.0.0')
    const replica = await fleet.start({ shared: { syncEvery: `${intervalMs}ms` } })
    const versions = async () => (await requestProviderVersions(replica, WIDGET_PROVIDER)).json().versions
    await versions()
    await cacheWidgetInBucket(fleet, await fleet.start(), '2.0.0')
    const realNow = performance.now.bind(performance)
    using clock = vi.spyOn(performance, 'now')
    clock.mockImplementation(() => realNow() + intervalMs / 2)
    expect(await versions()).toHaveLength(1)
    clock.mockImplementation(() => realNow() + intervalMs)
    expect(await versions()).toHaveLength(2)
  })

  test('a new replica lists platforms whose metadata arrived after the version was frozen', async () => {
    await using fleet = await openFleet()
    const platforms = [LINUX_PLATFORM, 'linux_arm64', 'linux_386', 'darwin_arm64', 'darwin_amd64', 'windows_amd64']
    await cacheWidgetInBucket(fleet, await fleet.start(), '1.0.0', { platforms })
    await expect.poll(() => fleet.read(releaseObjectName('1.0.0'))).toContain('"complete":true')
    await fleet.origin.stop()
    expect(Object.keys((await (await fleet.start()).version(WIDGET_PROVIDER, '1.0.0')).json().archives).sort()).toEqual(
      platforms.sort(),
    )
  })

  test('all replicas reject unsigned releases of a previously signed provider, until purge --forget', async () => {
    await using fleet = await openFleet()
    const config = { verification: { signatures: 'whenListed' } }
    const unsigned = await publishWidgetProvider(fleet.origin, '2.0.0', { key: null })
    const [first, second, early] = [
      await fleet.start({ config }),
      await fleet.start({ config }),
      await fleet.start({ config }),
    ]
    expect(await fetchDeclaredDigest(early, '2.0.0')).toBe(unsigned)
    await cacheWidgetInBucket(fleet, first, '1.0.0')
    for (const replica of [second, early])
      expect(await downloadWidgetProvider(replica, '2.0.0')).toBe('502 SIGNATURE_REQUIRED')
    await expectAdminSuccess(second, `DELETE /packages/${REGISTRY_HOST}/${WIDGET_PROVIDER}?forget=true`)
    await expect.poll(() => downloadWidgetProvider(first, '2.0.0')).toBe(unsigned)
  })

  test('all replicas serve the current and previous archives of a module that follows a branch', async () => {
    await using source = await TestGitRepository.create()
    await using fleet = await openFleet()
    const [eager, lazy] = [await fleet.start({ config: { freshness: { versions: '0' } } }), await fleet.start()]
    fleet.origin.serveGit('acme/net', { path: source.path })
    fleet.origin.publishModule({
      module: NET_MODULE,
      version: '1.0.0',
      location: `git::https://${REGISTRY_HOST}/git/acme/net.git?ref=main`,
    })
    const locate = async (replica: TestMirror) =>
      parseServedLocation(await requestModuleDownload(replica, NET_MODULE, '1.0.0'), NET_MODULE, '1.0.0')
    await source.commit({ 'main.tf': '# before\n' })
    const before = await locate(lazy)
    await source.commit({ 'main.tf': '# after\n' })
    await expect.poll(() => locate(eager)).not.toEqual(before)
    const after = await locate(eager)
    for (const replica of [lazy, await fleet.start()]) {
      for (const { path, digest } of [after, before]) expect(getDigestOrError(await replica.request(path))).toBe(digest)
    }
  })
})

test("with useHostCredentials: false, replicas share a provider's archive, but not with another item", async () => {
  await using fleet = await openFleet()
  const config = { origins: { [REGISTRY_HOST]: { useHostCredentials: false } } }
  const files = { 'terraform-provider-widget': Buffer.from('the same bytes') }
  const digest = await cacheWidgetInBucket(fleet, await fleet.start({ config }), '1.0.0', { files })
  expect(await publishWidgetProvider(fleet.origin, '2.0.0', { files })).toBe(digest)
  const fault = fleet.origin.fault({ kind: 'archive' }, { status: 403 })
  const replica = await fleet.start({ config: { ...config, freshness: { versions: '0' } } })
  expect(await downloadWidgetProvider(replica, '2.0.0')).toBe('502 UPSTREAM_STATUS')
  expect(await downloadWidgetProvider(replica, '1.0.0')).toBe(digest)
  fault.clear()
  expect(await downloadWidgetProvider(replica, '2.0.0')).toBe(digest)
  await expect.poll(() => fleet.read(releaseObjectName('2.0.0'))).toContain('"stored"')
})

describe('minimumAge', () => {
  const history = `history/providers/${REGISTRY_HOST}/${WIDGET_PROVIDER}.json`
  const withAge = (minimumAge: string) => ({
    policy: { minimumAge },
    verification: { signatures: 'whenListed' },
    freshness: { versions: '0' },
  })

  /** Version 2.0.0 has no signature or date, so only the time it was first seen shows that it is new. */
  async function seeNewVersion(fleet: TestFleet): Promise<void> {
    const first = await fleet.start({ config: withAge('30m') })
    await cacheWidgetInBucket(fleet, first, '1.0.0', { key: null })
    await publishWidgetProvider(fleet.origin, '2.0.0', { key: null })
    await expect
      .poll(async () => [await listed(first), await fleet.read(history)])
      .toEqual([['1.0.0'], expect.stringContaining('2.0.0')])
  }

  test('a new replica also hides a too-recent version, even if it is sealed or its clock is ahead', async () => {
    await using fleet = await openFleet()
    await seeNewVersion(fleet)
    await cacheWidgetInBucket(fleet, await fleet.start({ config: withAge('0') }), '2.0.0', { key: null })
    expect(await listed(await fleet.start({ config: withAge('30m'), now: () => Date.now() + 3_600_000 }))).toEqual([
      '1.0.0',
    ])
    expect(await listed(await fleet.start({ config: { ...withAge('30m'), mode: 'sealed' } }))).toEqual(['1.0.0'])
  })

  test('with ageFromFirstSeen, a new replica counts from when the first one saw a version', async () => {
    await using fleet = await openFleet()
    await publishWidgetProvider(fleet.origin, '1.0.0', { key: null })
    const config = { ...withAge('0'), policy: { minimumAge: '3d', ageFromFirstSeen: true } }
    const getSeen = async () => /"seen":\{.+?\}/.exec((await fleet.read(history)) ?? '')?.[0]
    expect(await listed(await fleet.start({ config }))).toMatch(/^404/)
    await expect.poll(getSeen).toBeDefined()
    const first = await getSeen()
    await publishWidgetProvider(fleet.origin, '2.0.0', { key: null })
    const second = await fleet.start({ config })
    await expect.poll(() => listed(second).then(getSeen)).toContain(first?.replace('}', ',"2.0.0"'))
  })

  test('the minimumAge wait does not restart at a new replica', async () => {
    await using fleet = await openFleet()
    await seeNewVersion(fleet)
    await sleep(2_100)
    expect(await listed(await fleet.start({ config: withAge('1s') }))).toEqual(['1.0.0', '2.0.0'])
  })

  test('during a bucket outage, a replica uses its own version dates, or returns 503 if it has none', async () => {
    await using fleet = await openFleet()
    await seeNewVersion(fleet)
    const [informed, ignorant] = [
      await fleet.start({ config: withAge('30m') }),
      await fleet.start({ config: withAge('30m') }),
    ]
    await listed(informed)
    for (const { link } of [informed, ignorant]) link.fault = () => 503
    expect([await listed(informed), await listed(ignorant)]).toEqual([['1.0.0'], '503 BUCKET_UNAVAILABLE'])
  })
})

test.each(['the download starts again', 'the S3 server rejects uploads in parts'])(
  'a large archive reaches the bucket even if %s',
  async (trouble) => {
    await using fleet = await openFleet()
    const replica = await fleet.start()
    if (trouble.includes('parts')) replica.link.fault = (request) => (request.startsWith('POST') ? 403 : undefined)
    else fleet.origin.fault({ kind: 'archive', times: 1 }, { torn: 0.98, ignoreRange: true, wrongBytes: true })
    const digest = await cacheWidgetInBucket(fleet, replica, '1.0.0', { archiveBytes: 9_000_000 })
    expect(await downloadWidgetProvider(await fleet.start({ config: { mode: 'sealed' } }), '1.0.0')).toBe(digest)
  },
)

test('the bucket does not bring back a derived platform that the origin lacks', async () => {
  await using fleet = await openFleet()
  const replica = await fleet.start()
  const absent = 'darwin_arm64'
  const others = ['darwin_amd64', 'linux_386', LINUX_PLATFORM, 'windows_amd64']
  await cacheWidgetInBucket(fleet, replica, '1.0.0', { platforms: [absent, ...others] })
  const listPlatforms = async () => Object.keys((await replica.version(WIDGET_PROVIDER, '1.0.0')).json().archives)
  expect(await listPlatforms()).toContain(absent)
  fleet.origin.fault({ kind: 'download', platform: absent }, { status: 404 })
  // In a fleet, a refresh ends only after it has applied the bucket's record.
  await expectAdminSuccess(replica, 'POST /refresh', {
    address: `${REGISTRY_HOST}/${WIDGET_PROVIDER}`,
    version: '1.0.0',
  })
  expect((await listPlatforms()).sort()).toEqual(others)
})
