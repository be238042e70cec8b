import { hash } from 'node:crypto'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import { blobObjectName } from '../../../src/server/store/bucket/bucket-blobs.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import type { FaultBehavior } from '../../fixtures/origin/fault.ts'
import {
  downloadWidgetProvider,
  fetchDeclaredDigest,
  generatePatchVersions,
  NEVER_SETTLES,
  publishWidgetProvider,
} from './fleet-client.ts'
import { LINUX_PLATFORM, type TestFleet, WIDGET_PROVIDER } from './fleet-fixture.ts'
import { startRoundRobinBalancer } from './round-robin.ts'

/** Where a fetch is paused: at its nth bucket request of a kind, or at the origin. */
const KILL_POINTS: readonly ({ request: string; nth?: number } | { origin: FaultBehavior })[] = [
  { request: 'GET blobs' },
  { request: 'PUT leases' },
  { origin: { hang: true } },
  { origin: { stall: 0.5 } },
  { origin: { stall: 0.99 } },
  { request: 'PUT releases' },
  { request: 'HEAD blobs' },
  { request: 'PUT blobs' },
  { request: 'PUT releases', nth: 2 },
  { request: 'DELETE leases' },
]

/** Killing and replacing replicas while clients use them. */
export function describeReplicaRestarts(openFleet: () => Promise<TestFleet>): void {
  describe('replica restarts', () => {
    test('killing a replica at any of ten stages of a fetch costs at most one refetch, and fails no other replica', async () => {
      await using fleet = await openFleet()
      const { origin } = fleet
      const victim = await fleet.spawn({ shared: { outageTimeout: '1h' }, config: { upstream: { idleTimeout: '1h' } } })
      const others = [await fleet.start(), await fleet.start()]
      const fetches = await Promise.all(
        KILL_POINTS.map(async (moment, index) => {
          const version = `1.0.${index}`
          const fault = 'origin' in moment ? origin.fault({ kind: 'archive', version }, moment.origin) : undefined
          return {
            moment,
            version,
            fault,
            digest: await publishWidgetProvider(origin, version),
            requests: 0,
            isHeld: false,
          }
        }),
      )
      // Only metadata requests have a deadline, which a busy machine can miss when all run concurrently.
      for (const { version, digest } of fetches)
        for (const replica of [victim, ...others])
          await expect.poll(() => fetchDeclaredDigest(replica, version)).toBe(digest)
      victim.link.fault = (request) => {
        const fetch = fetches.find(
          ({ version, digest }) => request.endsWith(digest) || request.endsWith(`/${version}.json`),
        )
        if (fetch === undefined || 'origin' in fetch.moment || !request.startsWith(fetch.moment.request))
          return undefined
        fetch.isHeld = ++fetch.requests >= (fetch.moment.nth ?? 1)
        return fetch.isHeld ? NEVER_SETTLES : undefined
      }
      const own: Promise<boolean>[] = []
      for (const fetch of fetches) {
        own.push(
          downloadWidgetProvider(victim, fetch.version).then(
            (digest) => digest === fetch.digest,
            () => true,
          ),
        )
        await expect.poll(() => fetch.isHeld || Boolean(fetch.fault?.hitCount)).toBe(true)
      }
      origin.reset()
      const responses = fetches.map(({ version }) =>
        Promise.all(others.map((replica) => downloadWidgetProvider(replica, version))),
      )
      await victim.kill()
      expect(await Promise.all(responses)).toEqual(fetches.map(({ digest }) => [digest, digest]))
      expect(await Promise.all(own), 'its own clients get the right bytes or a broken connection').not.toContain(false)
      const again = fetches.map(({ version }) => origin.count(`archive ${WIDGET_PROVIDER} ${version}`))
      expect(Math.max(...again)).toBe(1)
      expect(again.slice(-2), 'these were uploaded already').toEqual([0, 0])
    })

    test('replacing all replicas with empty ones under load fails no request, and fetches nothing twice', async () => {
      await using fleet = await openFleet()
      const old = await Promise.all([fleet.spawn(), fleet.spawn(), fleet.spawn()])
      const digests = await Promise.all(
        generatePatchVersions(8).map((version) =>
          publishWidgetProvider(fleet.origin, version, { archiveBytes: 300_000 }),
        ),
      )
      await using balancer = await startRoundRobinBalancer([...old])
      const failures: unknown[] = []
      const installed = new Set<number>()
      let [released, turn, isOver] = [2, 0, false]
      const install = async (patch: number): Promise<void> => {
        const url = `${balancer.plainUrl}providers/${REGISTRY_HOST}/${WIDGET_PROVIDER}/1.0.${patch}.json`
        const { archives } = JSON.parse(await (await fetch(url)).text())
        const archive = await fetch(new URL(archives[LINUX_PLATFORM].url, url))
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
          await expect.poll(() => balancer.countPending(replica)).toBe(0)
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

    test('a stopping replica finishes its upload and releases its lease', async () => {
      await using fleet = await openFleet()
      const replica = await fleet.spawn()
      const digest = await publishWidgetProvider(fleet.origin, '1.0.0')
      const stopping = Promise.withResolvers<undefined>()
      replica.link.fault = (request) => (request.startsWith('PUT blobs') ? stopping.promise : undefined)
      expect(await downloadWidgetProvider(replica, '1.0.0')).toBe(digest)
      const exited = once(replica.child, 'exit')
      replica.child.kill('SIGTERM')
      await expect.poll(() => replica.logText).toContain('stopping')
      stopping.resolve(sleep(200, undefined))
      await exited
      expect([await fleet.objects('blobs/'), await fleet.objects('leases/')]).toEqual([[blobObjectName(digest)], []])
    })
  })
}
