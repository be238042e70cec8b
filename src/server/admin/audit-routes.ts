import type { OpenAPIHono } from '@hono/zod-openapi'
import { type AuditLogLine, AuditPage, AuditQuery } from '../../admin-api/audit.ts'
import type { AdminHonoEnv } from './admin-env.ts'
import { searchAuditLog } from './audit-search.ts'
import { toPaginatedResponse, toPaginationOptions } from './paging.ts'
import { createEmptyAdminRouter, defineAdminRoute, defineJsonResponse } from './route.ts'

const list = defineAdminRoute({
  method: 'get',
  path: '/audit',
  operationId: 'listAudit',
  summary: 'Who changed or exported what, the most recent first. In a fleet, at this replica.',
  tags: ['stock'],
  request: { query: AuditQuery },
  responses: { 200: defineJsonResponse(AuditPage, 'A page of the audit log.') },
})

/** The audit log: `/audit`. */
export function createAuditRoutes(parts: Parameters<typeof searchAuditLog>[0]): OpenAPIHono<AdminHonoEnv> {
  const routes = createEmptyAdminRouter()
  routes.openapi(list, async (context) => {
    const { cursor, limit, ...filters } = context.req.valid('query')
    const { coverage, ...page } = await searchAuditLog(parts, { ...filters, ...toPaginationOptions({ cursor, limit }) })
    return context.json({ ...toPaginatedResponse<AuditLogLine>(page), coverage }, 200)
  })
  return routes
}
