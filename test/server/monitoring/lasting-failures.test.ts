import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from 'vitest'
import { readAdminToken, requestAdmin } from '../../fixtures/admin-client.ts'
import { runAdminCommand } from '../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import { DEFAULT_PLATFORMS, type PublishProviderOptions } from '../../fixtures/origin/release.ts'
import { TestClock } from '../../fixtures/test-clock.ts'
import { expectAdminSuccess } from '../fleet/fleet-client.ts'
import { LINUX_PLATFORM, TestFleet } from '../fleet/fleet-fixture.ts'
import { startS3Server } from '../fleet/s3-server.ts'
import { signInToConsole } from '../ui/console-client.ts'
import { MetricsRecording } from './metrics-recording.ts'
import { describeIfPrometheusInstalled } from './prometheus-tools.ts'

/** A virtual host of the origin. The mirror knows it by its loopback address. */
const DOWNLOAD_HOST = 'cdn.example.test'
const TYPO = 'acme/wigdet'
/** Three large archives fill it. */
const SMALL_CACHE = { archives: { maxSize: '3MB', maxArchiveSize: '2MB' } }
const LARGE = { archiveBytes: 1_000_000 }
const STEP_MINUTES = 10

/** The start of the title in the console for each alert. */
const TITLES = {
  TerramirrorDownloadHostFailing: 'Downloads from 127.0.0.1',
  TerramirrorBucketFailing: 'The bucket is failing',
  TerramirrorPinnedWarmFailed: 'The last warm of the pin set &quot;nightly&quot; failed',
  TerramirrorCacheFullOfPins: 'Pinned items and only copies fill the cache',
}
/** No case has a file that fails verification, so that alert must stay silent. */
const ALERTS = [...Object.keys(TITLES), 'TerramirrorVerificationRefused']
const FIRING = `ALERTS{alertstate="firing", alertname=~"${ALERTS.join('|')}"}`

interface Situation {
  /** The mirror that is monitored. */
  readonly mirror: TestMirror
  /** What happens every ten minutes. */
  readonly repeat?: (minute: number) => Promise<unknown>
}

interface Failure extends Situation {
  readonly repair: () => Promise<unknown>
}

let origin: TestOrigin
let clock: TestClock
let opened: AsyncDisposableStack

beforeAll(async () => {
  origin = await startOrigin()
})
beforeEach(() => {
  clock = new TestClock()
  opened = new AsyncDisposableStack()
})
afterEach(async () => {
  await opened.disposeAsync()
  origin.reset()
})
afterAll(() => origin[Symbol.asyncDispose]())

function withDefaults(config: object) {
  const origins = { [REGISTRY_HOST]: { allowPrivateAddresses: true } }
  return { listen: { port: 0, tls: 'off' }, upstream: { retries: 0 }, origins, ...config }
}

async function start(config = {}): Promise<TestMirror> {
  return opened.use(await startMirror({ origin, now: clock.now, config: withDefaults(config) }))
}

/** Returns a function that starts a replica of a new fleet. */
async function openFleet(config = {}) {
  const fleet = opened.use(await TestFleet.open(opened.use(await startS3Server('memory'))))
  return () => fleet.start({ origin, now: clock.now, config: withDefaults(config) })
}

/** Publishes a new provider whose archives and signature are on the download host, and returns its name. */
async function publish(options: Partial<PublishProviderOptions> = {}): Promise<string> {
  const provider = origin.unusedProvider()
  const atDownloadHost = (path: unknown) => origin.url(DOWNLOAD_HOST) + String(path).slice(1)
  await origin.publish({
    provider,
    version: '1.0.0',
    platforms: [LINUX_PLATFORM],
    document: (document) => ({
      ...document,
      download_url: atDownloadHost(document.download_url),
      shasums_signature_url: atDownloadHost(document.shasums_signature_url),
    }),
    ...options,
  })
  return provider
}

async function download(mirror: TestMirror, provider: string, platform = LINUX_PLATFORM): Promise<number> {
  return (await mirror.archive(provider, '1.0.0', platform)).status
}

/** Returns whether the job succeeded. */
async function warm(mirror: TestMirror, names: readonly string[], more: object = { pin: 'nightly' }): Promise<boolean> {
  const providers = names.map((name) => ({ source: `${REGISTRY_HOST}/${name}` }))
  const { status } = await requestAdmin(mirror, '/warm', { method: 'POST', body: { providers, wait: true, ...more } })
  expect([201, 422]).toContain(status)
  return status === 201
}

