import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { zipSync } from 'fflate'
import { describe, expect, test } from 'vitest'
import { blobObjectName } from '../../../src/server/store/bucket/bucket-blobs.ts'
import { FleetKeyring } from '../../../src/server/store/bucket/fleet-keys.ts'
import { runAdminCommand } from '../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { fetchModuleFiles } from '../../fixtures/module-client.ts'
import { bufferBody } from '../../fixtures/origin/reply.ts'
import { useFleetS3Server } from './fleet.suite.ts'
import {
  cacheWidgetInBucket,
  downloadWidgetProvider,
  expectAdminSuccess,
  generatePatchVersions,
  listLocallyCachedItems,
  publishWidgetProvider,
  releaseObjectName,
  waitForFinishedJob,
} from './fleet-client.ts'
import { FLEET_SHARED_KEY, LINUX_PLATFORM, NET_MODULE, publishNetModule, WIDGET_PROVIDER } from './fleet-fixture.ts'
import { openFleetWithClock } from './fleet-with-clock.ts'

const openFleet = useFleetS3Server('memory')
const DAY = 24 * 3_600_000

async function versionsInFleet(mirror: TestMirror): Promise<string[]> {
  return (await expectAdminSuccess(mirror, 'GET /packages?scope=fleet')).items.map(
    ({ version }: { version: string }) => version,
  )
}

async function verify(mirror: TestMirror): Promise<void> {
  const { id } = await expectAdminSuccess(mirror, 'POST /verify', { repair: true })
  expect(await waitForFinishedJob(mirror, id)).toMatchObject({ state: 'done' })
}

