import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { GitTestbed, getGitItemName, runAdminCommand } from '../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { fetchModuleFiles, moduleDownloadPath } from '../../fixtures/module-client.ts'
import { findGitHttpBackend } from '../../fixtures/origin/git-host.ts'
import { useFleetS3Server } from './fleet.suite.ts'
import {
  cacheWidgetInBucket,
  downloadWidgetProvider,
  expectAdminSuccess,
  pauseBucketRequests,
  publishWidgetProvider,
  waitForFinishedJob,
} from './fleet-client.ts'
import { LINUX_PLATFORM, NET_MODULE, publishNetModule, type TestFleet, WIDGET_PROVIDER } from './fleet-fixture.ts'

const openFleet = useFleetS3Server('memory')
/** With this setting, a replica learns of a purge only by reading the item's record. */
const NO_POLLING = { syncEvery: '1h' }
let testbed: GitTestbed
let exporter: TestMirror
let digest: string

const KINDS = [
  {
    kind: 'provider',
    item: `${REGISTRY_HOST}/${WIDGET_PROVIDER}`,
    purge: `/packages/${REGISTRY_HOST}/${WIDGET_PROVIDER}?forget=true`,
    use: async (mirror: TestMirror) => expect(await downloadWidgetProvider(mirror, '1.0.0')).toBe(digest),
  },
  {
    kind: 'module',
    item: `${REGISTRY_HOST}/${NET_MODULE}`,
    purge: `/modules/${REGISTRY_HOST}/${NET_MODULE}?forget=true`,
    use: async (mirror: TestMirror) =>
      expect(await fetchModuleFiles(mirror, NET_MODULE, '1.0.0')).toHaveProperty(['main.tf']),
  },
  {
    kind: 'repository',
    item: getGitItemName('net'),
    purge: `/repositories?address=${getGitItemName('net')}&forget=true`,
    use: async (mirror: TestMirror) => expect(await testbed.clone(mirror, 'net', 'v1.0.0')).toBe('# one'),
  },
]

async function run(mirror: TestMirror, ...args: string[]): Promise<void> {
  const { code, stdout, stderr } = await runAdminCommand(mirror, ...args)
  expect(code, stdout + stderr).toBe(0)
}

async function verify(mirror: TestMirror): Promise<void> {
  const { id } = await expectAdminSuccess(mirror, 'POST /verify', { repair: true })
  expect(await waitForFinishedJob(mirror, id)).toMatchObject({ state: 'done' })
}

function startSealed(fleet: TestFleet) {
  return fleet.start({ ...testbed.options({ mode: 'sealed' }), shared: NO_POLLING })
}

