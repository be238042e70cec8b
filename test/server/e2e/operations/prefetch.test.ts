import { mkdir, writeFile } from 'node:fs/promises'
import { zipSync } from 'fflate'
import { describe, expect, test } from 'vitest'
import { requestMirror } from '../../../../src/doctor/mirror-request.ts'
import { askAdmin } from '../../../fixtures/admin-client.ts'
import { startMirror } from '../../../fixtures/mirror-fixture.ts'
import { fetchModule } from '../../../fixtures/module-client.ts'
import { DEFAULT_HOSTS, startOrigin } from '../../../fixtures/origin/origin.ts'
import { createOriginKey } from '../../../fixtures/origin/origin-key.ts'
import type { Publication } from '../../../fixtures/origin/release.ts'
import { bufferBody } from '../../../fixtures/origin/reply.ts'
import { TestClock } from '../../../fixtures/test-clock.ts'
import { operate } from '../../fleet/fleet-client.ts'

const PROVIDER = 'acme/widget'
const LINUX = 'linux_amd64'
const PURGE = `DELETE /packages/${DEFAULT_HOSTS[0]}/${PROVIDER}`
const DAY = 86_400_000

/** A mirror that checks all the time, and from which a client has installed version 1.0.0, of 400 kB. */
async function openStage(configure: (keyId: string) => Record<string, unknown> = () => ({})) {
  await using opened = new AsyncDisposableStack()
  const origin = opened.use(await startOrigin())
  const clock = new TestClock()
  const config = { prefetch: { every: '100ms' }, upstream: { retries: 0 }, ...configure(origin.key.keyId) }
  const mirror = opened.use(await startMirror({ origin, config, now: clock.now }))
  const publish = (version: string, more: Partial<Publication> = {}) =>
    origin.publish({ provider: PROVIDER, version, platforms: [LINUX, 'darwin_arm64'], archiveBytes: 400_000, ...more })
  const install = (version: string) => mirror.archive(PROVIDER, version, LINUX)
  const checks = (): number => mirror.logText.split('checked for versions to prefetch').length
  /** The cached packages after a whole check that began after this call. */
  const cachedAfterCheck = async (): Promise<string[]> => {
    const before = checks()
    await expect.poll(checks).toBeGreaterThan(before + 1)
    const { items } = (await askAdmin(mirror, '/packages')).json
    return items.map(({ item }: { item: string }) => item.replace(/^\S+ /, '').replace(` ${LINUX}`, ''))
  }
  const figures = async () => (await askAdmin(mirror, '/stats')).json.prefetch
  await publish('1.0.0', { signedAt: new Date(Date.now() - 10 * DAY) })
  expect((await install('1.0.0')).status).toBe(200)
  return Object.assign(opened.move(), { origin, mirror, clock, publish, install, cachedAfterCheck, figures })
}

test('a new version is cached for the used platform before anybody asks, and its use counts once', async () => {
  await using stage = await openStage()
  const { size } = (await stage.publish('1.1.0')).package(LINUX).body
  expect(await stage.cachedAfterCheck()).toEqual(['1.0.0', '1.1.0'])
  await stage.mirror.restart()
  await expect.poll(stage.figures).toEqual({ fetched: 1, used: 0, unusedBytes: size })
  for (let i = 0; i < 2; i++) expect((await stage.install('1.1.0')).headers['terramirror-cache']).toBe('hit')
  expect(await stage.figures()).toEqual({ fetched: 1, used: 1, unusedBytes: 0 })
  expect(await stage.mirror.metrics()).toContain('\nterramirror_prefetch_used_total 1\n')
})

test('a download by doctor does not count as a use', async ({ signal }) => {
  await using stage = await openStage()
  await stage.publish('1.1.0')
  await stage.cachedAfterCheck()
  const url = new URL(stage.mirror.archivePath(PROVIDER, '1.1.0', LINUX), stage.mirror.url)
  expect((await requestMirror(url, {}, signal)).status).toBe(200)
  expect((await requestMirror(url, { headers: { range: 'bytes=0-3' } }, signal)).status).toBe(206)
  expect(await stage.figures()).toMatchObject({ fetched: 1, used: 0 })
})

