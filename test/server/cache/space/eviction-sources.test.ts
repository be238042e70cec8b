import { expect, test } from 'vitest'
import { type Eviction, EvictionSources } from '../../../../src/server/cache/space/eviction-sources.ts'

const NOTHING: Eviction = { freed: 0, mayFreeMore: false, pinned: 0 }

test.each([
  ['after every archive is gone', NOTHING, 7],
  ['not while archives can be evicted', { ...NOTHING, freed: 3 }, 3],
  ['not while the archives are still being loaded', { ...NOTHING, mayFreeMore: true, isLoading: true }, 0],
])('a recently used repository is evicted %s', async (_, archives, freed) => {
  const sources = new EvictionSources()
  sources.archives = async () => archives
  sources.others = { first: async () => 0, last: async () => 7 }
  expect(await sources.evict({ urgent: true, bytes: 1 })).toMatchObject({ freed })
})
