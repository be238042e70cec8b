import { once } from 'node:events'
import { rm } from 'node:fs/promises'
import { Agent, get } from 'node:https'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { ItemUsageTracker } from '../../../src/server/cache/inventory/item-usage-tracker.ts'
import { ModuleService } from '../../../src/server/mirror/modules/module-service.ts'
import { ParentUseReporter } from '../../../src/server/mirror/providers/parent-use.ts'
import { ProviderService } from '../../../src/server/mirror/providers/provider-service.ts'
import { ActivityRecorder } from '../../../src/server/operations/activity/activity-recorder.ts'
import { RELATIVE_LINKS_HEADER } from '../../../src/terraform/protocol/client-profile.ts'
import { DIAGNOSTIC_REQUEST_HEADER } from '../../../src/terraform/protocol/diagnostic-request.ts'
import { HOPS_HEADER } from '../../../src/terraform/protocol/hops.ts'
import { getBlobFilePath } from '../../fixtures/cached-archive.ts'
import { freePort } from '../../fixtures/free-port.ts'
import { runAdminCommand } from '../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror, type TestMirrorOptions } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { moduleDownloadPath, requestModuleDownload } from '../../fixtures/module-client.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import { downloadMetadataPath, fetchProviderPackage, resolveMirrorLink } from '../../fixtures/registry-client.ts'
import { startSidecarOf } from '../../fixtures/sidecar.ts'
import { useFleetS3Server } from '../fleet/fleet.suite.ts'
import { LINUX_PLATFORM, NET_MODULE, publishNetModule, WIDGET_PROVIDER } from '../fleet/fleet-fixture.ts'
import { ManualClock } from './parts-fixture.ts'

/** The responses that a client needs for the version that it chose. Time stands still, unless a test advances it. */

const PROVIDER = `${REGISTRY_HOST}/${WIDGET_PROVIDER}`
const MODULE = `${REGISTRY_HOST}/${NET_MODULE}`
const DOWNLOAD = downloadMetadataPath(WIDGET_PROVIDER, '1.0.0', LINUX_PLATFORM)
const LOCATION = moduleDownloadPath(NET_MODULE, '1.0.0')
const BAN = { policy: { versions: { [PROVIDER]: '!= 1.0.0', [MODULE]: '!= 1.0.0' } } }

const openFleet = useFleetS3Server('memory')

async function publish(origin: TestOrigin, text = 'first'): Promise<void> {
  await origin.publish({ provider: WIDGET_PROVIDER, version: '1.0.0', platforms: [LINUX_PLATFORM] })
  publishNetModule(origin, '1.0.0', `# ${text}\n`)
}

/** Caches the provider and the module, and returns the path of each route. */
async function install(mirror: TestMirror) {
  const { document } = await fetchProviderPackage(mirror, WIDGET_PROVIDER, '1.0.0', LINUX_PLATFORM)
  await mirror.request(DOWNLOAD.replace('download/linux/amd64', `hashes/${LINUX_PLATFORM}`))
  await requestModuleDownload(mirror, NET_MODULE, '1.0.0')
  const [sums, signature] = [document.shasums_url, document.shasums_signature_url].map((link) =>
    resolveMirrorLink(DOWNLOAD, link.replace(/^https?:\/\/[^/]+/, '')),
  )
  return { download: DOWNLOAD, sums: String(sums), signature: String(signature), location: LOCATION }
}

function createClock(): ManualClock {
  return Object.assign(new ManualClock(), { nowMs: Date.now() })
}

async function start(config: TestMirrorOptions['config'] = {}) {
  const origin = await startOrigin()
  onTestFinished(() => origin[Symbol.asyncDispose]())
  await publish(origin)
  const clock = createClock()
  const mirror = await startMirror({ origin, config, now: clock.now })
  onTestFinished(() => mirror[Symbol.asyncDispose]())
  return { origin, clock, mirror, paths: await install(mirror) }
}

/** A response without what differs each time, and whether the response cache sent it. */
async function request(mirror: TestMirror, path: string, headers: Record<string, string> = {}) {
  using download = vi.spyOn(ProviderService.prototype, 'getDownload')
  using checksums = vi.spyOn(ProviderService.prototype, 'readChecksums')
  using location = vi.spyOn(ModuleService.prototype, 'locate')
  const { status, body, headers: received } = await mirror.request(path, { headers })
  const isRepeated = [download, checksums, location].every(({ mock }) => mock.calls.length === 0)
  return { status, body: body.toString('latin1'), headers: { ...received, date: '', 'x-request-id': '' }, isRepeated }
}

/** Repeats a request until the response cache serves it. */
async function requestCached(...args: Parameters<typeof request>) {
  let response = await request(...args)
  const isRepeated = async () => {
    response = await request(...args)
    return response.isRepeated
  }
  await expect.poll(isRepeated, { interval: 1 }).toBe(true)
  return response
}

