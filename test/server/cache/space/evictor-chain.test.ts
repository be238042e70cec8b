import { expect, test } from 'vitest'
import { type EvictionResult, EvictorChain } from '../../../../src/server/cache/space/evictor-chain.ts'

const NOTHING: EvictionResult = { freed: 0, mayFreeMore: false, kept: 0 }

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