describe('a replica that has nothing cached', () => {
  test('list, show and stats with --fleet report the items and usage of all replicas', async () => {
    await using fleet = await openFleet()
    const [first, second] = [await fleet.start(), await fleet.start()]
    await cacheWidgetInBucket(fleet, first, '1.0.0')
    await cacheWidgetInBucket(fleet, first, '2.0.0')
    await downloadWidgetProvider(second, '2.0.0')
    publishNetModule(fleet.origin, '1.0.0')
    await fetchModuleFiles(second, NET_MODULE, '1.0.0')
    const { cachedAt: _, lastUsedAt: __, hashes, ...row } = (await expectAdminSuccess(first, 'GET /packages')).items[1]
    const [module] = (await expectAdminSuccess(second, 'GET /modules')).items
    const isFirstWrite = new Set<string>()
    second.link.fault = (request) =>
      request.startsWith('PUT usage') && !isFirstWrite.has(request) && isFirstWrite.add(request)
        ? 'unanswered'
        : undefined
    await Promise.all([first.restart(), second.restart()])

    const empty = await fleet.start()
    const { next } = await expectAdminSuccess(empty, 'GET /packages?scope=fleet&limit=1')
    const page = await expectAdminSuccess(empty, `GET /packages?scope=fleet&cursor=${next}`)
    expect(page).toEqual({
      items: [expect.objectContaining({ ...row, hits: 2 })],
      next: null,
      indexedAt: expect.any(String),
      usageLagSeconds: expect.any(Number),
    })
    expect((await expectAdminSuccess(empty, 'GET /modules?scope=fleet')).items).toEqual([
      { ...module, calls: null, lastUsedAt: expect.any(String) },
    ])
    expect(await expectAdminSuccess(empty, 'GET /stats?scope=fleet')).toMatchObject({
      packages: { count: 0 },
      fleet: { packages: { count: 2 }, modules: { count: 1 }, top: [{ item: row.item, hits: 2 }, {}, {}] },
    })
    for (const args of [['list'], ['show', WIDGET_PROVIDER], ['stats']])
      expect((await runAdminCommand(empty, ...args, '--fleet')).stdout).toMatch(/acme\/widget +2\.0\.0/)
    expect(await listLocallyCachedItems(empty)).toEqual([])
  })

  test('export warns of a module that import rejects, at every replica, and succeeds even with --strict', async () => {
    await using fleet = await openFleet()
    const [holder, empty] = [await fleet.start(), await fleet.start()]
    const zip = zipSync({ 'main.tf': Buffer.from('# net'), zeros: Buffer.alloc(50_000_000) }, { level: 0 })
    fleet.origin.page(REGISTRY_HOST, '/zeros.zip', { status: 200, headers: {}, body: bufferBody(Buffer.from(zip)) })
    fleet.origin.publishModule({ module: NET_MODULE, version: '2.0.0', location: '/zeros.zip' })
    publishNetModule(fleet.origin, '1.0.0')
    const module = `${REGISTRY_HOST}/${NET_MODULE}`
    await runAdminCommand(holder, 'warm', `--module=${module}@1.0.0`, `--module=${module}@2.0.0`)
    const file = join(empty.directory, 'fleet.tar')
    for (const replica of [holder, empty]) {
      const { code, stderr } = await runAdminCommand(replica, 'export', file, '--strict')
      expect([code, stderr.match(/(?<=will reject ).*?(?=:)/g)]).toEqual([0, [`${module} 2.0.0`]])
    }
    await using sealed = await startMirror({ origin: fleet.origin, config: { mode: 'sealed' } })
    const { stdout } = await runAdminCommand(sealed, 'import', file)
    expect(stdout).toMatch(/2\.0\.0: not imported: .*200 times.*1 imported/s)
  })

  test("an empty replica exports the fleet's items while the origin is down", async () => {
    await using fleet = await openFleet()
    const [holder, empty] = [await fleet.start(), await fleet.start()]
    const digest = await cacheWidgetInBucket(fleet, holder, '1.0.0')
    publishNetModule(fleet.origin, '1.0.0')
    const files = await fetchModuleFiles(holder, NET_MODULE, '1.0.0')
    fleet.origin.fault({}, { status: 503 })
    const file = join(empty.directory, 'fleet.tar')
    expect((await runAdminCommand(empty, 'export', file, '--replica')).stderr).toContain('nothing is cached')
    expect((await runAdminCommand(empty, 'export', '-', '--since', '2999-01-01')).stderr).toContain(
      'nothing that is cached',
    )
    expect((await runAdminCommand(empty, 'export', `${file}.one`, WIDGET_PROVIDER)).stdout).toContain('exported 1 item')
    expect((await runAdminCommand(empty, 'export', file)).stdout).toContain('exported 2 items')
    await using sealed = await startMirror({ origin: fleet.origin, config: { mode: 'sealed' } })
    expect(await runAdminCommand(sealed, 'import', file)).toMatchObject({ code: 0 })
    expect([
      await downloadWidgetProvider(sealed, '1.0.0'),
      await fetchModuleFiles(sealed, NET_MODULE, '1.0.0'),
    ]).toEqual([digest, files])
  })

  test("the fleet listing reflects other replicas' additions and purges, and omits forged records", async () => {
    await using fleet = await openFleet()
    const [holder, empty] = [await fleet.start(), await fleet.start()]
    await cacheWidgetInBucket(fleet, holder, '1.0.0')
    expect(await versionsInFleet(empty)).toEqual(['1.0.0'])
    await fleet.overwrite(
      releaseObjectName('3.0.0'),
      (await fleet.read(releaseObjectName('1.0.0'))).replaceAll('1.0.0', '3.0.0'),
    )
    await cacheWidgetInBucket(fleet, holder, '2.0.0')
    await expectAdminSuccess(holder, `DELETE /packages/${REGISTRY_HOST}/${WIDGET_PROVIDER}/1.0.0`)
    await expect.poll(() => versionsInFleet(empty)).toEqual(['2.0.0'])
  })

  test('a new replica loads the saved bucket index instead of every record, and lists from memory', async () => {
    await using fleet = await openFleet()
    const holder = await fleet.start()
    await cacheWidgetInBucket(fleet, holder, '9.0.0')
    const { signed } = JSON.parse((await fleet.read(releaseObjectName('9.0.0'))).replace(/,"storedAt":\d+/, ''))
    const keys = new FleetKeyring([FLEET_SHARED_KEY])
    for (const version of generatePatchVersions(200)) {
      const content = { ...signed.content, release: { ...signed.content.release, version } }
      await fleet.overwrite(releaseObjectName(version), keys.sign(releaseObjectName(version), { ...signed, content }))
    }
    expect((await expectAdminSuccess(holder, 'GET /stats?scope=fleet')).fleet.packages.count).toBe(201)
    await expect.poll(() => fleet.objects('index/')).toHaveLength(1)
    await expectAdminSuccess(holder, `DELETE /packages/${REGISTRY_HOST}/${WIDGET_PROVIDER}/9.0.0`)

    const empty = await fleet.start({ shared: { syncEvery: '1h' } })
    expect((await expectAdminSuccess(empty, 'GET /stats?scope=fleet')).fleet.packages.count).toBe(200)
    expect(await versionsInFleet(empty)).toHaveLength(100)
    expect(empty.link.requests.filter((request) => request.startsWith('GET releases'))).toHaveLength(1)
    empty.link.fault = () => 403
    expect(await versionsInFleet(empty)).toHaveLength(100)
  })
})

