import { describe, expect, test } from 'vitest'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import type { TestMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import {
  cacheWidgetInBucket,
  downloadWidgetProvider,
  expectAdminSuccess,
  generatePatchVersions,
  listLocallyCachedItems,
  publishWidgetProvider,
  waitForFinishedJob,
} from './fleet-client.ts'
import { LINUX_PLATFORM, type TestFleet, WIDGET_PROVIDER } from './fleet-fixture.ts'

const HOUR = 3_600_000

/** Publishes 6 versions, and starts a job that gets 2 of them and then waits for the origin. */
export async function startStalledWarmJob(fleet: TestFleet, owner: TestMirror): Promise<string> {
  for (const version of generatePatchVersions(6)) await publishWidgetProvider(fleet.origin, version)
  await cacheWidgetInBucket(fleet, owner, '0.1.0')
  const stuck = fleet.origin.fault({ kind: 'archive', after: 2 }, { hang: true })
  const providers = generatePatchVersions(6).map((version) => ({
    source: `${REGISTRY_HOST}/${WIDGET_PROVIDER}`,
    version,
  }))
  const { id } = await expectAdminSuccess(owner, 'POST /warm', { providers, platforms: [LINUX_PLATFORM] })
  await expect.poll(() => stuck.hitCount, { timeout: 90_000 }).toBe(4)
  await expect.poll(async () => (await fleet.read(`jobs/${id}.json`)).match(/"outcome":"done"/g)?.length).toBe(2)
  fleet.origin.reset()
  return id
}

/** Jobs and leases when replicas die or disagree about the time. */
export function describeFleetJobTakeover(openFleet: () => Promise<TestFleet>): void {
  describe('job and lease takeover', () => {
    test("another replica continues a killed replica's job without repeating finished items", async () => {
      await using fleet = await openFleet()
      const owner = await fleet.spawn({ clockAheadMs: HOUR })
      const id = await startStalledWarmJob(fleet, owner)
      await owner.kill()
      const successor = await fleet.start({ shared: { takeoverAfter: '500ms' } })
      const watcher = await fleet.start({ shared: { takeoverAfter: '1h' } })
      const events = requestAdmin(watcher, `/jobs/${id}/events`)
      expect(await waitForFinishedJob(watcher, id)).toMatchObject({
        state: 'done',
        outcomes: { done: 6, held: 0, failed: 0 },
      })
      expect([fleet.origin.count('archive'), (await listLocallyCachedItems(successor)).length]).toEqual([4, 4])
      expect((await events).text).toContain('"state":"done"')
    })

    test('an hour of clock skew between replicas causes no false takeovers or rejected records', async () => {
      await using fleet = await openFleet()
      const [behind, ahead] = [await fleet.start(), await fleet.spawn({ clockAheadMs: HOUR })]
      const digests = {
        '1.0.0': await publishWidgetProvider(fleet.origin, '1.0.0'),
        '2.0.0': await publishWidgetProvider(fleet.origin, '2.0.0'),
      }
      for (const [version, first, second] of [
        ['1.0.0', behind, ahead],
        ['2.0.0', ahead, behind],
      ] as const) {
        const slow = fleet.origin.fault({ kind: 'archive' }, { delayMs: 700 })
        const { id } = await expectAdminSuccess(first, 'POST /warm', {
          providers: [{ source: `${REGISTRY_HOST}/${WIDGET_PROVIDER}`, version }],
          platforms: [LINUX_PLATFORM],
        })
        await expect.poll(() => slow.hitCount).toBe(1)
        expect([await downloadWidgetProvider(second, version), slow.hitCount]).toEqual([digests[version], 1])
        expect(await waitForFinishedJob(second, id)).toMatchObject({ outcomes: { done: 1 } })
        await expectAdminSuccess(second, `DELETE /packages/${REGISTRY_HOST}/${WIDGET_PROVIDER}`)
        await expect.poll(() => listLocallyCachedItems(first)).toEqual([])
      }
      expect(behind.logText + ahead.logText).not.toMatch(/took over|taking over a download|rejected a record/)
    })
  })
}
