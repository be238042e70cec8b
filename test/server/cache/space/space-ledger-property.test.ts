import fc from 'fast-check'
import { expect, it } from 'vitest'
import { DiskSpaceLedger } from '../../../../src/server/cache/space/space-ledger.ts'
import type { DiskSpaceReservation } from '../../../../src/server/cache/space/space-reservation.ts'
import { STUB_LEDGER_PARTS } from '../../stub-parts.ts'

const BLOCK = 4_096
const LIMIT = 1_000 * BLOCK

interface Download {
  /** Blocks. */
  readonly blocks: number
  /** The size of each chunk, in blocks. */
  readonly chunkBlocks: number
  readonly sized: boolean
  /** The download fails after this fraction. */
  readonly failsAt: number | undefined
  /** It is read for this many ticks after it is stored. */
  readonly readFor: number
}

const download: fc.Arbitrary<Download> = fc.record({
  blocks: fc.integer({ min: 1, max: 500 }),
  chunkBlocks: fc.integer({ min: 1, max: 60 }),
  sized: fc.boolean(),
  failsAt: fc.option(fc.double({ min: 0, max: 1, noNaN: true }), { nil: undefined, freq: 4 }),
  readFor: fc.nat(20),
})

/** A store whose blobs can be evicted when nobody reads them. */
class World {
  used = 0
  /** The most that was reserved and stored at any time. */
  peak = 0
  readonly stored: { bytes: number; readUntil: number }[] = []
  tick = 0
  readonly shutdown = new AbortController()
  readonly ledger: DiskSpaceLedger

  constructor() {
    this.ledger = new DiskSpaceLedger({
      ...STUB_LEDGER_PARTS,
      limits: { maxSize: LIMIT, minFree: undefined },
      diskFree: async () => Number.POSITIVE_INFINITY,
      shutdown: this.shutdown.signal,
      onFailure: (error) => expect.fail(String(error)),
    })
    this.ledger.setEvictor(async () => {
      await this.nextTick()
      const index = this.stored.findIndex(({ readUntil }) => readUntil <= this.tick)
      const [gone] = index === -1 ? [] : this.stored.splice(index, 1)
      if (gone !== undefined) this.#add(-gone.bytes)
      return { freed: gone?.bytes ?? 0, mayFreeMore: this.stored.length > 0, kept: 0 }
    })
    this.ledger.setUsed(0, { isWhole: true })
    void this.#runClock()
  }

  /** Keeps time moving, so that readers finish and the ledger notices. */
  async #runClock(): Promise<void> {
    while (!this.shutdown.signal.aborted) {
      await this.nextTick()
      this.ledger.reevaluate()
    }
  }

  async nextTick(): Promise<void> {
    this.tick += 1
    await new Promise((resolve) => setImmediate(resolve))
    this.peak = Math.max(this.peak, this.used + this.ledger.reserved)
  }

  commit(reservation: DiskSpaceReservation, bytes: number, readFor: number): void {
    reservation[Symbol.dispose]()
    this.#add(bytes)
    this.stored.push({ bytes, readUntil: this.tick + readFor })
    this.peak = Math.max(this.peak, this.used + this.ledger.reserved)
  }

  #add(bytes: number): void {
    this.used += bytes
    this.ledger.setUsed(this.used, { isWhole: true })
  }
}

async function run(
  world: World,
  { blocks, chunkBlocks, sized, failsAt, readFor }: Download,
): Promise<'stored' | 'failed'> {
  const total = blocks * BLOCK
  using reservation = await world.ledger.reserve()
  if (sized) await reservation.expect(total)
  for (let size = 0; size < total; ) {
    if (failsAt !== undefined && size >= failsAt * total) return 'failed'
    size = Math.min(total, size + chunkBlocks * BLOCK)
    await reservation.growTo(size)
    expect(reservation.bytes).toBeGreaterThanOrEqual(size)
    await world.nextTick()
    reservation.wrote(size)
  }
  world.commit(reservation, total, readFor)
  return 'stored'
}

it('concurrent downloads all get space, exceed maxSize by at most one archive, and leak no reservation', async () => {
  await fc.assert(
    fc.asyncProperty(fc.array(download, { minLength: 1, maxLength: 25 }), async (downloads) => {
      const world = new World()
      const outcomes = await Promise.all(downloads.map((each) => run(world, each)))
      const expected = downloads.map(({ failsAt }) => (failsAt === undefined || failsAt >= 1 ? 'stored' : 'failed'))
      for (const [index, outcome] of outcomes.entries()) {
        if (expected[index] === 'stored') expect(outcome).toBe('stored')
      }
      expect(world.ledger.reserved).toBe(0)
      expect(world.ledger.used).toBe(world.used)
      // A download of unknown size reserves up to twice its current size.
      const largest = Math.max(...downloads.map(({ blocks, sized }) => blocks * (sized ? 1 : 2)))
      expect(world.peak).toBeLessThanOrEqual(LIMIT + Math.max(largest * BLOCK, 256 * 1_024))
      world.shutdown.abort()
    }),
    { numRuns: 150 },
  )
})
