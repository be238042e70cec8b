import { expect, it, vi } from 'vitest'
import { createLog } from '../../../../src/base/log.ts'
import type { CachedItem } from '../../../../src/server/cache/inventory/cached-item.ts'
import { CacheInventory } from '../../../../src/server/cache/inventory/inventory.ts'
import type {
  CachedFilesOfVersion,
  ItemRecordStore,
  VersionInventoryContents,
} from '../../../../src/server/cache/inventory/item-records.ts'
import type { Journal } from '../../../../src/server/store/journal.ts'
import type { ItemVersion } from '../../../../src/terraform/protocol/item-address.ts'
import { createLockingWriter } from '../../mirror/locked-writes.ts'
import { MemoryRecordStore } from '../../store/memory/memory-record-store.ts'
import { MemoryStateStore } from '../../store/memory/memory-state-store.ts'
import { STUB_INVENTORY_PARTS } from '../../stub-parts.ts'
import {
  createCachedItem,
  createInventoryFixture,
  createReleaseRecord,
  neverAbortedSignal,
  parseTestPackageId,
  readItemsFromRecords,
  sha256OfText,
} from './inventory-fixture.ts'

const A = 'acme/a 1.0.0 linux_amd64'
const B = 'acme/b 1.0.0 linux_amd64'
const C = 'acme/c 1.0.0 linux_amd64'
const withHost = (text: string): string => `registry.example.test/${text}`
const namesOf = (inventory: CacheInventory): string[] => inventory.all().map(({ name }) => name)

/** An empty record store, with the methods that a test overrides. */
function createRecordStub(parts: Partial<ItemRecordStore>): ItemRecordStore {
  return {
    kind: 'provider',
    readItem: async () => undefined,
    lock: () => Promise.reject(new Error('these records are only read')),
    async *recorded() {},
    async *files() {},
    ...parts,
  }
}

/** Blocks the listing of records until `go` resolves, so that only the snapshot is available. */
class BlockedRecords implements ItemRecordStore {
  readonly kind
  readonly #inner: ItemRecordStore
  readonly go = Promise.withResolvers<void>()

  constructor(inner: ItemRecordStore) {
    this.#inner = inner
    this.kind = inner.kind
  }

  async *recorded(): AsyncIterable<VersionInventoryContents> {
    await this.go.promise
    yield* this.#inner.recorded()
  }

  readItem(name: string): Promise<CachedItem | undefined> {
    return this.#inner.readItem(name)
  }

  lock(id: ItemVersion) {
    return this.#inner.lock(id)
  }

  files(prefix: string): AsyncIterable<CachedFilesOfVersion> {
    return this.#inner.files(prefix)
  }
}

it('the inventory is built from the records once, and loaded from its snapshot at the next start', async () => {
  const state = new MemoryStateStore()
  const journal = await state.journal('inventory')
  const before = createInventoryFixture({ journal })
  await before.save(A)
  await before.saveModule('acme/vpc/aws 1.0.0', 'new', ['old'])
  await createLockingWriter(before.providerStore).saveRelease(
    parseTestPackageId(C),
    createReleaseRecord(C, 'sums of c'),
  )
  const fresh = createInventoryFixture({
    records: before.records,
    journal: await new MemoryStateStore().journal('other'),
  })
  expect(fresh.inventory.isComplete).toBe(false)
  await fresh.inventory.start(fresh.itemRecords, neverAbortedSignal)
  expect(fresh.inventory.isComplete).toBe(true)
  expect(namesOf(fresh.inventory)).toEqual([withHost(A), withHost('acme/vpc/aws 1.0.0')])
  expect(fresh.inventory.get(withHost('acme/vpc/aws 1.0.0'))?.earlier).toEqual([sha256OfText('old')])
  await before.inventory.start(before.itemRecords, neverAbortedSignal)

  const after = createInventoryFixture({ records: before.records, journal })
  const blocked = after.itemRecords.map((source) => new BlockedRecords(source))
  const started = after.inventory.start(blocked, neverAbortedSignal)
  await after.inventory.whenComplete(neverAbortedSignal)
  expect(after.inventory.all()).toEqual(before.inventory.all())
  expect(after.inventory.isReferenced(sha256OfText('sums of c'))).toBe(true)
  expect(after.inventory.isReferenced(sha256OfText('sums of nobody'))).toBe(false)
  for (const { go } of blocked) go.resolve()
  await started
  await after.inventory.whenReconciled(neverAbortedSignal)
})