/** One request after another, because `request` cannot tell concurrent ones apart. */
function requestEach(mirror: TestMirror, paths: Record<string, string>, send = request) {
  return Array.fromAsync(Object.values(paths), (path) => send(mirror, path))
}

async function run(mirror: TestMirror, ...args: string[]): Promise<void> {
  const { code, stdout, stderr } = await runAdminCommand(mirror, ...args)
  expect(code, stdout + stderr).toBe(0)
}

describe("the cached responses for a download, its checksums, its signature and a module's location", () => {
  const forEachRoute = (response: object) => [response, response, response, response]

  it("equal the app's responses, and notice a deleted file after a second", async () => {
    const { origin, clock, mirror, paths } = await start({ upstream: { retries: 0 } })
    const cached = await requestEach(mirror, paths, requestCached)
    clock.advance(1_000)
    expect(await requestEach(mirror, paths)).toEqual(cached.map((response) => ({ ...response, isRepeated: false })))
    const location = (await mirror.request(LOCATION)).headers['x-terraform-get']
    for (const link of [paths.sums, paths.signature, String(location)])
      await rm(getBlobFilePath(mirror, /[0-9a-f]{64}/.exec(link)?.[0] ?? ''))
    await origin[Symbol.asyncDispose]()
    clock.advance(1_000)
    expect(await requestEach(mirror, paths)).toMatchObject(forEachRoute({ status: 502 }))
  })

  it('end at once with a ban', async () => {
    const { mirror, paths } = await start()
    await requestEach(mirror, paths, requestCached)
    await mirror.reload(BAN)
    expect(await requestEach(mirror, paths)).toMatchObject(forEachRoute({ status: 404 }))
  })

  it('end at once with an accepted change', async () => {
    const { origin, mirror, paths } = await start()
    const [download, , , location] = await requestEach(mirror, paths, requestCached)
    await publish(origin, 'second')
    for (const address of [PROVIDER, MODULE]) await run(mirror, 'refresh', `${address}@1.0.0`, '--accept')
    const changed = await requestEach(mirror, paths)
    expect(changed).toMatchObject(forEachRoute({ isRepeated: false }))
    expect(changed[0]?.body).not.toBe(download?.body)
    expect(changed[3]?.headers).not.toEqual(location?.headers)
  })

  it('end at once with a purge', async () => {
    const { origin, mirror, paths } = await start({ upstream: { retries: 0 } })
    await requestEach(mirror, paths, requestCached)
    await origin[Symbol.asyncDispose]()
    for (const address of [PROVIDER, MODULE]) await run(mirror, 'purge', `${address}@1.0.0`, '--forget', '--yes')
    for (const { status } of await requestEach(mirror, paths)) expect(status).toBeGreaterThanOrEqual(400)
  })

  it('end as soon as a replica learns that another one has purged the version', async () => {
    await using fleet = await openFleet()
    await publish(fleet.origin)
    const replica = await fleet.start({ now: createClock().now, config: { upstream: { retries: 0 } } })
    const other = await fleet.start()
    const paths = await install(replica)
    await requestEach(replica, paths, requestCached)
    await fleet.origin[Symbol.asyncDispose]()
    for (const address of [PROVIDER, MODULE]) await run(other, 'purge', `${address}@1.0.0`, '--forget', '--yes')
    for (const path of Object.values(paths))
      await expect.poll(async () => (await replica.request(path)).status).toBeGreaterThanOrEqual(400)
  })
})

