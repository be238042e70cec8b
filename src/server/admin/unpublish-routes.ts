import type { OpenAPIHono } from '@hono/zod-openapi'
import { UnpublishPreview, UnpublishPreviewQuery, UnpublishQuery, UnpublishResult } from '../../admin-api/publish.ts'
import {
  formatItemName,
  type ItemVersion,
  parseFullItemAddress,
  parseItemVersionOrThrow,
} from '../../terraform/protocol/item-address.ts'
import { TARGET_WORDS } from '../operations/audit/audit-target.ts'
import type { AdminHonoEnv } from './admin-env.ts'
import type { AdminOperations } from './operations.ts'
import { createEmptyAdminRouter, defineAdminRoute, defineJsonResponse } from './route.ts'

const previewing = defineAdminRoute({
  method: 'get',
  path: '/unpublish',
  operationId: 'previewUnpublish',
  summary: 'Shows where a version of an in-house origin is stored, and who fetched it.',
  tags: ['publish'],
  request: { query: UnpublishPreviewQuery },
  responses: { 200: defineJsonResponse(UnpublishPreview, 'What would be deleted.') },
})

const unpublishing = defineAdminRoute({
  method: 'post',
  path: '/unpublish',
  operationId: 'unpublish',
  summary: 'Deletes every copy of a version of an in-house origin, also pinned ones, and reserves its number.',
  tags: ['publish'],
  description: 'It is safe to repeat, and finishes what an interrupted request began.',
  request: { query: UnpublishQuery },
  responses: { 200: defineJsonResponse(UnpublishResult, 'The version is no longer served.') },
})

/** `/unpublish`. The role `publish` does not allow it, so that a leaked CI token cannot destroy releases. */
export function createUnpublishRoutes({ unpublish }: Pick<AdminOperations, 'unpublish'>): OpenAPIHono<AdminHonoEnv> {
  const routes = createEmptyAdminRouter()
  routes.openapi(previewing, async (context) => {
    return context.json(await unpublish.preview(parseItemVersion(context.req.valid('query'))), 200)
  })
  routes.openapi(unpublishing, async (context) => {
    const query = context.req.valid('query')
    const [item, forget] = [parseItemVersion(query), query.forget === 'true']
    const { change } = context.var
    await change.begin(`${formatItemName(item)}${forget ? TARGET_WORDS.forget : ''}`, { forget })
    const result = await unpublish.run(item, { forget })
    if (result.removed.length > 0 || result.forgotten)
      change.note(result.forgotten ? 'forgotten' : 'removed', [formatItemName(item)])
    return context.json(result, 200)
  })
  return routes
}

function parseItemVersion({ address, version }: { address: string; version: string }): ItemVersion {
  const item = parseFullItemAddress(address)
  return { ...item, version: parseItemVersionOrThrow(item.kind, version) }
}
