import type { OpenAPIHono } from '@hono/zod-openapi'
import { z } from 'zod'
import { PurgeQuery, PurgeResult } from '../../admin-api/changes.ts'
import { type CachedRepository, CachedRepositoryListQuery, CachedRepositoryPage } from '../../admin-api/inventory.ts'
import {
  assertUnambiguous,
  formatRepositoryAddress,
  parseRepositoryFromGitSource,
} from '../../terraform/protocol/repository-address.ts'
import type { AdminHonoEnv } from './admin-env.ts'
import type { AdminOperations } from './operations.ts'
import { toFleetInventoryPageResponse, toPaginatedResponse, toPaginationOptions } from './paging.ts'
import { asMutable, createEmptyAdminRouter, defineAdminRoute, defineJsonResponse } from './route.ts'

const list = defineAdminRoute({
  method: 'get',
  path: '/repositories',
  operationId: 'listRepositories',
  summary: 'The cached git repositories, by name.',
  tags: ['stock'],
  request: { query: CachedRepositoryListQuery },
  responses: { 200: defineJsonResponse(CachedRepositoryPage, 'A page of repositories.') },
})

const purge = defineAdminRoute({
  method: 'delete',
  path: '/repositories',
  operationId: 'purgeRepository',
  summary: 'Removes one git repository, unless it is pinned.',
  tags: ['changes'],
  // The address is not in the path, because it has any number of slashes.
  request: { query: PurgeQuery.extend({ address: z.string().max(512) }) },
  responses: { 200: defineJsonResponse(PurgeResult, 'What was removed.') },
})

/** Cached git repositories: `/repositories`. */
export function createRepositoryRoutes({
  repositories,
  replica,
  fleet,
}: Pick<AdminOperations, 'repositories' | 'replica' | 'fleet'>): OpenAPIHono<AdminHonoEnv> {
  const routes = createEmptyAdminRouter()
  routes.openapi(list, async (context) => {
    const { scope, cursor, limit, ...filters } = context.req.valid('query')
    await assertUnambiguous(filters.address ?? '', repositories.listHosts)
    const query = { ...filters, ...toPaginationOptions({ cursor, limit }) }
    if (scope === 'fleet' && fleet !== undefined)
      return context.json(
        toFleetInventoryPageResponse(await fleet.listRepositories(query, context.req.raw.signal)),
        200,
      )
    const hosts = await repositories.listHosts()
    const page = await repositories.list(query)
    const coverage = replica !== undefined && { replica, ...(await fleet?.readUsage(page.items)) }
    return context.json({ ...toPaginatedResponse<CachedRepository>(page), hosts, ...coverage }, 200)
  })
  routes.openapi(purge, async (context) => {
    const { address: name, forget } = context.req.valid('query')
    await assertUnambiguous(name, repositories.listHosts)
    const address = parseRepositoryFromGitSource(name)
    const options = { forget: forget === 'true', audit: context.var.change }
    await options.audit.begin(formatRepositoryAddress(address), { forget: options.forget })
    return context.json(asMutable<PurgeResult>(await repositories.purge(address, options)), 200)
  })
  return routes
}
