import { mkdir, writeFile } from 'node:fs/promises'
import { zipSync } from 'fflate'
import { describe, expect, test } from 'vitest'
import { sendDoctorProbeRequest } from '../../../../src/doctor/probe-request.ts'
import { requestAdmin } from '../../../fixtures/admin-client.ts'
import { startMirror } from '../../../fixtures/mirror-fixture.ts'
import { fetchModuleFiles } from '../../../fixtures/module-client.ts'
import { DEFAULT_ORIGIN_HOSTS, startOrigin } from '../../../fixtures/origin/origin.ts'
import { createOriginSigningKey } from '../../../fixtures/origin/origin-key.ts'
import type { PublishProviderOptions } from '../../../fixtures/origin/release.ts'
import { bufferBody } from '../../../fixtures/origin/reply.ts'
import { TestClock } from '../../../fixtures/test-clock.ts'
import { expectAdminSuccess } from '../../fleet/fleet-client.ts'

const PROVIDER = 'acme/widget'
const LINUX = 'linux_amd64'
const PURGE = `DELETE /packages/${DEFAULT_ORIGIN_HOSTS[0]}/${PROVIDER}`
const DAY = 86_400_000

/** Starts a mirror that prefetches every 100 ms, and from which a client has installed version 1.0.0 (400 kB). */
async function startPrefetchingMirror(configure: (keyId: string) => Record<string, unknown> = () => ({})) {
  await using opened = new AsyncDisposableStack()
  const origin = opened.use(await startOrigin())
  const clock = new TestClock()
  const config = { prefetch: { every: '100ms' }, upstream: { retries: 0 }, ...configure(origin.key.keyId) }
  const mirror = opened.use(await startMirror({ origin, config, now: clock.now }))
  const publish = (version: string, more: Partial<PublishProviderOptions> = {}) =>
    origin.publish({ provider: PROVIDER, version, platforms: [LINUX, 'darwin_arm64'], archiveBytes: 400_000, ...more })
  const install = (version: string) => mirror.archive(PROVIDER, version, LINUX)
  const checks = (): number => mirror.logText.split('checked for versions to prefetch').length
  /** The cached packages after a whole check that began after this call. */
  const cachedAfterCheck = async (): Promise<string[]> => {
    const before = checks()
    await expect.poll(checks).toBeGreaterThan(before + 1)
    const { items } = (await requestAdmin(mirror, '/packages')).json
    return items.map(({ item }: { item: string }) => item.replace(/^\S+ /, '').replace(` ${LINUX}`, ''))
  }
  const figures = async () => (await requestAdmin(mirror, '/stats')).json.prefetch
  await publish('1.0.0', { signedAt: new Date(Date.now() - 10 * DAY) })
  expect((await install('1.0.0')).status).toBe(200)
  return Object.assign(opened.move(), { origin, mirror, clock, publish, install, cachedAfterCheck, figures })
}

test('a new version is prefetched for the platform in use, and its use is counted once', async () => {
  await using testbed = await startPrefetchingMirror()
  const { size } = (await testbed.publish('1.1.0')).package(LINUX).body
  expect(await testbed.cachedAfterCheck()).toEqual(['1.0.0', '1.1.0'])
  await testbed.mirror.restart()
  await expect.poll(testbed.figures).toEqual({ fetched: 1, used: 0, unusedBytes: size })
  for (let i = 0; i < 2; i++) expect((await testbed.install('1.1.0')).headers['terramirror-cache']).toBe('hit')
  expect(await testbed.figures()).toEqual({ fetched: 1, used: 1, unusedBytes: 0 })
  expect(await testbed.mirror.metrics()).toContain('\nterramirror_prefetch_used_total 1\n')
})

test('a download by doctor does not count as a use of a prefetched archive', async ({ signal }) => {
  await using testbed = await startPrefetchingMirror()
  await testbed.publish('1.1.0')
  await testbed.cachedAfterCheck()
  const url = new URL(testbed.mirror.archivePath(PROVIDER, '1.1.0', LINUX), testbed.mirror.url)
  expect((await sendDoctorProbeRequest(url, {}, signal)).status).toBe(200)
  expect((await sendDoctorProbeRequest(url, { headers: { range: 'bytes=0-3' } }, signal)).status).toBe(206)
  expect(await testbed.figures()).toMatchObject({ fetched: 1, used: 0 })
})

test('after an outage, prefetch gets the newest release overall and the newest of the major version in use', async () => {
  await using testbed = await startPrefetchingMirror()
  const outage = testbed.origin.fault({}, { status: 503 })
  for (const version of ['0.9.0', '1.9.0', '1.10.0', '2.0.0', '3.0.0', '4.0.0-beta1']) await testbed.publish(version)
  expect(await testbed.cachedAfterCheck()).toEqual(['1.0.0'])
  outage.clear()
  expect(await testbed.cachedAfterCheck()).toEqual(['1.0.0', '1.10.0', '3.0.0'])
})

