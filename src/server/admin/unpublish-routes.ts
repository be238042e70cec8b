import type { OpenAPIHono } from '@hono/zod-openapi'
import { UnpublishPreview, UnpublishPreviewQuery, UnpublishQuery, UnpublishResult } from '../../admin-api/publish.ts'
import {
  assertItemVersion,
  formatItemName,
  type ItemVersion,
  parseFullAddress,
} from '../../terraform/protocol/item-address.ts'
import type { AdminEnv } from './admin-env.ts'
import type { Operations } from './operations.ts'
import { createRoute, createRoutes, failure, jsonResponse } from './route.ts'

const previewing = createRoute({
  method: 'get',
  path: '/unpublish',
  operationId: 'previewUnpublish',
  summary: 'Shows where a version of an in-house origin is stored, and who fetched it.',
  tags: ['publish'],
  request: { query: UnpublishPreviewQuery },
  responses: { 200: jsonResponse(UnpublishPreview, 'What would be deleted.'), default: failure },
})

const unpublishing = createRoute({
  method: 'post',
  path: '/unpublish',
  operationId: 'unpublish',
  summary: 'Deletes every copy of a version of an in-house origin, also pinned ones, and reserves its number.',
  tags: ['publish'],
  description: 'It is safe to repeat, and finishes what an interrupted request began.',
  request: { query: UnpublishQuery },
  responses: { 200: jsonResponse(UnpublishResult, 'The version is no longer served.'), default: failure },
})

/** `/unpublish`. The role `publish` does not allow it, so that a leaked CI token cannot destroy releases. */
export function createUnpublishRoutes({ unpublish }: Pick<Operations, 'unpublish'>): OpenAPIHono<AdminEnv> {
  const routes = createRoutes()
  routes.openapi(previewing, async (context) => {
    return context.json(await unpublish.preview(parseItemVersion(context.req.valid('query'))), 200)
  })
  routes.openapi(unpublishing, async (context) => {
    const query = context.req.valid('query')
    const [item, forget] = [parseItemVersion(query), query.forget === 'true']
    context.var.change.target = `${formatItemName(item)}${forget ? ' with forget' : ''}`
    return context.json(await unpublish.run(item, { forget }), 200)
  })
  return routes
}

function parseItemVersion({ address, version }: { address: string; version: string }): ItemVersion {
  const item = parseFullAddress(address)
  return { ...item, version: assertItemVersion(item.kind, version) }
}
