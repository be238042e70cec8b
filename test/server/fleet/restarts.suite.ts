import { hash } from 'node:crypto'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import { blobName } from '../../../src/server/store/bucket/bucket-blobs.ts'
import { HOST } from '../../fixtures/mirror-workspace.ts'
import { download, publishWidget, versions } from './fleet-client.ts'
import { LINUX, type TestFleet, WIDGET } from './fleet-fixture.ts'
import { startRoundRobin } from './round-robin.ts'

/** Replacing replicas while clients use them. */
export function describeRestarts(openFleet: () => Promise<TestFleet>): void {
  describe('restarts', () => {
    test('replacing all replicas with empty ones under load fails no request, and fetches nothing twice', async () => {
      await using fleet = await openFleet()
      const old = await Promise.all([fleet.spawn(), fleet.spawn(), fleet.spawn()])
      const digests = await Promise.all(
        versions(8).map((version) => publishWidget(fleet.origin, version, { archiveBytes: 300_000 })),
      )
      await using balancer = await startRoundRobin([...old])
      const failures: unknown[] = []
      const installed = new Set<number>()
      let [released, turn, isOver] = [2, 0, false]
      const install = async (patch: number): Promise<void> => {
        const url = `${balancer.plainUrl}providers/${HOST}/${WIDGET}/1.0.${patch}.json`
        const { archives } = JSON.parse(await (await fetch(url)).text())
        const archive = await fetch(new URL(archives[LINUX].url, url))
        expect(hash('sha256', await archive.bytes())).toBe(digests[patch])
        installed.add(patch)
      }
      const clients = Array.from({ length: 4 }, async () => {
        for (; !isOver; await sleep(50))
          await install(turn++ % released).catch((error: unknown) => failures.push(error))
      })
      try {
        for (const replica of old) {
          const successor = await fleet.start()
          // Cold archives, so that the replica may stop during an upload.
          released += 2
          await expect.poll(() => installed.size, { timeout: 60_000 }).toBeGreaterThanOrEqual(released - 1)
          balancer.replicas = [...balancer.replicas.filter((each) => each !== replica), successor]
          await expect.poll(() => balancer.unanswered(replica)).toBe(0)
          replica.child.kill('SIGTERM')
          expect(await once(replica.child, 'exit')).toEqual([0, null])
        }
        installed.clear()
        await expect.poll(() => installed.size).toBe(8)
      } finally {
        isOver = true
        await Promise.all(clients)
      }
      expect(failures).toEqual([])
      expect(fleet.origin.count('archive')).toBe(8)
    })

    test('a replica that stops finishes its upload and gives its lease back', async () => {
      await using fleet = await openFleet()
      const replica = await fleet.spawn()
      const digest = await publishWidget(fleet.origin, '1.0.0')
      const stopping = Promise.withResolvers<undefined>()
      replica.link.fault = (request) => (request.startsWith('PUT blobs') ? stopping.promise : undefined)
      expect(await download(replica, '1.0.0')).toBe(digest)
      const exited = once(replica.child, 'exit')
      replica.child.kill('SIGTERM')
      await expect.poll(() => replica.logText).toContain('stopping')
      stopping.resolve(sleep(200, undefined))
      await exited
      expect([await fleet.objects('blobs/'), await fleet.objects('leases/')]).toEqual([[blobName(digest)], []])
    })
  })
}
