import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { mkdir, rm, symlink } from 'node:fs/promises'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { DiskSpaceLedger } from '../../../../src/server/cache/space/space-ledger.ts'
import { SpaceTrackingBlobStore } from '../../../../src/server/cache/space/space-tracking-blob-store.ts'
import { DiskBlobStore } from '../../../../src/server/store/disk/disk-blob-store.ts'
import { DurableDirectoryTree } from '../../../../src/server/store/disk/durable-directories.ts'
import { createTempDirectory } from '../../store/temp-directory.ts'
import { STUB_LEDGER_PARTS } from '../../stub-parts.ts'

let directory: Awaited<ReturnType<typeof createTempDirectory>>
let disk: DiskBlobStore
const signal = new AbortController().signal

beforeEach(async () => {
  directory = await createTempDirectory()
  disk = new DiskBlobStore(new DurableDirectoryTree(directory.path))
})
afterEach(() => directory[Symbol.asyncDispose]())

function createStore(blobs = disk): SpaceTrackingBlobStore {
  const limits = { maxSize: undefined, minFree: undefined }
  const ledger = new DiskSpaceLedger({
    ...STUB_LEDGER_PARTS,
    limits,
    diskFree: async () => 1e12,
    shutdown: signal,
    onFailure: (error) => expect.fail(String(error)),
  })
  return new SpaceTrackingBlobStore(blobs, ledger)
}

function measureWithFind(): number {
  const text = execFileSync('find', [join(directory.path, 'blobs'), '-type', 'f', '-printf', '%b\n']).toString()
  return text.split('\n').reduce((sum, blocks) => sum + Number(blocks) * 512, 0)
}

async function storeBlob(store: SpaceTrackingBlobStore, bytes: Buffer): Promise<string> {
  await using incoming = await store.create()
  await incoming.append(bytes)
  return (await incoming.commit()).digest
}

it('the tracked size equals real disk usage after blobs are stored, quarantined and deleted', async () => {
  const before = await disk.put(randomBytes(5_000))
  const store = createStore()
  await store.stored.measure(signal)
  expect(store.stored.sum).toEqual({ blobs: 1, size: 5_000, diskBytes: measureWithFind() })
  const bytes = [1, 4_095, 4_097, 300_000, 2_000_000].map((size) => randomBytes(size))
  const digests = await Promise.all(bytes.map((each) => storeBlob(store, each)))
  await Promise.all(bytes.map((each) => store.put(each)))
  expect(store.stored.sum).toMatchObject({ blobs: 6, size: 5_000 + 2_308_193, diskBytes: measureWithFind() })
  await Promise.all([store.delete(digests[3] ?? ''), store.delete(digests[3] ?? ''), store.quarantine(before.digest)])
  await store.delete('0'.repeat(64))
  expect(store.stored.sum).toMatchObject({ blobs: 4, diskBytes: measureWithFind() })
})

it('a blob that is stored while disk usage is being measured is counted exactly once', async () => {
  for (let index = 0; index < 30; index++) await disk.put(randomBytes(10_000 + index))
  const store = createStore()
  const digests: string[] = []
  const measuring = store.stored.measure(signal)
  while (!store.stored.isMeasured) {
    digests.push(await storeBlob(store, randomBytes(20_000)))
    if (digests.length % 3 === 0) await store.delete(digests.shift() ?? '')
  }
  await measuring
  expect(store.stored.sum.diskBytes).toBe(measureWithFind())
})

it('an empty store is measured with one listing', async () => {
  const list = vi.spyOn(disk, 'list')
  const store = createStore()
  await store.stored.measure(signal)
  expect(store.stored.diskBytes).toBe(0)
  expect(list).toHaveBeenCalledOnce()
})

it('a blob that is stored just after the store was found empty is counted', async () => {
  const store = createStore()
  vi.spyOn(disk, 'list').mockImplementationOnce(async function* () {
    yield* []
    await storeBlob(store, randomBytes(20_000))
  })
  await store.stored.measure(signal)
  expect(store.stored.sum).toMatchObject({ blobs: 1, diskBytes: measureWithFind() })
})

it('an unreadable entry beside the shards does not prevent the measurement', async () => {
  const shards = join(directory.path, 'blobs', 'sha256')
  await mkdir(shards, { recursive: true })
  await symlink('loop', join(shards, 'loop'))
  const store = createStore()
  await store.stored.measure(signal)
  expect(store.stored.diskBytes).toBe(0)
})

it('a failed blob commit does not change the tracked disk usage', async () => {
  class Failing extends DiskBlobStore {
    override async create() {
      const incoming = await super.create()
      incoming.commit = async () => {
        throw new Error('disk error')
      }
      return incoming
    }
  }
  const store = createStore(new Failing(new DurableDirectoryTree(directory.path)))
  await store.stored.measure(signal)
  await expect(storeBlob(store, randomBytes(500_000))).rejects.toThrow('disk error')
  expect(store.stored.sum).toEqual({ blobs: 0, size: 0, diskBytes: 0 })
})

it('a blob that another program deletes is noticed at the next recount', async () => {
  const store = createStore()
  await store.stored.measure(signal)
  const digest = await storeBlob(store, randomBytes(100_000))
  await storeBlob(store, randomBytes(50_000))
  await rm(join(directory.path, 'blobs', 'sha256', digest.slice(0, 2), digest))
  for (let shard = 0; shard < 256; shard++) await store.stored.remeasure()
  expect(store.stored.sum).toMatchObject({ blobs: 1, size: 50_000, diskBytes: measureWithFind() })
})

it('disk usage does not count as measured after an aborted measurement', async () => {
  const store = createStore()
  await store.stored.measure(AbortSignal.abort())
  expect(store.stored.isMeasured).toBe(false)
  await store.stored.measure(signal)
  expect(store.stored.isMeasured).toBe(true)
})

it('the disk usage from the last run is kept up to date until it is measured again', async () => {
  const first = createStore()
  await storeBlob(first, randomBytes(50_000))
  await first.stored.measure(signal)
  const before = first.stored.diskBytes ?? 0
  const second = createStore()
  expect(second.stored.diskBytes).toBeUndefined()
  second.stored.setEstimate(before)
  await storeBlob(second, randomBytes(70_000))
  expect(second.stored.diskBytes).toBe(measureWithFind())
  expect(second.stored.isMeasured).toBe(false)
})
