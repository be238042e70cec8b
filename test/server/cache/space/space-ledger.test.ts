import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { MirrorError } from '../../../../src/base/errors.ts'
import type { EvictionResult } from '../../../../src/server/cache/space/evictor-chain.ts'
import { DiskSpaceLedger } from '../../../../src/server/cache/space/space-ledger.ts'
import { getArchiveSpaceLimits } from '../../../../src/server/cache/space/space-limits.ts'
import type { DiskSpaceReservation } from '../../../../src/server/cache/space/space-reservation.ts'
import { captureRejection, flushEventLoop } from '../../mirror/parts-fixture.ts'
import { STUB_LEDGER_PARTS } from '../../stub-parts.ts'

const MB = 1_048_576
const NOTHING: EvictionResult = { freed: 0, mayFreeMore: false, kept: 0 }

/** A disk, what is stored on it, and what may be evicted. */
class FakeDisk {
  free = 1_000 * MB
  used = 0
  evictable: number[] = []
  busy = false
  pinned = 0
  readonly evictions: boolean[] = []
  readonly shutdown = new AbortController()
  readonly ledger: DiskSpaceLedger

  constructor(limits: { maxSize?: number; minFree?: number }, options: { measured?: boolean } = {}) {
    this.ledger = new DiskSpaceLedger({
      ...STUB_LEDGER_PARTS,
      limits: { maxSize: limits.maxSize, minFree: limits.minFree },
      diskFree: async () => this.free,
      shutdown: this.shutdown.signal,
      onFailure: (error) => expect.fail(String(error)),
    })
    this.ledger.setEvictor(async ({ urgent }) => {
      this.evictions.push(urgent)
      const freed = this.evictable.shift()
      if (freed === undefined) return { ...NOTHING, mayFreeMore: this.busy, kept: this.pinned }
      this.store(-freed)
      return { freed, mayFreeMore: this.busy, kept: this.pinned }
    })
    this.ledger.setUsed(0, { isWhole: options.measured !== false })
  }

  store(bytes: number, isWhole = true): void {
    this.used += bytes
    this.free -= bytes
    this.ledger.setUsed(this.used, { isWhole })
  }

  /** Converts a reservation to stored bytes. */
  commit(reservation: DiskSpaceReservation): void {
    const { bytes, written } = reservation
    reservation[Symbol.dispose]()
    this.free += written
    this.store(bytes)
  }
}

function trackState(work: Promise<unknown>): { state: string } {
  const seen = { state: 'waits' }
  work.then(
    () => {
      seen.state = 'granted'
    },
    (error: unknown) => {
      seen.state = error instanceof MirrorError ? error.code : String(error)
    },
  )
  return seen
}

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] }))
afterEach(() => void vi.useRealTimers())

