import { Readable } from 'node:stream'
import { setImmediate } from 'node:timers/promises'
import { expect, test, vi } from 'vitest'
import { silentLog } from '../../../../src/base/log.ts'
import { DerivedBlobCache } from '../../../../src/server/cache/space/derived-blob-cache.ts'
import { BlobHoldTracker } from '../../../../src/server/store/blob-holds.ts'
import { sha256Hex } from '../../../../src/server/store/digest.ts'
import type { RecordKey } from '../../../../src/server/store/record-store.ts'
import { stubOf } from '../../../fixtures/stub.ts'
import { MemoryBlobStore } from '../../store/memory/memory-blob-store.ts'
import { MemoryRecordStore } from '../../store/memory/memory-record-store.ts'
import { STUB_BLOB_HOLD_PARTS } from '../../stub-parts.ts'

const COPY = Buffer.from('the uncompressed copy')

async function openCache() {
  const [blobs, records, log] = [new MemoryBlobStore(), new MemoryRecordStore(), silentLog()]
  const cache: DerivedBlobCache = new DerivedBlobCache({
    records,
    blobs: stubOf({ stat: (digest: string) => blobs.stat(digest), createSpare: () => blobs.create() }),
    holds: new BlobHoldTracker({
      ...STUB_BLOB_HOLD_PARTS,
      blobs,
      isReferenced: (digest) => cache.includes(digest),
      log,
    }),
    mayDelete: () => true,
    deleteQuarantined: async () => undefined,
    now: Date.now,
    log,
  })
  const { digest } = await blobs.put(Buffer.from('the original'))
  return {
    store: (bytes: AsyncIterable<Uint8Array> = Readable.from([COPY])) =>
      cache.store(digest, COPY.length, bytes, new AbortController().signal),
    deleteOriginal: () => blobs.delete(digest),
    forget: () => cache.forget(digest),
    /** Holds `first` at a call of the record store, while `second` runs as far as it can. */
    async overlap(first: () => Promise<unknown>, call: 'put' | 'delete', second: () => Promise<unknown>) {
      const real = records[call].bind(records)
      let running: Promise<unknown> | undefined
      vi.spyOn(records, call).mockImplementationOnce(async (key: RecordKey, document?: unknown) => {
        running = second()
        // The stores are in memory, so one turn of the event loop is enough.
        await setImmediate()
        await real(key, document)
      })
      await first()
      await running
      return { hasRecord: !!(await records.get(['derived', digest])), hasFile: !!(await blobs.stat(sha256Hex(COPY))) }
    },
  }
}

test('an uncompressed copy that is deleted while it is being recorded leaves nothing behind', async () => {
  const { store, forget, overlap } = await openCache()
  expect(await overlap(store, 'put', forget)).toEqual({ hasRecord: false, hasFile: false })
})

test('an uncompressed copy that is rebuilt while it is being deleted keeps its record', async () => {
  const { store, forget, overlap } = await openCache()
  await store()
  expect(await overlap(forget, 'delete', store)).toEqual({ hasRecord: true, hasFile: true })
})

test('an uncompressed copy is not stored if its original was deleted before its turn', async () => {
  const { store, forget, deleteOriginal } = await openCache()
  expect(await store()).toBe(true)
  await forget()
  await deleteOriginal()
  expect(await store()).toBe(false)
})

test('an uncompressed copy is abandoned if it is deleted while it is being written', async () => {
  const { store, forget } = await openCache()
  async function* deletedHalfway(): AsyncIterable<Uint8Array> {
    yield COPY.subarray(0, 5)
    void forget()
    yield COPY.subarray(5)
  }
  expect(await store(deletedHalfway())).toBe(false)
  expect(await store()).toBe(true)
})
