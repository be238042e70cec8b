import type { OpenAPIHono } from '@hono/zod-openapi'
import { ClearWantedRequest, WantedList } from '../../admin-api/wanted.ts'
import type { AdminEnv } from './admin-env.ts'
import type { Operations } from './operations.ts'
import { body, createRoute, createRoutes, failure, jsonResponse, noQuery } from './route.ts'

const list = createRoute({
  method: 'get',
  path: '/wanted',
  operationId: 'listWanted',
  summary: 'What callers needed and the mirror does not have. In a fleet, from all replicas.',
  tags: ['stock'],
  request: { query: noQuery },
  responses: { 200: jsonResponse(WantedList, 'The wanted list.'), default: failure },
})

const clear = createRoute({
  method: 'delete',
  path: '/wanted',
  operationId: 'clearWanted',
  summary: 'Removes the given lines, or all, from the wanted list. What is still needed returns with its next request.',
  tags: ['stock'],
  request: { query: noQuery, body: { ...body(ClearWantedRequest), required: false } },
  responses: { 204: { description: 'The entries are removed.' }, default: failure },
})

/** The wanted list: `/wanted`. */
export function createWantedRoutes({ wanted }: Pick<Operations, 'wanted'>): OpenAPIHono<AdminEnv> {
  const routes = createRoutes()
  routes.openapi(list, async (context) => context.json({ items: await wanted.list(context.req.raw.signal) }, 200))
  routes.openapi(clear, async (context) => {
    await wanted.clear(context.req.valid('json').lines)
    return context.body(null, 204)
  })
  return routes
}
