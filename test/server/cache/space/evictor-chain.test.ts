import { expect, test } from 'vitest'
import { type EvictionResult, EvictorChain } from '../../../../src/server/cache/space/evictor-chain.ts'

const NOTHING: EvictionResult = { freed: 0, mayFreeMore: false, pinned: 0 }

test.each([
  ['is evicted after every archive is gone', NOTHING, 7],
  ['is not evicted while archives can be evicted', { ...NOTHING, freed: 3 }, 3],
  ['is not evicted while the archives are still being loaded', { ...NOTHING, mayFreeMore: true, isLoading: true }, 0],
])('a recently used git repository %s', async (_, archives, freed) => {
  const sources = new EvictorChain()
  sources.archives = async () => archives
  sources.others = { first: async () => 0, last: async () => 7 }
  expect(await sources.evict({ urgent: true, bytes: 1 })).toMatchObject({ freed })
})

test.each([
  ['goes if the limit is exceeded', 5, false, [5]],
  ['stays if only the water mark is exceeded', 0, false, []],
  ['stays while a git repository is in use', 5, true, []],
])('an only copy %s', async (_, overLimit, isBusy, expected) => {
  const [sources, requested] = [new EvictorChain(), [] as number[]]
  sources.others = { first: async () => 0, last: async () => 0, isBusy: () => isBusy }
  sources.onlyCopies = async ({ bytes }) => {
    requested.push(bytes)
    return 0
  }
  await sources.trim({
    excess: async () => 9,
    overLimit: () => overLimit,
    overMaxSize: () => 0,
    mayContinue: () => true,
  })
  expect(requested).toEqual(expected)
})