/** Returns the provider that the set has. */
async function failPinnedWarm(mirror: TestMirror): Promise<string> {
  const provider = await publish()
  expect(await warm(mirror, [provider, TYPO])).toBe(false)
  await expectAdminSuccess(mirror, 'GET /pins/nightly')
  return provider
}

async function pinLargeArchives(mirror: TestMirror, count: number): Promise<void> {
  for (let index = 0; index < count; index++)
    expect(await warm(mirror, [await publish(LARGE)], { pin: `set${index}` })).toBe(true)
}

async function cacheOnlyCopy(mirror: TestMirror, archiveBytes: number): Promise<void> {
  const provider = await publish({ archiveBytes })
  expect(await download(mirror, provider)).toBe(200)
  origin.withdraw(provider)
  await requestAdmin(mirror, '/refresh', { method: 'POST', body: { address: `${REGISTRY_HOST}/${provider}` } })
}

async function readConsoleTitles(mirror: TestMirror): Promise<string[]> {
  const { open } = await signInToConsole(mirror, await readAdminToken(mirror))
  const { text } = await open('')
  expect(text).toMatch(/needs? attention/)
  return Object.values(TITLES).filter((title) => text.includes(title))
}

async function recordMinutes({ mirror, repeat }: Situation, recording: MetricsRecording, minutes: number) {
  for (let minute = 0; minute < minutes; minute += STEP_MINUTES) {
    await repeat?.(minute)
    await recording.record(mirror, STEP_MINUTES)
  }
}

const FAILURES: readonly [name: string, alert: keyof typeof TITLES, provoke: () => Promise<Failure>][] = [
  [
    'a failing download host whose registry still lists versions',
    'TerramirrorDownloadHostFailing',
    async () => {
      const [mirror, provider] = [await start(), await publish()]
      const outage = origin.fault({ host: DOWNLOAD_HOST }, { drop: true })
      const install = async () => [await download(mirror, provider), (await mirror.index(await publish())).status]
      return {
        mirror,
        repeat: async () => expect(await install()).toEqual([502, 200]),
        async repair() {
          outage.clear()
          expect(await install()).toEqual([200, 200])
        },
      }
    },
  ],
  [
    'a download host that fails only for signatures',
    'TerramirrorDownloadHostFailing',
    async () => {
      const mirror = await start()
      const outage = origin.fault({ kind: 'signature' }, { status: 503 })
      return {
        mirror,
        repeat: async () => expect(await download(mirror, await publish())).toBe(502),
        async repair() {
          outage.clear()
          expect(await download(mirror, await publish())).toBe(200)
        },
      }
    },
  ],
  [
    "a firewall's plain 403 for signatures",
    'TerramirrorDownloadHostFailing',
    async () => {
      const mirror = await start()
      const block = origin.fault({ kind: 'signature' }, { status: 403 })
      return {
        mirror,
        async repeat() {
          for (const _ of [1, 2]) expect(await download(mirror, await publish())).toBe(502)
        },
        async repair() {
          block.clear()
          expect(await download(mirror, await publish())).toBe(200)
        },
      }
    },
  ],
  [
    'a failing bucket',
    'TerramirrorBucketFailing',
    async () => {
      const mirror = await (await openFleet())()
      mirror.link.fault = () => 403
      return {
        mirror,
        repeat: () => requestAdmin(mirror, '/jobs'),
        async repair() {
          mirror.link.fault = undefined
          await expectAdminSuccess(mirror, 'GET /jobs')
        },
      }
    },
  ],
  [
    'a bucket that allows reads but rejects writes',
    'TerramirrorBucketFailing',
    async () => {
      const mirror = await (await openFleet())()
      mirror.link.fault = (request) => (request.startsWith('PUT ') ? 403 : undefined)
      const body = { items: [`${REGISTRY_HOST}/acme/widget`] }
      return {
        mirror,
        async repeat() {
          expect((await requestAdmin(mirror, '/pins/manual', { method: 'PUT', body })).text).toContain('BUCKET_REFUSED')
          await expectAdminSuccess(mirror, 'GET /jobs')
        },
        async repair() {
          mirror.link.fault = undefined
          await expectAdminSuccess(mirror, 'PUT /pins/manual', body)
        },
      }
    },
  ],
  [
    'a failed warm with a pin, until a warm succeeds',
    'TerramirrorPinnedWarmFailed',
    async () => {
      const mirror = await start()
      const provider = await failPinnedWarm(mirror)
      return { mirror, repair: async () => expect(await warm(mirror, [provider])).toBe(true) }
    },
  ],
  [
    'a failed warm before a restart, until its set is deleted',
    'TerramirrorPinnedWarmFailed',
    async () => {
      const mirror = await start()
      await failPinnedWarm(mirror)
      await mirror.restart()
      return { mirror, repair: () => expectAdminSuccess(mirror, 'DELETE /pins/nightly') }
    },
  ],
  [
    'a failed warm at another replica, until its set is deleted',
    'TerramirrorPinnedWarmFailed',
    async () => {
      const startReplica = await openFleet()
      const [mirror, other] = [await startReplica(), await startReplica()]
      const waitForSync = (count: number) =>
        expect.poll(async () => /^terramirror_failed_pin_sets (.*)/m.exec(await mirror.metrics())?.[1]).toBe(`${count}`)
      await failPinnedWarm(other)
      await waitForSync(1)
      return { mirror, repair: () => expectAdminSuccess(other, 'DELETE /pins/nightly').then(() => waitForSync(0)) }
    },
  ],
  [
    'pins that fill archives.maxSize',
    'TerramirrorCacheFullOfPins',
    async () => {
      const mirror = await start(SMALL_CACHE)
      await pinLargeArchives(mirror, 3)
      expect(await download(mirror, await publish())).toBe(507)
      return { mirror, repair: () => expectAdminSuccess(mirror, 'DELETE /pins/set0') }
    },
  ],
  [
    'a pin and an only copy that fill the cache without a 507, until a purge of unused items',
    'TerramirrorCacheFullOfPins',
    async () => {
      const mirror = await start(SMALL_CACHE)
      await pinLargeArchives(mirror, 1)
      await cacheOnlyCopy(mirror, 1_850_000)
      return {
        mirror,
        repeat: async () => expect(await download(mirror, await publish())).toBe(200),
        async repair() {
          const { code, stderr } = await runAdminCommand(mirror, 'purge', '--unpinned', '--unused-for', '30m', '--yes')
          expect(code, stderr).toBe(0)
        },
      }
    },
  ],
]

