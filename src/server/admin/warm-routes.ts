import type { OpenAPIHono } from '@hono/zod-openapi'
import type { Context } from 'hono'
import { z } from 'zod'
import type { DeepReadonly } from '../../admin-api/common.ts'
import {
  countFailedJobItems,
  countUnavailablePlanItems,
  findJobFailure,
  findWarmPlanFailure,
  type WarmFailureKind,
} from '../../admin-api/job-failure.ts'
import { type Job, type JobItem, MAX_LISTED_JOB_ITEMS } from '../../admin-api/jobs.ts'
import {
  WarmDryRunResponse,
  WarmFailureResponse,
  WarmQuery,
  WarmRequest,
  WarmResult,
  WarmStartedResponse,
} from '../../admin-api/warm.ts'
import { MirrorError } from '../../base/errors.ts'
import { pluralize } from '../../base/plural.ts'
import { getRequestLogContext } from '../http/requests/request-log-context.ts'
import { toErrorResponseBody } from '../http/responses/error-response.ts'
import type { AuditLog } from '../operations/audit/audit-log.ts'
import { TARGET_WORDS } from '../operations/audit/audit-target.ts'
import { isFinalJobState } from '../operations/jobs/job.ts'
import type { AdminHonoEnv } from './admin-env.ts'
import { readJobWithItems } from './job-with-items.ts'
import type { AdminOperations, WarmRequestWithLimits } from './operations.ts'
import { getRequestOperator } from './operators.ts'
import { disableIdleTimeout } from './request-limits.ts'
import { createInvalidRequestError } from './request-problems.ts'
import { createEmptyAdminRouter, defineAdminRoute, defineJsonResponse } from './route.ts'
import { readWarmHttpRequest } from './warm-http-request.ts'
import { assertMayUsePinSet, findWarmLimits } from './warm-role.ts'

/** A job can wait an hour for each rate limit. */
const MAX_WAIT_MS = 12 * 3_600_000
const NOTHING_TO_WARM = 'nothing to warm: the request names no provider, module or program'

const warm = defineAdminRoute({
  method: 'post',
  path: '/warm',
  operationId: 'warm',
  summary: 'Fetches providers and modules before clients request them, or lists what would be fetched.',
  description:
    'A string in `providers` or `modules` stands for `{ "source": STRING }`. A body that is not JSON is a lock file, or several concatenated ones. The query overrides the body.',
  tags: ['jobs'],
  request: {
    query: WarmQuery,
    body: {
      required: true,
      content: { 'application/json': { schema: WarmRequest }, 'text/plain': { schema: z.string() } },
    },
  },
  responses: {
    200: defineJsonResponse(WarmDryRunResponse, 'With `dryRun`: what would be fetched.'),
    201: defineJsonResponse(WarmResult, 'With `wait`: the new job, which has succeeded; `Location` is its path.'),
    202: defineJsonResponse(WarmStartedResponse, 'The new job; `Location` is its path.'),
    422: defineJsonResponse(
      WarmFailureResponse,
      'With `wait`: the job or the plan, for which the command would exit with 1.',
    ),
  },
})

export type WarmRouteParts = Pick<AdminOperations, 'jobs' | 'warm' | 'pins'> & {
  readonly audit: AuditLog
  /** The base path of the routes, for `Location`. */
  readonly base: string
  /** Fires when the mirror stops: requests stop waiting. */
  readonly stopping: AbortSignal
}

/** `/warm`. It validates its own input, because the body need not be JSON. */
export function createWarmRoutes(parts: WarmRouteParts): OpenAPIHono<AdminHonoEnv> {
  const routes = createEmptyAdminRouter()
  routes.openAPIRegistry.registerPath(warm)
  routes.post(warm.path, async (context) => {
    const { wait, wantsVerdict, ...posted } = await readWarmHttpRequest(context.req)
    const operator = getRequestOperator(context.env.incoming)
    const limitedTo = findWarmLimits(operator)
    const request = { ...posted, ...(limitedTo && { limitedTo }) }
    const { change } = context.var
    const { pin, strict, dryRun, platforms, followModules, allowMissing } = request
    const named = describeWarm(request)
    if (dryRun) change.discard()
    await change.begin(named ?? 'nothing', { pin, strict, platforms, followModules, allowMissing })
    if (pin !== undefined) assertMayUsePinSet(operator, pin)
    const isEmpty = named === undefined
    if (isEmpty && (wait || pin !== undefined)) throw createInvalidRequestError([NOTHING_TO_WARM])
    if (dryRun) return await planWarm(context, parts, request, { strict, wantsVerdict })
    return await startWarm(context, parts, request, { wait, isEmpty })
  })
  return routes
}

async function planWarm(
  context: Context<AdminHonoEnv>,
  parts: WarmRouteParts,
  request: WarmRequestWithLimits,
  { strict, wantsVerdict }: { strict: boolean; wantsVerdict: boolean },
): Promise<Response> {
  const plan = await parts.warm.plan(request, AbortSignal.any([context.req.raw.signal, parts.stopping]))
  const failure = wantsVerdict ? findWarmPlanFailure(plan, { strict }) : undefined
  const result = { ...plan, ...warnIfEmpty(plan.items.length) }
  if (failure === undefined) return context.json(result, 200)
  return fail(context, result, `the dry run failed: ${describeFailure(failure, countUnavailablePlanItems(plan))}`)
}

