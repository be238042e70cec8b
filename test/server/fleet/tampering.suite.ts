import { describe, expect, test } from 'vitest'
import { HOST } from '../../fixtures/mirror-workspace.ts'
import { fetchModule } from '../../fixtures/module-client.ts'
import {
  cachedAt,
  cacheWidget,
  download,
  moduleObject,
  operate,
  outcomeOf,
  publishWidget,
  releaseObject,
  statedDigest,
} from './fleet-client.ts'
import { LINUX, NET, publishNet, type TestFleet, WIDGET } from './fleet-fixture.ts'

const INVALID = '503 BUCKET_RECORD_INVALID'

/** Tests what someone can do who has write access to the bucket, but not the fleet's key. */
export function describeTampering(openFleet: () => Promise<TestFleet>): void {
  describe("tampering with the bucket without the fleet's key", () => {
    test('altered and moved bucket records are rejected and reported until an operator replaces them', async () => {
      await using fleet = await openFleet()
      const [first, second] = [await fleet.start(), await fleet.start()]
      const next = await publishWidget(fleet.origin, '2.0.0')
      const digest = await cacheWidget(fleet, first, '1.0.0')
      publishNet(fleet.origin, '1.0.0')
      const files = await fetchModule(first, NET, '1.0.0')
      const record = await fleet.read(releaseObject('1.0.0'))
      await fleet.overwrite(releaseObject('1.0.0'), record.replaceAll(digest, next))
      for (const version of ['2.0.0', '9.0.0']) await fleet.overwrite(releaseObject(version), record)
      await fleet.overwrite(
        moduleObject('1.0.0'),
        (await fleet.read(moduleObject('1.0.0'))).replace('"subfolder":""', '"subfolder":"x"'),
      )

      expect([await download(first, '1.0.0'), await fetchModule(first, NET, '1.0.0')]).toEqual([digest, files])
      expect([await download(second, '1.0.0'), await download(second, '2.0.0')]).toEqual([INVALID, INVALID])
      await expect.poll(() => statedDigest(second, '1.0.0')).toBe(INVALID)
      expect(outcomeOf(await second.request(`/v1/modules/${HOST}/${NET}/1.0.0/archive/module.tar.gz`))).toBe(INVALID)
      expect(Object.keys((await second.index(WIDGET)).json().versions)).toEqual(['1.0.0', '2.0.0'])
      expect(await second.metrics()).toMatch(/terramirror_bucket_rejections_total\{kind="record"\} [1-9]/)

      for (const name of [WIDGET, NET])
        await operate(first, 'POST /refresh', { address: `${HOST}/${name}`, version: '1.0.0', accept: true })
      await operate(second, `DELETE /packages/${HOST}/${WIDGET}/2.0.0?forget=true`)
      expect([await download(second, '1.0.0'), await download(second, '2.0.0')]).toEqual([digest, next])
      expect(await fetchModule(second, NET, '1.0.0')).toEqual(files)
    })

    test('a replica rejects a bucket record that was rolled back, even after a restart', async () => {
      await using fleet = await openFleet()
      const replica = await fleet.start()
      await cacheWidget(fleet, replica, '1.0.0')
      const older = await fleet.read(releaseObject('1.0.0'))
      const newer = await publishWidget(fleet.origin, '1.0.0')
      await operate(replica, 'POST /refresh', { address: `${HOST}/${WIDGET}`, version: '1.0.0', accept: true })
      await fleet.overwrite(releaseObject('1.0.0'), older)
      await replica.restart()
      expect([await statedDigest(replica, '1.0.0'), await download(replica, '1.0.0')]).toEqual([newer, INVALID])
      expect(replica.logText).toContain('it is older than one that this replica has seen')
    })

    test("records signed with another fleet's key cannot start jobs, purge items or remove pins", async () => {
      await using foreign = await openFleet()
      const stranger = await foreign.start({ shared: { key: 'x'.repeat(32) } })
      await cacheWidget(foreign, stranger, '1.0.0')
      await operate(stranger, `DELETE /packages/${HOST}/${WIDGET}?forget=true`)
      foreign.origin.fault({}, { hang: true })
      const { id } = await operate(stranger, 'POST /warm', {
        modules: [{ source: `${HOST}/${NET}`, version: '1.0.0' }],
      })
      await stranger[Symbol.asyncDispose]()

      await using fleet = await openFleet()
      const replica = await fleet.start()
      await cacheWidget(fleet, replica, '1.0.0')
      await operate(replica, 'PUT /pins/base', { items: [`${HOST}/${NET}`] })
      await fleet.bucket.delete('pins/base.json')
      const names = [releaseObject('1.0.0'), `jobs/${id}.json`, 'changes.json']
      for (const name of names) await fleet.overwrite(name, await foreign.read(name))
      // After a restart, the replica reads the record of each requested release.
      await replica.restart()
      await statedDigest(replica, '1.0.0')
      await expect.poll(() => replica.logLines.map(({ record }) => record)).toEqual(expect.arrayContaining(names))
      expect(await cachedAt(replica)).toEqual([`${WIDGET} 1.0.0 ${LINUX}`])
      expect((await operate(replica, 'GET /jobs')).items).toEqual([])
      expect((await operate(replica, 'GET /pins')).items).toMatchObject([{ name: 'base' }])
    })
  })
}