describe('disk space reservations', () => {
  it("a reservation grows in steps of up to 8 MB, but not beyond the download's expected size", async () => {
    const { ledger } = new FakeDisk({ maxSize: 1_000 * MB })
    const reservation = await ledger.reserve()
    const steps = [reservation.bytes]
    for (let size = reservation.bytes + 1; size < 60 * MB; size = reservation.bytes + 1) {
      await reservation.growTo(size)
      steps.push(reservation.bytes)
    }
    expect(steps.map((bytes) => bytes / MB)).toEqual([0.25, 0.5, 1, 2, 4, 8, 16, 24, 32, 40, 48, 56, 64])
    reservation[Symbol.dispose]()
    reservation[Symbol.dispose]()
    expect(ledger.reserved).toBe(0)

    const sized = await ledger.reserve()
    await sized.expect(9 * MB + 1)
    await sized.growTo(9 * MB)
    expect(sized.bytes).toBe(9 * MB)
    await sized.growTo(9 * MB + 1)
    expect(sized.bytes).toBe(9 * MB + 4_096)
  })

  it('without disk limits, a reservation is counted but never waits', async () => {
    const disk = new FakeDisk({}, { measured: false })
    const reservation = await disk.ledger.reserve()
    await reservation.growTo(500 * MB)
    expect(disk.ledger.reserved).toBe(500 * MB)
    expect(disk.ledger.used).toBeUndefined()
  })

  it('a reservation waits only for its own space to be freed, even if the cache is far over maxSize', async () => {
    const disk = new FakeDisk({ maxSize: 10 * MB })
    disk.store(100 * MB)
    disk.evictable = Array.from({ length: 100 }, () => MB)
    const reservation = await disk.ledger.reserve()
    await reservation.growTo(3 * MB)
    expect(disk.evictions.filter((urgent) => urgent).length).toBeLessThanOrEqual(5)
    reservation[Symbol.dispose]()
    // The rest is evicted in the background.
    await flushEventLoop()
    expect(disk.used).toBeLessThanOrEqual(9 * MB)
  })

  it('disk usage saved by the last run is enough for reservations, but not for background eviction', async () => {
    const disk = new FakeDisk({ maxSize: 10 * MB }, { measured: false })
    disk.evictable = [MB, MB]
    disk.ledger.setUsed(20 * MB, { isWhole: true, isExact: false })
    await flushEventLoop()
    expect(disk.evictions).toEqual([])
    using reservation = await disk.ledger.reserve()
    expect(reservation.bytes).toBeGreaterThan(0)
    expect(disk.evictions).toEqual([true])
  })

  it('with maxSize, a reservation waits until the disk usage is measured', async () => {
    const disk = new FakeDisk({ maxSize: 10 * MB }, { measured: false })
    const reserved = trackState(disk.ledger.reserve())
    await flushEventLoop()
    expect(reserved.state).toBe('waits')
    disk.store(0)
    await flushEventLoop()
    expect(reserved.state).toBe('granted')
  })

  it('an archive larger than maxSize is rejected before its download, with a clear message', async () => {
    const disk = new FakeDisk({ maxSize: 10 * MB })
    const reservation = await disk.ledger.reserve()
    const error = await captureRejection(reservation.expect(10 * MB + 1))
    expect(error).toMatchObject({ code: 'STORAGE_FULL' })
    expect(error.message).toMatch(/larger|more than everything/)
    expect(error.message).toContain('archives.maxSize is 10.5 MB')
    expect(disk.evictions).toEqual([])
    await reservation.growTo(10 * MB)
    expect(await captureRejection(reservation.growTo(10 * MB + 1))).toMatchObject({ code: 'STORAGE_FULL' })
  })
})

