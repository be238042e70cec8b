import { beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { ItemRemoval } from '../../../../src/server/cache/inventory/item-removal.ts'
import type { SpaceObserver } from '../../../../src/server/cache/observer.ts'
import { PinnedSets } from '../../../../src/server/cache/pins/pinned-sets.ts'
import { Evictor } from '../../../../src/server/cache/space/evictor.ts'
import { OrphanSweep } from '../../../../src/server/cache/space/orphan-sweep.ts'
import type { BlobHolds } from '../../../../src/server/store/blob-holds.ts'
import { HoldingBlobStore } from '../../../../src/server/store/holding-blob-store.ts'
import { writeTo } from '../../mirror/locked-writes.ts'
import { recordingLog, settle } from '../../mirror/parts-fixture.ts'
import { MemoryRecordStore } from '../../store/memory/memory-record-store.ts'
import { digestOf, moduleId, never, openStock, packageId, releaseRecord } from '../inventory/stock-fixture.ts'

const A = 'acme/a 1.0.0 linux_amd64'
const B = 'acme/b 1.0.0 linux_amd64'
const C = 'acme/c 1.0.0 linux_amd64'
const M = 'acme/vpc/aws 1.0.0'
const full = (text: string): string => `registry.example.test/${text}`

let stock: ReturnType<typeof openStock>
let holds: BlobHolds
let blobs: HoldingBlobStore
let pins: PinnedSets
let removal: ItemRemoval
let times: Map<string, number>
let usageLoaded: boolean
type Eviction = Parameters<SpaceObserver['evicted']>[0]

let evicted: string[]
let evictor: Evictor
let lines: Record<string, unknown>[]

beforeEach(async () => {
  stock = openStock()
  holds = stock.holds
  blobs = new HoldingBlobStore(stock.blobs, holds)
  const { log, lines: logged } = recordingLog()
  lines = logged
  pins = await PinnedSets.open({ records: new MemoryRecordStore(), now: Date.now, log })
  removal = new ItemRemoval({ ...stock, pins })
  times = new Map()
  usageLoaded = true
  evicted = []
  const observer = { evicted: ({ reason, bytes }: Eviction) => void evicted.push(`${reason} ${bytes}`) }
  const { inventory } = stock
  const orphans = new OrphanSweep({ inventory, blobs, holds, observer, log })
  evictor = new Evictor({
    ...{ inventory, pins, orphans, holds, observer, log, shutdown: never },
    removal,
    usage: {
      get isLoaded() {
        return usageLoaded
      },
      of: (name) => ({ lastUsedAt: times.get(name) }),
    },
  })
})

async function start(): Promise<void> {
  await stock.inventory.start(stock.itemRecords, never)
  await settle()
}

async function hold(text: string, { content = text, usedAt }: { content?: string; usedAt?: number } = {}) {
  await blobs.put(Buffer.from(content))
  await stock.save(text, content)
  if (usedAt !== undefined) times.set(full(text), usedAt)
}

async function held(): Promise<string[]> {
  const found: string[] = []
  for (const text of [A, B, C, M]) if ((await blobs.stat(digestOf(text))) !== undefined) found.push(text)
  return found
}

const urgently = () => evictor.evict({ urgent: true })

describe('when a download waits for space', () => {
  let dropped: string[]

  beforeEach(async () => {
    vi.useFakeTimers({ toFake: ['performance'] })
    onTestFinished(() => void vi.useRealTimers())
    dropped = []
    await start()
    await hold(A)
  })

  /** Starts a client, and returns a function that lets it take one second's bytes. */
  async function read(text: string, bytesPerSecond: number): Promise<() => void> {
    const blob = await blobs.open(digestOf(text))
    const client = blob?.clients?.add(() => {
      dropped.push(text)
      void blob[Symbol.asyncDispose]()
    })
    return () => client?.sent(bytesPerSecond)
  }

  function pass(seconds: number, ...clients: (() => void)[]): void {
    for (let second = 0; second < seconds; second++) {
      for (const take of clients) take()
      vi.advanceTimersByTime(1_000)
    }
  }

  it.each([0, 50_000])('a client that reads %d bytes a second loses its hold, one archive at a time', async (rate) => {
    await hold(B)
    const clients = [await read(A, rate), await read(B, rate)]
    pass(10, ...clients)
    await urgently()
    pass(30, ...clients)
    await evictor.evict({ urgent: false })
    expect(dropped).toEqual([])
    await urgently()
    await settle()
    expect(await urgently()).toMatchObject({ freed: A.length })
    expect(dropped).toEqual([A])
  })

  it.each<[string, () => Promise<unknown>]>([
    ['a faster client has it too', async () => pass(60, await read(A, 110_000))],
    ['the mirror itself reads it', () => blobs.open(digestOf(A))],
    ['it is pinned', () => pins.put('ci', () => ({ items: [full(A)] }))],
    ['something else can be evicted', () => hold(B)],
  ])('a stalled client keeps its archive if %s', async (_, prepare) => {
    await read(A, 0)
    pass(60)
    await prepare()
    await urgently()
    expect(dropped).toEqual([])
  })
})

describe('eviction', () => {
  it('takes the least recently used item; unused ones count from when they were cached', async () => {
    await start()
    // All came at one moment, long before the uses of A and B.
    await hold(A, { usedAt: Date.now() })
    await hold(B, { usedAt: Date.now() - 1_000 })
    await hold(C)
    expect(await urgently()).toMatchObject({ freed: C.length })
    expect(await urgently()).toMatchObject({ freed: B.length })
    expect(await held()).toEqual([A])
    expect(evicted).toEqual([`unused ${C.length}`, `unused ${B.length}`])
  })

  it('takes several small items at once if one does not free enough', async () => {
    await start()
    for (const text of [A, B, C]) await hold(text)
    expect(await evictor.evict({ urgent: true, bytes: A.length + 1 })).toMatchObject({ freed: A.length + B.length })
    expect((await held()).length).toBe(1)
  })

  it('spares items that were used after it chose them', async () => {
    await start()
    for (const text of [A, B, C]) await hold(text)
    times.set(full(B), Date.now())
    await urgently()
    times.set(full(C), Date.now() + 1)
    await urgently()
    expect(await held()).toEqual([C])
  })

  it('spares pinned items, and reports their size', async () => {
    await start()
    for (const text of [A, B]) await hold(text)
    await pins.put('ci', () => ({ items: [full('acme/a 1.0.0')] }))
    expect(await urgently()).toMatchObject({ freed: B.length })
    expect(await urgently()).toEqual({ freed: 0, mayFreeMore: false, pinned: A.length })
    expect(await held()).toEqual([A])
  })

  it('spares items that were pinned after it chose them', async () => {
    await start()
    for (const text of [A, B]) await hold(text)
    await urgently()
    const [left] = await held()
    await pins.put('late', () => ({ items: [full(left ?? '')] }))
    expect(await urgently()).toMatchObject({ freed: 0 })
  })

  it('spares items that are being read, until the last reader is done', async () => {
    await start()
    await hold(A)
    const open = await blobs.open(digestOf(A))
    expect(await urgently()).toMatchObject({ freed: 0, mayFreeMore: true })
    await open?.[Symbol.asyncDispose]()
    await expect.poll(() => urgently()).toMatchObject({ freed: A.length })
  })

  it('spares blobs whose record is about to be written', async () => {
    await start()
    await hold(A)
    const claim = await holds.hold(digestOf(A), 'recording')
    expect(await urgently()).toMatchObject({ freed: 0, mayFreeMore: true })
    await claim[Symbol.asyncDispose]()
    await expect.poll(() => urgently()).toMatchObject({ freed: A.length })
  })

  it('deletes a shared blob once, with all its items; the last use of any of them counts, and one pin protects all', async () => {
    await start()
    await hold(A, { content: 'same', usedAt: 1 })
    await hold(B, { content: 'same', usedAt: 100 })
    await hold(C, { usedAt: 50 })
    expect(await urgently()).toMatchObject({ freed: C.length })
    await pins.put('one', () => ({ items: [full(A)] }))
    expect(await urgently()).toMatchObject({ freed: 0, pinned: 4 })
    await pins.delete('one')
    await expect.poll(() => urgently()).toMatchObject({ freed: 4 })
    expect(stock.inventory.count('provider')).toBe(0)
    expect(evicted).toEqual([`unused ${C.length}`, 'unused 4'])
  })

  it('deletes the archive, but not its evidence: the release stays, and stays frozen', async () => {
    await start()
    const { address, version } = packageId(A)
    await blobs.put(Buffer.from('sums'))
    await writeTo(stock.cachedProviders).saveRelease({ address, version }, releaseRecord(A, 'sums'))
    await writeTo(stock.cachedProviders).saveFreeze(
      { address, version },
      { format: 1, generation: 1, pinnedAt: 'then' },
    )
    await hold(A)
    await urgently()
    await evictor.evict({ urgent: false })
    expect(await blobs.read(digestOf('sums'))).toEqual(Buffer.from('sums'))
    const left = await stock.cachedProviders.find({ address, version })
    expect([left.archives.size, left.release?.generation, left.frozen?.pinnedAt]).toEqual([0, 1, 'then'])
  })

  it('deletes a module with its earlier states, and remembers what it was', async () => {
    await start()
    for (const content of [M, 'before']) await blobs.put(Buffer.from(content))
    await stock.saveModule(M, M, ['before'])
    expect(await urgently()).toMatchObject({ freed: M.length + 'before'.length })
    const { address, version } = moduleId(M)
    expect(await stock.modules.find({ address, version })).toBeUndefined()
    expect((await stock.modules.recall({ address, version }))?.state.tarDigest).toBe(digestOf(`tar ${M}`))
  })

  it('logs an item that cannot be deleted, and takes the next one', async () => {
    await start()
    await hold(A, { usedAt: 1 })
    await hold(B, { usedAt: 2 })
    const remove = removal.remove.bind(removal)
    removal.remove = async (item) => {
      if (item.name === full(A)) throw new Error('no right to do so')
      return remove(item, 'evicted')
    }
    expect(await urgently()).toMatchObject({ freed: B.length })
    expect(lines).toContainEqual(expect.objectContaining({ level: 'warn', items: [full(A)] }))
  })

  it('takes nothing until all items and their last uses are loaded', async () => {
    await hold(A)
    expect(await urgently()).toEqual({ freed: 0, mayFreeMore: true, pinned: 0, isLoading: true })
    await start()
    usageLoaded = false
    expect(await urgently()).toEqual({ freed: 0, mayFreeMore: true, pinned: 0, isLoading: true })
    usageLoaded = true
    expect(await urgently()).toMatchObject({ freed: A.length })
  })
})

describe('orphans', () => {
  it('are deleted first in the background, but not while a download waits', async () => {
    await start()
    await hold(A)
    await blobs.put(Buffer.from('nobody names me'))
    expect(await urgently()).toMatchObject({ freed: A.length })
    await hold(A)
    expect(await evictor.evict({ urgent: false })).toMatchObject({ freed: 'nobody names me'.length })
    expect(await held()).toEqual([A])
    expect(evicted).toContain('orphan 15')
  })

  it('are not blobs that are pending, being read, or evidence by now', async () => {
    await start()
    for (const content of ['coming', 'read', 'sums']) await blobs.put(Buffer.from(content))
    await using _claim = await stock.holds.hold(digestOf('coming'), 'recording')
    await using open = await blobs.open(digestOf('read'))
    await writeTo(stock.cachedProviders).saveRelease(packageId(A), releaseRecord(A, 'sums'))
    expect(await evictor.evict({ urgent: false })).toMatchObject({ freed: 0 })
    for (const content of ['coming', 'read', 'sums']) expect(await blobs.stat(digestOf(content))).toBeDefined()
    expect(open?.size).toBe(4)
  })

  it('are not searched for before all records are loaded', async () => {
    await blobs.put(Buffer.from('perhaps evidence'))
    await evictor.evict({ urgent: false })
    expect(await blobs.stat(digestOf('perhaps evidence'))).toBeDefined()
    await start()
    await evictor.evict({ urgent: false })
    expect(await blobs.stat(digestOf('perhaps evidence'))).toBeUndefined()
  })
})