test('prefetch gets the newest release that has the platform in use', async () => {
  await using testbed = await startPrefetchingMirror()
  await testbed.publish('1.2.0', { platforms: ['darwin_arm64'] })
  await testbed.publish('1.1.0')
  expect(await testbed.cachedAfterCheck()).toEqual(['1.0.0', '1.1.0'])
})

test('prefetch works with an origin whose version list takes 9 seconds', async () => {
  await using testbed = await startPrefetchingMirror(() => ({ prefetch: { every: '2s' } }))
  testbed.origin.fault({ kind: 'versions' }, { delayMs: 9000 })
  await testbed.publish('1.1.0')
  await expect.poll(testbed.figures, { timeout: 40_000 }).toMatchObject({ fetched: 1 })
})

test('a prefetch that was cached just before a crash is counted once', async () => {
  await using testbed = await startPrefetchingMirror(() => ({ prefetch: { every: '1h' } }))
  await testbed.publish('1.1.0')
  await testbed.install('1.1.0')
  const running = `${DEFAULT_ORIGIN_HOSTS[0]}/${PROVIDER} 1.1.0 ${LINUX}`
  const state = JSON.stringify({ format: 1, fetched: 0, used: 0, unused: [], running })
  await mkdir(`${testbed.mirror.dataDir}/state/records`, { recursive: true })
  await writeFile(`${testbed.mirror.dataDir}/state/records/prefetch.json`, state)
  await testbed.mirror.reload({ prefetch: { every: '100ms' } })
  await testbed.mirror.restart()
  await testbed.cachedAfterCheck()
  expect(await testbed.figures()).toMatchObject({ fetched: 1 })
})

test('prefetch does not cache a tampered archive, and continues with the other versions', async () => {
  await using testbed = await startPrefetchingMirror()
  testbed.origin.fault({ kind: 'archive', version: '1.1.0' }, { wrongBytes: true })
  for (const version of ['1.1.0', '2.0.0']) await testbed.publish(version)
  expect(await testbed.cachedAfterCheck()).toEqual(['1.0.0', '2.0.0'])
})

test('a stop does not wait for a stalled prefetch, and the next start completes it', async () => {
  await using testbed = await startPrefetchingMirror()
  const stall = testbed.origin.fault({ kind: 'archive', times: 1 }, { stall: 0.5 })
  await testbed.publish('1.1.0')
  await expect.poll(() => stall.hitCount).toBe(1)
  await testbed.mirror.restart()
  expect(testbed.mirror.logText).not.toContain('could not prefetch')
  expect(await testbed.cachedAfterCheck()).toEqual(['1.0.0', '1.1.0'])
})

test('prefetch ignores a provider 30 days after its last client download, despite later prefetches', async () => {
  await using testbed = await startPrefetchingMirror()
  testbed.clock.advance(29 * DAY)
  await testbed.publish('1.1.0')
  await testbed.cachedAfterCheck()
  testbed.clock.advance(2 * DAY)
  await testbed.cachedAfterCheck()
  await testbed.publish('1.2.0')
  expect(await testbed.cachedAfterCheck()).toEqual(['1.0.0', '1.1.0'])
})

test('a new version of a module is prefetched too', async () => {
  await using testbed = await startPrefetchingMirror()
  const { origin, mirror } = testbed
  const module = 'acme/net/aws'
  const location = `https://${DEFAULT_ORIGIN_HOSTS[0]}/net.zip`
  origin.page(DEFAULT_ORIGIN_HOSTS[0], '/net.zip', {
    status: 200,
    headers: {},
    body: bufferBody(Buffer.from(zipSync({ 'main.tf': Buffer.from('# net\n') }))),
  })
  origin.publishModule({ module, version: '1.0.0', location })
  await fetchModuleFiles(mirror, module, '1.0.0')
  origin.publishModule({ module, version: '1.1.0', location })
  await expect.poll(testbed.figures).toMatchObject({ fetched: 1, used: 0 })
  origin.fault({}, { status: 503 })
  await fetchModuleFiles(mirror, module, '1.1.0')
  expect(await testbed.figures()).toMatchObject({ fetched: 1, used: 1 })
})

test.each([{ prefetch: undefined }, { prefetch: {}, mode: 'sealed' }])(
  'prefetch is disabled with %o',
  async (config) => {
    await using origin = await startOrigin()
    await using mirror = await startMirror({ origin, config })
    expect((await requestAdmin(mirror, '/stats')).json).not.toHaveProperty('prefetch')
  },
)

