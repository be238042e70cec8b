import { beforeEach, expect, it } from 'vitest'
import { ItemRemoval } from '../../../../src/server/cache/inventory/item-removal.ts'
import { writeTo } from '../../mirror/locked-writes.ts'
import type { MemoryBlobStore } from '../../store/memory/memory-blob-store.ts'
import { digestOf, itemOf, moduleId, NO_PINS, never, openStock, packageId, releaseRecord } from './stock-fixture.ts'

const A = 'acme/a 1.0.0 linux_amd64'
const B = 'acme/b 1.0.0 linux_amd64'
const full = (text: string): string => `registry.example.test/${text}`

let blobs: MemoryBlobStore
let stock: ReturnType<typeof openStock>
let removal: ItemRemoval

beforeEach(async () => {
  stock = openStock()
  blobs = stock.blobs
  removal = new ItemRemoval({ ...stock, pins: NO_PINS })
  await stock.inventory.start(stock.itemRecords, never)
})

async function holds(content: string): Promise<boolean> {
  return (await blobs.stat(digestOf(content))) !== undefined
}

async function hold(text: string, content = text): Promise<void> {
  await blobs.put(Buffer.from(content))
  await stock.save(text, content)
}

function remove(name: string): Promise<number> {
  const item = stock.inventory.get(full(name))
  if (item === undefined) throw new Error(`${name} is not held`)
  return removal.remove(item, 'purged')
}

it('removes the record and the blob, and returns their size', async () => {
  await hold(A)
  expect(await remove(A)).toBe(A.length)
  expect(await holds(A)).toBe(false)
  expect((await stock.cachedProviders.find(packageId(A))).archives.size).toBe(0)
  expect(stock.inventory.count('provider')).toBe(0)
})

it('a blob that two items share is deleted with the second one', async () => {
  await hold(A, 'same')
  await hold(B, 'same')
  expect(await remove(A)).toBe(0)
  expect(await holds('same')).toBe(true)
  expect(await remove(B)).toBe(4)
  expect(await holds('same')).toBe(false)
})

it('a blob that is evidence of a release stays, even if it is an archive too', async () => {
  await writeTo(stock.cachedProviders).saveRelease(packageId(B), releaseRecord(B, 'sums of b'))
  await hold(A, 'sums of b')
  expect(await remove(A)).toBe(0)
  expect(await holds('sums of b')).toBe(true)
})

it('a module is removed with the blobs of its earlier states', async () => {
  for (const content of ['new', 'old']) await blobs.put(Buffer.from(content))
  await stock.saveModule('acme/vpc/aws 1.0.0', 'new', ['old'])
  expect(await remove('acme/vpc/aws 1.0.0')).toBe(6)
  expect([await holds('new'), await holds('old')]).toEqual([false, false])
  const { address, version } = moduleId('acme/vpc/aws 1.0.0')
  expect(await stock.modules.find({ address, version })).toBeUndefined()
})

it('an item that was stored again since it was chosen stays', async () => {
  await hold(A, 'new')
  await removal.remove(itemOf(full(A), 'old'), 'invalid')
  expect(stock.inventory.has(full(A))).toBe(true)
})

it.each([
  ['evicted', true],
  ['purged', false],
] as const)('an item that is being read and is to be %s stays: %s', async (reason, stays) => {
  await hold(A)
  await using _reading = await stock.holds.hold(digestOf(A), 'reading')
  await removal.remove(itemOf(full(A), A), reason)
  expect([stock.inventory.has(full(A)), await holds(A)]).toEqual([stays, stays])
})