async function missArchives(status: number): Promise<Situation> {
  const [mirror, provider] = [await start(), await publish({ platforms: DEFAULT_PLATFORMS })]
  origin.fault({ kind: 'archive', provider }, { status })
  async function repeat(): Promise<void> {
    const before = origin.count('archive')
    for (const platform of DEFAULT_PLATFORMS) expect(await download(mirror, provider, platform)).toBe(502)
    expect(origin.count('archive')).toBeGreaterThanOrEqual(before + DEFAULT_PLATFORMS.length)
  }
  return { mirror, repeat }
}

const EVERYDAY_EVENTS: readonly [name: string, arrange: () => Promise<Situation>][] = [
  [
    'a typo without a pin',
    async () => {
      const [mirror, provider] = [await start(), await publish()]
      expect(await warm(mirror, [provider])).toBe(true)
      async function repeat(): Promise<void> {
        expect([await warm(mirror, [provider, TYPO], {}), await download(mirror, TYPO)]).toEqual([false, 404])
      }
      return { mirror, repeat }
    },
  ],
  [
    'a policy denial',
    async () => {
      const providers = [await publish(), await publish()]
      const exclude = providers.map((provider) => `${REGISTRY_HOST}/${provider}`)
      const mirror = await start({ policy: { providers: { exclude } } })
      async function repeat(): Promise<void> {
        for (const provider of providers) expect(await download(mirror, provider)).toBe(404)
      }
      return { mirror, repeat }
    },
  ],
  ['one release whose archives return 404', () => missArchives(404)],
  ['one release whose archives return 403', () => missArchives(403)],
  [
    'unsigned providers whose missing signatures return 403',
    async () => {
      const settings = { allowPrivateAddresses: true, verification: { signatures: 'whenListed' } }
      const mirror = await start({ origins: { [REGISTRY_HOST]: settings } })
      const missing = origin.fault({ kind: 'signature' }, { status: 403 })
      async function repeat(): Promise<void> {
        const before = missing.hitCount
        expect((await mirror.version(await publish({ listedKeys: [] }), '1.0.0')).status).toBe(200)
        expect(missing.hitCount).toBeGreaterThan(before)
      }
      return { mirror, repeat }
    },
  ],
  [
    'a short outage of a download host, with no download after it',
    async () => {
      const [mirror, provider] = [await start(), await publish()]
      origin.fault({ host: DOWNLOAD_HOST }, { drop: true })
      return { mirror, repeat: async (minute) => minute > 10 || expect(await download(mirror, provider)).toBe(502) }
    },
  ],
  [
    'a short outage of the bucket',
    async () => {
      const mirror = await (await openFleet())()
      async function repeat(minute: number): Promise<void> {
        const isDown = minute <= 10
        mirror.link.fault = () => (isDown ? 403 : undefined)
        expect((await requestAdmin(mirror, '/jobs')).status >= 500).toBe(isDown)
      }
      return { mirror, repeat }
    },
  ],
  [
    'a cache that evicts as it should',
    async () => {
      const mirror = await start(SMALL_CACHE)
      await pinLargeArchives(mirror, 1)
      await cacheOnlyCopy(mirror, 700_000)
      return { mirror, repeat: async () => expect(await download(mirror, await publish(LARGE))).toBe(200) }
    },
  ],
  [
    'a replica that is full of pins',
    async () => {
      const mirror = await (await openFleet(SMALL_CACHE))()
      await pinLargeArchives(mirror, 3)
      return { mirror }
    },
  ],
  [
    'a warm that succeeds but leaves its set incomplete',
    async () => {
      const mirror = await start()
      const checkout = { notCovered: [{ file: 'link.tf', reason: 'not read', remedy: 'Fix it.' }] }
      expect(await warm(mirror, [await publish()], { pin: 'nightly', checkout, strict: false })).toBe(true)
      expect(await expectAdminSuccess(mirror, 'GET /pins/nightly')).toHaveProperty('incomplete')
      return { mirror }
    },
  ],
  [
    'a restart',
    async () => {
      const mirror = await start(SMALL_CACHE)
      await pinLargeArchives(mirror, 2)
      async function repeat(minute: number): Promise<void> {
        if (minute === 10) await mirror.restart()
        // The mirror measures its cache some time after the start.
        if (minute === 20) await expect.poll(() => mirror.metrics()).toMatch(/^terramirror_disk_used_bytes /m)
      }
      return { mirror, repeat }
    },
  ],
]