describe('the prefetch quota (maxPercent of archives.maxSize)', () => {
  const roomForOne = () => ({ archives: { maxSize: '60MB' }, prefetch: { every: '100ms', maxPercent: 1 } })

  test('the prefetch quota is freed when a newer version replaces an archive or a client uses it', async () => {
    await using testbed = await startPrefetchingMirror(roomForOne)
    for (const version of ['1.1.0', '2.0.0']) await testbed.publish(version)
    expect(await testbed.cachedAfterCheck()).toEqual(['1.0.0', '1.1.0'])
    await testbed.publish('1.2.0')
    expect(await testbed.cachedAfterCheck()).toEqual(['1.0.0', '1.2.0'])
    await testbed.install('1.2.0')
    expect(await testbed.cachedAfterCheck()).toEqual(['1.0.0', '1.2.0', '2.0.0'])
  })

  test('an unexpectedly large archive that exceeds the prefetch quota is dropped and not fetched again', async () => {
    await using testbed = await startPrefetchingMirror(roomForOne)
    await testbed.publish('1.1.0', { archiveBytes: 900_000 })
    await testbed.cachedAfterCheck()
    expect(await testbed.cachedAfterCheck()).toEqual(['1.0.0'])
    expect(testbed.origin.count('archive')).toBe(2)
  })

  test('a release with a bad signature does not evict the valid prefetched release', async () => {
    await using testbed = await startPrefetchingMirror(roomForOne)
    await testbed.publish('1.1.0')
    expect(await testbed.cachedAfterCheck()).toEqual(['1.0.0', '1.1.0'])
    testbed.origin.fault({ kind: 'signature', version: '1.2.0' }, { wrongBytes: true })
    await testbed.publish('1.2.0')
    await testbed.cachedAfterCheck()
    testbed.origin.withdraw(PROVIDER, '1.2.0')
    expect(await testbed.cachedAfterCheck()).toEqual(['1.0.0', '1.1.0'])
  })

  test('a release that the policy still hides does not replace an installable prefetched release', async () => {
    await using testbed = await startPrefetchingMirror(() => ({ ...roomForOne(), policy: { minimumAge: '3d' } }))
    await testbed.publish('1.1.0')
    await testbed.cachedAfterCheck()
    testbed.clock.advance(4 * DAY)
    await testbed.publish('1.2.0')
    await testbed.cachedAfterCheck()
    expect((await testbed.install('1.2.0')).status).toBe(404)
    expect((await testbed.install('1.1.0')).headers['terramirror-cache']).toBe('hit')
  })

  test('a prefetch that exceeds the quota evicts nothing that clients use', async () => {
    await using testbed = await startPrefetchingMirror(() => ({ archives: { maxSize: '20MB' } }))
    // All are published first, because a client may join a prefetch's request for an older list.
    const others = ['0.4.0', '0.3.0', '0.2.0', '0.1.0']
    for (const version of others) await testbed.publish(version, { archiveBytes: 3e6, provider: 'acme/other' })
    for (const version of others) {
      testbed.clock.advance(600_000)
      expect((await testbed.mirror.archive('acme/other', version, LINUX)).status).toBe(200)
    }
    await testbed.install('1.0.0')
    testbed.clock.advance(DAY)
    const before = await testbed.cachedAfterCheck()
    await testbed.publish('1.1.0', { archiveBytes: 15e6 })
    expect(await testbed.cachedAfterCheck()).toEqual(before)
  })

  test('a reduced prefetch quota is enforced after a restart', async () => {
    await using testbed = await startPrefetchingMirror()
    for (const version of ['1.1.0', '2.0.0']) await testbed.publish(version)
    await testbed.cachedAfterCheck()
    await testbed.mirror.reload(roomForOne())
    await testbed.mirror.restart()
    await testbed.cachedAfterCheck()
    expect((await testbed.figures()).unusedBytes).toBeLessThan(630_000)
  })

  test('the prefetch quota evicts nothing while a pin set is damaged', async () => {
    await using testbed = await startPrefetchingMirror()
    for (const version of ['1.1.0', '2.0.0']) await testbed.publish(version)
    await testbed.cachedAfterCheck()
    await mkdir(`${testbed.mirror.dataDir}/state/records/pins`)
    await writeFile(`${testbed.mirror.dataDir}/state/records/pins/ci.json`, '{')
    await testbed.mirror.reload(roomForOne())
    await testbed.mirror.restart()
    expect(await testbed.cachedAfterCheck()).toEqual(['1.0.0', '1.1.0', '2.0.0'])
  })

  test('an evicted version is prefetched again if its successor is withdrawn', async () => {
    await using testbed = await startPrefetchingMirror(roomForOne)
    await testbed.publish('1.1.0')
    await testbed.cachedAfterCheck()
    testbed.origin.fault({ kind: 'archive', version: '1.2.0' }, { wrongBytes: true })
    await testbed.publish('1.2.0')
    expect(await testbed.cachedAfterCheck()).toEqual(['1.0.0'])
    testbed.origin.withdraw(PROVIDER, '1.2.0')
    expect(await testbed.cachedAfterCheck()).toEqual(['1.0.0', '1.1.0'])
  })

  test('the prefetch quota does not limit a client that joins the download', async () => {
    await using testbed = await startPrefetchingMirror(roomForOne)
    const slow = testbed.origin.fault({ kind: 'archive', version: '1.1.0' }, { delayMs: 1_000 })
    const { size } = (await testbed.publish('1.1.0', { archiveBytes: 900_000 })).package(LINUX).body
    await expect.poll(() => slow.hitCount).toBe(1)
    expect((await testbed.install('1.1.0')).body).toHaveLength(size)
  })
})

