import { expect, it } from 'vitest'
import { createLog } from '../../../../src/base/log.ts'
import type { CachedItem } from '../../../../src/server/cache/inventory/cached-item.ts'
import { Inventory } from '../../../../src/server/cache/inventory/inventory.ts'
import type { FileGroup, ItemRecords, Recorded } from '../../../../src/server/cache/inventory/item-records.ts'
import type { Journal } from '../../../../src/server/store/journal.ts'
import type { ItemVersion } from '../../../../src/terraform/protocol/item-address.ts'
import { writeTo } from '../../mirror/locked-writes.ts'
import { MemoryRecordStore } from '../../store/memory/memory-record-store.ts'
import { MemoryStateStore } from '../../store/memory/memory-state-store.ts'
import { digestOf, itemOf, never, openStock, packageId, recordedItems, releaseRecord } from './stock-fixture.ts'

const A = 'acme/a 1.0.0 linux_amd64'
const B = 'acme/b 1.0.0 linux_amd64'
const C = 'acme/c 1.0.0 linux_amd64'
const full = (text: string): string => `registry.example.test/${text}`
const namesOf = (inventory: Inventory): string[] => inventory.all().map(({ name }) => name)

/** Records of packages that know nothing, except for what a test adds. */
function recordsOf(parts: Partial<ItemRecords>): ItemRecords {
  return {
    kind: 'provider',
    readItem: async () => undefined,
    lock: () => Promise.reject(new Error('these records are only read')),
    async *recorded() {},
    async *files() {},
    ...parts,
  }
}

/** Records that can be held back: then only the snapshot can tell. */
class HeldBackRecords implements ItemRecords {
  readonly kind
  readonly #inner: ItemRecords
  readonly go = Promise.withResolvers<void>()

  constructor(inner: ItemRecords) {
    this.#inner = inner
    this.kind = inner.kind
  }

  async *recorded(): AsyncIterable<Recorded> {
    await this.go.promise
    yield* this.#inner.recorded()
  }

  readItem(name: string): Promise<CachedItem | undefined> {
    return this.#inner.readItem(name)
  }

  lock(id: ItemVersion) {
    return this.#inner.lock(id)
  }

  files(prefix: string): AsyncIterable<FileGroup> {
    return this.#inner.files(prefix)
  }
}

it('without a snapshot it is built from the records, and the next start does not need them', async () => {
  const state = new MemoryStateStore()
  const journal = await state.journal('inventory')
  const before = openStock({ journal })
  await before.save(A)
  await before.saveModule('acme/vpc/aws 1.0.0', 'new', ['old'])
  await writeTo(before.cachedProviders).saveRelease(packageId(C), releaseRecord(C, 'sums of c'))
  const fresh = openStock({ records: before.records, journal: await new MemoryStateStore().journal('other') })
  expect(fresh.inventory.isComplete).toBe(false)
  await fresh.inventory.start(fresh.itemRecords, never)
  expect(fresh.inventory.isComplete).toBe(true)
  expect(namesOf(fresh.inventory)).toEqual([full(A), full('acme/vpc/aws 1.0.0')])
  expect(fresh.inventory.get(full('acme/vpc/aws 1.0.0'))?.earlier).toEqual([digestOf('old')])
  await before.inventory.start(before.itemRecords, never)

  const after = openStock({ records: before.records, journal })
  const heldBack = after.itemRecords.map((source) => new HeldBackRecords(source))
  const started = after.inventory.start(heldBack, never)
  await after.inventory.whenComplete(never)
  expect(after.inventory.all()).toEqual(before.inventory.all())
  expect(after.inventory.needs(digestOf('sums of c'))).toBe(true)
  expect(after.inventory.needs(digestOf('sums of nobody'))).toBe(false)
  for (const { go } of heldBack) go.resolve()
  await started
  await after.inventory.whenReconciled(never)
})

it('a change is visible at once, and to the next process too', async () => {
  const journal = await new MemoryStateStore().journal('inventory')
  const before = openStock({ journal })
  await before.inventory.start(before.itemRecords, never)
  await before.save(A)
  await before.save(B)
  await before.save(A, 'other bytes')
  await before.remove(B)
  await before.save(C)
  expect(namesOf(before.inventory)).toEqual([full(A), full(C)])
  expect(before.inventory.get(full(A))).toEqual(itemOf(full(A), 'other bytes'))
  expect(before.removed).toEqual([full(B)])

  const after = openStock({ records: new MemoryRecordStore(), journal })
  void after.inventory.start(
    after.itemRecords.map((source) => new HeldBackRecords(source)),
    never,
  )
  await after.inventory.whenComplete(never)
  expect(after.inventory.all()).toEqual(before.inventory.all())
})

it('the records win: differences are corrected and logged', async () => {
  const journal = await new MemoryStateStore().journal('inventory')
  const before = openStock({ journal })
  for (const text of [A, B]) await before.save(text)
  await before.saveModule('acme/vpc/aws 1.0.0')
  await before.inventory.start(before.itemRecords, never)
  // Another inventory: this one learns nothing of it.
  const behind = openStock({ records: before.records })
  await behind.remove(A)
  await behind.save(B, 'other bytes')
  await behind.save(C)
  const after = openStock({ records: before.records, journal })
  await after.inventory.start(after.itemRecords, never)
  expect(after.inventory.all().map(({ name, digest }) => [name, digest])).toEqual([
    [full(B), digestOf('other bytes')],
    [full(C), digestOf(C)],
    [full('acme/vpc/aws 1.0.0'), digestOf('acme/vpc/aws 1.0.0')],
  ])
  expect(after.removed).toEqual([full(A)])
  const last = openStock({ records: new MemoryRecordStore(), journal })
  void last.inventory.start(
    last.itemRecords.map((source) => new HeldBackRecords(source)),
    never,
  )
  await last.inventory.whenComplete(never)
  expect(last.inventory.all()).toEqual(after.inventory.all())
})

