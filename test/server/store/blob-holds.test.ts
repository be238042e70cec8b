import { beforeEach, expect, test, vi } from 'vitest'
import { silentLog } from '../../../src/base/log.ts'
import { BlobHolds } from '../../../src/server/store/blob-holds.ts'
import { sha256 } from '../../../src/server/store/digest.ts'
import { settle } from '../mirror/parts-fixture.ts'
import { MemoryBlobStore } from './memory/memory-blob-store.ts'

const bytes = Buffer.from('an archive')
const digest = sha256(bytes)
const onReleased = vi.fn()
let blobs: MemoryBlobStore
let holds: BlobHolds
let isReferenced: boolean

beforeEach(async () => {
  await settle()
  onReleased.mockClear()
  blobs = new MemoryBlobStore()
  isReferenced = false
  holds = new BlobHolds({ blobs, isReferenced: () => isReferenced, onReleased, log: silentLog() })
})

const exists = async () => (await blobs.stat(digest)) !== undefined

test.each([
  { purpose: 'reading', despiteReaders: false, waits: true },
  { purpose: 'reading', despiteReaders: true, waits: false },
  { purpose: 'recording', despiteReaders: false, waits: true },
  { purpose: 'recording', despiteReaders: true, waits: true },
] as const)('a deletion waits for the holds that it must respect: %o', async ({ purpose, despiteReaders, waits }) => {
  await blobs.put(bytes)
  const [first, second] = [await holds.hold(digest, purpose), await holds.hold(digest, purpose)]
  expect(await holds.deleteIfUnused(digest, { despiteReaders })).toBe(waits ? 0 : bytes.length)
  await first[Symbol.asyncDispose]()
  await first[Symbol.asyncDispose]()
  expect(await exists()).toBe(waits)
  await second[Symbol.asyncDispose]()
  expect(await exists()).toBe(false)
})

test.each([true, false])('a new blob outlives its hold only with a record (%s)', async (isRecorded) => {
  {
    await using _hold = await holds.hold(digest, 'recording')
    await blobs.put(bytes)
    isReferenced = isRecorded
  }
  expect(await exists()).toBe(isRecorded)
})

test.each(['reading', 'recording'] as const)(
  '%s does not delete an older blob that the inventory lacks',
  async (purpose) => {
    await blobs.put(bytes)
    await (await holds.hold(digest, purpose))[Symbol.asyncDispose]()
    expect(await exists()).toBe(true)
  },
)

test('a hold waits for a running deletion, including that of the record', async () => {
  await blobs.put(bytes)
  const record = Promise.withResolvers<void>()
  void holds.deleteIfUnused(digest, { deleteRecord: () => record.promise })
  const found = holds.hold(digest, 'reading').then(exists)
  await settle()
  record.resolve()
  expect(await found).toBe(false)
})

test('clients that waited for a download can open it before eviction learns that it is free', async () => {
  await (await holds.hold(digest, 'recording'))[Symbol.asyncDispose]()
  expect(onReleased).not.toHaveBeenCalled()
  await settle()
  expect(onReleased).toHaveBeenCalledOnce()
})