/** Starts the job, and responds with 202. With `wait`, the job's result replaces that response. */
async function startWarm(
  context: Context<AdminHonoEnv>,
  parts: WarmRouteParts,
  request: WarmRequestWithLimits,
  { wait, isEmpty }: { wait: boolean; isEmpty: boolean },
): Promise<Response> {
  const { change } = context.var
  const { pin } = request
  const job = await parts.warm.start(request, change)
  change.target += TARGET_WORDS.job + job.id
  if (pin !== undefined) {
    // The pin gets its own audit entry, so that a search for the action `pin` finds every change to a pin set.
    const target = `${pin}${TARGET_WORDS.pinJob}${job.id}`
    await parts.audit.record([{ ...change.caller, action: 'pin', target, result: 'done' }])
  }
  if (wait) context.set('finish', respondWhenJobEnds.bind(undefined, context, parts, { id: job.id, pin }))
  const started = { ...job, ...(isEmpty && { warnings: [NOTHING_TO_WARM] }) }
  return context.json(started, 202, { Location: `${parts.base}/jobs/${job.id}` })
}

/**
 * Sends nothing until the job ends, because the status code is its result. Many proxies mishandle interim responses.
 */
async function respondWhenJobEnds(
  context: Context<AdminHonoEnv>,
  { jobs, pins, base, stopping }: WarmRouteParts,
  { id, pin }: { id: string; pin: string | undefined },
): Promise<Response> {
  disableIdleTimeout(context.env.incoming)
  const signal = AbortSignal.any([context.req.raw.signal, stopping, AbortSignal.timeout(MAX_WAIT_MS)])
  let job: DeepReadonly<Job> | undefined
  try {
    for await (const { event, data } of jobs.events(id, signal)) if (event === 'job') job = data
  } catch (error) {
    if (!signal.aborted) throw error
  }
  if (job === undefined || !isFinalJobState(job.state)) {
    const message = `stopped waiting for job ${id}, which continues, also after a restart; repeat the request to wait again`
    throw new MirrorError('JOB_UNFINISHED', message, { job: id })
  }
  const hasCached = job.state === 'done' && job.outcomes.done + job.outcomes.held > 0
  const result = {
    ...(await readJobWithItems(jobs, job, { outcome: 'failed', limit: MAX_LISTED_JOB_ITEMS })),
    ...(hasCached && pin !== undefined && { pin: await pins.get(pin) }),
    ...(job.state === 'done' && warnIfEmpty(job.progress.total)),
    ...(hasCached && warnOfNotes((await jobs.items(id, { limit: job.progress.total })).items)),
  }
  const failure = findJobFailure(job)
  if (failure === undefined) return context.json(result, 201, { Location: `${base}/jobs/${id}` })
  const reason =
    failure === 'unfinished'
      ? (job.reason ?? `its state is ${job.state}`)
      : describeFailure(failure, countFailedJobItems(job))
  return fail(context, result, `job ${id} failed: ${reason}`)
}

function describeFailure(kind: WarmFailureKind, failedCount: number): string {
  if (kind === 'items') return `${failedCount} of its items could not be fetched`
  return 'not everything is covered; fix what coverage.notCovered lists, or accept a partial result with strict=false'
}

function fail(context: Context<AdminHonoEnv>, result: object, message: string): Response {
  const logContext = getRequestLogContext(context.env.incoming)
  logContext.error = new MirrorError('WARM_FAILED', message, {})
  return context.json({ ...toErrorResponseBody(logContext.error, logContext.id), ...result }, 422)
}

/** An item can succeed with a reason, such as that a policy hides it from clients. */
function warnOfNotes(items: readonly DeepReadonly<JobItem>[]): { warnings?: string[] } {
  const noted = items.filter(({ outcome, reason }) => reason && (outcome === 'done' || outcome === 'held'))
  const warnings = noted.slice(0, MAX_LISTED_JOB_ITEMS).map(({ item, reason }) => `${item}: ${reason}`)
  return warnings.length === 0 ? {} : { warnings }
}

function warnIfEmpty(items: number): { warnings?: string[] } {
  return items === 0 ? { warnings: [NOTHING_TO_WARM] } : {}
}

/** Undefined if the request is empty. */
export function describeWarm({ providers, modules, lockFiles, configuration }: WarmRequest): string | undefined {
  const files = Object.keys(configuration).length
  const parts = [
    providers.length > 0 && pluralize(providers.length, 'provider'),
    modules.length > 0 && pluralize(modules.length, 'module'),
    lockFiles.length > 0 && pluralize(lockFiles.length, 'lock file'),
    files > 0 && `${pluralize(files, 'file')} of a configuration`,
  ].filter(Boolean)
  return parts.join(', ') || undefined
}
