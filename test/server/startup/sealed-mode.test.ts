import { createHook } from 'node:async_hooks'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest'
import { MirrorError } from '../../../src/base/errors.ts'
import { parseRepositoryAddress } from '../../../src/terraform/protocol/repository-address.ts'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import { GitTestbed, runAdminCommand } from '../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror, type TestMirrorResponse } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { requestModuleDownload } from '../../fixtures/module-client.ts'
import { findGitHttpBackend } from '../../fixtures/origin/git-host.ts'
import { publishModuleFiles } from '../../fixtures/origin/sample-modules.ts'
import { RELEASE_SITE_PATHS, startReleaseSite, type TestReleaseSite } from '../../fixtures/release-site.ts'
import { openFleetWithClock } from '../fleet/fleet-with-clock.ts'
import { InMemoryMirrors, importFile, install, listVersions } from '../mirror/in-memory-mirrors.ts'

const PLATFORM = 'linux_amd64'
const DAY_MS = 86_400_000
/** The sealed mirrors have the first version of each item, but not the second. */
const CACHED = '1.0.0'
const UNCACHED = '2.0.0'

type ItemRequest = (mirror: TestMirror, version: string) => Promise<TestMirrorResponse>

const REQUESTS: Record<string, ItemRequest> = {
  provider: (mirror, version) => mirror.archive('acme/widget', version, PLATFORM),
  module: (mirror, version) => requestModuleDownload(mirror, 'acme/net/aws', version),
  program: (mirror, version) =>
    mirror.request(`${RELEASE_SITE_PATHS.terraform}${version}/terraform_${version}_${PLATFORM}.zip`),
}
if (findGitHttpBackend()) {
  REQUESTS.repository = (mirror, version) =>
    mirror.request(`/git/${REGISTRY_HOST}/git/acme/v${version}.git/info/refs?service=git-upload-pack`)
}

const opened = new AsyncDisposableStack()
let testbed: GitTestbed
let site: TestReleaseSite
/** The directory of a mirror that has cached the items while it was online, and an export of them. */
let directory: string
let exportFile: string
let lookups = 0

beforeAll(async () => {
  testbed = opened.use(await GitTestbed.open())
  site = opened.use(await startReleaseSite())
  for (const version of [CACHED, UNCACHED]) {
    await testbed.origin.publish({ provider: 'acme/widget', version, platforms: [PLATFORM] })
    publishModuleFiles(testbed.origin, 'acme/net/aws', version, { 'main.tf': `# ${version}` })
    await site.publish('terraform', version, { platforms: [PLATFORM] })
    if (findGitHttpBackend()) await testbed.publish(`v${version}`)
  }
  const hook = createHook({
    init(_id, type) {
      if (type === 'GETADDRINFOREQWRAP' || type === 'QUERYWRAP') lookups++
    },
  })
  opened.adopt(hook.enable(), () => void hook.disable())

  directory = testbed.newPath()
  exportFile = join(directory, 'export.tar')
  await using online = await startWithOrigins({}, directory)
  for (const request of Object.values(REQUESTS)) expect((await request(online, CACHED)).status).toBeLessThan(300)
  expect(Object.values(countOutboundCalls())).not.toContain(0)
  expect(await runAdminCommand(online, 'export', exportFile)).toMatchObject({ code: 0 })
  await online.stop()
  testbed.expire(DAY_MS)
})
afterAll(() => opened.disposeAsync())

/** The mirror knows each origin by the name `localhost`, so a connection to any of them needs a DNS lookup. */
function startWithOrigins(settings: Record<string, unknown>, directory = testbed.newPath()) {
  const connection = { address: `localhost:${testbed.origin.port}` }
  const options = testbed.options({
    origins: { [REGISTRY_HOST]: connection },
    git: { [REGISTRY_HOST]: { ...connection, include: ['git/acme/*'] } },
    programs: site.programs,
    ...settings,
  })
  return startMirror({ ...options, directory })
}

function countOutboundCalls() {
  return { lookups, connections: testbed.origin.connections, programRequests: site.requests.length }
}

describe.each<[string, () => Promise<TestMirror>]>([
  ['mode: sealed', () => startWithOrigins({ mode: 'sealed', prefetch: {} }, directory)],
  ['a seed', () => startWithOrigins({ seed: exportFile, prefetch: {} })],
])('a mirror with %s', (_, start) => {
  let mirror: TestMirror
  let beforeStart: ReturnType<typeof countOutboundCalls>

  beforeAll(async () => {
    beforeStart = countOutboundCalls()
    mirror = await start()
  })
  afterAll(() => mirror[Symbol.asyncDispose]())

  test.each(Object.entries(REQUESTS))(
    'makes no connection and no DNS lookup for a %s, whether it is cached or not',
    async (_, request) => {
      const cached = await request(mirror, CACHED)
      const uncached = await request(mirror, UNCACHED)
      expect(countOutboundCalls()).toEqual(beforeStart)
      expect(cached.status).toBeLessThan(300)
      expect(uncached.status).toBe(404)
    },
  )

  test('reports in its metrics that it is sealed', async () => {
    expect(await mirror.metrics()).toMatch(/^terramirror_sealed 1$/m)
  })

  test('does not prefetch', async () => {
    const { json } = await requestAdmin(mirror, '/stats')
    expect(json.mode).toBe('sealed')
    expect(json).not.toHaveProperty('prefetch')
  })
})

