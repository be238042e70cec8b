import { randomBytes } from 'node:crypto'
import { beforeEach, expect, test } from 'vitest'
import { silentLog } from '../../../src/base/log.ts'
import { BlobHoldTracker } from '../../../src/server/store/blob-holds.ts'
import { sha256Hex } from '../../../src/server/store/digest.ts'
import { EvictionSafeBlobStore } from '../../../src/server/store/eviction-safe-blob-store.ts'
import { STUB_BLOB_HOLD_PARTS } from '../stub-parts.ts'
import { MemoryBlobStore } from './memory/memory-blob-store.ts'

let holds: BlobHoldTracker
let store: EvictionSafeBlobStore
const bytes = randomBytes(1_000)
const digest = sha256Hex(bytes)

beforeEach(() => {
  const blobs = new MemoryBlobStore()
  holds = new BlobHoldTracker({ ...STUB_BLOB_HOLD_PARTS, blobs, isReferenced: () => false, log: silentLog() })
  store = new EvictionSafeBlobStore(blobs, holds)
})

test('a blob is protected from deletion until its last reader closes it', async () => {
  await store.put(bytes)
  expect(holds.isHeld(digest)).toBe(false)
  const first = await store.open(digest)
  const second = await store.open(digest)
  await first?.[Symbol.asyncDispose]()
  await first?.[Symbol.asyncDispose]()
  expect(holds.isHeld(digest)).toBe(true)
  await second?.[Symbol.asyncDispose]()
  expect(holds.isHeld(digest)).toBe(false)
})

test('localFile protects a blob from deletion until the result is disposed of', async () => {
  await store.put(bytes)
  await using file = await store.localFile(digest)
  expect([file === undefined, holds.isHeld(digest)]).toEqual([false, true])
  await file?.[Symbol.asyncDispose]()
  expect(holds.isHeld(digest)).toBe(false)
})

test('opening a missing or unreadable blob does not leave it marked as in use', async () => {
  await store.open(digest)
  await store.localFile(digest)
  await store.read(digest)
  expect(holds.isHeld(digest)).toBe(false)
  const inner = new MemoryBlobStore()
  inner.open = async () => {
    throw new Error('broken')
  }
  await new EvictionSafeBlobStore(inner, holds).open(digest).catch(() => undefined)
  expect(holds.isHeld(digest)).toBe(false)
})

test('a new blob is protected from deletion until its writer and all its readers are disposed of', async () => {
  const incoming = await store.create()
  await incoming.append(bytes)
  const follower = incoming.follow()
  await incoming.commit()
  expect(holds.isHeld(digest)).toBe(true)
  await incoming[Symbol.asyncDispose]()
  await incoming[Symbol.asyncDispose]()
  expect(holds.isHeld(digest)).toBe(true)
  await follower[Symbol.asyncDispose]()
  await follower[Symbol.asyncDispose]()
  expect(holds.isHeld(digest)).toBe(false)
})
