import type { OpenAPIHono } from '@hono/zod-openapi'
import { PurgeUnpinnedRequest, PurgeUnpinnedResult } from '../../admin-api/changes.ts'
import { pluralize } from '../../base/plural.ts'
import { redactInput } from '../../base/redaction.ts'
import { AUDIT_INTERRUPTED } from '../operations/audit/audit-log.ts'
import { TARGET_WORDS } from '../operations/audit/audit-target.ts'
import type { AdminHonoEnv } from './admin-env.ts'
import { redactPasswordInNamePrefix } from './audit-middleware.ts'
import type { AdminOperations } from './operations.ts'
import { disableIdleTimeout } from './request-limits.ts'
import { createEmptyAdminRouter, defineAdminRoute, defineJsonBody, defineJsonResponse } from './route.ts'

const route = defineAdminRoute({
  method: 'post',
  path: '/purge',
  operationId: 'purgeUnpinned',
  summary: 'Removes what no pin set includes. Unless a cached item is pinned, it needs `prefix` or `unusedFor`.',
  tags: ['changes'],
  request: { body: defineJsonBody(PurgeUnpinnedRequest) },
  responses: { 200: defineJsonResponse(PurgeUnpinnedResult, 'What was removed, or with `dryRun` would be.') },
})

/** `/purge`. A cleanup stops when the client disconnects, or when `stopping` fires. */
export function createPurgeUnpinnedRoutes({
  cleanup,
  stopping,
}: Pick<AdminOperations, 'cleanup'> & { readonly stopping: AbortSignal }): OpenAPIHono<AdminHonoEnv> {
  const routes = createEmptyAdminRouter()
  routes.openapi(route, async (context) => {
    const request = context.req.valid('json')
    const { prefix, unusedFor, dryRun } = request
    const { change } = context.var
    const filters = [
      prefix && `of ${redactPasswordInNamePrefix(prefix)}`,
      unusedFor && `unused for ${redactInput(unusedFor)}`,
    ]
    if (dryRun) change.discard()
    await change.begin(['unpinned items', ...filters.filter(Boolean)].join(' '))
    disableIdleTimeout(context.env.incoming)
    const signal = AbortSignal.any([context.req.raw.signal, stopping])
    const result = await cleanup.run(request, signal, change)
    change.target += `: ${pluralize(result.removed.length, 'item')}, ${result.bytes}${TARGET_WORDS.bytes}`
    stopping.throwIfAborted()
    if (signal.aborted) await change.end(AUDIT_INTERRUPTED)
    return context.json(result, 200)
  })
  return routes
}