describe('prefetch after a purge', () => {
  test('a purged version is not prefetched again until usedWithin has passed, even after a restart', async () => {
    await using testbed = await startPrefetchingMirror()
    await testbed.publish('1.1.0')
    await testbed.install('1.1.0')
    await testbed.cachedAfterCheck()
    await expectAdminSuccess(testbed.mirror, `${PURGE}/1.1.0?forget=true`)
    await testbed.mirror.restart()
    expect(await testbed.cachedAfterCheck()).toEqual(['1.0.0'])
    testbed.clock.advance(31 * DAY)
    await testbed.install('1.0.0')
    expect(await testbed.cachedAfterCheck()).toEqual(['1.0.0', '1.1.0'])
  })

  test('prefetch starts no download for a provider that was purged during its check', async () => {
    await using testbed = await startPrefetchingMirror()
    const outage = testbed.origin.fault({ kind: 'versions' }, { status: 503 })
    const slow = testbed.origin.fault({ kind: 'archive', version: '1.1.0' }, { delayMs: 3_000 })
    for (const version of ['1.1.0', '2.0.0']) await testbed.publish(version)
    outage.clear()
    await expect.poll(() => slow.hitCount).toBe(1)
    await expectAdminSuccess(testbed.mirror, `${PURGE}?forget=true`)
    expect(await testbed.cachedAfterCheck()).not.toContain('2.0.0')
  })

  test('the use of a prefetched item is counted even if the item is purged before the next check', async () => {
    await using testbed = await startPrefetchingMirror(() => ({ prefetch: { every: '2s' } }))
    await testbed.publish('1.1.0')
    await testbed.cachedAfterCheck()
    expect((await testbed.install('1.1.0')).headers['terramirror-cache']).toBe('hit')
    await expectAdminSuccess(testbed.mirror, `${PURGE}/1.1.0`)
    expect(await testbed.figures()).toMatchObject({ used: 1 })
  })
})

describe('prefetch with policies', () => {
  test('versions that no caller may install are not prefetched', async () => {
    await using testbed = await startPrefetchingMirror(() => ({
      auth: { anonymous: 'guests' },
      policies: { guests: { providers: {}, versions: { '*/acme/widget': '< 1.2' } } },
    }))
    for (const version of ['2.0.0', '1.2.0', '1.1.0']) await testbed.publish(version)
    expect(await testbed.cachedAfterCheck()).toEqual(['1.0.0', '1.1.0'])
  })

  test('a release from a signer that the policy does not allow is not prefetched', async () => {
    await using testbed = await startPrefetchingMirror((keyId) => ({ policy: { signers: { '*/acme/*': [keyId] } } }))
    await testbed.publish('1.1.0')
    await testbed.publish('2.0.0', { key: await createOriginSigningKey() })
    expect(await testbed.cachedAfterCheck()).toEqual(['1.0.0', '1.1.0'])
    expect(testbed.origin.count('archive')).toBe(2)
  })

  test('a release is prefetched before it reaches its minimum age, but stays hidden until then', async () => {
    await using testbed = await startPrefetchingMirror(() => ({ policy: { minimumAge: '3d' } }))
    await testbed.publish('1.1.0')
    expect(await testbed.cachedAfterCheck()).toEqual(['1.0.0', '1.1.0'])
    expect((await testbed.install('1.1.0')).status).toBe(404)
    testbed.clock.advance(4 * DAY)
    expect((await testbed.install('1.1.0')).headers['terramirror-cache']).toBe('hit')
  })
})
