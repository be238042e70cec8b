import { beforeEach, expect, it } from 'vitest'
import { ItemRemoval } from '../../../../src/server/cache/inventory/item-removal.ts'
import { PendingBlobs } from '../../../../src/server/cache/inventory/pending-blobs.ts'
import { settle } from '../../mirror/parts-fixture.ts'
import { MemoryBlobStore } from '../../store/memory/memory-blob-store.ts'
import { digestOf, moduleId, never, openStock, packageId, releaseRecord } from './stock-fixture.ts'

const A = 'acme/a 1.0.0 linux_amd64'
const B = 'acme/b 1.0.0 linux_amd64'
const full = (text: string): string => `registry.example.test/${text}`

let blobs: MemoryBlobStore
let stock: ReturnType<typeof openStock>
let removal: ItemRemoval

beforeEach(async () => {
  blobs = new MemoryBlobStore()
  stock = openStock()
  removal = new ItemRemoval({ ...stock, blobs })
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
  return removal.remove(item)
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
  await stock.cachedProviders.saveRelease(packageId(B), releaseRecord(B, 'sums of b'))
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

it('a blob that a record is about to refer to stays', async () => {
  await hold(A, 'same')
  {
    using _claim = await stock.inventory.pending.keep([digestOf('same')])
    expect(await remove(A)).toBe(0)
    await stock.save(B, 'same')
  }
  expect(await holds('same')).toBe(true)
})

it('keeping a blob that is being removed waits, and then finds it gone', async () => {
  await hold(A, 'same')
  const go = Promise.withResolvers<void>()
  const drop = blobs.delete.bind(blobs)
  blobs.delete = async (digest) => {
    await go.promise
    await drop(digest)
  }
  const removing = remove(A)
  await settle()
  let claimed: boolean | undefined
  const claiming = stock.inventory.pending.keep([digestOf('same')]).then(async (claim) => {
    claimed = await holds('same')
    return claim
  })
  await settle()
  expect(claimed).toBeUndefined()
  go.resolve()
  expect(await removing).toBe(4)
  ;(await claiming)[Symbol.dispose]()
  expect(claimed).toBe(false)
})

it('blobs stay until the inventory is complete', async () => {
  await hold(A, 'same')
  const early = openStock({ records: stock.records })
  const item = stock.inventory.get(full(A))
  if (item === undefined) throw new Error('not held')
  expect(await new ItemRemoval({ ...early, blobs }).remove(item)).toBe(0)
  expect(await holds('same')).toBe(true)
})

it('a blob is kept until the last one that keeps it lets go', async () => {
  const pending = new PendingBlobs()
  const [one, two] = [await pending.keep(['a', 'b']), await pending.keep(['a'])]
  one[Symbol.dispose]()
  one[Symbol.dispose]()
  expect([pending.has('a'), pending.has('b')]).toEqual([true, false])
  expect(await pending.unlessPending('a', async () => 'removed')).toBeUndefined()
  two[Symbol.dispose]()
  expect(await pending.unlessPending('a', async () => 'removed')).toBe('removed')
  await expect(pending.unlessPending('a', () => Promise.reject(new Error('disk')))).rejects.toThrow('disk')
  expect(await pending.unlessPending('a', async () => 'again')).toBe('again')
})