describe('a repeated download or location', () => {
  it.each([
    ['download', `${PROVIDER} 1.0.0 ${LINUX_PLATFORM}`],
    ['location', `${MODULE} 1.0.0`],
  ] as const)('counts as a use of its item: %s', async (route, item) => {
    const { mirror, paths } = await start()
    await requestCached(mirror, paths[route])
    using touch = vi.spyOn(ItemUsageTracker.prototype, 'touch')
    expect((await request(mirror, paths[route])).isRepeated).toBe(true)
    expect(touch.mock.calls).toEqual([[item, 0]])
  })

  it('appears in the history as the choice of a version', async () => {
    const { clock, mirror } = await start()
    await requestCached(mirror, DOWNLOAD)
    clock.advance(1_000)
    await request(mirror, DOWNLOAD)
    using chose = vi.spyOn(ActivityRecorder.prototype, 'chose')
    await mirror.metrics()
    chose.mockClear()
    expect((await request(mirror, DOWNLOAD)).isRepeated).toBe(true)
    expect(chose.mock.calls).toMatchObject([[{ item: `${PROVIDER} 1.0.0` }, {}]])
  })

  it('saves no traffic, even if its archive was downloaded before', async () => {
    const { clock, mirror } = await start()
    await fetchProviderPackage(mirror, WIDGET_PROVIDER, '1.0.0', LINUX_PLATFORM)
    const readSavedBytes = async () => Number(/^terramirror_\w*saved\w* (\d+)$/m.exec(await mirror.metrics())?.[1])
    await expect.poll(readSavedBytes).toBeGreaterThan(0)
    const before = await readSavedBytes()
    clock.advance(1_000)
    await requestCached(mirror, DOWNLOAD)
    expect(await readSavedBytes()).toBe(before)
  })

  it('counts no use for a probe, and a cached probe does not hide the use by a client', async () => {
    const { clock, mirror } = await start()
    clock.advance(1_000)
    using touch = vi.spyOn(ItemUsageTracker.prototype, 'touch')
    await requestCached(mirror, DOWNLOAD, { [DIAGNOSTIC_REQUEST_HEADER]: '1' })
    expect(touch).not.toHaveBeenCalled()
    await request(mirror, DOWNLOAD)
    expect(touch).toHaveBeenCalledOnce()
  })

  it("is reported to a sidecar's parent, and ends as soon as the sidecar has the parent's ban", async () => {
    const { mirror: parent } = await start()
    await using sidecar = await startSidecarOf(parent, REGISTRY_HOST)
    await install(sidecar)
    const countReports = async () => {
      using report = vi.spyOn(ParentUseReporter.prototype, 'report')
      return (await request(sidecar, DOWNLOAD)).isRepeated ? report.mock.calls.length : undefined
    }
    await expect.poll(countReports, { interval: 1 }).toBe(1)
    await requestCached(sidecar, LOCATION)
    await parent.reload(BAN)
    for (const [path, address] of [
      [DOWNLOAD, PROVIDER],
      [LOCATION, MODULE],
    ] as const) {
      await runAdminCommand(sidecar, 'refresh', address)
      expect((await request(sidecar, path)).status).toBe(404)
    }
  })
})

describe('download metadata that depends on its request', () => {
  it('has absolute links only for the clients that get them from the app', async () => {
    const { mirror } = await start()
    const go = { 'user-agent': 'Go-http-client/1.1' }
    const isAbsolute = async (headers: Record<string, string>) =>
      JSON.parse((await requestCached(mirror, DOWNLOAD, headers)).body).download_url.startsWith('https://')
    expect(await isAbsolute(go)).toBe(true)
    expect(await isAbsolute({ 'user-agent': 'Terraform/1.11.4' })).toBe(false)
    expect(await isAbsolute({ ...go, via: '1.1 proxy' })).toBe(false)
    expect(await isAbsolute({ ...go, [RELATIVE_LINKS_HEADER]: '1' })).toBe(false)
  })

  it('has links to publicUrl for a trusted proxy, but not for another peer that sends the same bytes', async () => {
    await using origin = await startOrigin()
    publishNetModule(origin, '1.0.0')
    const port = await freePort()
    const publicUrl = `https://localhost:${port}/`
    const config = { publicUrl, auth: 'off', listen: { port, trustedProxies: ['127.0.0.1'] } }
    await using mirror = await startMirror({ origin, config, now: createClock().now })
    await requestModuleDownload(mirror, NET_MODULE, '1.0.0')
    const isAbsolute = async (localAddress: string) => {
      const agent = new Agent({ keepAlive: true, ca: mirror.caPem, localAddress })
      const options = { agent, headers: { 'x-forwarded-host': 'localhost' } }
      const [response] = await once(get(`https://127.0.0.1:${port}${LOCATION}`, options), 'response')
      agent.destroy()
      return response.headers['x-terraform-get'].startsWith(publicUrl)
    }
    for (let each = 0; each < 3; each++)
      expect([await isAbsolute('127.0.0.2'), await isAbsolute('127.0.0.1')]).toEqual([false, true])
  })

  it("has the mirror's own signature for clients, and never for another mirror", async () => {
    const { origin, mirror } = await start({ verification: { signatures: 'addIfMissing' } })
    await origin.publish({ provider: 'acme/unsigned', version: '1.0.0', platforms: [LINUX_PLATFORM], key: null })
    const path = downloadMetadataPath('acme/unsigned', '1.0.0', LINUX_PLATFORM)
    const hasKey = async (headers: Record<string, string>) =>
      (await requestCached(mirror, path, headers)).body.includes('PGP PUBLIC KEY')
    // The mirror ignores a hop with this name, so the request is a client's.
    expect(await hasKey({ [HOPS_HEADER]: '?' })).toBe(true)
    expect(await hasKey({ [HOPS_HEADER]: 'sidecar' })).toBe(false)
    expect(await hasKey({})).toBe(true)
  })
})