describe('reservations in a full cache', () => {
  it('a reservation waits for eviction, which frees only as much space as is needed', async () => {
    const disk = new FakeDisk({ maxSize: 100 * MB })
    disk.store(93 * MB)
    disk.evictable = [3 * MB, 3 * MB, 3 * MB, 3 * MB]
    const reservation = await disk.ledger.reserve()
    await reservation.expect(12 * MB)
    await reservation.growTo(12 * MB)
    expect(disk.used + disk.ledger.reserved).toBeLessThanOrEqual(100 * MB)
    expect(disk.evictions.filter((urgent) => urgent)).toHaveLength(2)
  })

  it('reservations leave 1% of maxSize free for checksums and signatures', async () => {
    const disk = new FakeDisk({ maxSize: 100 * MB })
    disk.store(90 * MB)
    const reservation = await disk.ledger.reserve()
    await reservation.expect(10 * MB)
    await reservation.growTo(9 * MB)
    disk.evictable = [3 * MB]
    await reservation.growTo(9 * MB + 1)
    expect(disk.evictions).toContain(true)
    expect(disk.used + disk.ledger.reserved).toBeLessThanOrEqual(99 * MB)
  })

  it('the oldest reservation gets space first, regardless of the order of requests', async () => {
    const disk = new FakeDisk({ maxSize: 100 * MB })
    const [old, newer] = [await disk.ledger.reserve(), await disk.ledger.reserve()]
    disk.busy = true
    disk.store(101 * MB)
    const requests = [
      trackState(newer.growTo(3 * MB)),
      trackState(old.growTo(3 * MB)),
      trackState(disk.ledger.reserve()),
    ]
    await flushEventLoop()
    expect(requests.map(({ state }) => state)).toEqual(['waits', 'waits', 'waits'])
    disk.store(-4 * MB)
    await flushEventLoop()
    expect(requests.map(({ state }) => state)).toEqual(['waits', 'granted', 'waits'])
  })

  it('if nothing can be evicted, only one reservation at a time may exceed maxSize', async () => {
    const disk = new FakeDisk({ maxSize: 10 * MB + 200_000 })
    const reservations = await Promise.all(Array.from({ length: 5 }, () => disk.ledger.reserve()))
    for (const reservation of reservations) await reservation.growTo(2 * MB)
    const [first, second, ...others] = reservations
    expect(disk.ledger.reserved).toBe(10 * MB)
    await first?.expect(6 * MB)
    await first?.growTo(4 * MB)
    const waiting = trackState(second?.growTo(4 * MB) ?? Promise.reject())
    await flushEventLoop()
    expect(waiting.state).toBe('waits')
    await first?.growTo(6 * MB)
    expect(disk.ledger.reserved).toBe(14 * MB)
    if (first !== undefined) disk.commit(first)
    await flushEventLoop()
    expect(waiting.state).toBe('waits')
    disk.store(-6 * MB)
    await flushEventLoop()
    expect(waiting.state).toBe('granted')
    for (const other of others) other[Symbol.dispose]()
  })

  it('the reservation that exceeds maxSize keeps growing while an older one waits', async () => {
    const disk = new FakeDisk({ maxSize: 10 * MB })
    const [old, newer] = [await disk.ledger.reserve(), await disk.ledger.reserve()]
    await old.growTo(5 * MB)
    await newer.growTo(5 * MB)
    await newer.growTo(6 * MB)
    const waiting = trackState(old.growTo(7 * MB))
    await flushEventLoop()
    await newer.growTo(8 * MB)
    expect(waiting.state).toBe('waits')
    newer[Symbol.dispose]()
    await flushEventLoop()
    expect(waiting.state).toBe('granted')
  })

  it('the reservation that exceeds maxSize keeps its priority when an older one joins the queue', async () => {
    const disk = new FakeDisk({ maxSize: 10 * MB })
    const [old, newer] = [await disk.ledger.reserve(), await disk.ledger.reserve()]
    await old.growTo(5 * MB)
    // This exceeds the limit for archives.
    await newer.growTo(5 * MB)
    disk.busy = true
    const requests = [trackState(newer.growTo(6 * MB)), trackState(old.growTo(7 * MB))]
    await flushEventLoop()
    expect(requests.map(({ state }) => state)).toEqual(['granted', 'waits'])
    await vi.advanceTimersByTimeAsync(10_000)
    await newer.growTo(8 * MB)
    expect(requests[1]?.state).toBe('waits')
    newer[Symbol.dispose]()
    await flushEventLoop()
    expect(requests[1]?.state).toBe('granted')
  })

  /** A module download reserves its archive, and then its working directory. */
  async function startModule({ ledger }: FakeDisk) {
    return { archive: await ledger.reserve(), directory: await ledger.reserve() }
  }

  it.each([{ maxSize: 8 * MB }, { minFree: 992 * MB }])(
    'modules whose working directories exceed %o write their archives one at a time',
    async (limits) => {
      const disk = new FakeDisk(limits)
      const modules = [await startModule(disk), await startModule(disk), await startModule(disk)]
      for (const { directory } of modules) directory.set(3 * MB)
      disk.free -= 9 * MB
      const writes = modules.map(({ archive }) => trackState(archive.growTo(2 * MB)))
      const newDownload = trackState(disk.ledger.reserve())
      await flushEventLoop()
      expect([...writes, newDownload].map(({ state }) => state)).toEqual(['granted', 'waits', 'waits', 'waits'])
      modules[0]?.archive[Symbol.dispose]()
      await flushEventLoop()
      expect([...writes, newDownload].map(({ state }) => state)).toEqual(['granted', 'granted', 'waits', 'waits'])
    },
  )

  it('a module that waits for its working directory does not keep an earlier one from finishing', async () => {
    const disk = new FakeDisk({ maxSize: 8 * MB })
    const earlier = await startModule(disk)
    earlier.directory.set(7.5 * MB)
    // The first step of this archive exceeds the limit.
    const later = trackState(startModule(disk))
    await flushEventLoop()
    const write = trackState(earlier.archive.growTo(2 * MB))
    await flushEventLoop()
    expect([write.state, later.state]).toEqual(['granted', 'waits'])
  })

  it('a reservation fails quickly with an explanation if the cache is full and nothing can be evicted', async () => {
    const disk = new FakeDisk({ maxSize: 10 * MB })
    disk.pinned = 9 * MB
    disk.store(11 * MB)
    const rejected = captureRejection(disk.ledger.reserve())
    await vi.advanceTimersByTimeAsync(4_000)
    const error = await rejected
    expect(error).toMatchObject({ code: 'STORAGE_FULL' })
    expect(error.message).toContain('archives.maxSize is 10.5 MB, of which 11.5 MB are used')
    expect(error.message).toMatch(/9\.44 MB are pinned or are only copies.*purge --unpinned --unused-for/)
    expect(disk.ledger.reserved).toBe(0)
  })

  it('a reservation waits a few seconds for a new blob to become evictable', async () => {
    const disk = new FakeDisk({ maxSize: 10 * MB })
    disk.store(11 * MB)
    const waiting = trackState(disk.ledger.reserve())
    await vi.advanceTimersByTimeAsync(2_000)
    disk.evictable = [5 * MB]
    await vi.advanceTimersByTimeAsync(1_000)
    expect(waiting.state).toBe('granted')
  })

  it('a waiting reservation is rejected after a minute without progress, and not earlier', async () => {
    const disk = new FakeDisk({ maxSize: 10 * MB })
    disk.busy = true
    disk.store(11 * MB)
    const waiting = trackState(disk.ledger.reserve())
    await vi.advanceTimersByTimeAsync(50_000)
    disk.store(-MB / 4)
    await vi.advanceTimersByTimeAsync(59_000)
    expect(waiting.state).toBe('waits')
    await vi.advanceTimersByTimeAsync(3_000)
    expect(waiting.state).toBe('STORAGE_FULL')
  })

  it('a waiting reservation is rejected after 15 minutes, even if space is slowly being freed', async () => {
    const disk = new FakeDisk({ maxSize: 10 * MB })
    disk.busy = true
    disk.store(11 * MB)
    const waiting = trackState(disk.ledger.reserve())
    for (let minute = 0; minute < 14; minute++) {
      disk.store(-1)
      await vi.advanceTimersByTimeAsync(55_000)
    }
    expect(waiting.state).toBe('waits')
    for (let minute = 0; minute < 4; minute++) {
      disk.store(-1)
      await vi.advanceTimersByTimeAsync(55_000)
    }
    expect(waiting.state).toBe('STORAGE_FULL')
  })

  it('an aborted reservation leaves the queue, and the next one gets space', async () => {
    const disk = new FakeDisk({ maxSize: 10 * MB })
    disk.busy = true
    disk.store(11 * MB)
    const controller = new AbortController()
    const [gone, next] = [trackState(disk.ledger.reserve(controller.signal)), trackState(disk.ledger.reserve())]
    await flushEventLoop()
    controller.abort(new MirrorError('SHUTTING_DOWN', 'gone', {}))
    disk.store(-5 * MB)
    await flushEventLoop()
    expect([gone.state, next.state]).toEqual(['SHUTTING_DOWN', 'granted'])
  })

  it('a waiting reservation fails at shutdown, even before the disk usage is measured', async () => {
    const disk = new FakeDisk({ maxSize: 10 * MB }, { measured: false })
    const waiting = trackState(disk.ledger.reserve())
    await flushEventLoop()
    disk.shutdown.abort(new MirrorError('SHUTTING_DOWN', 'stopping', {}))
    await flushEventLoop()
    expect(waiting.state).toBe('SHUTTING_DOWN')
    expect(await captureRejection(disk.ledger.reserve())).toMatchObject({ code: 'SHUTTING_DOWN' })
  })
})

