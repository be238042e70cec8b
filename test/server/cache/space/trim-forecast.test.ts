import { expect, test, vi } from 'vitest'
import { TrimForecast } from '../../../../src/server/cache/space/trim-forecast.ts'
import { watchImportEvictions } from '../../../../src/server/operations/import/eviction-watch.ts'
import { WarmFetcher } from '../../../../src/server/operations/warm/warm-fetcher.ts'
import { stubOf } from '../../../fixtures/stub.ts'
import { createCachedItem } from '../inventory/inventory-fixture.ts'

const MIB = 1024 * 1024
const NEVER = new AbortController().signal

/**
 * A cache of 10 MiB in which every item is open, so that only `evict` removes one. Sizes are in MiB. A name with
 * `pinned` is pinned, and one with `only` is an only copy.
 */
function createCache(sizes: Record<string, number>, waitMs = 1) {
  const items = new Map(
    Object.entries(sizes).map(([name, size]) => [name, { ...createCachedItem(name, name), size: size * MIB }]),
  )
  const all = () => [...items.values()]
  const ledger = {
    get used() {
      return all().reduce((sum, { size }) => sum + size, 0)
    },
    get storedBytesToTrim() {
      return ledger.used - 9 * MIB
    },
    isTrimDue: async () => ledger.used > 9.5 * MIB,
    reevaluate: vi.fn(),
  }
  const archives = () => all().filter(({ name }) => !name.startsWith('git::'))
  const parts = {
    ledger,
    inventory: {
      isComplete: true,
      all: archives,
      get: (name: string) => archives().find((item) => item.name === name),
      ownersOf: (digest: string) => archives().filter((item) => item.digest === digest),
    },
    pins: { isPinned: (name: string) => name.includes('pinned') },
    onlyCopies: { peek: () => undefined, check: async ({ name }: { name: string }) => name.includes('only') },
    derived: { bytes: 0 },
    listRepositories: async () =>
      all().flatMap(({ name, size }) => (name.startsWith('git::') ? { name, bytes: size } : [])),
  }
  return { ...parts, forecast: new TrimForecast({ ...parts, waitMs }), evict: (name: string) => items.delete(name) }
}
type Cache = ReturnType<typeof createCache>

/** The items that an import of `name` reports as evicted. */
async function endImport(cache: Cache, name: string): Promise<readonly string[]> {
  let evictions = 0
  const limits = { maxSize: 10 * MIB, minFree: undefined }
  const findEvictions = await watchImportEvictions({ ...cache, limits, countEvictions: async () => evictions++ })
  return (await findEvictions([stubOf({ item: name, outcome: 'done' })], NEVER))?.items ?? []
}

/** The items that a warm of `name` fails, and its warnings. */
async function endWarm(cache: Cache, name: string, { willPin = false } = {}) {
  const [lost, warnings]: [string[], string[]] = [[], []]
  const settled = new Map([[name, { item: name, outcome: 'done' }]])
  const fetcher = new WarmFetcher(
    stubOf({ settled, signal: NEVER, markLost: (item: string) => lost.push(item) }),
    stubOf({ eviction: { ...cache, evictor: { canFreeBefore: async () => false } } }),
    stubOf({ add: ({ reason }: { reason: string }) => warnings.push(reason) }),
  )
  await fetcher.checkComingTrim({ willPin })
  return { lost, warnings }
}

test('an import waits for the eviction of an item that is still open', async () => {
  const cache = createCache({ old: 5, new: 5 }, 60_000)
  cache.ledger.reevaluate.mockImplementationOnce(() => undefined).mockImplementationOnce(() => cache.evict('old'))
  expect(await endImport(cache, 'new')).toEqual(['old'])
})

test('a warm succeeds without a warning if the trim that it waits for evicts only other items', async () => {
  const cache = createCache({ 'git::https://example.test/old': 5, new: 5 }, 60_000)
  cache.ledger.reevaluate.mockImplementation(() => cache.evict('git::https://example.test/old'))
  expect(await endWarm(cache, 'new')).toEqual({ lost: [], warnings: [] })
})

test.each(['new', 'git::https://example.test/new'])(
  'a warm and an import fail if %s stays open, but has no room',
  async (name) => {
    const cache = createCache({ pinned: 4, only: 3, [name]: 3 })
    expect(await endWarm(cache, name)).toEqual({ lost: [name], warnings: [] })
    expect(await endImport(cache, name)).toEqual([name])
  },
)

test('a warm only warns, and an import succeeds, if another open item could make room', async () => {
  const cache = createCache({ old: 5, new: 5 })
  expect(await endWarm(cache, 'new')).toEqual({ lost: [], warnings: [expect.stringContaining('may evict 1 unpinned')] })
  expect(await endImport(cache, 'new')).toEqual([])
})

test('nothing waits for a trim that can evict only what is about to be pinned, or nothing at all', async () => {
  const [kept, open] = [createCache({ pinned: 5, only: 5 }), createCache({ new: 10 })]
  expect(await endImport(kept, 'only')).toEqual([])
  expect(await endWarm(kept, 'only')).toEqual({ lost: [], warnings: [] })
  expect(await endWarm(open, 'new', { willPin: true })).toEqual({ lost: [], warnings: [] })
  for (const { ledger } of [kept, open]) expect(ledger.reevaluate).not.toHaveBeenCalled()
})
