import { describe, expect, test } from 'vitest'
import { askAdmin } from '../../fixtures/admin-client.ts'
import type { TestMirror } from '../../fixtures/mirror-fixture.ts'
import { HOST } from '../../fixtures/mirror-workspace.ts'
import { cachedAt, cacheWidget, download, jobEnd, operate, publishWidget, versions } from './fleet-client.ts'
import { LINUX, type TestFleet, WIDGET } from './fleet-fixture.ts'

const HOUR = 3_600_000

/** Publishes 6 versions, and starts a job that gets 2 of them and then waits for the origin. */
export async function startStuckJob(fleet: TestFleet, owner: TestMirror): Promise<string> {
  for (const version of versions(6)) await publishWidget(fleet.origin, version)
  await cacheWidget(fleet, owner, '0.1.0')
  const stuck = fleet.origin.fault({ kind: 'archive', after: 2 }, { hang: true })
  const providers = versions(6).map((version) => ({ source: `${HOST}/${WIDGET}`, version }))
  const { id } = await operate(owner, 'POST /warm', { providers, platforms: [LINUX] })
  await expect.poll(() => stuck.hitCount, { timeout: 90_000 }).toBe(4)
  await expect.poll(async () => (await fleet.read(`jobs/${id}.json`)).match(/"outcome":"done"/g)?.length).toBe(2)
  fleet.origin.reset()
  return id
}

/** Jobs and leases when replicas die or disagree about the time. */
export function describeJobs(openFleet: () => Promise<TestFleet>): void {
  describe('job and lease takeover', () => {
    test("another replica continues a killed replica's job without repeating finished items", async () => {
      await using fleet = await openFleet()
      const owner = await fleet.spawn({ clockAheadMs: HOUR })
      const id = await startStuckJob(fleet, owner)
      await owner.kill()
      const successor = await fleet.start({ shared: { takeoverAfter: '500ms' } })
      const watcher = await fleet.start({ shared: { takeoverAfter: '1h' } })
      const events = askAdmin(watcher, `/jobs/${id}/events`)
      expect(await jobEnd(watcher, id)).toMatchObject({ state: 'done', outcomes: { done: 6, held: 0, failed: 0 } })
      expect([fleet.origin.count('archive'), (await cachedAt(successor)).length]).toEqual([4, 4])
      expect((await events).text).toContain('"state":"done"')
    })

    test('an hour of clock skew between replicas causes no false takeovers or rejected records', async () => {
      await using fleet = await openFleet()
      const [behind, ahead] = [await fleet.start(), await fleet.spawn({ clockAheadMs: HOUR })]
      const digests = {
        '1.0.0': await publishWidget(fleet.origin, '1.0.0'),
        '2.0.0': await publishWidget(fleet.origin, '2.0.0'),
      }
      for (const [version, first, second] of [
        ['1.0.0', behind, ahead],
        ['2.0.0', ahead, behind],
      ] as const) {
        const slow = fleet.origin.fault({ kind: 'archive' }, { delayMs: 700 })
        const { id } = await operate(first, 'POST /warm', {
          providers: [{ source: `${HOST}/${WIDGET}`, version }],
          platforms: [LINUX],
        })
        await expect.poll(() => slow.hitCount).toBe(1)
        expect([await download(second, version), slow.hitCount]).toEqual([digests[version], 1])
        expect(await jobEnd(second, id)).toMatchObject({ outcomes: { done: 1 } })
        await operate(second, `DELETE /packages/${HOST}/${WIDGET}`)
        await expect.poll(() => cachedAt(first)).toEqual([])
      }
      expect(behind.logText + ahead.logText).not.toMatch(/took over|taking over a download|rejected a record/)
    })
  })
}
