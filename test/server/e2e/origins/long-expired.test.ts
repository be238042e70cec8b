import { describe, test } from 'vitest'
import { startMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { startOrigin } from '../../../fixtures/origin/origin.ts'
import { createZipArchive } from '../../../fixtures/origin/provider-archive.ts'
import { readReplyBody } from '../../../fixtures/origin/reply.ts'
import { publishModuleFiles } from '../../../fixtures/origin/sample-modules.ts'
import { requestDownloadMetadata } from '../../../fixtures/registry-client.ts'
import { TestClock } from '../../../fixtures/test-clock.ts'

const DAY = 24 * 3_600_000
const LISTS = [
  `/providers/${REGISTRY_HOST}/acme/widget/index.json`,
  `/v1/modules/${REGISTRY_HOST}/acme/net/aws/versions`,
]

/** An origin with version 1.0.0 of a provider and a module, and a mirror with an empty cache. */
async function open() {
  const opened = new AsyncDisposableStack()
  const clock = new TestClock()
  const origin = opened.use(await startOrigin())
  const mirror = opened.use(await startMirror({ origin, now: clock.now }))
  const zip = await readReplyBody((await createZipArchive({ program: Buffer.from('widget') })).body)
  const publish = async (version: string, platforms = ['linux_amd64']) => {
    await origin.publish({ provider: 'acme/widget', version, platforms, archive: () => zip })
    publishModuleFiles(origin, 'acme/net/aws', version, { 'main.tf': '' })
  }
  await publish('1.0.0')
  return Object.assign(opened, { clock, origin, mirror, publish })
}

describe.concurrent('metadata that expired long ago', () => {
  test.for(LISTS)('loses to an origin that takes 2 seconds: %s', async (path, { expect }) => {
    await using testbed = await open()
    const { clock, origin, mirror, publish } = testbed
    await mirror.request(path)
    await publish('1.1.0')
    clock.advance(DAY)
    origin.fault({ kind: ['versions', 'module-versions'] }, { delayMs: 2_000 })
    expect((await mirror.request(path)).body.toString()).toContain('1.1.0')
  })

  test('delays only the first client of a hanging origin', async ({ expect }) => {
    await using testbed = await open()
    const { clock, origin, mirror } = testbed
    for (const path of LISTS) await mirror.request(path)
    clock.advance(DAY)
    origin.fault({ kind: 'versions' }, { hang: true })
    // A second long wait would get this response.
    origin.fault({ kind: 'module-versions' }, { delayMs: 4_000 })
    for (const path of LISTS) {
      expect((await mirror.request(path)).headers['terramirror-cache']).toBe('stale')
      clock.advance(5_000)
    }
  })

  test.for(['after the list', 'without the list', 'as download metadata'])(
    'does not hide a new platform of a cached release, if it is requested %s',
    async (how, { expect }) => {
      await using testbed = await open()
      const { clock, origin, mirror, publish } = testbed
      await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')
      await publish('1.0.0', ['linux_amd64', 'darwin_arm64'])
      clock.advance(DAY)
      origin.fault({ kind: 'download' }, { delayMs: 2_000 })
      if (how === 'after the list') await mirror.index('acme/widget')
      const response = await (how === 'as download metadata'
        ? requestDownloadMetadata(mirror, 'acme/widget', '1.0.0', 'darwin_arm64')
        : mirror.version('acme/widget', '1.0.0'))
      expect([response.status, response.body.toString()]).toEqual([200, expect.stringContaining('darwin_arm64')])
    },
  )

  test('delays only the first client if releases have grown and their files hang', async ({ expect }) => {
    await using testbed = await open()
    const { clock, origin, mirror, publish } = testbed
    const versions = ['1.0.0', '1.1.0']
    await publish('1.1.0')
    for (const version of versions) await mirror.archive('acme/widget', version, 'linux_amd64')
    for (const version of versions) await publish(version, ['linux_amd64', 'darwin_arm64'])
    clock.advance(DAY)
    origin.fault({ kind: 'sums', version: '1.0.0' }, { hang: true })
    // A second long wait would get this response.
    origin.fault({ kind: 'sums', version: '1.1.0' }, { delayMs: 4_000 })
    for (const version of versions) {
      expect((await mirror.version('acme/widget', version)).headers['terramirror-cache']).toBe('stale')
      clock.advance(1_000)
    }
  })

  test("is refreshed although the origin limits a slow request's hedge", async ({ expect }) => {
    await using testbed = await open()
    const { clock, origin, mirror, publish } = testbed
    await mirror.index('acme/widget')
    await publish('1.1.0')
    clock.advance(DAY)
    const limited = Promise.withResolvers<void>()
    const hedge = origin.fault({ kind: 'versions', times: 1 }, { status: 429, headers: { 'retry-after': '60' } })
    origin.fault({ kind: 'versions', times: 1 }, { until: limited.promise })
    await mirror.index('acme/widget')
    await expect.poll(() => hedge.hitCount).toBe(1)
    limited.resolve()
    expect((await mirror.version('acme/widget', '1.1.0')).status).toBe(200)
  })

  test('delays no client of a cached release if the list shows no new platform', async ({ expect }) => {
    await using testbed = await open()
    const { clock, origin, mirror } = testbed
    await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')
    clock.advance(DAY)
    origin.fault({ kind: 'download' }, { hang: true })
    await mirror.index('acme/widget')
    expect((await mirror.version('acme/widget', '1.0.0')).headers['terramirror-cache']).toBe('hit')
  })

  test.for(LISTS)('stays marked as stale in a sidecar, which soon requests it again: %s', async (path, { expect }) => {
    await using testbed = await open()
    const { clock, origin, mirror, publish } = testbed
    await using sidecar = await startMirror({
      origin: { hosts: [], address: '', caPem: mirror.caPem },
      now: clock.now,
      config: { parent: { url: mirror.url, caFile: './origin-ca.pem' }, origins: { [REGISTRY_HOST]: {} } },
    })
    await mirror.request(path)
    await publish('1.1.0')
    clock.advance(DAY)
    const outage = origin.fault({}, { status: 501 })
    for (const request of ['first', 'second', 'third'])
      expect((await sidecar.request(path)).headers['terramirror-cache'], request).toBe('stale')
    const missing = path.replace('index.json', '1.1.0.json').replace(/versions$/, '1.1.0/download')
    expect((await sidecar.request(missing)).status).toBe(502)
    outage.clear()
    clock.advance(11_000)
    await expect.poll(async () => (await sidecar.request(path)).body.toString()).toContain('1.1.0')
  })
})
