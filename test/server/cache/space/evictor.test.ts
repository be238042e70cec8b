import { beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { ItemRemover } from '../../../../src/server/cache/inventory/item-remover.ts'
import type { CacheEvictionObserver } from '../../../../src/server/cache/observer.ts'
import { PinSetStore } from '../../../../src/server/cache/pins/pin-set-store.ts'
import { CacheEvictor } from '../../../../src/server/cache/space/evictor.ts'
import { EvictorChain } from '../../../../src/server/cache/space/evictor-chain.ts'
import { OrphanBlobSweeper } from '../../../../src/server/cache/space/orphan-sweep.ts'
import type { BlobHoldTracker } from '../../../../src/server/store/blob-holds.ts'
import { EvictionSafeBlobStore } from '../../../../src/server/store/eviction-safe-blob-store.ts'
import { createLockingWriter } from '../../mirror/locked-writes.ts'
import { createRecordingLog, flushEventLoop } from '../../mirror/parts-fixture.ts'
import { MemoryRecordStore } from '../../store/memory/memory-record-store.ts'
import {
  createInventoryFixture,
  createReleaseRecord,
  neverAbortedSignal,
  parseTestModuleId,
  parseTestPackageId,
  sha256OfText,
} from '../inventory/inventory-fixture.ts'

const A = 'acme/a 1.0.0 linux_amd64'
const B = 'acme/b 1.0.0 linux_amd64'
const C = 'acme/c 1.0.0 linux_amd64'
const M = 'acme/vpc/aws 1.0.0'
const withHost = (text: string): string => `registry.example.test/${text}`

let cache: ReturnType<typeof createInventoryFixture>
let holds: BlobHoldTracker
let blobs: EvictionSafeBlobStore
let pins: PinSetStore
let removal: ItemRemover
let times: Map<string, number>
let usageLoaded: boolean
type Eviction = Parameters<CacheEvictionObserver['evicted']>[0]

let evicted: string[]
let evictor: CacheEvictor
let lines: Record<string, unknown>[]

beforeEach(async () => {
  cache = createInventoryFixture()
  holds = cache.holds
  blobs = new EvictionSafeBlobStore(cache.blobs, holds)
  const { log, lines: logged } = createRecordingLog()
  lines = logged
  pins = await PinSetStore.open({ records: new MemoryRecordStore(), now: Date.now, log })
  removal = new ItemRemover({ purges: undefined, ...cache, pins })
  times = new Map()
  usageLoaded = true
  evicted = []
  const observer = { evicted: ({ reason, bytes }: Eviction) => void evicted.push(`${reason} ${bytes}`) }
  const { inventory } = cache
  const orphans = new OrphanBlobSweeper({ inventory, blobs, holds, observer, log })
  evictor = new CacheEvictor({
    inventory,
    pins,
    orphans,
    holds,
    observer,
    log,
    shutdown: neverAbortedSignal,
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
  await cache.inventory.start(cache.itemRecords, neverAbortedSignal)
  await flushEventLoop()
}

async function addItem(text: string, { content = text, usedAt }: { content?: string; usedAt?: number } = {}) {
  await blobs.put(Buffer.from(content))
  await cache.save(text, content)
  if (usedAt !== undefined) times.set(withHost(text), usedAt)
}

async function listCached(): Promise<string[]> {
  const found: string[] = []
  for (const text of [A, B, C, M]) if ((await blobs.stat(sha256OfText(text))) !== undefined) found.push(text)
  return found
}

const evictUrgently = () => evictor.evict({ urgent: true })

function setOnlyCopies(isOnlyCopy: (name: string) => boolean | Promise<boolean>): void {
  const known = new Map<string, boolean>()
  evictor.onlyCopies = {
    peek: ({ name }) => known.get(name),
    check: async ({ name }) => known.set(name, await isOnlyCopy(name)).get(name) === true,
  }
}

describe('slow clients during an urgent eviction', () => {
  let dropped: string[]

  beforeEach(async () => {
    vi.useFakeTimers({ toFake: ['performance'] })
    onTestFinished(() => void vi.useRealTimers())
    dropped = []
    await start()
    await addItem(A)
  })

  /** Starts a client, and returns a function that lets it take one second's bytes. */
  async function read(text: string, bytesPerSecond: number): Promise<() => void> {
    const blob = await blobs.open(sha256OfText(text))
    const client = blob?.clients?.add(() => {
      dropped.push(text)
      void blob[Symbol.asyncDispose]()
    })
    return () => client?.sent(bytesPerSecond)
  }

  function advanceSeconds(seconds: number, ...clients: (() => void)[]): void {
    for (let second = 0; second < seconds; second++) {
      for (const take of clients) take()
      vi.advanceTimersByTime(1_000)
    }
  }

  it.each([0, 50_000])(
    'clients that read %d bytes per second are disconnected to free space, one archive at a time',
    async (rate) => {
      await addItem(B)
      const clients = [await read(A, rate), await read(B, rate)]
      advanceSeconds(10, ...clients)
      await evictUrgently()
      advanceSeconds(30, ...clients)
      await evictor.evict({ urgent: false })
      expect(dropped).toEqual([])
      await evictUrgently()
      await flushEventLoop()
      expect(await evictUrgently()).toMatchObject({ freed: A.length })
      expect(dropped).toEqual([A])
    },
  )

  it.each<[string, () => Promise<unknown>]>([
    ['a faster client is reading it too', async () => advanceSeconds(60, await read(A, 110_000))],
    ['the mirror itself reads it', () => blobs.open(sha256OfText(A))],
    ['it is pinned', () => pins.put('ci', () => ({ items: [withHost(A)] }))],
    ['it is an only copy', async () => setOnlyCopies(() => true)],
    [
      'a new client arrives while the evictor reads its records',
      async () => setOnlyCopies(() => read(A, 0).then(() => false)),
    ],
    ['something else can be evicted', () => addItem(B)],
  ])('a stalled client is not disconnected to evict its archive if %s', async (_, prepare) => {
    await read(A, 0)
    advanceSeconds(60)
    await prepare()
    await evictUrgently()
    expect(dropped).toEqual([])
  })
})

describe('eviction', () => {
  it('evicts the least recently used item, using the time of caching for items that were never used', async () => {
    await start()
    // All have the same `cachedAt`, long before the uses of A and B.
    await addItem(A, { usedAt: Date.now() })
    await addItem(B, { usedAt: Date.now() - 1_000 })
    await addItem(C)
    expect(await evictUrgently()).toMatchObject({ freed: C.length })
    expect(await evictUrgently()).toMatchObject({ freed: B.length })
    expect(await listCached()).toEqual([A])
    expect(evicted).toEqual([`unused ${C.length}`, `unused ${B.length}`])
  })

  it('evicts several small items together if one does not free enough space', async () => {
    await start()
    for (const text of [A, B, C]) await addItem(text)
    expect(await evictor.evict({ urgent: true, bytes: A.length + 1 })).toMatchObject({ freed: A.length + B.length })
    expect((await listCached()).length).toBe(1)
  })

  it('does not evict pinned items, and reports their size', async () => {
    await start()
    for (const text of [A, B]) await addItem(text)
    await pins.put('ci', () => ({ items: [withHost('acme/a 1.0.0')] }))
    expect(await evictUrgently()).toMatchObject({ freed: B.length })
    expect(await evictUrgently()).toEqual({ freed: 0, mayFreeMore: false, kept: A.length })
    expect(await listCached()).toEqual([A])
  })

  it('does not evict an item while it is being read', async () => {
    await start()
    await addItem(A)
    const open = await blobs.open(sha256OfText(A))
    expect(await evictUrgently()).toMatchObject({ freed: 0, mayFreeMore: true })
    await open?.[Symbol.asyncDispose]()
    await expect.poll(() => evictUrgently()).toMatchObject({ freed: A.length })
  })

  it('does not evict a blob whose record is about to be written', async () => {
    await start()
    await addItem(A)
    const hold = await holds.hold(sha256OfText(A), 'recording')
    expect(await evictUrgently()).toMatchObject({ freed: 0, mayFreeMore: true })
    await hold[Symbol.asyncDispose]()
    await expect.poll(() => evictUrgently()).toMatchObject({ freed: A.length })
  })

  it('evicts items that share a blob together, by their latest use, unless any of them is pinned', async () => {
    await start()
    await addItem(A, { content: 'same', usedAt: 1 })
    await addItem(B, { content: 'same', usedAt: 100 })
    await addItem(C, { usedAt: 50 })
    expect(await evictUrgently()).toMatchObject({ freed: C.length })
    await pins.put('one', () => ({ items: [withHost(A)] }))
    expect(await evictUrgently()).toMatchObject({ freed: 0, kept: 4 })
    await pins.delete('one')
    await expect.poll(() => evictUrgently()).toMatchObject({ freed: 4 })
    expect(cache.inventory.count('provider')).toBe(0)
    expect(evicted).toEqual([`unused ${C.length}`, 'unused 4'])
  })

  it('evicts an archive, but keeps its checksums and its frozen release', async () => {
    await start()
    const { address, version } = parseTestPackageId(A)
    await blobs.put(Buffer.from('sums'))
    await createLockingWriter(cache.providerStore).saveRelease({ address, version }, createReleaseRecord(A, 'sums'))
    await createLockingWriter(cache.providerStore).saveFreeze(
      { address, version },
      { format: 1, generation: 1, pinnedAt: 'then' },
    )
    await addItem(A)
    await evictUrgently()
    await evictor.evict({ urgent: false })
    expect(await blobs.read(sha256OfText('sums'))).toEqual(Buffer.from('sums'))
    const left = await cache.providerStore.find({ address, version })
    expect([left.archives.size, left.release?.generation, left.frozen?.pinnedAt]).toEqual([0, 1, 'then'])
  })

  it('evicts a module with the archives of its earlier commits, but keeps its digest', async () => {
    await start()
    for (const content of [M, 'before']) await blobs.put(Buffer.from(content))
    await cache.saveModule(M, M, ['before'])
    expect(await evictUrgently()).toMatchObject({ freed: M.length + 'before'.length })
    const { address, version } = parseTestModuleId(M)
    expect(await cache.modules.find({ address, version })).toBeUndefined()
    expect((await cache.modules.findIncludingRemoved({ address, version }))?.state.tarDigest).toBe(
      sha256OfText(`tar ${M}`),
    )
  })

  it('logs an item that cannot be deleted, and evicts the next one', async () => {
    await start()
    await addItem(A, { usedAt: 1 })
    await addItem(B, { usedAt: 2 })
    const remove = removal.remove.bind(removal)
    removal.remove = async (item) => {
      if (item.name === withHost(A)) throw new Error('no right to do so')
      return remove(item, 'evicted')
    }
    expect(await evictUrgently()).toMatchObject({ freed: B.length })
    expect(lines).toContainEqual(expect.objectContaining({ level: 'warn', items: [withHost(A)] }))
  })

  it('evicts nothing until the inventory and the usage times are loaded', async () => {
    await addItem(A)
    expect(await evictUrgently()).toEqual({ freed: 0, mayFreeMore: true, kept: 0, isLoading: true })
    await start()
    usageLoaded = false
    expect(await evictUrgently()).toEqual({ freed: 0, mayFreeMore: true, kept: 0, isLoading: true })
    usageLoaded = true
    expect(await evictUrgently()).toMatchObject({ freed: A.length })
  })
})

describe('orphaned blobs', () => {
  it('background eviction deletes orphaned blobs first, but urgent eviction skips them', async () => {
    await start()
    await addItem(A)
    await blobs.put(Buffer.from('nobody names me'))
    expect(await evictUrgently()).toMatchObject({ freed: A.length })
    await addItem(A)
    expect(await evictor.evict({ urgent: false })).toMatchObject({ freed: 'nobody names me'.length })
    expect(await listCached()).toEqual([A])
    expect(evicted).toContain('orphan 15')
  })

  it('the orphan sweep keeps checksum files, and blobs that are being stored or read', async () => {
    await start()
    for (const content of ['coming', 'read', 'sums']) await blobs.put(Buffer.from(content))
    await using _hold = await cache.holds.hold(sha256OfText('coming'), 'recording')
    await using open = await blobs.open(sha256OfText('read'))
    await createLockingWriter(cache.providerStore).saveRelease(parseTestPackageId(A), createReleaseRecord(A, 'sums'))
    expect(await evictor.evict({ urgent: false })).toMatchObject({ freed: 0 })
    for (const content of ['coming', 'read', 'sums']) expect(await blobs.stat(sha256OfText(content))).toBeDefined()
    expect(open?.size).toBe(4)
  })

  it('orphaned blobs are not deleted until all records are loaded', async () => {
    await blobs.put(Buffer.from('perhaps evidence'))
    await evictor.evict({ urgent: false })
    expect(await blobs.stat(sha256OfText('perhaps evidence'))).toBeDefined()
    await start()
    await evictor.evict({ urgent: false })
    expect(await blobs.stat(sha256OfText('perhaps evidence'))).toBeUndefined()
  })
})

it('only copies stay and count as kept, and do not hide other items even if they fill a whole scan', async () => {
  await start()
  setOnlyCopies((name) => name.includes('/only '))
  for (let patch = 0; patch < 520; patch++)
    await addItem(`acme/only 1.0.${patch} linux_amd64`, { content: `${1_000 + patch}`, usedAt: patch })
  await addItem(A, { usedAt: 1_000 })
  expect(await evictUrgently()).toMatchObject({ freed: A.length })
  expect(await evictUrgently()).toEqual({ freed: 0, mayFreeMore: false, kept: 4 * 520 })
  expect(cache.inventory.count('provider')).toBe(520)
})

it('an archive stays if any item that shares it is an only copy', async () => {
  await start()
  setOnlyCopies((name) => name === withHost(B))
  for (const text of [A, B]) await addItem(text, { content: 'same' })
  expect(await evictUrgently()).toMatchObject({ freed: 0, kept: 4 })
})

describe('a download and a trim that react to the same shortage', () => {
  it.each([
    ['the download', [true, false]],
    ['the trim', [false, true]],
  ])('evict only once if %s is first', async (_, urgencies) => {
    await start()
    for (const [usedAt, text] of [A, B].entries()) await addItem(text, { usedAt })
    const chain = new EvictorChain()
    const last = vi.fn(async () => 1)
    chain.archives = (request) => evictor.evict(request)
    chain.others = { first: async () => 0, last }
    const remove = removal.remove.bind(removal)
    removal.remove = (item, reason) => remove(item, reason).finally(() => chain.spaceWasFreed())
    const results = await Promise.all(urgencies.map((urgent) => chain.evict({ urgent, bytes: 1 })))
    expect(results).toContainEqual(expect.objectContaining({ freed: 0, isOutdated: true }))
    expect(await listCached()).toEqual([B])
    expect(last).not.toHaveBeenCalled()
  })
})

it('an archive that is no longer pinned goes before those that were used later', async () => {
  vi.useFakeTimers({ toFake: ['performance'] })
  onTestFinished(() => void vi.useRealTimers())
  await start()
  for (const [usedAt, text] of [A, B, C].entries()) await addItem(text, { usedAt })
  await pins.put('ci', () => ({ items: [withHost(A)] }))
  await evictUrgently()
  await pins.delete('ci')
  vi.advanceTimersByTime(1_000)
  await evictUrgently()
  expect(await listCached()).toEqual([C])
})

describe('after the evictor has chosen its candidates', () => {
  const EARLIER = 'an earlier commit'

  /** Evicts from a cache whose oldest item is an only copy. `happen` runs when the evictor finds that out. */
  async function evictAfter(happen: () => unknown): Promise<string[]> {
    await start()
    await addItem(A, { usedAt: 1 })
    await addItem(B, { content: M, usedAt: 2 })
    await blobs.put(Buffer.from(EARLIER))
    await cache.saveModule(M, M, [EARLIER])
    times.set(withHost(M), 2)
    setOnlyCopies(async (name) => {
      if (name !== withHost(A)) return false
      await happen()
      return true
    })
    await addItem(C, { usedAt: 3 })
    await evictUrgently()
    return [A, B, C, M].filter((text) => cache.inventory.has(withHost(text)))
  }

  it('two items that share an archive are evicted if nothing happens', async () => {
    expect(await evictAfter(() => undefined)).toEqual([A, C])
  })

  it.each([
    ['is used', () => times.set(withHost(M), 9)],
    ['is pinned', () => pins.put('late', () => ({ items: [withHost(M)] }))],
    ['has its earlier commit opened', () => holds.hold(sha256OfText(EARLIER), 'reading')],
  ])('two items that share an archive stay if one of them %s', async (_, happen) => {
    expect(await evictAfter(happen)).toEqual([A, B, M])
  })
})

it('an archive stays if it is used while the evictor reads its records', async () => {
  await start()
  for (const [usedAt, text] of [A, B].entries()) await addItem(text, { usedAt })
  setOnlyCopies(() => {
    times.set(withHost(A), 9)
    return false
  })
  await evictUrgently()
  expect(await listCached()).toEqual([A])
})

describe('the space that can be freed before an archive', () => {
  beforeEach(async () => {
    await start()
    for (const [usedAt, text] of [A, B, C].entries()) await addItem(text, { usedAt })
  })

  const canFree = (bytes: number) => evictor.canFreeBefore([withHost(B)], bytes)

  it('is that of the archives that were used earlier', async () => {
    expect([await canFree(A.length), await canFree(A.length + 1)]).toEqual([true, false])
    expect(await listCached()).toEqual([A, B, C])
  })

  it('includes more archives than one scan returns', async () => {
    for (let patch = 100; patch < 700; patch++)
      await addItem(`acme/old 1.0.${patch} linux_amd64`, { content: `${patch}`, usedAt: 0 })
    expect(await canFree(3 * 600)).toBe(true)
  })

  it.each([
    ['is pinned', () => pins.put('ci', () => ({ items: [withHost(A)] }))],
    ['is being read', () => blobs.open(sha256OfText(A))],
    ['is an only copy', () => setOnlyCopies(() => true)],
    ['has unreadable records', () => setOnlyCopies(() => Promise.reject(new Error('unreadable')))],
  ])('excludes an older archive that %s', async (_, protect) => {
    await protect()
    expect(await canFree(1)).toBe(false)
  })
})
