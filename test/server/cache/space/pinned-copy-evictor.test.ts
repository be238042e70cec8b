import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import type { MirrorError } from '../../../../src/base/errors.ts'
import { type PinnedCopy, PinnedCopyEvictor } from '../../../../src/server/cache/space/pinned-copy-evictor.ts'
import { DiskSpaceLedger } from '../../../../src/server/cache/space/space-ledger.ts'
import type { DiskSpaceLimits } from '../../../../src/server/cache/space/space-limits.ts'
import { createRecordingLog } from '../../mirror/parts-fixture.ts'
import { STUB_LEDGER_PARTS } from '../../stub-parts.ts'

const MB = 1_048_576
const ITEM_BYTES = 10 * MB

/** A replica's disk, with items of 10 MB. Pinned items are given from the least to the most recently used. */
class FakeReplica {
  readonly ledger: DiskSpaceLedger
  readonly evicted: string[] = []
  /** The copies that were looked up in the bucket. */
  readonly checked: string[] = []
  readonly lines: Record<string, unknown>[]
  unpinned: string[] = []
  /** Clients are reading the unpinned items. */
  areUnpinnedBusy = false
  /** A new blob has no record yet, so nothing else knows of it. */
  isRecording = false
  isInBucket = async (_name: string): Promise<boolean> => true
  free = 1_000 * MB
  damagedPinSets: string[] = []
  readonly #pinned = new Map<string, number>()
  #clock = 0

  constructor(limits: Partial<DiskSpaceLimits>) {
    const shutdown = new AbortController()
    onTestFinished(() => shutdown.abort())
    this.ledger = new DiskSpaceLedger({
      ...STUB_LEDGER_PARTS,
      limits: { maxSize: undefined, minFree: undefined, ...limits },
      diskFree: async () => this.free,
      damagedPinSets: () => this.damagedPinSets,
      shutdown: shutdown.signal,
      onFailure: (error) => expect.fail(String(error)),
    })
    this.ledger.setEvictor(async () => {
      const name = this.areUnpinnedBusy ? undefined : this.unpinned.shift()
      const freed = name === undefined ? 0 : this.#evict(name)
      return { freed, mayFreeMore: this.unpinned.length > 0, kept: this.#pinned.size }
    })
    const { log, lines } = createRecordingLog()
    this.lines = lines
    const evictor = new PinnedCopyEvictor({ log })
    // As with archives and repositories, the order of use spans both sources.
    for (const parity of [1, 0])
      evictor.addSource(async () => ({
        copies: this.#listPinned().filter(({ usedAt }) => usedAt % 2 === parity),
        isBusy: false,
        mayHaveUnpinned: parity === 0 && this.isRecording,
      }))
    this.ledger.setPinnedCopyEvictor(evictor)
  }

  store(pinned: readonly string[], unpinned: readonly string[] = []): void {
    for (const name of pinned) this.#pinned.set(name, this.#clock++)
    this.unpinned.push(...unpinned)
    this.#report()
  }

  /** Downloads a pinned item. Returns `stored`, or the error's code. */
  async download(name: string): Promise<string> {
    try {
      using reservation = await this.ledger.reserve()
      await reservation.expect(ITEM_BYTES)
      await reservation.growTo(ITEM_BYTES)
      this.store([name])
      return 'stored'
    } catch (error) {
      return (error as MirrorError).code
    }
  }

  #listPinned(): PinnedCopy[] {
    return [...this.#pinned].map(([name, usedAt]) => ({
      size: ITEM_BYTES,
      usedAt,
      isInBucket: () => {
        this.checked.push(name)
        return this.isInBucket(name)
      },
      evict: async () => (this.#pinned.delete(name) ? this.#evict(name) : 0),
    }))
  }

  #evict(name: string): number {
    this.evicted.push(name)
    this.free += ITEM_BYTES
    this.#report()
    return ITEM_BYTES
  }

  #report(): void {
    this.ledger.setUsed((this.#pinned.size + this.unpinned.length) * ITEM_BYTES, { isWhole: true })
  }
}

/** The result of `work` if it ends within `ms` of fake time, and otherwise `waits`. */
async function runFor<T>(ms: number, work: Promise<T>): Promise<T | 'waits'> {
  await vi.advanceTimersByTimeAsync(ms)
  return await Promise.race([work, Promise.resolve('waits' as const)])
}

const respondAfter = (ms: number) => () => new Promise<boolean>((resolve) => setTimeout(resolve, ms, true))

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] }))
afterEach(() => void vi.useRealTimers())