test('after an outage, the newest release of the used major version and the newest of all are fetched', async () => {
  await using stage = await openStage()
  const outage = stage.origin.fault({}, { status: 503 })
  for (const version of ['0.9.0', '1.9.0', '1.10.0', '2.0.0', '3.0.0', '4.0.0-beta1']) await stage.publish(version)
  expect(await stage.cachedAfterCheck()).toEqual(['1.0.0'])
  outage.clear()
  expect(await stage.cachedAfterCheck()).toEqual(['1.0.0', '1.10.0', '3.0.0'])
})

test('the newest release that has the used platform is fetched', async () => {
  await using stage = await openStage()
  await stage.publish('1.2.0', { platforms: ['darwin_arm64'] })
  await stage.publish('1.1.0')
  expect(await stage.cachedAfterCheck()).toEqual(['1.0.0', '1.1.0'])
})

test('an origin whose list takes 9 seconds is prefetched from', async () => {
  await using stage = await openStage(() => ({ prefetch: { every: '2s' } }))
  stage.origin.fault({ kind: 'versions' }, { delayMs: 9000 })
  await stage.publish('1.1.0')
  await expect.poll(stage.figures, { timeout: 40_000 }).toMatchObject({ fetched: 1 })
})

test('a prefetch that was cached just before a crash is counted once', async () => {
  await using stage = await openStage(() => ({ prefetch: { every: '1h' } }))
  await stage.publish('1.1.0')
  await stage.install('1.1.0')
  const running = `${DEFAULT_HOSTS[0]}/${PROVIDER} 1.1.0 ${LINUX}`
  const state = JSON.stringify({ format: 1, fetched: 0, used: 0, unused: [], running })
  await mkdir(`${stage.mirror.dataDir}/state/records`, { recursive: true })
  await writeFile(`${stage.mirror.dataDir}/state/records/prefetch.json`, state)
  await stage.mirror.reload({ prefetch: { every: '100ms' } })
  await stage.mirror.restart()
  await stage.cachedAfterCheck()
  expect(await stage.figures()).toMatchObject({ fetched: 1 })
})

test('a falsified archive is not cached, and does not stop the others', async () => {
  await using stage = await openStage()
  stage.origin.fault({ kind: 'archive', version: '1.1.0' }, { wrongBytes: true })
  for (const version of ['1.1.0', '2.0.0']) await stage.publish(version)
  expect(await stage.cachedAfterCheck()).toEqual(['1.0.0', '2.0.0'])
})

test('a stop does not wait for a stalled prefetch, and the next start completes it', async () => {
  await using stage = await openStage()
  const stall = stage.origin.fault({ kind: 'archive', times: 1 }, { stall: 1_000 })
  await stage.publish('1.1.0')
  await expect.poll(() => stall.struck).toBe(1)
  await stage.mirror.restart()
  expect(stage.mirror.logText).not.toContain('could not prefetch')
  expect(await stage.cachedAfterCheck()).toEqual(['1.0.0', '1.1.0'])
})

test('a provider is no longer watched 30 days after its last download, whatever was prefetched since', async () => {
  await using stage = await openStage()
  stage.clock.advance(29 * DAY)
  await stage.publish('1.1.0')
  await stage.cachedAfterCheck()
  stage.clock.advance(2 * DAY)
  await stage.cachedAfterCheck()
  await stage.publish('1.2.0')
  expect(await stage.cachedAfterCheck()).toEqual(['1.0.0', '1.1.0'])
})

test('a new version of a module is prefetched too', async () => {
  await using stage = await openStage()
  const { origin, mirror } = stage
  const module = 'acme/net/aws'
  const location = `https://${DEFAULT_HOSTS[0]}/net.zip`
  origin.page(DEFAULT_HOSTS[0], '/net.zip', {
    status: 200,
    headers: {},
    body: bufferBody(Buffer.from(zipSync({ 'main.tf': Buffer.from('# net\n') }))),
  })
  origin.publishModule({ module, version: '1.0.0', location })
  await fetchModule(mirror, module, '1.0.0')
  origin.publishModule({ module, version: '1.1.0', location })
  await expect.poll(stage.figures).toMatchObject({ fetched: 1, used: 0 })
  origin.fault({}, { status: 503 })
  await fetchModule(mirror, module, '1.1.0')
  expect(await stage.figures()).toMatchObject({ fetched: 1, used: 1 })
})

