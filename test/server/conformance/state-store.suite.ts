import { describe, expect, test } from 'vitest'
import type { InstanceStateStore } from '../../../src/server/store/state-store.ts'

/** An initially empty store. */
export interface StateStoreUnderTest extends AsyncDisposable {
  readonly store: InstanceStateStore
}

/** Tests the store's journals. Its records have their own suite. */
export function describeStateStoreContract(name: string, create: () => Promise<StateStoreUnderTest>): void {
  const read = async (store: InstanceStateStore, journal: string): Promise<unknown[]> => {
    await using opened = await store.journal(journal)
    return Array.fromAsync(opened.read())
  }

  describe(`InstanceStateStore contract: ${name}`, () => {
    test('a journal returns its JSON entries in order, even after it is reopened', async () => {
      await using subject = await create()
      const entries = [
        null,
        0,
        '',
        'line\nfeed',
        [],
        {},
        { a: [1, { b: null }], ü: '\u2028' },
        true,
        'x'.repeat(700_000),
        9,
      ]
      {
        await using journal = await subject.store.journal('j')
        await Promise.all(entries.map((entry) => journal.append(entry)))
        expect(await Array.fromAsync(journal.read())).toEqual(entries)
      }
      expect(await read(subject.store, 'j')).toEqual(entries)
    })

    test('a journal entry appended without fsync is visible to the next reader', async () => {
      await using subject = await create()
      await using journal = await subject.store.journal('j')
      await journal.append(1, 'written')
      await journal.append(2)
      expect(await read(subject.store, 'j')).toEqual([1, 2])
    })

    test('mutating an entry after append does not change the journal', async () => {
      await using subject = await create()
      const entry = { list: [1] }
      await using journal = await subject.store.journal('j')
      const appended = journal.append(entry)
      entry.list.push(2)
      await appended
      expect(await read(subject.store, 'j')).toEqual([{ list: [1] }])
    })

    test('a journal rejects a non-JSON entry and stays usable', async () => {
      await using subject = await create()
      await using journal = await subject.store.journal('j')
      await expect(async () => journal.append(undefined)).rejects.toThrow(TypeError)
      await journal.append(1)
      expect(await read(subject.store, 'j')).toEqual([1])
    })

    test('two handles of the same journal append to the same entries', async () => {
      await using subject = await create()
      await using one = await subject.store.journal('j')
      {
        await using two = await subject.store.journal('j')
        await Promise.all([one.append(1), two.append(2), one.append(3)])
      }
      await one.append(4)
      expect(await Array.fromAsync(one.read())).toEqual([1, 2, 3, 4])
    })

    test('replacing a journal drops earlier entries and keeps later appends', async () => {
      await using subject = await create()
      await using journal = await subject.store.journal('j')
      const before = journal.append('before')
      const replaced = journal.replace(['new', 'newer'])
      const after = journal.append('after')
      await Promise.all([before, replaced, after])
      expect(await Array.fromAsync(journal.read())).toEqual(['new', 'newer', 'after'])
      await journal.replace([])
      expect(await Array.fromAsync(journal.read())).toEqual([])
    })

    test('a journal can be read backward, from its end or from any entry', async () => {
      await using subject = await create()
      await using journal = await subject.store.journal('j')
      expect(await Array.fromAsync(journal.readBackward())).toEqual([])
      // On disk, the last three put a line feed at each side of the border between two chunks.
      const long = [262_140, 262_141, 262_142].map((length) => 'x'.repeat(length))
      const entries = [0, 'ü'.repeat(400_001), null, { a: '\n' }, ...long]
      await journal.replace(entries)
      const all = await Array.fromAsync(journal.readBackward())
      expect(all.map(({ entry }) => entry)).toEqual(entries.toReversed())
      await journal.append('later')
      for (const [index, { position }] of all.entries())
        expect(await Array.fromAsync(journal.readBackward(position))).toEqual(all.slice(index))
    })

    test('a position from before a replacement yields only whole entries, and reports no damage', async () => {
      await using subject = await create()
      await using journal = await subject.store.journal('j')
      await journal.replace([10, 20, 30, 40, 50])
      const before = await Array.fromAsync(journal.readBackward())
      await journal.replace([1234, 5678])
      for (const { position } of before)
        for await (const { entry } of journal.readBackward(position, () => expect.fail('no entry is damaged')))
          expect([1234, 5678]).toContain(entry)
    })

    test('retaining some entries of a journal keeps their order, and later appends', async () => {
      await using subject = await create()
      await using journal = await subject.store.journal('j')
      const before = [1, 2, 3].map((entry) => journal.append(entry))
      await Promise.all([...before, journal.retain((entry) => entry !== 2), journal.append(2)])
      expect(await read(subject.store, 'j')).toEqual([1, 3, 2])
    })

    test('a journal reader sees a snapshot, despite concurrent appends and replacements', async () => {
      await using subject = await create()
      await using journal = await subject.store.journal('j')
      await journal.replace(Array.from({ length: 5_000 }, (_, index) => ({ index, pad: 'x'.repeat(100) })))
      let count = 0
      for await (const entry of journal.read()) {
        if (count === 0) {
          await journal.append('later')
          await journal.replace(['other'])
        }
        expect(entry).toMatchObject({ index: count })
        count += 1
      }
      expect(count).toBe(5_000)
    })

    test('a closed journal rejects writes', async () => {
      await using subject = await create()
      const journal = await subject.store.journal('j')
      const last = journal.append('last')
      await journal[Symbol.asyncDispose]()
      await last
      await expect(async () => journal.append('too late')).rejects.toMatchObject({ code: 'STORAGE_FAILED' })
      await expect(journal.replace([])).rejects.toMatchObject({ code: 'STORAGE_FAILED' })
      await journal[Symbol.asyncDispose]()
      expect(await read(subject.store, 'j')).toEqual(['last'])
    })

    test('lists journals, except empty and deleted journals', async () => {
      await using subject = await create()
      for (const name of ['b.1', 'a', 'empty']) {
        await using journal = await subject.store.journal(name)
        if (name !== 'empty') await journal.append(name)
      }
      expect(await subject.store.journals()).toEqual(['a', 'b.1'])
      await subject.store.deleteJournal('a')
      await subject.store.deleteJournal('a')
      expect(await subject.store.journals()).toEqual(['b.1'])
      expect(await read(subject.store, 'a')).toEqual([])
    })

    test('rejects unsafe journal names, such as path traversal', async () => {
      await using subject = await create()
      for (const bad of ['', '.', '../x', 'a/b', 'A', '.hidden', 'a\0', 'a'.repeat(101)]) {
        await expect(subject.store.journal(bad)).rejects.toMatchObject({ code: 'STORAGE_FAILED' })
        await expect(subject.store.deleteJournal(bad)).rejects.toMatchObject({ code: 'STORAGE_FAILED' })
      }
    })
  })
}