test('a bucket that rejects only archives stays reported while smaller writes succeed', async () => {
  const mirror = await (await openFleet())()
  const provider = origin.unusedProvider()
  const release = await origin.publish({
    provider,
    version: '1.0.0',
    platforms: [LINUX_PLATFORM],
    archiveBytes: 1_100_000,
  })
  const isFailing = async () => /^terramirror_bucket_failing 1$/m.test(await mirror.metrics())
  const { sha256 } = release.package(LINUX_PLATFORM)
  mirror.link.fault = (request) => (request.startsWith('PUT blobs/') && request.includes(sha256) ? 403 : undefined)
  expect(await download(mirror, provider)).toBe(200)
  await expect.poll(isFailing).toBe(true)
  await expectAdminSuccess(mirror, 'PUT /pins/manual', { items: [`${REGISTRY_HOST}/${provider}`] })
  expect(await isFailing()).toBe(true)

  mirror.link.fault = undefined
  expect(await download(mirror, await publish({ archiveBytes: 1_100_000 }))).toBe(200)
  await expect.poll(isFailing).toBe(false)
})

test('while the bucket is down, the console names that cause above its one entry about unreadable parts', async () => {
  const mirror = await (await openFleet())()
  const { open } = await signInToConsole(mirror, await readAdminToken(mirror))
  mirror.link.fault = () => 403
  await requestAdmin(mirror, '/jobs')
  const entries = (await open('')).text.match(/The bucket is failing|This page is incomplete/g)
  expect(entries).toEqual(['The bucket is failing', 'This page is incomplete'])
})

describeIfPrometheusInstalled('the alerts for lasting failures', () => {
  test.each(FAILURES)(
    'an alert within 35 minutes and the console report %s, and both clear',
    async (_, alert, provoke) => {
      const failure = await provoke()
      const recording = new MetricsRecording(clock)
      await recordMinutes(failure, recording, 40)
      expect(await readConsoleTitles(failure.mirror)).toEqual([TITLES[alert]])

      await failure.repair()
      await expect.poll(() => readConsoleTitles(failure.mirror)).toEqual([])
      await recording.record(failure.mirror, 1)
      const query = `count by (alertname) (${FIRING})`
      await recording.expectResults([
        { minute: 35, query, labels: [`{alertname="${alert}"}`] },
        { minute: 40, query, labels: [] },
      ])
    },
  )

  test.each(EVERYDAY_EVENTS)('none of these alerts fires for %s', async (_, arrange) => {
    const situation = await arrange()
    const recording = new MetricsRecording(clock)
    await recordMinutes(situation, recording, 50)
    expect(await readConsoleTitles(situation.mirror)).toEqual([])
    await recording.expectResults([{ minute: 49, query: `max_over_time(${FIRING}[50m])`, labels: [] }])
  })
})