it('an inventory change is visible immediately, and after a restart', async () => {
  const journal = await new MemoryStateStore().journal('inventory')
  const before = createInventoryFixture({ journal })
  await before.inventory.start(before.itemRecords, neverAbortedSignal)
  await before.save(A)
  await before.save(B)
  await before.save(A, 'other bytes')
  await before.remove(B)
  await before.save(C)
  expect(namesOf(before.inventory)).toEqual([withHost(A), withHost(C)])
  expect(before.inventory.get(withHost(A))).toEqual(createCachedItem(withHost(A), 'other bytes'))
  expect(before.removed).toEqual([withHost(B)])

  const after = createInventoryFixture({ records: new MemoryRecordStore(), journal })
  void after.inventory.start(
    after.itemRecords.map((source) => new BlockedRecords(source)),
    neverAbortedSignal,
  )
  await after.inventory.whenComplete(neverAbortedSignal)
  expect(after.inventory.all()).toEqual(before.inventory.all())
})

it('an inventory that differs from the records is corrected and saved', async () => {
  const journal = await new MemoryStateStore().journal('inventory')
  const before = createInventoryFixture({ journal })
  for (const text of [A, B]) await before.save(text)
  await before.saveModule('acme/vpc/aws 1.0.0')
  await before.inventory.start(before.itemRecords, neverAbortedSignal)
  // These changes bypass the journal.
  const behind = createInventoryFixture({ records: before.records })
  await behind.remove(A)
  await behind.save(B, 'other bytes')
  await behind.save(C)
  const after = createInventoryFixture({ records: before.records, journal })
  await after.inventory.start(after.itemRecords, neverAbortedSignal)
  expect(after.inventory.all().map(({ name, digest }) => [name, digest])).toEqual([
    [withHost(B), sha256OfText('other bytes')],
    [withHost(C), sha256OfText(C)],
    [withHost('acme/vpc/aws 1.0.0'), sha256OfText('acme/vpc/aws 1.0.0')],
  ])
  expect(after.removed).toEqual([withHost(A)])
  const last = createInventoryFixture({ records: new MemoryRecordStore(), journal })
  void last.inventory.start(
    last.itemRecords.map((source) => new BlockedRecords(source)),
    neverAbortedSignal,
  )
  await last.inventory.whenComplete(neverAbortedSignal)
  expect(last.inventory.all()).toEqual(after.inventory.all())
})

it('inventory changes that are made during reconciliation are kept', async () => {
  const cache = createInventoryFixture()
  for (const text of [A, B]) await cache.save(text)
  const fresh = createInventoryFixture({ records: cache.records })
  const [packages] = fresh.itemRecords
  if (packages === undefined) throw new Error('no source')
  const during = createRecordStub({
    readItem: (name) => packages.readItem(name),
    async *recorded() {
      const parts = await Array.fromAsync(packages.recorded())
      await fresh.remove(A)
      await fresh.save(B, 'other bytes')
      await fresh.save(C)
      yield* parts
    },
  })
  await fresh.inventory.start([during], neverAbortedSignal)
  expect(fresh.inventory.all()).toEqual(await readItemsFromRecords(fresh.itemRecords))
  expect(namesOf(fresh.inventory)).toEqual([withHost(B), withHost(C)])
})

it.each([
  { event: 'has no record', hasRecord: false, isStoredAgain: false, expected: [] },
  { event: 'has a record after all', hasRecord: true, isStoredAgain: false, expected: [withHost(A)] },
  { event: 'is stored again while its record is read', hasRecord: false, isStoredAgain: true, expected: [withHost(A)] },
])('reconciliation drops an unlisted item only if it is gone: it $event', async (row) => {
  const cache = createInventoryFixture()
  await cache.save(A)
  await cache.inventory.start(cache.itemRecords, neverAbortedSignal)
  if (!row.hasRecord) await createInventoryFixture({ records: cache.records }).remove(A)
  const withoutListing = createRecordStub({
    async readItem(name) {
      const item = await cache.itemRecords[0]?.readItem(name)
      if (row.isStoredAgain) await cache.save(A, 'other bytes')
      return item
    },
  })
  await cache.inventory.start([withoutListing], neverAbortedSignal)
  expect(namesOf(cache.inventory)).toEqual(row.expected)
})

