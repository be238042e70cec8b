import { expect, test } from 'vitest'
import {
  Catalog,
  type CatalogParts,
  type CatalogPermissions,
  type CatalogSearchResults,
  OPERATOR_CATALOG_PERMISSIONS,
} from '../../../src/server/operations/catalog/catalog.ts'
import { stubOf } from '../../fixtures/stub.ts'

/** 100,000 packages of 5,000 providers. Many were last used at the same time. */
function createLargeCatalog(now = Date.now): Catalog {
  const names = Array.from(
    { length: 100_000 },
    (_, n) => `a.example/ns/p${n % 5_000} 1.${Math.floor(n / 5_000)}.0 linux_amd64`,
  )
  const items = names.sort().map((name) => ({ name, kind: 'provider', size: 1, cachedAt: 1 }))
  const uses = new Map(names.map((name, n) => [name, { lastUsedAt: Math.floor(n / 700), hits: 1 }]))
  return new Catalog(
    stubOf<CatalogParts>({
      contents: async () => ({ items, copies: [] }),
      listPublished: async () => ({ items: [], warnings: [] }),
      now,
      useOf: (name: string) => uses.get(name),
    }),
  )
}

const catalog = createLargeCatalog()
const list = async (q: string, cursor = '') =>
  (await catalog.list(OPERATOR_CATALOG_PERMISSIONS, {
    kind: 'provider',
    order: 'used',
    origin: '',
    q,
    cursor,
  })) as CatalogSearchResults

test('paging forward through the catalog lists every provider once, and Previous goes back', async () => {
  const pages = [await list('p12')]
  for (let next = pages[0]?.next; next !== undefined; next = pages.at(-1)?.next) pages.push(await list('p12', next))
  const addresses = pages.flatMap(({ rows }) => rows.map(({ address }) => address))
  expect([addresses.length, new Set(addresses).size, pages.length]).toEqual([111, 111, 3])
  expect(await list('p12', pages[2]?.previous)).toEqual(pages[1])
  expect(await list('p12', pages[1]?.previous)).toEqual(pages[0])
})

test('a catalog page takes under 100 ms of CPU time with 100,000 cached packages', async () => {
  const before = process.threadCpuUsage()
  for (const q of ['', 'p49', '1.19.0', 'nothing-like-it']) await list(q)
  const { user, system } = process.threadCpuUsage(before)
  expect((user + system) / 4_000).toBeLessThan(100)
})

test('the catalog caches policy results per address until a version reaches its minimum age', async () => {
  let [now, evaluations] = [0, 0]
  const evaluateVersions = async ({ address }: { address: { type: string } }, versions: string[]) => {
    // The search for visible origins evaluates other addresses too.
    if (address.type.startsWith('p12')) evaluations += 1
    return new Map(versions.map((version) => [version, now < 1_000 ? [{ enforced: true, until: 1_000 }] : []]))
  }
  const viewer: CatalogPermissions = {
    ...OPERATOR_CATALOG_PERMISSIONS,
    filter: stubOf({ isEnforced: true, allowsAddress: () => true, evaluateVersions }),
  }
  const timed = createLargeCatalog(() => now)
  const rows = async () =>
    (
      (await timed.list(viewer, {
        kind: 'provider',
        order: 'used',
        origin: '',
        q: 'p12',
        cursor: '',
      })) as CatalogSearchResults
    ).rows
  expect([await rows(), await rows(), evaluations]).toEqual([[], [], 111])
  now = 1_000
  expect(await rows()).toHaveLength(50)
})

test('under a policy, the filter has every origin with a visible item, and none of the others', async () => {
  const names = [
    ...Array.from({ length: 320 }, (_, n) => `a.example/ns/p${n} 1.0.0 linux_amd64`).sort(),
    'denied.example/ns/p 1.0.0 linux_amd64',
    'late.example/ns/hidden 9.0.0 linux_amd64',
    'late.example/ns/visible 1.0.0 linux_amd64',
    'other-team.example/ns/p 1.0.0 linux_amd64',
    'too-new.example/ns/p 9.0.0 linux_amd64',
  ]
  const mixed = new Catalog(
    stubOf<CatalogParts>({
      contents: async () => ({
        items: names.map((name) => ({ name, kind: 'provider', size: 1, cachedAt: 1 })),
        copies: [],
      }),
      listPublished: async () => ({ items: [], warnings: [] }),
      now: Date.now,
      useOf: () => ({ hits: 0 }),
    }),
  )
  const viewer: CatalogPermissions = {
    ...OPERATOR_CATALOG_PERMISSIONS,
    allowsOrigin: (host) => host !== 'other-team.example',
    filter: stubOf({
      isEnforced: true,
      allowsAddress: ({ address }: { address: { hostname: string } }) => address.hostname !== 'denied.example',
      evaluateVersions: async () => new Map([['9.0.0', [{ enforced: true }]]]),
    }),
  }
  for (const origin of ['', 'late.example']) {
    const page = await mixed.list(viewer, { kind: 'provider', order: 'used', origin, q: '', cursor: '' })
    expect(page).toMatchObject({ origins: ['a.example', 'late.example'] })
  }
})
