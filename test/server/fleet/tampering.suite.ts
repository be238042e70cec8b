import { describe, expect, test } from 'vitest'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { fetchModuleFiles } from '../../fixtures/module-client.ts'
import {
  cacheWidgetInBucket,
  downloadWidgetProvider,
  expectAdminSuccess,
  fetchDeclaredDigest,
  getDigestOrError,
  listLocallyCachedItems,
  moduleObjectName,
  publishWidgetProvider,
  releaseObjectName,
} from './fleet-client.ts'
import { LINUX_PLATFORM, NET_MODULE, publishNetModule, type TestFleet, WIDGET_PROVIDER } from './fleet-fixture.ts'

const INVALID = '503 BUCKET_RECORD_INVALID'

/** Tests what someone can do who has write access to the bucket, but not the fleet's key. */
export function describeBucketTampering(openFleet: () => Promise<TestFleet>): void {
  describe("tampering with the bucket without the fleet's key", () => {
    test('altered and moved bucket records are rejected and reported until an operator replaces them', async () => {
      await using fleet = await openFleet()
      const [first, second] = [await fleet.start(), await fleet.start()]
      const next = await publishWidgetProvider(fleet.origin, '2.0.0')
      const digest = await cacheWidgetInBucket(fleet, first, '1.0.0')
      publishNetModule(fleet.origin, '1.0.0')
      const files = await fetchModuleFiles(first, NET_MODULE, '1.0.0')
      const record = await fleet.read(releaseObjectName('1.0.0'))
      await fleet.overwrite(releaseObjectName('1.0.0'), record.replaceAll(digest, next))
      for (const version of ['2.0.0', '9.0.0']) await fleet.overwrite(releaseObjectName(version), record)
      await fleet.overwrite(
        moduleObjectName('1.0.0'),
        (await fleet.read(moduleObjectName('1.0.0'))).replace('"subfolder":""', '"subfolder":"x"'),
      )

      expect([
        await downloadWidgetProvider(first, '1.0.0'),
        await fetchModuleFiles(first, NET_MODULE, '1.0.0'),
      ]).toEqual([digest, files])
      expect([await downloadWidgetProvider(second, '1.0.0'), await downloadWidgetProvider(second, '2.0.0')]).toEqual([
        INVALID,
        INVALID,
      ])
      await expect.poll(() => fetchDeclaredDigest(second, '1.0.0')).toBe(INVALID)
      expect(
        getDigestOrError(
          await second.request(`/v1/modules/${REGISTRY_HOST}/${NET_MODULE}/1.0.0/archive/module.tar.gz`),
        ),
      ).toBe(INVALID)
      expect(Object.keys((await second.index(WIDGET_PROVIDER)).json().versions)).toEqual(['1.0.0', '2.0.0'])
      expect(await second.metrics()).toMatch(/terramirror_bucket_rejections_total\{kind="record"\} [1-9]/)

      for (const name of [WIDGET_PROVIDER, NET_MODULE])
        await expectAdminSuccess(first, 'POST /refresh', {
          address: `${REGISTRY_HOST}/${name}`,
          version: '1.0.0',
          accept: true,
        })
      await expectAdminSuccess(second, `DELETE /packages/${REGISTRY_HOST}/${WIDGET_PROVIDER}/2.0.0?forget=true`)
      expect([await downloadWidgetProvider(second, '1.0.0'), await downloadWidgetProvider(second, '2.0.0')]).toEqual([
        digest,
        next,
      ])
      expect(await fetchModuleFiles(second, NET_MODULE, '1.0.0')).toEqual(files)
    })

    test('a replica rejects a bucket record that was rolled back, even after a restart', async () => {
      await using fleet = await openFleet()
      const replica = await fleet.start()
      await cacheWidgetInBucket(fleet, replica, '1.0.0')
      const older = await fleet.read(releaseObjectName('1.0.0'))
      const newer = await publishWidgetProvider(fleet.origin, '1.0.0', { platforms: ['linux_amd64', 'darwin_arm64'] })
      await expectAdminSuccess(replica, 'POST /refresh', {
        address: `${REGISTRY_HOST}/${WIDGET_PROVIDER}`,
        version: '1.0.0',
        accept: true,
      })
      await fleet.overwrite(releaseObjectName('1.0.0'), older)
      await replica.restart()
      const uncached = await replica.archive(WIDGET_PROVIDER, '1.0.0', 'darwin_arm64')
      expect([await downloadWidgetProvider(replica, '1.0.0'), getDigestOrError(uncached)]).toEqual([newer, INVALID])
      expect(replica.logText).toContain('it is older than one that this replica has seen')
    })

    test("records signed with another fleet's key cannot start jobs, purge items or remove pins", async () => {
      await using foreign = await openFleet()
      const stranger = await foreign.start({ shared: { key: 'x'.repeat(32) } })
      await cacheWidgetInBucket(foreign, stranger, '1.0.0')
      await expectAdminSuccess(stranger, `DELETE /packages/${REGISTRY_HOST}/${WIDGET_PROVIDER}?forget=true`)
      foreign.origin.fault({}, { hang: true })
      const { id } = await expectAdminSuccess(stranger, 'POST /warm', {
        modules: [{ source: `${REGISTRY_HOST}/${NET_MODULE}`, version: '1.0.0' }],
      })
      await stranger[Symbol.asyncDispose]()

      await using fleet = await openFleet()
      const replica = await fleet.start()
      await cacheWidgetInBucket(fleet, replica, '1.0.0')
      await expectAdminSuccess(replica, 'PUT /pins/base', { items: [`${REGISTRY_HOST}/${NET_MODULE}`] })
      await fleet.bucket.delete('pins/base.json')
      const names = [releaseObjectName('1.0.0'), `jobs/${id}.json`, 'changes.json']
      for (const name of names) await fleet.overwrite(name, await foreign.read(name))
      // After a restart, the replica reads the record of each requested release.
      await replica.restart()
      await fetchDeclaredDigest(replica, '1.0.0')
      await expect.poll(() => replica.logLines.map(({ record }) => record)).toEqual(expect.arrayContaining(names))
      expect(await listLocallyCachedItems(replica)).toEqual([`${WIDGET_PROVIDER} 1.0.0 ${LINUX_PLATFORM}`])
      expect((await expectAdminSuccess(replica, 'GET /jobs')).items).toEqual([])
      expect((await expectAdminSuccess(replica, 'GET /pins')).items).toMatchObject([{ name: 'base' }])
    })
  })
}
