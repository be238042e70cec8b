import type { OpenAPIHono } from '@hono/zod-openapi'
import { z } from 'zod'
import { PinName, PinPage, PinRequest, PinSet } from '../../admin-api/changes.ts'
import { pageQuery } from '../../admin-api/common.ts'
import type { AdminEnv } from './admin-env.ts'
import type { Operations } from './operations.ts'
import { pageOf, pageRequest } from './paging.ts'
import { body, createRoute, createRoutes, failure, jsonResponse, noQuery, plain } from './route.ts'

const tags = ['pins']
const params = z.object({ name: PinName })

const listPins = createRoute({
  method: 'get',
  path: '/pins',
  operationId: 'listPins',
  summary: 'The pin sets, by name.',
  tags,
  request: { query: pageQuery },
  responses: { 200: jsonResponse(PinPage, 'A page of sets.'), default: failure },
})

const showPin = createRoute({
  method: 'get',
  path: '/pins/{name}',
  operationId: 'showPin',
  summary: 'One pin set.',
  tags,
  request: { params, query: noQuery },
  responses: { 200: jsonResponse(PinSet, 'The set.'), default: failure },
})

const pin = createRoute({
  method: 'put',
  path: '/pins/{name}',
  operationId: 'pin',
  summary: 'Creates or replaces a pin set. Pinned items are never evicted or purged.',
  tags,
  request: { params, query: noQuery, body: body(PinRequest) },
  responses: { 200: jsonResponse(PinSet, 'The updated set.'), default: failure },
})

const unpin = createRoute({
  method: 'delete',
  path: '/pins/{name}',
  operationId: 'unpin',
  summary: 'Deletes a pin set. Its items stay cached until they are evicted or purged.',
  tags,
  request: { params, query: noQuery },
  responses: { 204: { description: 'The set was deleted.' }, default: failure },
})

/** Pin sets: `/pins`. */
export function createPinRoutes({ pins }: Pick<Operations, 'pins'>): OpenAPIHono<AdminEnv> {
  const routes = createRoutes()
  routes.openapi(listPins, async (context) => {
    return context.json(pageOf<PinSet>(await pins.list(pageRequest(context.req.valid('query')))), 200)
  })
  routes.openapi(showPin, async (context) =>
    context.json(plain<PinSet>(await pins.get(context.req.valid('param').name)), 200),
  )
  routes.openapi(pin, async (context) => {
    const { name } = context.req.valid('param')
    context.var.change.target = name
    return context.json(plain<PinSet>(await pins.put(name, context.req.valid('json'))), 200)
  })
  routes.openapi(unpin, async (context) => {
    const { name } = context.req.valid('param')
    context.var.change.target = name
    await pins.delete(name)
    return context.body(null, 204)
  })
  return routes
}
