import type { OpenAPIHono } from '@hono/zod-openapi'
import { type UsageHistoryEntry, UsageHistoryQueryParams, UsageHistoryResponse } from '../../admin-api/usage.ts'
import type { AdminHonoEnv } from './admin-env.ts'
import type { AdminOperations } from './operations.ts'
import { toPaginatedResponse, toPaginationOptions } from './paging.ts'
import { createEmptyAdminRouter, defineAdminRoute, defineJsonResponse } from './route.ts'

const list = defineAdminRoute({
  method: 'get',
  path: '/usage',
  operationId: 'listUsage',
  summary: 'Which callers fetched which versions, the most recent first. In a fleet, from all replicas.',
  tags: ['stock'],
  request: { query: UsageHistoryQueryParams },
  responses: { 200: defineJsonResponse(UsageHistoryResponse, 'A page of fetches.') },
})

/** Who uses what: `/usage`. */
export function createUsageRoutes({
  activity,
  replica,
}: Pick<AdminOperations, 'activity' | 'replica'>): OpenAPIHono<AdminHonoEnv> {
  const routes = createEmptyAdminRouter()
  routes.openapi(list, async (context) => {
    const { cursor, limit, ...filters } = context.req.valid('query')
    const { coverage, ...page } = await activity.listFetches({ ...filters, ...toPaginationOptions({ cursor, limit }) })
    const recording = activity.recordsCallers
    const covered = recording && { coverage: { ...coverage, isFleet: replica !== undefined } }
    return context.json({ ...toPaginatedResponse<UsageHistoryEntry>(page), recording, ...covered }, 200)
  })
  return routes
}
