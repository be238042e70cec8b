import { Catalog } from '../operations/catalog/catalog.ts'
import { createModuleDocsReader } from '../operations/catalog/module-docs.ts'
import { Stock } from '../operations/stock.ts'
import type { OperationsParts } from './operations-parts.ts'

type Parts = Pick<OperationsParts, 'useCases' | 'repositories' | 'blobs' | 'pins' | 'sources' | 'inHouse' | 'now'>

/** Creates the catalog of the data directory, or in a fleet of the bucket. */
export function createCatalog({ useCases, repositories, blobs, pins, sources, inHouse, now }: Parts): Catalog {
  const { inventory, kinds, fleet, cachedModules, calls } = useCases
  const stock = fleet?.stock ?? new Stock({ ...useCases, pins })
  const usage = fleet?.usage ?? useCases.usage
  return new Catalog({
    async contents(signal) {
      if (fleet !== undefined) return await fleet.stock.recentContents(signal)
      await inventory.whenComplete(signal)
      return { items: inventory.all(), copies: (await repositories?.all()) ?? [] }
    },
    list: (kind, query, signal) => stock.list(kind, query, signal),
    useOf: (name) => usage.of(name),
    isPinned: (name) => pins.isPinned(name),
    releaseTags: async (address) => (await repositories?.releaseTags(address)) ?? new Map(),
    listPublished: inHouse.listPublished,
    moduleDocs: createModuleDocsReader({
      cachedModules,
      blobs,
      calls,
      upstreamFor: ({ address }) => inHouse.find(address.hostname)?.modules,
      obtain: fleet && (({ address, version }, signal) => kinds.module.at(address).restore({ version }, signal)),
    }),
    kinds,
    sources,
    now,
  })
}