it('an item that is removed while the journal is read does not come back', async () => {
  const journal = await new MemoryStateStore().journal('inventory')
  const cache = createInventoryFixture({ journal })
  for (const text of [A, B]) await cache.save(text)
  await cache.inventory.start(cache.itemRecords, neverAbortedSignal)
  await cache.inventory.whenReconciled(neverAbortedSignal)
  const entries = await Array.fromAsync(journal.read())
  const fresh = createInventoryFixture({ records: cache.records, journal })
  vi.spyOn(journal, 'read').mockImplementation(async function* () {
    await fresh.remove(A)
    yield* entries
  })
  const blocked = fresh.itemRecords.map((records) => new BlockedRecords(records))
  const starting = fresh.inventory.start(blocked, neverAbortedSignal)
  await fresh.inventory.whenComplete()
  expect(namesOf(fresh.inventory)).toEqual([withHost(B)])
  for (const { go } of blocked) go.resolve()
  await starting
})

it('an item that is removed while its interrupted write is checked does not come back', async () => {
  const journal = await new MemoryStateStore().journal('inventory')
  const before = createInventoryFixture({ journal })
  for (const text of [A, B]) await before.save(text)
  await before.inventory.start(before.itemRecords, neverAbortedSignal)
  await journal.append({ changing: withHost(A) })
  const after = createInventoryFixture({ records: before.records, journal })
  const blocked = after.itemRecords.map((records) => new BlockedRecords(records))
  vi.spyOn(BlockedRecords.prototype, 'readItem').mockImplementationOnce(async (name) => {
    const item = await before.itemRecords[0]?.readItem(name)
    await after.remove(A)
    return item
  })
  const starting = after.inventory.start(blocked, neverAbortedSignal)
  await after.inventory.whenComplete()
  expect(namesOf(after.inventory)).toEqual([withHost(B)])
  for (const { go } of blocked) go.resolve()
  await starting
})

it('an inventory change that starts before reconciliation and ends during it is kept', async () => {
  const cache = createInventoryFixture()
  await cache.save(A)
  await cache.inventory.start(cache.itemRecords, neverAbortedSignal)
  const [packages] = cache.itemRecords
  if (packages === undefined) throw new Error('no source')
  const write = Promise.withResolvers<CachedItem | undefined>()
  const changing = cache.inventory.change(withHost(A), () => write.promise)
  const during = createRecordStub({
    async *recorded() {
      const parts = await Array.fromAsync(packages.recorded())
      write.resolve(undefined)
      await changing
      yield* parts
    },
  })
  await cache.inventory.start([during], neverAbortedSignal)
  expect(namesOf(cache.inventory)).toEqual([])
})

it('an inventory journal without a snapshot is ignored', async () => {
  for (const entries of [[], [{ format: 2 }, { item: withHost(A) }], ['?'], [{ gone: withHost(A) }]]) {
    const journal = await new MemoryStateStore().journal('inventory')
    await journal.replace(entries)
    const cache = createInventoryFixture({ journal })
    const blocked = cache.itemRecords.map((source) => new BlockedRecords(source))
    const started = cache.inventory.start(blocked, neverAbortedSignal)
    await expect(cache.inventory.whenComplete(AbortSignal.timeout(20))).rejects.toThrow()
    for (const { go } of blocked) go.resolve()
    await started
    expect(cache.inventory.isComplete).toBe(true)
  }
})

