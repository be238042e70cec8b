import type { OpenAPIHono } from '@hono/zod-openapi'
import { ClearWantedRequest, WantedList } from '../../admin-api/wanted.ts'
import type { AdminHonoEnv } from './admin-env.ts'
import type { AdminOperations } from './operations.ts'
import { createEmptyAdminRouter, defineAdminRoute, defineJsonBody, defineJsonResponse } from './route.ts'

const list = defineAdminRoute({
  method: 'get',
  path: '/wanted',
  operationId: 'listWanted',
  summary: 'What callers needed and the mirror does not have. In a fleet, from all replicas.',
  tags: ['stock'],
  responses: { 200: defineJsonResponse(WantedList, 'The wanted list.') },
})

const clear = defineAdminRoute({
  method: 'delete',
  path: '/wanted',
  operationId: 'clearWanted',
  summary: 'Removes the given lines, or all, from the wanted list. What is still needed returns with its next request.',
  tags: ['stock'],
  request: { body: { ...defineJsonBody(ClearWantedRequest), required: false } },
  responses: { 204: { description: 'The entries are removed.' } },
})

/** The wanted list: `/wanted`. */
export function createWantedRoutes({
  wanted,
  reportWanted,
}: Pick<AdminOperations, 'wanted' | 'reportWanted'>): OpenAPIHono<AdminHonoEnv> {
  const routes = createEmptyAdminRouter()
  routes.openapi(list, async (context) => context.json(await reportWanted(context.req.raw.signal), 200))
  routes.openapi(clear, async (context) => {
    await wanted.clear(context.req.valid('json').lines)
    return context.body(null, 204)
  })
  return routes
}
