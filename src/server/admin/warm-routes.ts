import type { OpenAPIHono } from '@hono/zod-openapi'
import type { Context } from 'hono'
import { z } from 'zod'
import type { Fixed } from '../../admin-api/common.ts'
import { findJobFailure, findPlanFailure } from '../../admin-api/job-failure.ts'
import type { Job, JobItem } from '../../admin-api/jobs.ts'
import { WarmFailure, WarmPlan, WarmQuery, WarmRequest, WarmResult, WarmStarted } from '../../admin-api/warm.ts'
import { MirrorError } from '../../base/errors.ts'
import { exchangeOf } from '../http/requests/exchange.ts'
import { errorDocument } from '../http/responses/error-response.ts'
import { isFinal } from '../operations/jobs/job.ts'
import type { AdminEnv } from './admin-env.ts'
import type { AuditLog } from './audit-log.ts'
import { clientOf } from './audited.ts'
import type { Operations } from './operations.ts'
import { operatorOf } from './operators.ts'
import { pageOf } from './paging.ts'
import { allowSilence } from './request-limits.ts'
import { requestInvalid } from './request-problems.ts'
import { createRoute, createRoutes, failure, jsonResponse } from './route.ts'
import { readWarmInput } from './warm-input.ts'

/** A job can wait an hour for each rate limit. */
const MAX_WAIT_MS = 12 * 3_600_000
const MAX_FAILED_ITEMS = 500
const NOTHING_TO_WARM = 'nothing to warm: the request names no provider, module or program'

const warm = createRoute({
  method: 'post',
  path: '/warm',
  operationId: 'warm',
  summary: 'Fetches providers and modules before clients request them, or lists what would be fetched.',
  description: 'A body that is not of the type `application/json` is a lock file. The query overrides the body.',
  tags: ['jobs'],
  request: {
    query: WarmQuery,
    body: {
      required: true,
      content: { 'application/json': { schema: WarmRequest }, 'text/plain': { schema: z.string() } },
    },
  },
  responses: {
    200: jsonResponse(WarmPlan, 'With `dryRun`: what would be fetched.'),
    201: jsonResponse(WarmResult, 'With `wait`: the new job, which has succeeded; `Location` is its path.'),
    202: jsonResponse(WarmStarted, 'The new job; `Location` is its path.'),
    422: jsonResponse(WarmFailure, 'With `wait`: the job or the plan, for which the command would exit with 1.'),
    default: failure,
  },
})

export type WarmRouteParts = Pick<Operations, 'jobs' | 'warm' | 'pins'> & {
  readonly audit: AuditLog
  /** The base path of the routes, for `Location`. */
  readonly base: string
  /** Fires when the mirror stops: requests stop waiting. */
  readonly stopping: AbortSignal
}

/** `/warm`. It validates its own input, because the body need not be JSON. */
export function createWarmRoutes(parts: WarmRouteParts): OpenAPIHono<AdminEnv> {
  const routes = createRoutes()
  routes.openAPIRegistry.registerPath(warm)
  routes.post(warm.path, async (context) => {
    const { wait, strict, ...request } = await readWarmInput(context.req)
    const { change } = context.var
    const { pin, dryRun } = request
    const named = describeWarm(request)
    change.isChange = !dryRun
    change.target = named ?? 'nothing'
    if (named === undefined && (wait || pin !== undefined)) throw requestInvalid([NOTHING_TO_WARM])
    if (dryRun) {
      const plan = await parts.warm.plan(request, AbortSignal.any([context.req.raw.signal, parts.stopping]))
      const reason = wait ? findPlanFailure(plan, { strict }) : undefined
      const result = { ...plan, ...warnIfEmpty(plan.items.length) }
      return reason === undefined ? context.json(result, 200) : fail(context, result, `the dry run failed: ${reason}`)
    }
    const job = await parts.warm.start(request)
    change.target += `: job ${job.id}`
    if (pin !== undefined) await auditPin(context, parts.audit, `${pin}: at the end of job ${job.id}`)
    if (wait) context.set('finish', respondWhenJobEnds.bind(undefined, context, parts, { id: job.id, pin, strict }))
    const started = { ...job, ...(named === undefined && { warnings: [NOTHING_TO_WARM] }) }
    return context.json(started, 202, { Location: `${parts.base}/jobs/${job.id}` })
  })
  return routes
}

/**
 * Sends nothing until the job ends, because the status code is its result. Many proxies mishandle interim responses.
 */
async function respondWhenJobEnds(
  context: Context<AdminEnv>,
  { jobs, pins, base, stopping }: WarmRouteParts,
  { id, pin, strict }: { id: string; pin: string | undefined; strict: boolean | undefined },
): Promise<Response> {
  allowSilence(context.env.incoming)
  const signal = AbortSignal.any([context.req.raw.signal, stopping, AbortSignal.timeout(MAX_WAIT_MS)])
  let job: Fixed<Job> | undefined
  try {
    for await (const { event, data } of jobs.events(id, signal)) if (event === 'job') job = data
  } catch (error) {
    if (!signal.aborted) throw error
  }
  if (job === undefined || !isFinal(job.state)) {
    const message = `stopped waiting for job ${id}, which continues, also after a restart; repeat the request to wait again`
    throw new MirrorError('JOB_UNFINISHED', message, { job: id })
  }
  const hasPinned = job.state === 'done' && job.outcomes.done + job.outcomes.held > 0
  const result = {
    ...job,
    ...pageOf<JobItem>(await jobs.items(id, { outcome: 'failed', limit: MAX_FAILED_ITEMS })),
    ...(hasPinned && pin !== undefined && { pin: await pins.get(pin) }),
    ...(job.state === 'done' && warnIfEmpty(job.progress.total)),
  }
  const reason = findJobFailure(job, { strict })
  if (reason !== undefined) return fail(context, result, `job ${id} failed: ${reason}`)
  return context.json(result, 201, { Location: `${base}/jobs/${id}` })
}

function fail(context: Context<AdminEnv>, result: object, message: string): Response {
  const exchange = exchangeOf(context.env.incoming)
  exchange.error = new MirrorError('WARM_FAILED', message, {})
  return context.json({ ...errorDocument(exchange.error, exchange.id), ...result }, 422)
}

function warnIfEmpty(items: number): { warnings?: string[] } {
  return items === 0 ? { warnings: [NOTHING_TO_WARM] } : {}
}

/** Writes a separate line, so that a search for the action `pin` finds every change to a pin set. */
function auditPin({ env: { incoming } }: Context<AdminEnv>, audit: AuditLog, target: string): Promise<void> {
  const { name: who, oidc } = operatorOf(incoming)
  const requestId = exchangeOf(incoming).id
  return audit.record({ who, ...oidc, client: clientOf(incoming), action: 'pin', target, result: 'done', requestId })
}

/** Undefined if the request is empty. */
function describeWarm({ providers, modules, lockFiles, configuration }: WarmRequest): string | undefined {
  const counts = {
    providers: providers.length,
    modules: modules.length,
    'lock files': lockFiles.length,
    'files of a configuration': Object.keys(configuration).length,
  }
  const parts = Object.entries(counts).flatMap(([name, count]) => (count === 0 ? [] : [`${count} ${name}`]))
  return parts.join(', ') || undefined
}