it('changes that are made during a comparison are kept', async () => {
  const stock = openStock()
  for (const text of [A, B]) await stock.save(text)
  const fresh = openStock({ records: stock.records })
  const [packages] = fresh.itemRecords
  if (packages === undefined) throw new Error('no source')
  const during = recordsOf({
    readItem: (name) => packages.readItem(name),
    async *recorded() {
      const parts = await Array.fromAsync(packages.recorded())
      await fresh.remove(A)
      await fresh.save(B, 'other bytes')
      await fresh.save(C)
      yield* parts
    },
  })
  await fresh.inventory.start([during], never)
  expect(fresh.inventory.all()).toEqual(await recordedItems(fresh.itemRecords))
  expect(namesOf(fresh.inventory)).toEqual([full(B), full(C)])
})

it('a change that started before a comparison and ends during it is kept', async () => {
  const stock = openStock()
  await stock.save(A)
  await stock.inventory.start(stock.itemRecords, never)
  const [packages] = stock.itemRecords
  if (packages === undefined) throw new Error('no source')
  const write = Promise.withResolvers<CachedItem | undefined>()
  const changing = stock.inventory.change(full(A), () => write.promise)
  const during = recordsOf({
    async *recorded() {
      const parts = await Array.fromAsync(packages.recorded())
      write.resolve(undefined)
      await changing
      yield* parts
    },
  })
  await stock.inventory.start([during], never)
  expect(namesOf(stock.inventory)).toEqual([])
})

it('a journal without a snapshot is ignored', async () => {
  for (const entries of [[], [{ format: 2 }, { item: full(A) }], ['?'], [{ gone: full(A) }]]) {
    const journal = await new MemoryStateStore().journal('inventory')
    await journal.replace(entries)
    const stock = openStock({ journal })
    const heldBack = stock.itemRecords.map((source) => new HeldBackRecords(source))
    const started = stock.inventory.start(heldBack, never)
    await expect(stock.inventory.whenComplete(AbortSignal.timeout(20))).rejects.toThrow()
    for (const { go } of heldBack) go.resolve()
    await started
    expect(stock.inventory.isComplete).toBe(true)
  }
})

it('unreadable lines are ignored', async () => {
  const journal = await new MemoryStateStore().journal('inventory')
  const before = openStock({ journal })
  await before.save(A)
  await before.inventory.start(before.itemRecords, never)
  for (const line of [7, null, { item: full(B), digest: 'no digest', size: 1, cachedAt: 1 }, { evidence: ['x'] }]) {
    await journal.append(line)
  }
  await before.save(C)
  const after = openStock({ records: before.records, journal })
  void after.inventory.start(
    after.itemRecords.map((source) => new HeldBackRecords(source)),
    never,
  )
  await after.inventory.whenComplete(never)
  expect(namesOf(after.inventory)).toEqual([full(A), full(C)])
})

it('after a failed write, the inventory has what is on disk', async () => {
  const records = new MemoryRecordStore()
  const stock = openStock({ records })
  await stock.save(A)
  await stock.inventory.start(stock.itemRecords, never)
  const put = records.put.bind(records)
  records.put = async () => {
    throw new Error('full')
  }
  await expect(stock.save(A, 'other bytes')).rejects.toThrow('full')
  await expect(stock.save(B)).rejects.toThrow('full')
  // Written, but its folder could not be synced.
  records.put = async (key, document) => {
    await put(key, document)
    throw new Error('sync')
  }
  await expect(stock.save(C)).rejects.toThrow('sync')
  expect(stock.inventory.all()).toEqual([itemOf(full(A), A), itemOf(full(C), C)])
  expect((await stock.cachedProviders.find(packageId(C))).archives.size).toBe(1)
})

it('a journal that cannot be written causes one log line and no other harm', async () => {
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
  const inventory = new Inventory({ log, journal })
  for (const text of [A, B, C]) await inventory.change(full(text), async () => itemOf(full(text)))
  await inventory.start([], never)
  expect(lines).toHaveLength(1)
})

it('a failed read of the records is logged, and an incomplete inventory does not count as complete', async () => {
  const stop = new AbortController()
  const inventory = new Inventory({ log: createLog({ level: 'silent', format: 'json' }, { write: () => undefined }) })
  const source = recordsOf({
    // biome-ignore lint/correctness/useYield: it fails before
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

it('a new snapshot is written before the journal grows too long, even while records are being written', async () => {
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
  const inventory = new Inventory({
    log: createLog({ level: 'silent', format: 'json' }, { write: () => undefined }),
    journal: counting,
  })
  await inventory.start([], never)
  const pending = Promise.withResolvers<CachedItem | undefined>()
  const changing = inventory.change(full(B), () => pending.promise)
  replaced = 0
  for (let n = 0; replaced === 0 && n < 20_000; n += 1)
    await inventory.change(full(A), async () => itemOf(full(A), `${n}`))
  await inventory.close()
  const lines = await Array.fromAsync(journal.read())
  expect(lines.length).toBeLessThan(20)
  expect(lines).toContainEqual({ changing: full(B) })
  pending.resolve(undefined)
  await changing
}, 120_000)