describe('limits of space', () => {
  test('a single sealed mirror evicts nothing, whatever archives.maxSize and archives.minFree say', async () => {
    const archives = { maxSize: '1kB', minFree: '1000TB' }
    await using mirror = await startWithOrigins({ mode: 'sealed', archives })
    expect(await runAdminCommand(mirror, 'import', exportFile)).toMatchObject({ code: 0 })
    for (const request of Object.values(REQUESTS)) expect((await request(mirror, CACHED)).status).toBeLessThan(300)
  })

  test('a sealed replica evicts nothing from the bucket, unlike an online replica with the same limit', async () => {
    await using withClock = await openFleetWithClock()
    const { fleet, advance } = withClock
    const shared = { maxSize: '1B', syncEvery: '100ms' }
    await fleet.origin.publish({ provider: 'acme/widget', version: CACHED, platforms: [PLATFORM] })
    const unlimited = await fleet.start()
    const warm = ['warm', `${REGISTRY_HOST}/acme/widget`, '--platform', PLATFORM]
    expect(await runAdminCommand(unlimited, ...warm)).toMatchObject({ code: 0 })
    // The cleanup of a bucket spares what was used in the last minutes.
    await advance(DAY_MS, unlimited)

    const sealed = await fleet.start({ shared, config: { mode: 'sealed' } })
    expect(await runAdminCommand(sealed, 'verify')).toMatchObject({ code: 0 })
    expect(await fleet.objects('blobs/')).toHaveLength(1)

    await fleet.start({ shared })
    await expect.poll(() => fleet.objects('blobs/')).toEqual([])
  })
})

describe('a sealed replica', () => {
  const ONLINE = { shared: { bucket: 'fleet', key: 'key-'.repeat(10) } }
  const SEALED = { ...ONLINE, mode: 'sealed' }

  test('evicts from its disk, and copies an item from the bucket again', async () => {
    const mirrors = new InMemoryMirrors()
    const unlimited = await mirrors.start(SEALED)
    expect(await importFile(unlimited, await mirrors.exportRelease('module', 'first'))).toBe('')
    await unlimited.catchUp()
    await unlimited.stop()

    const { mirror, disk, stop } = await mirrors.start({ ...SEALED, archives: { maxSize: '1B' } }, unlimited.disk)
    expect(mirror.inventory.all()).toHaveLength(1)
    void mirror.space.watch()
    await expect.poll(() => mirror.inventory.all(), { interval: 1 }).toEqual([])
    await stop()
    expect(await install(await mirrors.start(SEALED, disk), 'module')).toBe('first')
  })

  test.each(['provider', 'module'] as const)(
    'lists a %s version during a bucket outage, even if no client has seen it before',
    async (kind) => {
      const mirrors = new InMemoryMirrors()
      const online = await mirrors.start(ONLINE)
      const sealed = await mirrors.start(SEALED)
      await mirrors.release('first')
      await mirrors.release('first', { version: UNCACHED })
      for (const replica of [online, sealed]) expect(await install(replica, kind)).toBe('first')
      expect(await listVersions(sealed, kind)).toEqual([CACHED])
      expect(await install(online, kind, UNCACHED)).toBe('first')
      await sealed.operations.resume()
      await sealed.catchUp()
      await sealed.stop()

      const restarted = await mirrors.start(SEALED, sealed.disk)
      vi.spyOn(mirrors.bucket, 'list').mockImplementation(() => {
        throw new MirrorError('BUCKET_REFUSED', 'the bucket denies access', { operation: 'list' })
      })
      expect(await listVersions(restarted, kind)).toEqual([CACHED, UNCACHED])
    },
  )

  test.runIf(findGitHttpBackend())('does not report a git host as healthy after it has read the bucket', async () => {
    const git = { [REGISTRY_HOST]: { include: ['git/acme/*'] } }
    const replica = await new InMemoryMirrors().start({ ...SEALED, git, dataDir: testbed.newPath() })
    expect(await importFile(replica, await readFile(exportFile))).not.toContain('git')
    const address = parseRepositoryAddress(REGISTRY_HOST, `git/acme/v${CACHED}.git`)
    expect(await replica.mirror.git?.updates.fetch(address, { by: 'client' })).toBeDefined()
    const hosts = (await replica.operations.origins.list()).map(({ host }) => host)
    expect(hosts).not.toContain(`git::${REGISTRY_HOST}`)
  })
})