describe.skipIf(findGitHttpBackend() === undefined)('a purge at one replica', () => {
  beforeAll(async () => {
    testbed = await GitTestbed.open()
    await testbed.publish('net')
    digest = await publishWidgetProvider(testbed.origin, '1.0.0')
    publishNetModule(testbed.origin, '1.0.0')
    exporter = await startMirror(testbed.options())
    for (const { kind, item, use } of KINDS) {
      await use(exporter)
      await run(exporter, 'export', join(exporter.directory, `${kind}.tar`), item)
    }
  })
  afterAll(async () => {
    await exporter?.[Symbol.asyncDispose]()
    await testbed?.[Symbol.asyncDispose]()
  })

  describe.each(KINDS)('races with a $kind purge', ({ kind, item, purge, use }) => {
    const importAt = (mirror: TestMirror) => run(mirror, 'import', join(exporter.directory, `${kind}.tar`))
    const purgeAt = (mirror: TestMirror) => expectAdminSuccess(mirror, `DELETE ${purge}`)

    test('the audit log names an item that only another replica had cached', async () => {
      await using fleet = await openFleet()
      const [cleaner, importer] = [await startSealed(fleet), await startSealed(fleet)]
      await importAt(importer)
      await purgeAt(cleaner)
      expect((await expectAdminSuccess(cleaner, 'GET /audit?action=purge')).items).toMatchObject([
        { effect: 'forgotten', versions: [kind === 'repository' ? item : `${item} 1.0.0`] },
      ])
    })

    test('an item imported at another replica during its purge ends up in the bucket once', async () => {
      await using fleet = await openFleet()
      const [cleaner, importer] = [await startSealed(fleet), await startSealed(fleet)]
      await importAt(importer)
      const [blob = ''] = await fleet.objects('blobs/')
      const deletion = pauseBucketRequests(cleaner, /^DELETE blobs/)
      const purging = purgeAt(cleaner)
      await deletion.arrived
      await importAt(importer)
      deletion.release()
      await purging
      await use(await startSealed(fleet))
      await verify(cleaner)
      expect(await fleet.objects('blobs/')).toEqual([expect.stringContaining(blob)])
    })

    test('an item imported after a retried purge survives the late DELETE, and can be purged again', async () => {
      await using fleet = await openFleet()
      const [cleaner, importer] = [await startSealed(fleet), await startSealed(fleet)]
      await importAt(cleaner)
      const [blob = ''] = await fleet.objects('blobs/')
      let resets = 1
      cleaner.link.fault = (request) => (request.startsWith('DELETE blobs') && resets-- > 0 ? 'reset' : undefined)
      await purgeAt(cleaner)
      await importAt(importer)
      await verify(cleaner)
      await fleet.bucket.delete(blob)
      await use(await startSealed(fleet))
      await purgeAt(cleaner)
      // The new replica may still be uploading the missing object, and then deletes it itself.
      await expect.poll(() => fleet.objects('blobs/')).toEqual([])
    })

    test('an upload that finishes after a purge does not leave its archive in the bucket', async () => {
      await using fleet = await openFleet()
      const [cleaner, holder] = [await startSealed(fleet), await startSealed(fleet)]
      await importAt(holder)
      for (const name of await fleet.objects('blobs/')) await fleet.bucket.delete(name)
      const upload = pauseBucketRequests(holder, /^PUT blobs/)
      const verifying = verify(holder)
      await upload.arrived
      await purgeAt(cleaner)
      upload.release()
      await verifying
      await expect.poll(() => fleet.objects('blobs/')).toEqual([])
    })
  })

  test('a late DELETE from a replica killed during a purge does not lose an archive fetched afterward', async () => {
    await using fleet = await openFleet()
    const [cleaner, other] = [await fleet.spawn(), await fleet.start()]
    const digest = await cacheWidgetInBucket(fleet, cleaner, '1.0.0')
    const [blob = ''] = await fleet.objects('blobs/')
    const deletion = pauseBucketRequests(cleaner, /^DELETE blobs/)
    const purging = expectAdminSuccess(cleaner, `DELETE /packages/${REGISTRY_HOST}/${WIDGET_PROVIDER}`).catch(
      () => undefined,
    )
    await deletion.arrived
    cleaner.child.kill('SIGKILL')
    await purging
    expect(await downloadWidgetProvider(other, '1.0.0')).toBe(digest)
    await expect.poll(() => fleet.read(`releases/${REGISTRY_HOST}/${WIDGET_PROVIDER}/1.0.0.json`)).toContain('"stored"')
    await fleet.bucket.delete(blob)
    expect(await downloadWidgetProvider(await fleet.start({ config: { mode: 'sealed' } }), '1.0.0')).toBe(digest)
  })

  test('a purge does not lose the archive of a concurrent import that has yet to write its record', async () => {
    await using fleet = await openFleet()
    const [cleaner, importer] = [await startSealed(fleet), await startSealed(fleet)]
    const file = join(exporter.directory, 'module.tar')
    await run(cleaner, 'import', file)
    const announcement = pauseBucketRequests(cleaner, /^PUT deletions/)
    const purging = expectAdminSuccess(cleaner, `DELETE /modules/${REGISTRY_HOST}/${NET_MODULE}`)
    await announcement.arrived
    const record = pauseBucketRequests(importer, /^PUT modules/)
    const importing = run(importer, 'import', file)
    await record.arrived
    announcement.release()
    await purging
    record.release()
    await importing
    expect(await fetchModuleFiles(await startSealed(fleet), NET_MODULE, '1.0.0')).toHaveProperty(['main.tf'])
  })

  test('warm restores purged items to the bucket from a replica that still has them', async () => {
    await using fleet = await openFleet()
    const [cleaner, holder] = [await fleet.start(), await fleet.start({ shared: NO_POLLING })]
    await cacheWidgetInBucket(fleet, holder, '1.0.0')
    publishNetModule(fleet.origin, '1.0.0')
    await fetchModuleFiles(holder, NET_MODULE, '1.0.0')
    const blobs = await fleet.objects('blobs/')
    await expectAdminSuccess(cleaner, `DELETE /packages/${REGISTRY_HOST}/${WIDGET_PROVIDER}`)
    await expectAdminSuccess(cleaner, `DELETE /modules/${REGISTRY_HOST}/${NET_MODULE}`)
    await run(
      holder,
      'warm',
      `${REGISTRY_HOST}/${WIDGET_PROVIDER}@1.0.0`,
      `${REGISTRY_HOST}/${NET_MODULE}@1.0.0`,
      '--platform',
      LINUX_PLATFORM,
    )
    expect(await fleet.objects('blobs/')).toEqual(blobs)
  })

  test('fetches that began before a purge do not restore the items, but a new request does', async () => {
    await using fleet = await openFleet()
    const [cleaner, late] = [await fleet.start(), await fleet.start()]
    const digest = await cacheWidgetInBucket(fleet, cleaner, '1.0.0')
    publishNetModule(fleet.origin, '1.0.0')
    await fetchModuleFiles(cleaner, NET_MODULE, '1.0.0')
    const outage = pauseBucketRequests(late, /./)
    const waiting = downloadWidgetProvider(late, '1.0.0')
    // The client is sent on to the archive, while the fetch continues in the background.
    expect((await late.request(moduleDownloadPath(NET_MODULE, '1.0.0'))).status).toBe(204)
    await expect.poll(() => late.link.requests).toContainEqual(expect.stringMatching(/^GET releases/))
    // Replicas know the clock of the bucket only to a second.
    await sleep(2_100)
    await expectAdminSuccess(cleaner, `DELETE /packages/${REGISTRY_HOST}/${WIDGET_PROVIDER}`)
    await expectAdminSuccess(cleaner, `DELETE /modules/${REGISTRY_HOST}/${NET_MODULE}`)
    outage.release()
    expect(await waiting).toBe('503 ITEM_PURGED')
    await expect.poll(() => late.logText).toContain(`${NET_MODULE} 1.0.0 was purged`)
    expect(await fleet.objects('blobs/')).toEqual([])
    expect(await downloadWidgetProvider(late, '1.0.0')).toBe(digest)
    expect(await fetchModuleFiles(late, NET_MODULE, '1.0.0')).toHaveProperty(['main.tf'])
  })
})

test('a replica allows no direct download of a module that only another replica has cached', async () => {
  await using fleet = await openFleet()
  publishNetModule(fleet.origin, '1.0.0')
  const [first, second] = [await fleet.start({ shared: NO_POLLING }), await fleet.start({ shared: NO_POLLING })]
  const isAllowed = async () =>
    (await second.request(`/v1/client/direct?address=${REGISTRY_HOST}/${NET_MODULE}&version=1.0.0`)).json().allowed
  expect(await isAllowed()).toBe(true)
  await fetchModuleFiles(first, NET_MODULE, '1.0.0')
  expect(await isAllowed()).toBe(false)
})
