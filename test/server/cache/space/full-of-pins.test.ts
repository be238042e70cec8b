import { expect, test, vi } from 'vitest'
import type { EvictableItem, OnlyCopyLookup } from '../../../../src/server/cache/space/eviction-order.ts'
import { isCacheFullOfPins } from '../../../../src/server/cache/space/full-of-pins.ts'
import { getBytesOverLimit, getWaterMarkLimits } from '../../../../src/server/cache/space/space-limits.ts'
import { createCachedItem } from '../inventory/inventory-fixture.ts'

const MIB = 1024 * 1024

/** Sizes in MiB. A name that starts with `pinned` is pinned, and one with `only` is an only copy. */
interface Cache {
  readonly archives?: Readonly<Record<string, number>>
  readonly repositories?: Readonly<Record<string, number>>
  /** Further items, each with the name of the archive whose blob it shares. */
  readonly aliases?: Readonly<Record<string, string>>
  readonly verificationFiles?: number
  readonly uncompressedCopies?: number
  readonly maxSize?: number | null
  /** The free space of a disk on which `minFree` is 10. */
  readonly free?: number
  readonly isComplete?: boolean
}

const ONLY_COPIES: OnlyCopyLookup<EvictableItem> = {
  peek: () => undefined,
  check: async ({ name }) => (name === 'unreadable' ? Promise.reject(new Error(name)) : name.startsWith('only')),
}

function isFull(cache: Cache, onlyCopies = ONLY_COPIES): Promise<boolean> {
  const { archives = {}, repositories = {}, aliases = {}, verificationFiles = 0, maxSize = 10 } = cache
  const items = [...Object.keys(archives), ...Object.keys(aliases)].map((name) => {
    const blob = aliases[name] ?? name
    return { ...createCachedItem(name, blob), size: (archives[blob] ?? 0) * MIB }
  })
  const { uncompressedCopies = 0, free = Number.POSITIVE_INFINITY } = cache
  const sizes = [...Object.values(archives), ...Object.values(repositories), verificationFiles, uncompressedCopies]
  const used = sizes.reduce((sum, size) => sum + size * MIB, 0)
  const marks = getWaterMarkLimits({ maxSize: maxSize === null ? undefined : maxSize * MIB, minFree: 10 * MIB }, 'low')
  const usage = { used, reserved: 0, unwritten: 0, free: free * MIB }
  return isCacheFullOfPins({
    ledger: { used, storedBytesToTrim: getBytesOverLimit(marks, usage, 0) },
    derived: { bytes: uncompressedCopies * MIB },
    onlyCopies,
    inventory: {
      isComplete: cache.isComplete ?? true,
      all: () => items,
      ownersOf: (digest) => items.filter((item) => item.digest === digest),
    },
    pins: { isPinned: (name) => name.startsWith('pinned') },
    listRepositories: async () => Object.entries(repositories).map(([name, size]) => ({ name, bytes: size * MIB })),
  })
}

test.each<[string, Cache]>([
  ['pinned archives reach the limit', { archives: { pinned: 10 } }],
  ['their checksums and signatures alone reach it', { archives: { pinned: 1 }, verificationFiles: 11 }],
  ['only copies reach the limit', { archives: { only: 10 } }],
  ['pinned archives and only copies reach it together', { archives: { pinned: 5, only: 5 } }],
  ['they stay below the limit, but make a trim evict everything else', { archives: { only: 9.25, other: 0.5 } }],
  ['they leave less than minFree', { archives: { pinned: 2, only: 2, other: 1 }, maxSize: null, free: 7 }],
  ['an only copy shares the blob of another item', { archives: { other: 11 }, aliases: { only: 'other' } }],
  ['pinned archives and git repositories reach it together', { archives: { pinned: 5 }, repositories: { pinned: 5 } }],
  ['pinned git repositories alone reach it', { repositories: { pinned: 11 } }],
  ['git repositories that are only copies reach it', { repositories: { only: 11 } }],
  ['evicting everything else would not be enough', { archives: { pinned: 11, other: 1 }, repositories: { other: 1 } }],
  ['a pinned item shares the blob of an unpinned one', { archives: { other: 11 }, aliases: { pinned: 'other' } }],
  ['two unpinned items share one small blob', { archives: { pinned: 11, other: 2 }, aliases: { copy: 'other' } }],
])('a cache is full of pins if %s', async (_, cache) => {
  expect(await isFull(cache)).toBe(true)
})

test.each<[string, Cache]>([
  ['it is below its limit', { archives: { pinned: 9 } }],
  ['it has no limit', { archives: { pinned: 11 }, maxSize: null }],
  ['it only waits for the eviction of an archive', { archives: { pinned: 9, other: 2 } }],
  ['it only waits for the eviction of a git repository', { archives: { pinned: 9 }, repositories: { other: 2 } }],
  ['it only waits for the eviction of uncompressed copies', { archives: { pinned: 4 }, uncompressedCopies: 5.5 }],
  ['evicting the other items restores minFree', { archives: { only: 2, other: 4 }, maxSize: null, free: 7 }],
  ['other programs have filled its disk', { archives: { pinned: 1, only: 1 }, maxSize: null, free: 1 }],
  ['the records of its items cannot be read', { archives: { unreadable: 11 } }],
  ['nothing is pinned', { archives: { other: 1 }, verificationFiles: 11 }],
  ['its inventory is still loading after a start', { archives: { pinned: 11 }, isComplete: false }],
])('a cache is not full of pins if %s', async (_, cache) => {
  expect(await isFull(cache)).toBe(false)
})

test('a scrape does not read the records of an item again', async () => {
  const check = vi.fn(ONLY_COPIES.check)
  const peek = ({ name }: { name: string }) => name === 'only'
  expect(await isFull({ archives: { only: 10, other: 1 } }, { peek, check })).toBe(true)
  expect(check).not.toHaveBeenCalled()
})
