import type { OpenAPIHono } from '@hono/zod-openapi'
import type { z } from 'zod'
import { ExplainQuery, Explanation } from '../../admin-api/explain.ts'
import { type HiddenItem, HiddenPage, PolicyQuery } from '../../admin-api/policy.ts'
import {
  ModulePage,
  ModuleQuery,
  OriginList,
  type OriginState,
  PackagePage,
  PackageQuery,
  Statistics,
  StatisticsQuery,
} from '../../admin-api/stock.ts'
import type { ItemKind } from '../../terraform/protocol/item-address.ts'
import type { ListPage } from '../cache/list-page.ts'
import type { StockQuery } from '../operations/stock.ts'
import type { AdminEnv } from './admin-env.ts'
import { splitVersion } from './named-item.ts'
import type { Operations } from './operations.ts'
import { pageOf, pageRequest } from './paging.ts'
import { createRoute, createRoutes, failure, jsonResponse, noQuery, plain } from './route.ts'

const tags = ['stock']

const packages = createRoute({
  method: 'get',
  path: '/packages',
  operationId: 'listPackages',
  summary: 'The cached archives of providers, by name.',
  tags,
  request: { query: PackageQuery },
  responses: { 200: jsonResponse(PackagePage, 'A page of packages.'), default: failure },
})

const modules = createRoute({
  method: 'get',
  path: '/modules',
  operationId: 'listModules',
  summary: 'The cached versions of modules, by name.',
  tags,
  request: { query: ModuleQuery },
  responses: { 200: jsonResponse(ModulePage, 'A page of modules.'), default: failure },
})

const lists = { provider: packages, module: modules } satisfies Record<ItemKind, object>

const statistics = createRoute({
  method: 'get',
  path: '/stats',
  operationId: 'showStatistics',
  summary: 'Cache size, usage, and the traffic saved.',
  tags,
  request: { query: StatisticsQuery },
  responses: { 200: jsonResponse(Statistics, 'The statistics.'), default: failure },
})

const origins = createRoute({
  method: 'get',
  path: '/origins',
  operationId: 'listOrigins',
  summary: 'The configured origins, and their health.',
  tags,
  request: { query: noQuery },
  responses: { 200: jsonResponse(OriginList, 'All origins.'), default: failure },
})

const explain = createRoute({
  method: 'get',
  path: '/explain',
  operationId: 'explain',
  summary: 'Explains whether and why clients can use a provider, module or git repository. Contacts no origin.',
  tags,
  request: { query: ExplainQuery },
  responses: { 200: jsonResponse(Explanation, 'The findings.'), default: failure },
})

const hidden = createRoute({
  method: 'get',
  path: '/policy',
  operationId: 'listHidden',
  summary: 'Lists the recently requested items that a policy hides, or would hide.',
  tags,
  request: { query: PolicyQuery },
  responses: { 200: jsonResponse(HiddenPage, 'A page of items.'), default: failure },
})

type ListQuery = z.output<typeof PackageQuery | typeof ModuleQuery>
type Parts = Pick<
  Operations,
  'replica' | 'fleet' | 'cacheListing' | 'withPublished' | 'statistics' | 'origins' | 'explain' | 'policy'
>

/** What is cached, and why: `/packages`, `/modules`, `/stats`, `/origins`, `/explain`, `/policy`. */
export function createStockRoutes(parts: Parts): OpenAPIHono<AdminEnv> {
  const routes = createRoutes()
  const scope = parts.replica === undefined ? {} : { replica: parts.replica }
  const fleetFor = (query: z.output<typeof StatisticsQuery>) => (query.scope === 'fleet' ? parts.fleet : undefined)
  const list = async (kind: ItemKind, query: ListQuery, signal: AbortSignal) => {
    const selection = toListingQuery(lowercaseFilters(kind, query))
    const shared = await fleetFor(query)?.list(kind, selection, signal)
    const cached: ListPage<{ item: string }> =
      shared ?? (await parts.cacheListing[kind === 'provider' ? 'listPackages' : 'listModules'](selection, signal))
    const details = query.details === 'true'
    const all =
      query.published === 'true' ? await parts.withPublished(cached, { ...selection, kind, details }) : undefined
    return {
      ...pageOf(all ?? cached),
      ...(shared === undefined ? scope : { indexedAt: shared.indexedAt }),
      ...(all && { uncached: all.uncached }),
      ...(all?.warnings.length && { warnings: all.warnings }),
    }
  }
  routes.openapi(lists.provider, async (context) => {
    const page = await list('provider', context.req.valid('query'), context.req.raw.signal)
    return context.json(page as z.infer<typeof PackagePage>, 200)
  })
  routes.openapi(lists.module, async (context) => {
    const page = await list('module', context.req.valid('query'), context.req.raw.signal)
    return context.json(page as z.infer<typeof ModulePage>, 200)
  })
  routes.openapi(statistics, async (context) => {
    const fleet = await fleetFor(context.req.valid('query'))?.statistics(context.req.raw.signal)
    const own = plain<Omit<Statistics, 'replica'>>(await parts.statistics.read())
    return context.json({ ...own, ...scope, ...(fleet && { fleet }) }, 200)
  })
  routes.openapi(origins, async (context) => {
    return context.json({ items: plain<OriginState[]>(await parts.origins.list()), next: null }, 200)
  })
  routes.openapi(explain, async (context) => {
    const { address, version, policy } = splitVersion(context.req.valid('query'))
    return context.json(plain<Explanation>(await parts.explain.explain(address, version, policy)), 200)
  })
  routes.openapi(hidden, async (context) => {
    const { policy, days, ...page } = context.req.valid('query')
    return context.json(pageOf<HiddenItem>(await parts.policy.listHidden({ policy, days, ...pageRequest(page) })), 200)
  })
  return routes
}

/** Hosts and the addresses of providers are not case-sensitive, and are stored in lowercase. */
function lowercaseFilters(kind: ItemKind, query: ListQuery): ListQuery {
  const { origin, namespace, type } = query
  const provider = kind === 'provider' && { namespace: namespace?.toLowerCase(), type: type?.toLowerCase() }
  return { ...query, origin: origin?.toLowerCase(), ...provider }
}

/** Omits the filters that are not set. */
function toListingQuery({
  scope: _scope,
  published: _published,
  details: _details,
  cursor,
  limit,
  ...filters
}: ListQuery): StockQuery {
  const given = Object.entries(filters).filter(([, value]) => value !== undefined)
  return { ...pageRequest({ cursor, limit }), ...Object.fromEntries(given) }
}
