import type { OpenAPIHono } from '@hono/zod-openapi'
import { z } from 'zod'
import { PurgeQuery, PurgeResult } from '../../admin-api/changes.ts'
import { type CachedRepository, RepositoryPage, RepositoryQuery } from '../../admin-api/stock.ts'
import { formatRepositoryAddress, parseRepositoryName } from '../../terraform/protocol/repository-address.ts'
import type { AdminEnv } from './admin-env.ts'
import type { Operations } from './operations.ts'
import { fleetPageOf, pageOf, pageRequest } from './paging.ts'
import { createRoute, createRoutes, failure, jsonResponse, plain } from './route.ts'

const list = createRoute({
  method: 'get',
  path: '/repositories',
  operationId: 'listRepositories',
  summary: 'The cached git repositories, by name.',
  tags: ['stock'],
  request: { query: RepositoryQuery },
  responses: { 200: jsonResponse(RepositoryPage, 'A page of repositories.'), default: failure },
})

const purge = createRoute({
  method: 'delete',
  path: '/repositories',
  operationId: 'purgeRepository',
  summary: 'Removes one git repository, unless it is pinned.',
  tags: ['changes'],
  // The address is not in the path, because it has any number of slashes.
  request: { query: PurgeQuery.extend({ address: z.string().max(512) }) },
  responses: { 200: jsonResponse(PurgeResult, 'What was removed.'), default: failure },
})

/** Cached git repositories: `/repositories`. */
export function createRepositoryRoutes({
  repositories,
  replica,
  fleet,
}: Pick<Operations, 'repositories' | 'replica' | 'fleet'>): OpenAPIHono<AdminEnv> {
  const routes = createRoutes()
  routes.openapi(list, async (context) => {
    const { scope, cursor, limit, ...filters } = context.req.valid('query')
    const query = { ...filters, ...pageRequest({ cursor, limit }) }
    if (scope === 'fleet' && fleet !== undefined)
      return context.json(fleetPageOf(await fleet.listRepositories(query, context.req.raw.signal)), 200)
    const page = await repositories.list(query)
    return context.json({ ...pageOf<CachedRepository>(page), ...(replica !== undefined && { replica }) }, 200)
  })
  routes.openapi(purge, async (context) => {
    const { address: name, forget } = context.req.valid('query')
    const address = parseRepositoryName(name)
    context.var.change.target = formatRepositoryAddress(address)
    return context.json(plain<PurgeResult>(await repositories.purge(address, { forget: forget === 'true' })), 200)
  })
  return routes
}
