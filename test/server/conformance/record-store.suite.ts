import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import type { RecordStore } from '../../../src/server/store/record-store.ts'

/** An initially empty store. */
export interface RecordStoreUnderTest extends AsyncDisposable {
  readonly store: RecordStore
}

/** Names that file systems and encodings get wrong. */
const HARD_NAMES = [
  '.', '..', '.hidden', 'a/b', 'a\\b', '1.0.0-RC1', '1.0.0-rc1', 'x.json', 'x', 'x.json.json', '%', '%41', 'A', 'a', ' ',
  'é', 'e\u0301', '日本', '\u{1F600}', 'con', 'a:b', 'a\nb', '~', '-rf', 'tmp%', '__proto__', 'l'.repeat(180),
  'L'.repeat(180), '.'.repeat(180), '日'.repeat(180), `${'日'.repeat(179)}x`, 'x'.repeat(179), `${'x'.repeat(175)}.json`,
] // biome-ignore format: a table

export function describeRecordStoreContract(name: string, create: () => Promise<RecordStoreUnderTest>): void {
  describe(`RecordStore contract: ${name}`, () => {
    test('stores and returns any JSON document', async () => {
      await using subject = await create()
      for (const document of [null, 0, '', 'text', [], {}, { a: [1, { b: null }], ü: '\u2028' }, true]) {
        await subject.store.put(['k'], document)
        expect(await subject.store.get(['k'])).toEqual(document)
      }
    })

    test('mutating a document after put does not change the stored record', async () => {
      await using subject = await create()
      const document = { list: [1] }
      const written = subject.store.put(['k'], document)
      document.list.push(2)
      await written
      const first = await subject.store.get(['k'])
      expect(first).toEqual({ list: [1] })
      expect(await subject.store.get(['k'])).not.toBe(first)
    })

    test('a missing record reads as undefined, and deleting it succeeds', async () => {
      await using subject = await create()
      expect(await subject.store.get(['a', 'b'])).toBeUndefined()
      await subject.store.delete(['a', 'b'])
      await subject.store.put(['a'], 1)
      expect(await subject.store.get(['a', 'b'])).toBeUndefined()
      await subject.store.delete(['a', 'b'])
      await subject.store.delete(['a'])
      expect(await subject.store.get(['a'])).toBeUndefined()
    })

    test("a record's key can also be the prefix of other records", async () => {
      await using subject = await create()
      await subject.store.put(['a'], 'parent')
      await subject.store.put(['a', 'b'], 'child')
      await subject.store.put(['a', 'b', 'c'], 'grandchild')
      expect(await subject.store.get(['a'])).toBe('parent')
      expect(await subject.store.get(['a', 'b'])).toBe('child')
      expect(await subject.store.children([])).toEqual(['a'])
      expect(await subject.store.children(['a'])).toEqual(['b'])
      await subject.store.delete(['a', 'b'])
      expect(await subject.store.get(['a', 'b', 'c'])).toBe('grandchild')
      expect(await subject.store.children(['a'])).toEqual(['b'])
    })

    test('children() lists, in order, only the names that still lead to a record', async () => {
      await using subject = await create()
      await subject.store.put(['p', 'z'], 1)
      await subject.store.put(['p', 'b', 'x', 'y'], 1)
      await subject.store.put(['p', 'a'], 1)
      await subject.store.put(['pp', 'q'], 1)
      expect(await subject.store.children(['p'])).toEqual(['a', 'b', 'z'])
      await subject.store.delete(['p', 'b', 'x', 'y'])
      expect(await subject.store.children(['p'])).toEqual(['a', 'z'])
      expect(await subject.store.children(['nothing'])).toEqual([])
    })

    test('record names that file systems mishandle stay distinct and round-trip unchanged', async () => {
      await using subject = await create()
      for (const [index, name] of HARD_NAMES.entries()) {
        await subject.store.put(['n', name], index)
        await subject.store.put(['n', name, name], index + 1000)
      }
      for (const [index, name] of HARD_NAMES.entries()) {
        expect(await subject.store.get(['n', name])).toBe(index)
        expect(await subject.store.get(['n', name, name])).toBe(index + 1000)
        expect(await subject.store.children(['n', name])).toEqual([name])
      }
      expect(await subject.store.children(['n'])).toEqual([...HARD_NAMES].sort())
    })

    test('arbitrary Unicode text works as a record name', async () => {
      await using subject = await create()
      const names = fc.string({ unit: 'grapheme', minLength: 1, maxLength: 180 })
      const good = names.filter((text) => text.length <= 180 && !text.includes('\0') && text.isWellFormed())
      await fc.assert(
        fc.asyncProperty(fc.uniqueArray(good, { minLength: 1, maxLength: 4 }), async (key) => {
          await subject.store.put(key, key)
          expect(await subject.store.get(key)).toEqual(key)
          expect(await subject.store.children(key.slice(0, -1))).toContain(key.at(-1))
        }),
        { numRuns: 40 },
      )
    })

    test('rejects empty, overlong and malformed record keys', async () => {
      await using subject = await create()
      for (const key of [[], [''], ['a', ''], ['a\0b'], ['x'.repeat(181)], ['\ud800']]) {
        await expect(subject.store.put(key, 1)).rejects.toMatchObject({ code: 'STORAGE_FAILED' })
        await expect(subject.store.get(key)).rejects.toMatchObject({ code: 'STORAGE_FAILED' })
      }
    })

    test('the last of several concurrent writes to a record wins', async () => {
      await using subject = await create()
      await Promise.all(Array.from({ length: 20 }, (_, i) => subject.store.put(['k'], i)))
      expect(await subject.store.get(['k'])).toBe(19)
      await Promise.all([subject.store.put(['k'], 20), subject.store.delete(['k'])])
      expect(await subject.store.get(['k'])).toBeUndefined()
    })
  })
}
