import fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { CachedItemIndex, type CachedItemQuery } from '../../../../src/server/cache/inventory/item-index.ts'
import { createCachedItem, sha256OfText } from './inventory-fixture.ts'

const names = [
  'a.test/acme-x/widget 1.0.0 linux_amd64',
  'a.test/acme/gadget 1.0.0 linux_amd64',
  'a.test/acme/widget 1.0.0 darwin_arm64',
  'a.test/acme/widget 1.0.0 linux_amd64',
  'a.test/acme/widget 2.0.0 linux_amd64',
  'a.test/acme/widget-2 1.0.0 linux_amd64',
  'b.test/acme/widget 1.0.0 linux_amd64',
  'a.test/acme/vpc/aws 1.0.0',
  'a.test/acme/vpc/gcp 1.0.0',
  'a.test/other/vpc/aws 1.0.0',
]

function createIndex(): CachedItemIndex {
  const index = new CachedItemIndex()
  for (const name of names.toReversed()) index.set(createCachedItem(name))
  return index
}

function findNames(query: Partial<CachedItemQuery>): string[] {
  return createIndex()
    .page({ kind: 'provider', limit: 100, ...query })
    .items.map(({ name }) => name)
}

describe('CachedItemIndex.page', () => {
  it('lists only providers or only modules, sorted by name', () => {
    expect(findNames({})).toEqual(names.slice(0, 7))
    expect(findNames({ kind: 'module' })).toEqual(names.slice(7))
  })

  it('lists only items that match every given part of the address', () => {
    expect(findNames({ origin: 'a.test' })).toEqual(names.slice(0, 6))
    expect(findNames({ origin: 'a.test', namespace: 'acme' })).toEqual(names.slice(1, 6))
    expect(findNames({ origin: 'a.test', namespace: 'acme', type: 'widget' })).toEqual(names.slice(2, 5))
    expect(findNames({ namespace: 'acme-x' })).toEqual(names.slice(0, 1))
    expect(findNames({ type: 'widget' })).toEqual([names[0], names[2], names[3], names[4], names[6]])
    expect(findNames({ origin: 'a.test', type: 'widget' })).toEqual([names[0], names[2], names[3], names[4]])
    expect(findNames({ kind: 'module', name: 'vpc', type: 'aws' })).toEqual([names[7], names[9]])
    expect(findNames({ origin: 'a' })).toEqual([])
  })

  it('filters items by exact version and platform', () => {
    expect(findNames({ origin: 'a.test', namespace: 'acme', type: 'widget', version: '1.0.0' })).toEqual(
      names.slice(2, 4),
    )
    expect(findNames({ version: '1.0.0', platform: 'darwin_arm64' })).toEqual([names[2]])
    expect(findNames({ kind: 'module', name: 'vpc', version: '1.0.0' })).toEqual(names.slice(7))
    expect([
      ...findNames({ version: '1.0' }),
      ...findNames({ version: '1.0..' }),
      ...findNames({ platform: 'linux' }),
    ]).toEqual([])
  })

  it('searches item names by substring, ignoring case', () => {
    expect(findNames({ q: 'WIDGET 1.0.0 d' })).toEqual([names[2]])
    expect(findNames({ q: 'widget', namespace: 'acme-x' })).toEqual([names[0]])
    expect(findNames({ q: 'nothing' })).toEqual([])
  })

  it('returns a cursor only if there is another page', () => {
    const index = createIndex()
    const first = index.page({ kind: 'provider', namespace: 'acme', limit: 5 })
    expect(first.next).toBe(names[5])
    expect(index.page({ kind: 'provider', namespace: 'acme', limit: 6 }).next).toBeUndefined()
    const rest = index.page({ kind: 'provider', namespace: 'acme', limit: 5, after: first.next })
    expect(rest).toEqual({ items: [createCachedItem(names[6] ?? '')] })
  })

  it('neither skips nor repeats an item when others are added or removed between pages', () => {
    fc.assert(
      fc.property(
        fc.array(fc.nat(60), { maxLength: 30 }),
        fc.array(fc.nat(60)),
        fc.integer({ min: 1, max: 7 }),
        (initial, changes, limit) => {
          const name = (n: number): string => `a.test/acme/p${n % 7} 1.${n}.0 linux_amd64`
          const index = new CachedItemIndex()
          for (const n of initial) index.set(createCachedItem(name(n)))
          const stays = new Set(initial.map(name))
          const seen: string[] = []
          let after: string | undefined
          do {
            const page = index.page({ kind: 'provider', limit, after })
            seen.push(...page.items.map((item) => item.name))
            after = page.next
            const change = name(changes.pop() ?? 0)
            if (index.get(change) === undefined) index.set(createCachedItem(change))
            else if (index.delete(change)) stays.delete(change)
          } while (after !== undefined)
          expect(new Set(seen).size).toBe(seen.length)
          expect(seen).toEqual(seen.toSorted())
          expect(seen).toEqual(expect.arrayContaining([...stays]))
        },
      ),
    )
  })
})

describe('CachedItemIndex', () => {
  it('finds all items that share a blob', () => {
    const index = new CachedItemIndex()
    const [a, b] = [
      createCachedItem('a.test/acme/a 1.0.0 linux_amd64', 'same'),
      createCachedItem('a.test/acme/b 1.0.0 linux_amd64', 'same'),
    ]
    const module = {
      ...createCachedItem('a.test/acme/vpc/aws 1.0.0', 'new'),
      earlier: [sha256OfText('same'), sha256OfText('old')],
    }
    for (const item of [a, b, module]) index.set(item)
    expect(index.ownersOf(sha256OfText('same'))).toEqual([a, b, module])
    expect(index.ownersOf(sha256OfText('old'))).toEqual([module])
    index.set({ ...module, earlier: [] })
    expect(index.ownersOf(sha256OfText('old'))).toEqual([])
    index.set({ ...a, digest: sha256OfText('other') })
    expect(index.ownersOf(sha256OfText('same'))).toEqual([b])
    expect(index.delete(b.name)).toBe(true)
    expect(index.delete(b.name)).toBe(false)
    expect(index.ownersOf(sha256OfText('same'))).toEqual([])
    expect(index.ownersOf(sha256OfText('new'))).toHaveLength(1)
  })

  it('counts items in total and by origin, and sums their sizes', () => {
    const index = createIndex()
    expect([index.count('provider'), index.count('module')]).toEqual([7, 3])
    expect([
      index.count('provider', 'a.test'),
      index.count('provider', 'b.test'),
      index.count('provider', 'a'),
    ]).toEqual([6, 1, 0])
    expect(index.bytes('module')).toBe(names.slice(7).join('').length)
    index.set({ ...createCachedItem(names[7] ?? ''), size: 1_000 })
    index.delete(names[8] ?? '')
    expect(index.bytes('module')).toBe(1_000 + (names[9]?.length ?? 0))
    expect(index.all().map(({ name }) => name)).toEqual([...names.slice(0, 8), names[9]])
  })
})
