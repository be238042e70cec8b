import type { OpenAPIHono } from '@hono/zod-openapi'
import { z } from 'zod'
import { VerifyCacheRequest } from '../../admin-api/changes.ts'
import { Job, JobItemsQuery, JobListResponse, JobsQuery, JobWithItems } from '../../admin-api/jobs.ts'
import { TARGET_WORDS } from '../operations/audit/audit-target.ts'
import type { AdminHonoEnv } from './admin-env.ts'
import { redactPasswordInNamePrefix } from './audit-middleware.ts'
import { sendJobEvents } from './job-events.ts'
import { readJobWithItems } from './job-with-items.ts'
import type { AdminOperations } from './operations.ts'
import { getRequestOperator } from './operators.ts'
import { toPaginatedResponse, toPaginationOptions } from './paging.ts'
import { asMutable, createEmptyAdminRouter, defineAdminRoute, defineJsonBody, defineJsonResponse } from './route.ts'
import { assertMayUseJob, findJobOwner } from './warm-role.ts'

const params = z.object({ id: z.string().min(1).max(64) })
const tags = ['jobs']

const list = defineAdminRoute({
  method: 'get',
  path: '/jobs',
  operationId: 'listJobs',
  summary: 'The jobs, newest first.',
  tags,
  request: { query: JobsQuery },
  responses: { 200: defineJsonResponse(JobListResponse, 'A page of jobs.') },
})

const show = defineAdminRoute({
  method: 'get',
  path: '/jobs/{id}',
  operationId: 'showJob',
  summary: 'One job with a page of its items.',
  tags,
  request: { params, query: JobItemsQuery },
  responses: { 200: defineJsonResponse(JobWithItems, 'The job.') },
})

const events = defineAdminRoute({
  method: 'get',
  path: '/jobs/{id}/events',
  operationId: 'followJob',
  summary: 'Streams the progress of a job as server-sent events, from its current state to its end.',
  description:
    'Each event is a `JobEvent`: `event:` names its kind, `data:` is its JSON on one line. The last event is a `job` in a final state; then the stream ends.',
  tags,
  request: { params },
  responses: {
    200: { description: 'The events.', content: { 'text/event-stream': { schema: z.string() } } },
  },
})

const cancel = defineAdminRoute({
  method: 'delete',
  path: '/jobs/{id}',
  operationId: 'cancelJob',
  summary: 'Cancels a job. Items that it has fetched stay cached.',
  tags,
  request: { params },
  responses: { 200: defineJsonResponse(Job, 'The job. A job that had already ended is unchanged.') },
})

const verify = defineAdminRoute({
  method: 'post',
  path: '/verify',
  operationId: 'verify',
  summary: 'Verifies the hashes of everything in the cache.',
  tags,
  request: { body: defineJsonBody(VerifyCacheRequest) },
  responses: { 202: defineJsonResponse(Job, 'The new job; `Location` is its path.') },
})

export type JobRouteParts = Pick<AdminOperations, 'jobs' | 'verify'> & {
  /** The base path of the routes, for `Location`. */
  readonly base: string
  /** Fires when the mirror stops, which ends event streams. */
  readonly stopping: AbortSignal
}

/** `/jobs`, and `/verify`, which starts a job. */
export function createJobRoutes({ jobs, base, stopping, ...operations }: JobRouteParts): OpenAPIHono<AdminHonoEnv> {
  const routes = createEmptyAdminRouter()
  routes.openapi(list, async (context) => {
    const owner = findJobOwner(getRequestOperator(context.env.incoming))
    const { succeeded, ...query } = context.req.valid('query')
    const page = await jobs.list({
      ...toPaginationOptions(query),
      ...(owner && { owner }),
      ...(succeeded && { succeeded: succeeded === 'true' }),
    })
    return context.json(toPaginatedResponse<Job>(page), 200)
  })
  routes.openapi(show, async (context) => {
    const { id } = context.req.valid('param')
    await assertMayUseJob(getRequestOperator(context.env.incoming), id, jobs)
    const { outcome, ...query } = context.req.valid('query')
    const page = { ...toPaginationOptions(query), ...(outcome && { outcome }) }
    return context.json(await readJobWithItems(jobs, await jobs.get(id), page), 200)
  })
  routes.openapi(events, async (context) => {
    const { id } = context.req.valid('param')
    await assertMayUseJob(getRequestOperator(context.env.incoming), id, jobs)
    // An unknown job must get an error response, not an empty stream.
    await jobs.get(id)
    return sendJobEvents(context, (signal) => jobs.events(id, signal), stopping)
  })
  routes.openapi(cancel, async (context) => {
    const { id } = context.req.valid('param')
    await context.var.change.begin(id)
    await assertMayUseJob(getRequestOperator(context.env.incoming), id, jobs)
    return context.json(asMutable<Job>(await jobs.cancel(id)), 200)
  })
  routes.openapi(verify, async (context) => {
    const request = context.req.valid('json')
    const { change } = context.var
    await change.begin(redactPasswordInNamePrefix(request.prefix) || 'everything', { repair: request.repair })
    const job = await operations.verify.start(request, change)
    change.target += TARGET_WORDS.job + job.id
    return context.json(asMutable<Job>(job), 202, { Location: `${base}/jobs/${job.id}` })
  })
  return routes
}
