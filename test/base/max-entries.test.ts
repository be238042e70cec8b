import fc from 'fast-check'
import { LRUCache } from 'lru-cache'
import { expect, test } from 'vitest'
import { maxEntries } from '../../src/base/max-entries.ts'

test('a cache keeps and evicts the same entries as with the option max', () => {
  const step = fc.tuple(fc.constantFrom('set', 'get', 'delete'), fc.nat(8), fc.nat(2))
  fc.assert(
    fc.property(fc.integer({ min: 1, max: 5 }), fc.array(step, { size: 'medium' }), (count, steps) => {
      const cache = new LRUCache<number, number>(maxEntries(count))
      const reference = new LRUCache<number, number>({ max: count })
      for (const [method, key, value] of steps) {
        for (const each of [cache, reference]) {
          if (method === 'set') each.set(key, value)
          else each[method](key)
        }
        expect([...cache]).toEqual([...reference])
      }
    }),
  )
})