describe('background eviction', () => {
  it('eviction starts at 95% of maxSize and stops at 90%', async () => {
    const disk = new FakeDisk({ maxSize: 100 * MB })
    disk.evictable = Array.from({ length: 50 }, () => MB)
    disk.store(95 * MB)
    await flushEventLoop()
    expect(disk.used).toBe(95 * MB)
    disk.store(1)
    await flushEventLoop()
    expect(disk.used).toBe(90 * MB + 1 - MB)
    expect(disk.evictions.every((urgent) => !urgent)).toBe(true)
  })

  it('reserved space counts toward the eviction threshold, like stored blobs', async () => {
    const disk = new FakeDisk({ maxSize: 100 * MB })
    disk.evictable = Array.from({ length: 50 }, () => MB)
    disk.store(90 * MB)
    const reservation = await disk.ledger.reserve()
    await reservation.growTo(6 * MB)
    await flushEventLoop()
    expect(disk.used).toBeLessThanOrEqual(84 * MB)
  })
})

describe('minFree', () => {
  it('eviction maintains minFree, counting reserved space that is not written yet', async () => {
    const disk = new FakeDisk({ minFree: 100 * MB })
    disk.free = 103 * MB
    disk.evictable = [MB, MB, MB, MB, MB]
    const reservation = await disk.ledger.reserve()
    await reservation.growTo(4 * MB)
    expect(disk.free - reservation.bytes).toBeGreaterThanOrEqual(100 * MB)
    // Written bytes have left the disk's free space, and must not count twice.
    disk.free -= 4 * MB
    reservation.wrote(4 * MB)
    const before = disk.evictions.filter((urgent) => urgent).length
    disk.free += 10 * MB
    await reservation.growTo(8 * MB)
    expect(disk.evictions.filter((urgent) => urgent)).toHaveLength(before)
  })

  it('if free space starts below minFree, eviction frees what it can, and downloads are rejected', async () => {
    const disk = new FakeDisk({ minFree: 100 * MB })
    disk.store(10 * MB)
    disk.free = 50 * MB
    disk.evictable = [2 * MB, 3 * MB]
    const rejected = captureRejection(disk.ledger.reserve())
    await vi.advanceTimersByTimeAsync(4_000)
    const error = await rejected
    expect(error).toMatchObject({ code: 'STORAGE_FULL' })
    expect(error.message).toContain('archives.minFree is 105 MB, and the disk has 57.7 MB free')
    expect(disk.used).toBe(5 * MB)
  })

  it('a disk check triggers eviction when other programs have filled the disk', async () => {
    const disk = new FakeDisk({ minFree: 100 * MB })
    disk.store(50 * MB)
    disk.evictable = Array.from({ length: 50 }, () => MB)
    disk.free = 103 * MB
    await disk.ledger.checkDisk()
    await flushEventLoop()
    expect(disk.free).toBe(110 * MB)
  })

  it('an archive that can never fit on the disk is rejected before its download', async () => {
    const disk = new FakeDisk({ minFree: 100 * MB })
    disk.store(10 * MB)
    disk.free = 120 * MB
    const reservation = await disk.ledger.reserve()
    await reservation.expect(30 * MB)
    const error = await captureRejection(reservation.expect(31 * MB))
    expect(error).toMatchObject({ code: 'STORAGE_FULL' })
    expect(error.message).toContain('archives.minFree keeps 105 MB free')
  })

  it('a reservation fails instead of hanging if the free disk space cannot be read', async () => {
    const disk = new FakeDisk({ minFree: 100 * MB })
    const broken = new DiskSpaceLedger({
      ...STUB_LEDGER_PARTS,
      limits: disk.ledger.limits,
      diskFree: async () => {
        throw new MirrorError('STORAGE_FAILED', 'cannot look', { operation: 'look at' })
      },
      shutdown: disk.shutdown.signal,
      onFailure: () => undefined,
    })
    expect(await captureRejection(broken.reserve())).toMatchObject({ code: 'STORAGE_FAILED' })
  })
})

