import { describe, expect, test } from 'vitest'
import type { MetadataCache } from '../../../src/server/store/metadata-cache.ts'

/** An initially empty cache. */
export interface MetadataCacheUnderTest extends AsyncDisposable {
  readonly cache: MetadataCache
}

export function describeMetadataCacheContract(name: string, create: () => Promise<MetadataCacheUnderTest>): void {
  describe(`MetadataCache contract: ${name}`, () => {
    test('stores and returns any JSON value under any key', async () => {
      await using subject = await create()
      const values = [null, 0, '', 'text', [], {}, { a: [1, { b: null }] }, false]
      for (const key of ['k', '../../x', 'K', 'a\0b', 'l'.repeat(5000)]) {
        for (const value of values) {
          await subject.cache.set(key, value)
          expect(await subject.cache.get(key)).toEqual(value)
        }
      }
    })

    test('a missing key reads as undefined, and deleting it succeeds', async () => {
      await using subject = await create()
      expect(await subject.cache.get('k')).toBeUndefined()
      await subject.cache.delete('k')
      await subject.cache.set('k', 1)
      await subject.cache.delete('k')
      expect(await subject.cache.get('k')).toBeUndefined()
    })

    test('mutating a value after set does not change the cached copy', async () => {
      await using subject = await create()
      const value = { list: [1] }
      await subject.cache.set('k', value)
      value.list.push(2)
      expect(await subject.cache.get('k')).toEqual({ list: [1] })
    })

    test('setting a non-JSON value causes a cache miss, not an error', async () => {
      await using subject = await create()
      await subject.cache.set('k', 1)
      await subject.cache.set('k', undefined)
      expect(await subject.cache.get('k')).toBeUndefined()
    })

    test('the last of several concurrent writes to a key wins', async () => {
      await using subject = await create()
      await Promise.all(Array.from({ length: 20 }, (_, i) => subject.cache.set('k', i)))
      expect(await subject.cache.get('k')).toBe(19)
    })
  })
}
