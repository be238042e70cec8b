import type { OpenAPIHono } from '@hono/zod-openapi'
import { WantedList } from '../../admin-api/wanted.ts'
import type { AdminEnv } from './admin-env.ts'
import type { Operations } from './operations.ts'
import { createRoute, createRoutes, failure, jsonResponse, noQuery } from './route.ts'

const list = createRoute({
  method: 'get',
  path: '/wanted',
  operationId: 'listWanted',
  summary: 'What callers needed and the mirror does not have. In a fleet, from all replicas.',
  tags: ['stock'],
  request: { query: noQuery },
  responses: { 200: jsonResponse(WantedList, 'The wanted list.'), default: failure },
})

/** The wanted list: `/wanted`. */
export function createWantedRoutes({ wanted }: Pick<Operations, 'wanted'>): OpenAPIHono<AdminEnv> {
  const routes = createRoutes()
  routes.openapi(list, async (context) => context.json({ items: await wanted.list(context.req.raw.signal) }, 200))
  return routes
}