describe('bucket cleanup', () => {
  test('deletes replaced archives and old unreferenced archives from the bucket', async () => {
    await using testbed = await openFleetWithClock()
    const { fleet, advance } = testbed
    const replica = await fleet.start()
    await cacheWidgetInBucket(fleet, replica, '1.0.0')
    publishNetModule(fleet.origin, '1.0.0')
    await fetchModuleFiles(replica, NET_MODULE, '1.0.0')
    const replaced = await fleet.objects('blobs/')
    await publishWidgetProvider(fleet.origin, '1.0.0')
    publishNetModule(fleet.origin, '1.0.0', '# new\n')
    for (const name of [WIDGET_PROVIDER, NET_MODULE])
      await expectAdminSuccess(replica, 'POST /refresh', {
        address: `${REGISTRY_HOST}/${name}`,
        version: '1.0.0',
        accept: true,
      })
    await expect.poll(async () => (await fleet.objects('blobs/')).filter((name) => replaced.includes(name))).toEqual([])

    const orphan = blobObjectName('0'.repeat(64))
    await fleet.overwrite(orphan, 'about to get a record')
    await verify(replica)
    const before = await fleet.objects('blobs/')
    expect(before).toContain(orphan)
    await advance(DAY, replica)
    await fleet.overwrite(releaseObjectName('2.0.0'), 'may name any archive')
    await verify(replica)
    expect(await fleet.objects('blobs/')).toEqual(before)
    await fleet.bucket.delete(releaseObjectName('2.0.0'))
    await verify(replica)
    expect(await fleet.objects('blobs/')).toEqual(before.filter((name) => name !== orphan))
  })

  test.each(['provider', 'module'])(
    'keeps an old unreferenced %s archive that is imported again during the cleanup',
    async (kind) => {
      await using testbed = await openFleetWithClock()
      const { fleet, advance } = testbed
      const [first, cleaner, importer] = [
        await fleet.start(),
        await fleet.start({ shared: { syncEvery: '1h' } }),
        await fleet.start({ config: { mode: 'sealed' } }),
      ]
      publishNetModule(fleet.origin, '1.0.0')
      await (kind === 'module'
        ? fetchModuleFiles(first, NET_MODULE, '1.0.0')
        : cacheWidgetInBucket(fleet, first, '1.0.0'))
      const file = join(first.directory, 'fleet.tar')
      await runAdminCommand(first, 'export', file)
      first.link.fault = () => 'reset'
      for (const name of await fleet.objects(kind === 'module' ? 'modules/' : 'releases/'))
        await fleet.bucket.delete(name)
      const blobs = await fleet.objects('blobs/')
      await advance(DAY, cleaner)
      await advance(0, importer)

      let imported: ReturnType<typeof runAdminCommand> | undefined
      cleaner.link.fault = async (request) => {
        if (!/^(?:HEAD|DELETE) blobs/.test(request)) return undefined
        imported ??= runAdminCommand(importer, 'import', file)
        await imported
      }
      await verify(cleaner)
      expect(await imported).toMatchObject({ code: 0 })
      expect(await fleet.objects('blobs/')).toEqual([`${blobs[0]}.1`])
    },
  )

  test('evicts from the bucket down to maxSize, keeping pinned items and those that another replica used', async () => {
    await using testbed = await openFleetWithClock()
    const { fleet, advance } = testbed
    const user = await fleet.start()
    for (const version of generatePatchVersions(3)) await publishWidgetProvider(fleet.origin, version)
    const digests: string[] = []
    for (const version of generatePatchVersions(3))
      digests.push(await cacheWidgetInBucket(fleet, user, version, { archiveBytes: 100_000 }))
    await expectAdminSuccess(user, 'PUT /pins/base', { items: [`${REGISTRY_HOST}/${WIDGET_PROVIDER} 1.0.0`] })
    await advance(DAY / 2, user)
    // The replica's next regular report of this use is not due before the eviction.
    await downloadWidgetProvider(user, '1.0.1')
    await advance(DAY, user)
    await verify(await fleet.start({ shared: { maxSize: '1kB' }, config: { mode: 'sealed' } }))
    expect(await fleet.objects('blobs/')).toHaveLength(3)

    const readUsage = async () =>
      (await Promise.all((await fleet.objects('usage/')).map((name) => fleet.read(name)))).join()
    const reported = Promise.withResolvers<void>()
    let hasAnnounced = false
    // However busy this machine is, the other replica reports before the cleanup continues.
    async function awaitReport(request: string): Promise<undefined> {
      if (hasAnnounced) await reported.promise
      hasAnnounced ||= request === 'PUT changes.json'
    }
    await fleet.start({ shared: { maxSize: '250kB' }, fault: awaitReport })
    await expect.poll(readUsage).toMatch(/ 1\.0\.1 linux_amd64",\d+,2\]/)
    reported.resolve()
    await expect.poll(() => fleet.objects('blobs/')).toEqual(digests.slice(0, 2).map(blobObjectName).sort())
    await expect
      .poll(() => listLocallyCachedItems(user))
      .toEqual(generatePatchVersions(2).map((version) => `${WIDGET_PROVIDER} ${version} ${LINUX_PLATFORM}`))
    await publishWidgetProvider(fleet.origin, '1.0.2')
    expect(await downloadWidgetProvider(user, '1.0.2')).toBe('502 CHECKSUM_MISMATCH')
  })

  test('evicts nothing until a damaged pin set that the bucket lacks is deleted', async () => {
    await using testbed = await openFleetWithClock()
    const { fleet, advance } = testbed
    const replica = await fleet.start({ shared: { maxAge: '30d' } })
    await cacheWidgetInBucket(fleet, replica, '1.0.0')
    await verify(replica)
    await mkdir(join(replica.dataDir, 'state/records/pins'))
    await writeFile(join(replica.dataDir, 'state/records/pins/base.json'), '{')
    await replica.restart()
    await advance(100 * DAY, replica)
    await verify(replica)
    expect(await fleet.objects('blobs/')).toHaveLength(1)
    await expectAdminSuccess(replica, 'DELETE /pins/base')
    await verify(replica)
    expect(await fleet.objects('blobs/')).toEqual([])
  })

  test('keeps a provider that is warmed, or whose metadata is requested at a replica without its archive', async () => {
    await using testbed = await openFleetWithClock()
    const { fleet, advance } = testbed
    const holder = await fleet.start()
    const versions = ['1.0.0', '2.0.0', '3.0.0']
    for (const version of versions) await publishWidgetProvider(fleet.origin, version)
    for (const version of versions) await cacheWidgetInBucket(fleet, holder, version)
    const replica = await fleet.start({ shared: { maxAge: '30d' } })
    await holder.restart()
    await verify(replica)
    await advance(20 * DAY, replica)
    const address = `${REGISTRY_HOST}/${WIDGET_PROVIDER}`
    await expectAdminSuccess(replica, 'POST /warm?wait=true', { providers: [`${address} 2.0.0`] })
    expect((await replica.request(`/v1/providers/${address}/3.0.0/download/linux/amd64`)).status).toBe(200)
    await advance(20 * DAY, replica)
    await verify(replica)
    expect(await versionsInFleet(replica)).toEqual(['2.0.0', '3.0.0'])
  })

  test('evicts items unused for maxAge, counting only from when usage tracking began', async () => {
    await using testbed = await openFleetWithClock()
    const { fleet, advance } = testbed
    const holder = await fleet.start()
    const [unused, used] = [
      await cacheWidgetInBucket(fleet, holder, '1.0.0'),
      await cacheWidgetInBucket(fleet, holder, '2.0.0'),
    ]
    publishNetModule(fleet.origin, '1.0.0')
    await fetchModuleFiles(holder, NET_MODULE, '1.0.0')
    // Like a replica of an older release, it reports no usage.
    holder.link.fault = () => 'reset'
    const replica = await fleet.start({ shared: { maxAge: '30d' } })
    await verify(replica)
    await advance(100 * DAY, replica)
    for (const name of await fleet.objects('usage/')) await fleet.bucket.delete(name)
    await verify(replica)
    expect(await fleet.objects('blobs/')).toHaveLength(3)
    await advance(20 * DAY, replica)
    await downloadWidgetProvider(replica, '2.0.0')
    await advance(20 * DAY, replica)
    await verify(replica)
    expect(await fleet.objects('blobs/')).toEqual([blobObjectName(used)])
    expect(await downloadWidgetProvider(replica, '1.0.0')).toBe(unused)
  })
})
