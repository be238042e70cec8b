import type { OpenAPIHono } from '@hono/zod-openapi'
import { z } from 'zod'
import { FILES_CHOSEN_HEADER, PublishQuery, PublishResult } from '../../admin-api/publish.ts'
import { MirrorError } from '../../base/errors.ts'
import { matchesAddressPattern } from '../../terraform/protocol/address-pattern.ts'
import {
  formatItemAddress,
  parseFullItemAddress,
  parseItemVersionOrThrow,
} from '../../terraform/protocol/item-address.ts'
import type { AdminHonoEnv } from './admin-env.ts'
import type { AdminOperations } from './operations.ts'
import { describeOperatorRoleSource, getRequestOperator } from './operators.ts'
import { enforceMinimumUploadRate } from './request-limits.ts'
import { createEmptyAdminRouter, defineAdminRoute, defineJsonResponse } from './route.ts'
import { streamRequestBody } from './transfer-routes.ts'

const publishing = defineAdminRoute({
  method: 'post',
  path: '/publish',
  operationId: 'publish',
  summary: 'Adds a version of a provider or module to an in-house origin.',
  tags: ['publish'],
  description:
    'For a provider, the body is a tar of its release files. For a module, it is a tar, tar.gz or zip of its directory. A version is never replaced.',
  request: {
    query: PublishQuery,
    headers: z.object({
      [FILES_CHOSEN_HEADER]: z.string().optional().meta({
        description:
          '`true` if the sender has chosen each file of a module, as `terramirror publish` does. Otherwise, a file such as `.env` or `terraform.tfvars` needs `force`.',
      }),
    }),
    body: { required: true, content: { 'application/x-tar': { schema: z.string().meta({ format: 'binary' }) } } },
  },
  responses: { 200: defineJsonResponse(PublishResult, 'The version is published.') },
})

/** `/publish`, the only route that the role `publish` allows. */
export function createPublishRoutes(parts: Pick<AdminOperations, 'publish'>): OpenAPIHono<AdminHonoEnv> {
  const routes = createEmptyAdminRouter()
  routes.openapi(publishing, async (context) => {
    const { incoming } = context.env
    const query = context.req.valid('query')
    const item = parseFullItemAddress(query.address)
    const version = query.version === undefined ? undefined : parseItemVersionOrThrow(item.kind, query.version)
    const address = formatItemAddress(item)
    const { change } = context.var
    change.target = version === undefined ? address : `${address} ${version}`
    const operator = getRequestOperator(incoming)
    const { name, role, addresses = [] } = operator
    const authorize = (served: string): void => {
      if (role !== 'publish' || addresses.some((pattern) => matchesAddressPattern(pattern, served))) return
      const reason = served === address ? '' : ', whose origin has the same directory'
      const message = `${name} may publish only ${addresses.join(', ')}, not ${served}${reason} (${describeOperatorRoleSource(operator)})`
      throw new MirrorError('ROLE_INSUFFICIENT', message, {})
    }
    authorize(address)
    const { signal } = context.req.raw
    const force = query.force === 'true'
    await change.begin(change.target, { force })
    const body = enforceMinimumUploadRate(streamRequestBody(incoming))
    const hasLength = incoming.headers['content-length'] !== undefined
    const areFilesChosen = context.req.valid('header')[FILES_CHOSEN_HEADER] === 'true'
    const options = { signal, authorize, force, hasLength, areFilesChosen }
    const result = await parts.publish({ ...item, version }, body, options)
    change.target = `${address} ${result.version}`
    if (result.outcome === 'published') change.note('added', [change.target])
    return context.json(result, 200)
  })
  return routes
}
