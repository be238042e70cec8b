import fc from 'fast-check'
import { expect, it } from 'vitest'
import type { CachedItem } from '../../../../src/server/cache/inventory/cached-item.ts'
import { findEvictionCandidates } from '../../../../src/server/cache/space/eviction-order.ts'
import { createCachedItem } from '../inventory/inventory-fixture.ts'

const entry = fc.record({
  content: fc.integer({ min: 0, max: 400 }),
  usedAt: fc.nat(5_000),
  pinned: fc.boolean().map((pinned) => pinned),
  busy: fc.boolean(),
})

it('an eviction scan lists each least recently used blob once, and sums the pinned bytes', async () => {
  await fc.assert(
    fc.asyncProperty(fc.array(entry, { maxLength: 3_000, size: 'max' }), async (entries) => {
      const items = entries.map((_, index) => createCachedItem(`registry.example.test/acme/a 1.0.${index} linux_amd64`))
      const contents = entries.map(({ content }, index) => ({
        ...(items[index] as CachedItem),
        ...createCachedItem('x a b c', `${content}`),
      }))
      const all = contents.map((item, index) => ({ ...item, name: (items[index] as CachedItem).name }))
      const facts = new Map(all.map((item, index) => [item.name, entries[index]]))
      const byDigest = Map.groupBy(all, ({ digest }) => digest)
      const found = await findEvictionCandidates(all, {
        ownersOf: ({ digest }) => byDigest.get(digest) ?? [],
        lastUsed: ({ name }) => facts.get(name)?.usedAt ?? 0,
        isKept: ({ name }) => facts.get(name)?.pinned ?? false,
        isBusy: ({ name }) => facts.get(name)?.busy ?? false,
      })
      const expected = [...byDigest.values()]
        .filter((owners) => owners.every(({ name }) => !facts.get(name)?.pinned && !facts.get(name)?.busy))
        .map((owners) => Math.max(...owners.map(({ name }) => facts.get(name)?.usedAt ?? 0)))
        .sort((a, b) => a - b)
        .slice(0, 512)
      expect(found.candidates.map(({ usedAt }) => usedAt)).toEqual(expected)
      const pinned = [...byDigest.values()].filter((owners) => owners.some(({ name }) => facts.get(name)?.pinned))
      expect(found.kept).toBe(pinned.reduce((sum, [item]) => sum + (item?.size ?? 0), 0))
    }),
    { numRuns: 30 },
  )
})