describe('which pinned copies a replica evicts', () => {
  it('evicts all unpinned items first, and then the least recently used pinned copies down to maxSize', async () => {
    const replica = new FakeReplica({ maxSize: 20 * MB })
    replica.store(['a', 'b', 'c', 'd'], ['x', 'y'])
    await vi.advanceTimersByTimeAsync(60_000)
    expect(replica.evicted).toEqual(['x', 'y', 'a', 'b'])
  })

  it('a download waits briefly for an unpinned item that is being read, instead of evicting a pinned copy', async () => {
    const replica = new FakeReplica({ maxSize: 25 * MB })
    replica.areUnpinnedBusy = true
    replica.store(['a', 'b'], ['x'])
    const download = replica.download('new')
    expect(await runFor(2_000, download)).toBe('waits')
    expect(replica.evicted).toEqual([])
    replica.areUnpinnedBusy = false
    expect(await runFor(1_000, download)).toBe('stored')
    expect(replica.evicted[0]).toBe('x')
  })

  it('a download evicts a pinned copy if the unpinned items stay in use', async () => {
    const replica = new FakeReplica({ maxSize: 25 * MB })
    replica.areUnpinnedBusy = true
    replica.store(['a', 'b'], ['x'])
    expect(await runFor(5_000, replica.download('new'))).toBe('stored')
    expect(replica.evicted).toEqual(['a'])
  })

  it('keeps pinned copies while a new item may be unpinned, unless a download needs the space', async () => {
    const replica = new FakeReplica({ maxSize: 25 * MB })
    replica.isRecording = true
    replica.store(['a', 'b', 'c'])
    await vi.advanceTimersByTimeAsync(60_000)
    expect(replica.evicted).toEqual([])
    expect(await runFor(5_000, replica.download('new'))).toBe('stored')
  })

  it.each([{}, { maxSize: 100 * MB }])('keeps pinned copies if only minFree is exceeded: %o', async (limits) => {
    const replica = new FakeReplica({ ...limits, minFree: 100 * MB })
    replica.free = 75 * MB
    replica.store(['a', 'b', 'c'], ['x'])
    await replica.ledger.checkDisk()
    await vi.advanceTimersByTimeAsync(1_000)
    expect(await runFor(60_000, replica.download('new'))).toBe('STORAGE_FULL')
    expect(replica.evicted).toEqual(['x'])
  })

  it('keeps pinned copies while a pin set is damaged', async () => {
    const replica = new FakeReplica({ maxSize: 15 * MB })
    replica.damagedPinSets = ['infra']
    replica.store(['a', 'b'])
    expect(await runFor(60_000, replica.download('new'))).toBe('STORAGE_FULL')
    expect(replica.evicted).toEqual([])
  })

  it('keeps a copy that the bucket lacks, and evicts the next copy', async () => {
    const replica = new FakeReplica({ maxSize: 25 * MB })
    replica.isInBucket = async (name) => name !== 'a'
    replica.store(['a', 'b', 'c'])
    await vi.advanceTimersByTimeAsync(60_000)
    expect(replica.evicted).toEqual(['b'])
  })

  it('keeps a copy if space was freed while the bucket was asked for it', async () => {
    const evict = vi.fn(async () => ITEM_BYTES)
    const evictor = new PinnedCopyEvictor(createRecordingLog())
    let excess = ITEM_BYTES
    const isInBucket = vi.fn(async () => true)
    evictor.addSource(async () => ({ copies: [{ size: ITEM_BYTES, usedAt: 0, isInBucket, evict }], isBusy: false }))
    isInBucket.mockImplementationOnce(async () => {
      excess = 0
      return true
    })
    await evictor.evict(() => excess)
    expect(evict).not.toHaveBeenCalled()
    await evictor.evict(() => ITEM_BYTES)
    expect(evict).toHaveBeenCalledOnce()
  })

  it('rejects a download, and advises verify, if the bucket has none of the copies', async () => {
    const replica = new FakeReplica({ maxSize: 15 * MB })
    replica.isInBucket = async () => false
    replica.store(['a', 'b'])
    expect(await runFor(4_000, replica.download('new'))).toBe('STORAGE_FULL')
    expect(replica.lines).toMatchObject([
      { level: 'warn', copies: 2, msg: expect.stringContaining('terramirror verify') },
    ])
  })

  it('many concurrent downloads all get space', async () => {
    const replica = new FakeReplica({ maxSize: 25 * MB })
    replica.isInBucket = respondAfter(50)
    replica.store(['a', 'b'])
    const names = Array.from({ length: 12 }, (_, index) => `new ${index}`)
    const downloads = Promise.all(names.map((name) => replica.download(name)))
    expect(await runFor(60_000, downloads)).toEqual(names.map(() => 'stored'))
    expect(replica.ledger.used).toBe(20 * MB)
  })
})

describe('a full replica whose bucket fails', () => {
  it('stops at the first failure, and tries again after a pause', async () => {
    const replica = new FakeReplica({ maxSize: 35 * MB })
    replica.isInBucket = () => Promise.reject(new Error('the bucket is down'))
    replica.store(['a', 'b', 'c', 'd'])
    expect(await runFor(4_000, replica.download('new'))).toBe('STORAGE_FULL')
    expect([replica.checked, replica.evicted]).toEqual([['a'], []])
    expect(replica.lines).toMatchObject([{ level: 'warn', msg: expect.stringContaining('could not confirm') }])

    replica.isInBucket = async () => true
    expect(await runFor(3_000, replica.download('new'))).toBe('stored')
  })

  it('a hanging bucket does not hold up a download that gets space otherwise', async () => {
    const replica = new FakeReplica({ maxSize: 25 * MB })
    replica.isInBucket = () => new Promise(() => undefined)
    replica.areUnpinnedBusy = true
    replica.store(['a', 'b'], ['x'])
    const download = replica.download('new')
    expect(await runFor(10_000, download)).toBe('waits')
    expect(replica.checked).toEqual(['a'])
    replica.areUnpinnedBusy = false
    expect(await runFor(1_000, download)).toBe('stored')
  })

  it('a download waits for a slow bucket instead of failing', async () => {
    const replica = new FakeReplica({ maxSize: 15 * MB })
    replica.isInBucket = respondAfter(20_000)
    replica.store(['a', 'b'])
    expect(await runFor(21_000, replica.download('new'))).toBe('stored')
  })
})

it('space may still become free if a saved copy came into use, although the bucket lacks another', async () => {
  const evictor = new PinnedCopyEvictor({ log: createRecordingLog().log })
  const copies = [false, true].map((isSaved, usedAt) => {
    return { size: 1, usedAt, isInBucket: async () => isSaved, evict: async () => 0 }
  })
  evictor.addSource(async () => ({ copies, isBusy: false }))
  expect([await evictor.evict(() => 1), await evictor.evict(() => 1)]).toEqual([true, true])
})
