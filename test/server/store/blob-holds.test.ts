import { beforeEach, expect, test, vi } from 'vitest'
import { silentLog } from '../../../src/base/log.ts'
import { BlobHoldTracker } from '../../../src/server/store/blob-holds.ts'
import { sha256Hex } from '../../../src/server/store/digest.ts'
import { flushEventLoop } from '../mirror/parts-fixture.ts'
import { STUB_BLOB_HOLD_PARTS } from '../stub-parts.ts'
import { MemoryBlobStore } from './memory/memory-blob-store.ts'

const bytes = Buffer.from('an archive')
const digest = sha256Hex(bytes)
const onReleased = vi.fn()
let blobs: MemoryBlobStore
let holds: BlobHoldTracker
let isReferenced: boolean

beforeEach(async () => {
  await flushEventLoop()
  onReleased.mockClear()
  blobs = new MemoryBlobStore()
  isReferenced = false
  holds = new BlobHoldTracker({
    ...STUB_BLOB_HOLD_PARTS,
    blobs,
    isReferenced: () => isReferenced,
    onReleased,
    log: silentLog(),
  })
})

const exists = async () => (await blobs.stat(digest)) !== undefined

test.each([
  { purpose: 'reading', despiteReaders: false, isKept: true },
  { purpose: 'reading', despiteReaders: true, isKept: false },
  { purpose: 'recording', despiteReaders: false, isKept: true },
  { purpose: 'recording', despiteReaders: true, isKept: true },
] as const)(
  'deleting a blob waits for its writers, and for its readers unless despiteReaders is set: %o',
  async ({ purpose, despiteReaders, isKept }) => {
    await blobs.put(bytes)
    const [first, second] = [await holds.hold(digest, purpose), await holds.hold(digest, purpose)]
    expect(await holds.deleteIfUnused(digest, { despiteReaders })).toBe(isKept ? 0 : bytes.length)
    await first[Symbol.asyncDispose]()
    await first[Symbol.asyncDispose]()
    expect(await exists()).toBe(isKept)
    await second[Symbol.asyncDispose]()
    expect(await exists()).toBe(false)
  },
)

test.each([true, false])(
  'a new blob survives its release only if a record references it (referenced: %s)',
  async (isRecorded) => {
    {
      await using _hold = await holds.hold(digest, 'recording')
      await blobs.put(bytes)
      isReferenced = isRecorded
    }
    expect(await exists()).toBe(isRecorded)
  },
)

test.each(['reading', 'recording'] as const)(
  'releasing a %s hold does not delete an unreferenced blob that existed before',
  async (purpose) => {
    await blobs.put(bytes)
    await (await holds.hold(digest, purpose))[Symbol.asyncDispose]()
    expect(await exists()).toBe(true)
  },
)

test('acquiring a hold on a blob waits for a running deletion of the blob and its record', async () => {
  await blobs.put(bytes)
  const record = Promise.withResolvers<void>()
  void holds.deleteIfUnused(digest, { deleteRecord: () => record.promise })
  const found = holds.hold(digest, 'reading').then(exists)
  await flushEventLoop()
  record.resolve()
  expect(await found).toBe(false)
})

test('eviction is notified of a released blob one tick later, so waiting clients can open it first', async () => {
  await (await holds.hold(digest, 'recording'))[Symbol.asyncDispose]()
  expect(onReleased).not.toHaveBeenCalled()
  await flushEventLoop()
  expect(onReleased).toHaveBeenCalledOnce()
})