it('unreadable lines in the inventory journal are ignored', async () => {
  const journal = await new MemoryStateStore().journal('inventory')
  const before = createInventoryFixture({ journal })
  await before.save(A)
  await before.inventory.start(before.itemRecords, neverAbortedSignal)
  for (const line of [7, null, { item: withHost(B), digest: 'no digest', size: 1, cachedAt: 1 }, { evidence: ['x'] }]) {
    await journal.append(line)
  }
  await before.save(C)
  const after = createInventoryFixture({ records: before.records, journal })
  void after.inventory.start(
    after.itemRecords.map((source) => new BlockedRecords(source)),
    neverAbortedSignal,
  )
  await after.inventory.whenComplete(neverAbortedSignal)
  expect(namesOf(after.inventory)).toEqual([withHost(A), withHost(C)])
})

it('the inventory matches the disk after a failed write', async () => {
  const records = new MemoryRecordStore()
  const cache = createInventoryFixture({ records })
  await cache.save(A)
  await cache.inventory.start(cache.itemRecords, neverAbortedSignal)
  const put = records.put.bind(records)
  records.put = async () => {
    throw new Error('full')
  }
  await expect(cache.save(A, 'other bytes')).rejects.toThrow('full')
  await expect(cache.save(B)).rejects.toThrow('full')
  // Written, but its directory could not be synced.
  records.put = async (key, document) => {
    await put(key, document)
    throw new Error('sync')
  }
  await expect(cache.save(C)).rejects.toThrow('sync')
  expect(cache.inventory.all()).toEqual([createCachedItem(withHost(A), A), createCachedItem(withHost(C), C)])
  expect((await cache.providerStore.find(parseTestPackageId(C))).archives.size).toBe(1)
})

it('write errors in the inventory journal are logged once, and do not fail changes', async () => {
  const lines: string[] = []
  const log = createLog({ level: 'warn', format: 'json' }, { write: (line) => lines.push(line) })
  const failure = async (): Promise<never> => {
    throw new Error('full')
  }
  const journal: Journal = {
    append: failure,
    replace: failure,
    async *read() {},
    [Symbol.asyncDispose]: async () => undefined,
  }
  const inventory = new CacheInventory({ ...STUB_INVENTORY_PARTS, log, journal })
  for (const text of [A, B, C]) await inventory.change(withHost(text), async () => createCachedItem(withHost(text)))
  await inventory.start([], neverAbortedSignal)
  expect(lines).toHaveLength(1)
})

it('the inventory stays incomplete if the records cannot be read', async () => {
  const stop = new AbortController()
  const inventory = new CacheInventory({
    ...STUB_INVENTORY_PARTS,
    log: createLog({ level: 'silent', format: 'json' }, { write: () => undefined }),
  })
  const source = createRecordStub({
    // biome-ignore lint/correctness/useYield: it throws before it yields
    async *recorded() {
      throw new Error('the disk')
    },
  })
  const started = inventory.start([source], stop.signal)
  await expect(inventory.whenComplete(AbortSignal.timeout(20))).rejects.toThrow()
  expect(inventory.isComplete).toBe(false)
  stop.abort()
  await started
  await inventory.close()
})

it('a long inventory journal is compacted, even while a record is being written', async () => {
  const state = new MemoryStateStore()
  const journal = await state.journal('inventory')
  let replaced = 0
  const counting: Journal = {
    append: (entry, durability) => journal.append(entry, durability),
    read: () => journal.read(),
    replace: async (entries) => {
      replaced += 1
      await journal.replace(entries)
    },
    [Symbol.asyncDispose]: () => journal[Symbol.asyncDispose](),
  }
  const inventory = new CacheInventory({
    ...STUB_INVENTORY_PARTS,
    log: createLog({ level: 'silent', format: 'json' }, { write: () => undefined }),
    journal: counting,
  })
  await inventory.start([], neverAbortedSignal)
  const pending = Promise.withResolvers<CachedItem | undefined>()
  const changing = inventory.change(withHost(B), () => pending.promise)
  replaced = 0
  for (let n = 0; replaced === 0 && n < 20_000; n += 1)
    await inventory.change(withHost(A), async () => createCachedItem(withHost(A), `${n}`))
  await inventory.close()
  const lines = await Array.fromAsync(journal.read())
  expect(lines.length).toBeLessThan(20)
  expect(lines).toContainEqual({ changing: withHost(B) })
  pending.resolve(undefined)
  await changing
}, 120_000)