test.each([{ prefetch: undefined }, { prefetch: {}, mode: 'sealed' }])('it is off with %o', async (config) => {
  await using origin = await startOrigin()
  await using mirror = await startMirror({ origin, config })
  expect((await askAdmin(mirror, '/stats')).json).not.toHaveProperty('prefetch')
})

describe('the share of archives.maxSize', () => {
  const roomForOne = () => ({ archives: { maxSize: '60MB' }, prefetch: { every: '100ms', maxPercent: 1 } })

  test('is freed by a newer version of the same series, or by a client', async () => {
    await using stage = await openStage(roomForOne)
    for (const version of ['1.1.0', '2.0.0']) await stage.publish(version)
    expect(await stage.cachedAfterCheck()).toEqual(['1.0.0', '1.1.0'])
    await stage.publish('1.2.0')
    expect(await stage.cachedAfterCheck()).toEqual(['1.0.0', '1.2.0'])
    await stage.install('1.2.0')
    expect(await stage.cachedAfterCheck()).toEqual(['1.0.0', '1.2.0', '2.0.0'])
  })

  test('holds for an archive that is larger than expected, which is not fetched again', async () => {
    await using stage = await openStage(roomForOne)
    await stage.publish('1.1.0', { archiveBytes: 900_000 })
    await stage.cachedAfterCheck()
    expect(await stage.cachedAfterCheck()).toEqual(['1.0.0'])
    expect(stage.origin.count('archive')).toBe(2)
  })

  test('a release with a bad signature does not cost the good prefetched one', async () => {
    await using stage = await openStage(roomForOne)
    await stage.publish('1.1.0')
    expect(await stage.cachedAfterCheck()).toEqual(['1.0.0', '1.1.0'])
    stage.origin.fault({ kind: 'signature', version: '1.2.0' }, { wrongBytes: true })
    await stage.publish('1.2.0')
    await stage.cachedAfterCheck()
    stage.origin.withdraw(PROVIDER, '1.2.0')
    expect(await stage.cachedAfterCheck()).toEqual(['1.0.0', '1.1.0'])
  })

  test('a hidden release does not replace the one that clients may install', async () => {
    await using stage = await openStage(() => ({ ...roomForOne(), policy: { minimumAge: '3d' } }))
    await stage.publish('1.1.0')
    await stage.cachedAfterCheck()
    stage.clock.advance(4 * DAY)
    await stage.publish('1.2.0')
    await stage.cachedAfterCheck()
    expect((await stage.install('1.2.0')).status).toBe(404)
    expect((await stage.install('1.1.0')).headers['terramirror-cache']).toBe('hit')
  })

  test('a prefetch that is too large for the share evicts nothing that clients use', async () => {
    await using stage = await openStage(() => ({ archives: { maxSize: '20MB' } }))
    // All are published first, because a client may join a prefetch's request for an older list.
    const others = ['0.4.0', '0.3.0', '0.2.0', '0.1.0']
    for (const version of others) await stage.publish(version, { archiveBytes: 3e6, provider: 'acme/other' })
    for (const version of others) {
      stage.clock.advance(600_000)
      expect((await stage.mirror.archive('acme/other', version, LINUX)).status).toBe(200)
    }
    await stage.install('1.0.0')
    stage.clock.advance(DAY)
    const before = await stage.cachedAfterCheck()
    await stage.publish('1.1.0', { archiveBytes: 15e6 })
    expect(await stage.cachedAfterCheck()).toEqual(before)
  })

  test('a smaller share holds after a restart', async () => {
    await using stage = await openStage()
    for (const version of ['1.1.0', '2.0.0']) await stage.publish(version)
    await stage.cachedAfterCheck()
    await stage.mirror.reload(roomForOne())
    await stage.mirror.restart()
    await stage.cachedAfterCheck()
    expect((await stage.figures()).unusedBytes).toBeLessThan(630_000)
  })

  test('an evicted version comes back if its successor is withdrawn', async () => {
    await using stage = await openStage(roomForOne)
    await stage.publish('1.1.0')
    await stage.cachedAfterCheck()
    stage.origin.fault({ kind: 'archive', version: '1.2.0' }, { wrongBytes: true })
    await stage.publish('1.2.0')
    expect(await stage.cachedAfterCheck()).toEqual(['1.0.0'])
    stage.origin.withdraw(PROVIDER, '1.2.0')
    expect(await stage.cachedAfterCheck()).toEqual(['1.0.0', '1.1.0'])
  })

  test('does not limit a client that joins the download', async () => {
    await using stage = await openStage(roomForOne)
    const slow = stage.origin.fault({ kind: 'archive', version: '1.1.0' }, { delayMs: 1_000 })
    const { size } = (await stage.publish('1.1.0', { archiveBytes: 900_000 })).package(LINUX).body
    await expect.poll(() => slow.struck).toBe(1)
    expect((await stage.install('1.1.0')).body).toHaveLength(size)
  })
})

