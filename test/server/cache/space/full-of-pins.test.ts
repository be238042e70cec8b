import { expect, test } from 'vitest'
import { isCacheFullOfPins } from '../../../../src/server/cache/space/full-of-pins.ts'
import { createCachedItem } from '../inventory/inventory-fixture.ts'

const MIB = 1024 * 1024

/** Sizes in MiB. A name that starts with `pinned` is pinned. */
interface Cache {
  readonly archives?: Readonly<Record<string, number>>
  readonly repositories?: Readonly<Record<string, number>>
  /** Further items, each with the name of the archive whose blob it shares. */
  readonly aliases?: Readonly<Record<string, string>>
  readonly verificationFiles?: number
  readonly maxSize?: number | null
  readonly isComplete?: boolean
}

function isFull(cache: Cache): Promise<boolean> {
  const { archives = {}, repositories = {}, aliases = {}, verificationFiles = 0, maxSize = 10 } = cache
  const items = [...Object.keys(archives), ...Object.keys(aliases)].map((name) => {
    const blob = aliases[name] ?? name
    return { ...createCachedItem(name, blob), size: (archives[blob] ?? 0) * MIB }
  })
  const sizes = [...Object.values(archives), ...Object.values(repositories), verificationFiles]
  return isCacheFullOfPins({
    ledger: {
      limits: { maxSize: maxSize === null ? undefined : maxSize * MIB, minFree: undefined },
      used: sizes.reduce((sum, size) => sum + size * MIB, 0),
    },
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
  ['pinned archives and git repositories reach it together', { archives: { pinned: 5 }, repositories: { pinned: 5 } }],
  ['pinned git repositories alone reach it', { repositories: { pinned: 11 } }],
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
  ['nothing is pinned', { archives: { other: 1 }, verificationFiles: 11 }],
  [
    'its inventory is still loading after a start',
    { archives: { pinned: 1 }, verificationFiles: 10, isComplete: false },
  ],
])('a cache is not full of pins if %s', async (_, cache) => {
  expect(await isFull(cache)).toBe(false)
})
