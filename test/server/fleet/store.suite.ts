import { randomBytes } from 'node:crypto'
import { describe, expect, test } from 'vitest'
import { z } from 'zod'
import { createLog } from '../../../src/base/log.ts'
import type { Bucket } from '../../../src/server/store/bucket/bucket.ts'
import { FleetKeyring } from '../../../src/server/store/bucket/fleet-keys.ts'
import { FleetStore } from '../../../src/server/store/bucket/fleet-store.ts'
import { MemoryBlobStore } from '../store/memory/memory-blob-store.ts'
import { MemoryRecordStore } from '../store/memory/memory-record-store.ts'
import { FLEET_SHARED_KEY, type TestFleet } from './fleet-fixture.ts'

const signal = new AbortController().signal

export function createTestFleetStore(bucket: Bucket, blobs = new MemoryBlobStore()): FleetStore {
  return new FleetStore({
    bucket,
    blobs,
    keys: new FleetKeyring([FLEET_SHARED_KEY]),
    timing: { syncEvery: 100, takeoverAfter: 300, outageTimeout: 1_000 },
    state: new MemoryRecordStore(),
    maxBlobBytes: () => 10_000_000,
    observer: { requested() {}, rejected() {} },
    shutdown: signal,
    log: createLog({ level: 'silent', format: 'json' }, { write() {} }),
  })
}

/** Records, blobs, leases and changes, without a mirror. */
export function describeFleetStore(openFleet: () => Promise<TestFleet>): void {
  describe('FleetStore', () => {
    test('loses no update when three replicas change one record', async () => {
      await using fleet = await openFleet()
      const names = z.array(z.string())
      await Promise.all(
        ['a', 'b', 'c'].map((name) =>
          createTestFleetStore(fleet.bucket).records.update(['names'], names, (all = []) => [...all, name]),
        ),
      )
      expect((await createTestFleetStore(fleet.bucket).records.read(['names'], names))?.sort()).toEqual(['a', 'b', 'c'])
    })

    test('reads and lists records with unusual names', async () => {
      await using fleet = await openFleet()
      const { records } = createTestFleetStore(fleet.bucket)
      const names = ['1.0.0+Build.5', 'host:8443', '..', 'a/b', 'ü &<', 'x.json', ...'abcdefghijklmnopqrst']
      for (const name of names) await records.add(['odd', name], name)
      expect((await records.list(['odd'])).map(({ key }) => key[1]).sort()).toEqual(names.toSorted())
      for (const name of names) expect(await records.read(['odd', name], z.string())).toBe(name)
    })

    test('copies a blob from one replica to another', async () => {
      await using fleet = await openFleet()
      const [here, there] = [new MemoryBlobStore(), new MemoryBlobStore()]
      const { digest } = await here.put(randomBytes(3_000_000))
      expect(await createTestFleetStore(fleet.bucket, there).blobs.download(digest)).toBe(false)
      await createTestFleetStore(fleet.bucket, here).blobs.upload(digest)
      expect(await createTestFleetStore(fleet.bucket, there).blobs.download(digest)).toBe(true)
      expect(await there.stat(digest)).toMatchObject({ size: 3_000_000 })
    })

    test('gives a lease to another replica if its holder is alive but makes no progress', async () => {
      await using fleet = await openFleet()
      const request = { isDone: async () => false, progress: () => 7, signal }
      using first = await createTestFleetStore(fleet.bucket).leases.acquire('work', request)
      const startedAt = performance.now()
      using second = await createTestFleetStore(fleet.bucket).leases.acquire('work', request)
      expect([first, second]).not.toContain(undefined)
      expect(performance.now() - startedAt).toBeGreaterThan(300)
    })

    test('the change feed reports each change once, and requests a full resync after missed changes', async () => {
      await using fleet = await openFleet()
      const [{ changes: writer }, { changes: reader }] = [
        createTestFleetStore(fleet.bucket),
        createTestFleetStore(fleet.bucket),
      ]
      const notifications: string[] = []
      reader.follow('pins', {
        changed: async (name) => void notifications.push(name),
        changedAll: async () => void notifications.push('all'),
      })
      for (const names of [[], ['a', 'b'], [], ['c'], Array(1_001).fill('many')]) {
        await writer.announce('pins', names)
        await reader.poll()
      }
      expect(notifications).toEqual(['all', 'a', 'b', 'c', 'all'])
    })
  })
}