describe('purges', () => {
  test('a purged version that a client had used stays away, also after a restart, until usedWithin has passed', async () => {
    await using stage = await openStage()
    await stage.publish('1.1.0')
    await stage.install('1.1.0')
    await stage.cachedAfterCheck()
    await operate(stage.mirror, `${PURGE}/1.1.0?forget=true`)
    await stage.mirror.restart()
    expect(await stage.cachedAfterCheck()).toEqual(['1.0.0'])
    stage.clock.advance(31 * DAY)
    await stage.install('1.0.0')
    expect(await stage.cachedAfterCheck()).toEqual(['1.0.0', '1.1.0'])
  })

  test('no download starts for a provider that was purged during a check', async () => {
    await using stage = await openStage()
    const outage = stage.origin.fault({ kind: 'versions' }, { status: 503 })
    const slow = stage.origin.fault({ kind: 'archive', version: '1.1.0' }, { delayMs: 3_000 })
    for (const version of ['1.1.0', '2.0.0']) await stage.publish(version)
    outage.clear()
    await expect.poll(() => slow.struck).toBe(1)
    await operate(stage.mirror, `${PURGE}?forget=true`)
    expect(await stage.cachedAfterCheck()).not.toContain('2.0.0')
  })

  test('a use counts even if the item is removed before the next check', async () => {
    await using stage = await openStage(() => ({ prefetch: { every: '2s' } }))
    await stage.publish('1.1.0')
    await stage.cachedAfterCheck()
    expect((await stage.install('1.1.0')).headers['terramirror-cache']).toBe('hit')
    await operate(stage.mirror, `${PURGE}/1.1.0`)
    expect(await stage.figures()).toMatchObject({ used: 1 })
  })
})

describe('policies', () => {
  test('what the only callers may not install is not fetched', async () => {
    await using stage = await openStage(() => ({
      auth: { anonymous: 'guests' },
      policies: { guests: { providers: {}, versions: { '*/acme/widget': '< 1.2' } } },
    }))
    for (const version of ['2.0.0', '1.2.0', '1.1.0']) await stage.publish(version)
    expect(await stage.cachedAfterCheck()).toEqual(['1.0.0', '1.1.0'])
  })

  test('a release of another signer is not downloaded', async () => {
    await using stage = await openStage((keyId) => ({ policy: { signers: { '*/acme/*': [keyId] } } }))
    await stage.publish('1.1.0')
    await stage.publish('2.0.0', { key: await createOriginKey() })
    expect(await stage.cachedAfterCheck()).toEqual(['1.0.0', '1.1.0'])
    expect(stage.origin.count('archive')).toBe(2)
  })

  test('a release is verified while it waits for its minimum age, and stays hidden until then', async () => {
    await using stage = await openStage(() => ({ policy: { minimumAge: '3d' } }))
    await stage.publish('1.1.0')
    expect(await stage.cachedAfterCheck()).toEqual(['1.0.0', '1.1.0'])
    expect((await stage.install('1.1.0')).status).toBe(404)
    stage.clock.advance(4 * DAY)
    expect((await stage.install('1.1.0')).headers['terramirror-cache']).toBe('hit')
  })
})
