import { beforeEach, expect, it } from 'vitest'
import { ItemRemover } from '../../../../src/server/cache/inventory/item-remover.ts'
import { createLockingWriter } from '../../mirror/locked-writes.ts'
import type { MemoryBlobStore } from '../../store/memory/memory-blob-store.ts'
import {
  createCachedItem,
  createInventoryFixture,
  createReleaseRecord,
  NO_PINS,
  neverAbortedSignal,
  parseTestModuleId,
  parseTestPackageId,
  sha256OfText,
} from './inventory-fixture.ts'

const A = 'acme/a 1.0.0 linux_amd64'
const B = 'acme/b 1.0.0 linux_amd64'
const withHost = (text: string): string => `registry.example.test/${text}`

let blobs: MemoryBlobStore
let cache: ReturnType<typeof createInventoryFixture>
let removal: ItemRemover

beforeEach(async () => {
  cache = createInventoryFixture()
  blobs = cache.blobs
  removal = new ItemRemover({ purges: undefined, ...cache, pins: NO_PINS })
  await cache.inventory.start(cache.itemRecords, neverAbortedSignal)
})

async function hasBlob(content: string): Promise<boolean> {
  return (await blobs.stat(sha256OfText(content))) !== undefined
}

async function addItem(text: string, content = text): Promise<void> {
  await blobs.put(Buffer.from(content))
  await cache.save(text, content)
}

function remove(name: string): Promise<number> {
  const item = cache.inventory.get(withHost(name))
  if (item === undefined) throw new Error(`${name} is not held`)
  return removal.remove(item, 'purged')
}

it('removing an item deletes its record and blob, and returns the freed bytes', async () => {
  await addItem(A)
  expect(await remove(A)).toBe(A.length)
  expect(await hasBlob(A)).toBe(false)
  expect((await cache.providerStore.find(parseTestPackageId(A))).archives.size).toBe(0)
  expect(cache.inventory.count('provider')).toBe(0)
})

it('a blob that two items share is deleted only when both are removed', async () => {
  await addItem(A, 'same')
  await addItem(B, 'same')
  expect(await remove(A)).toBe(0)
  expect(await hasBlob('same')).toBe(true)
  expect(await remove(B)).toBe(4)
  expect(await hasBlob('same')).toBe(false)
})

it('removing an item keeps its blob if a release uses it as a checksum file', async () => {
  await createLockingWriter(cache.providerStore).saveRelease(parseTestPackageId(B), createReleaseRecord(B, 'sums of b'))
  await addItem(A, 'sums of b')
  expect(await remove(A)).toBe(0)
  expect(await hasBlob('sums of b')).toBe(true)
})

it('removing a module also deletes the archives of its earlier commits', async () => {
  for (const content of ['new', 'old']) await blobs.put(Buffer.from(content))
  await cache.saveModule('acme/vpc/aws 1.0.0', 'new', ['old'])
  expect(await remove('acme/vpc/aws 1.0.0')).toBe(6)
  expect([await hasBlob('new'), await hasBlob('old')]).toEqual([false, false])
  const { address, version } = parseTestModuleId('acme/vpc/aws 1.0.0')
  expect(await cache.modules.find({ address, version })).toBeUndefined()
})

it('an item is not removed if it was replaced after it was selected for removal', async () => {
  await addItem(A, 'new')
  await removal.remove(createCachedItem(withHost(A), 'old'), 'invalid')
  expect(cache.inventory.has(withHost(A))).toBe(true)
})

it.each([
  ['evicted', true],
  ['purged', false],
] as const)('only eviction spares an item that is being read (%s, stays: %s)', async (reason, stays) => {
  await addItem(A)
  await using _reading = await cache.holds.hold(sha256OfText(A), 'reading')
  await removal.remove(createCachedItem(withHost(A), A), reason)
  expect([cache.inventory.has(withHost(A)), await hasBlob(A)]).toEqual([stays, stays])
})

it.each([
  ['purged', true],
  ['dropped', false],
  ['evicted', false],
  ['invalid', false],
] as const)('the reason %s is recorded before the item is removed (is a purge: %s)', async (reason, isPurged) => {
  await addItem(A)
  const recorded: object[] = []
  const set = async (name: string, why: object) => void recorded.push({ ...why, isCached: cache.inventory.has(name) })
  await new ItemRemover({ ...cache, pins: NO_PINS, purges: { set } }).remove(createCachedItem(withHost(A), A), reason)
  expect(recorded).toEqual([{ isPurged, isCached: true }])
})