describe('space that was evicted for a request', () => {
  it('a request keeps waiting if an older reservation takes the space that was freed for it', async () => {
    const step = MB / 4
    const disk = new FakeDisk({ maxSize: 4 * MB })
    const older = [await disk.ledger.reserve(), await disk.ledger.reserve()]
    const { maxSize: limit = 0 } = getArchiveSpaceLimits(disk.ledger.limits)
    disk.store(limit - 2 * step)
    await flushEventLoop()
    const eviction = Promise.withResolvers<void>()
    disk.ledger.setEvictor(async ({ urgent }) => {
      if (!urgent || disk.used < limit - 2 * step) return NOTHING
      await eviction.promise
      disk.store(-step)
      return { ...NOTHING, freed: step }
    })
    const newer = trackState(disk.ledger.reserve())
    await flushEventLoop()
    // One takes the evicted space, and the other becomes the one reservation that may exceed the limit.
    const growing = older.map((reservation) => trackState(reservation.growTo(2 * step)))
    eviction.resolve()
    await flushEventLoop()
    expect([...growing, newer].map(({ state }) => state)).toEqual(['granted', 'granted', 'waits'])
  })
})

describe('spare space', () => {
  it.each([{ maxSize: 100 * MB }, { minFree: 865 * MB }])(
    'reserveSpare grants space only below the eviction threshold: %o',
    async (limits) => {
      const disk = new FakeDisk(limits)
      expect(await disk.ledger.reserveSpare(90 * MB)).toBeDefined()
      expect(await disk.ledger.reserveSpare(6 * MB)).toBeUndefined()
      expect(disk.evictions).toEqual([])
    },
  )

  it('a deleted blob that is still being read counts as free space, so nothing else is evicted', async () => {
    const disk = new FakeDisk({ minFree: 865 * MB })
    const evict = vi.fn(async () => NOTHING)
    disk.ledger.setEvictor(evict, { almostFree: 150 * MB, evict: async () => 0 })
    disk.store(150 * MB)
    await disk.ledger.checkDisk()
    using _reservation = await disk.ledger.reserve()
    await flushEventLoop()
    expect(evict).not.toHaveBeenCalled()
  })
})

it.each([
  ['maxSize', { maxSize: 100 * MB }],
  ['minFree', { minFree: 800 * MB }],
])('a running download is not among the stored bytes that exceed %s', async (_, limits) => {
  const disk = new FakeDisk(limits)
  disk.store(85 * MB)
  await disk.ledger.checkDisk()
  const before = disk.ledger.storedBytesToTrim
  using reservation = await disk.ledger.reserve()
  await reservation.growTo(10 * MB)
  disk.ledger.change(0, -10 * MB)
  disk.free -= 10 * MB
  await disk.ledger.checkDisk()
  expect(disk.ledger.bytesToTrim).toBeGreaterThan(before)
  expect(disk.ledger.storedBytesToTrim).toBe(before)
})

it.each([
  [94, false],
  [96, true],
])('after a start, whether a trim is due depends on the measured usage of %i percent', async (percent, isDue) => {
  const disk = new FakeDisk({ maxSize: 100 * MB }, { measured: false })
  const result = disk.ledger.isTrimDue()
  await flushEventLoop()
  disk.store(percent * MB)
  expect(await result).toBe(isDue)
})
