import { OpenAPIHono } from '@hono/zod-openapi'
import type { HonoRequest, MiddlewareHandler } from 'hono'
import { except } from 'hono/combine'
import { HTTPException } from 'hono/http-exception'
import { routePath } from 'hono/route'
import { hasErrorCode, MirrorError, toError } from '../../base/errors.ts'
import { getRequestLogContext } from '../http/requests/request-log-context.ts'
import { toErrorResponse } from '../http/responses/error-response.ts'
import type { AuditLog } from '../operations/audit/audit-log.ts'
import type { AdminHonoEnv } from './admin-env.ts'
import { ADMIN_API_BASE_PATH } from './admin-request-listener.ts'
import { createAuditMiddleware, redactPasswordInNamePrefix } from './audit-middleware.ts'
import { createAuditRoutes } from './audit-routes.ts'
import { createPurgeAndRefreshRoutes } from './change-routes.ts'
import { createInventoryRoutes } from './inventory-routes.ts'
import { createJobRoutes } from './job-routes.ts'
import { createOpenApiRoutes } from './openapi-document.ts'
import type { AdminOperations } from './operations.ts'
import { type AdminOperator, describeOperatorRoleSource, getRequestOperator } from './operators.ts'
import { createPinRoutes } from './pin-routes.ts'
import { createPublishRoutes } from './publish-routes.ts'
import { createPurgeUnpinnedRoutes } from './purge-unpinned-routes.ts'
import { createRepositoryRoutes } from './repository-routes.ts'
import { limitConcurrentAdminTransfers, limitRequestBodies } from './request-limits.ts'
import { createInvalidRequestError } from './request-problems.ts'
import { createExportImportRoutes } from './transfer-routes.ts'
import { createUnpublishRoutes } from './unpublish-routes.ts'
import { createUsageRoutes } from './usage-routes.ts'
import { createWantedRoutes } from './wanted-routes.ts'
import { WARM_ROLE_OPERATIONS } from './warm-role.ts'
import { createWarmRoutes } from './warm-routes.ts'

const PUBLISH_PATH = `${ADMIN_API_BASE_PATH}/publish`
/** It changes nothing, and is a POST only because it needs a body. */
const INCREMENTAL_EXPORT_PATH = `${ADMIN_API_BASE_PATH}/export/incremental`
/** The address of a provider or of a module, and then any version and platform. */
const ITEM_PATH = /^(?:packages\/([^/]+(?:\/[^/]+){2})|modules\/([^/]+(?:\/[^/]+){3}))(\/.*)?$/

/** A command may read before it changes something, so naming only the role read would be poor advice for these. */
const NARROW_ROLES: Readonly<Partial<Record<AdminOperator['role'], string>>> = {
  publish: 'publishing',
  warm: 'warming, and its own jobs and pin sets',
}

/** Looks up an OpenAPI operation ID by method and path template. */
type FindAction = (method: string, path: string) => string | undefined

export interface AdminAppParts extends AdminOperations {
  readonly audit: AuditLog
  /** The version of the program. */
  readonly version: string
  /** Fires when the mirror stops, which ends event streams. */
  readonly stopping: AbortSignal
}

/**
 * Creates all routes of the admin API. The app checks no token, because `createAdminRequestListener` does that before
 * anything else.
 */
export function createAdminApp(parts: AdminAppParts): OpenAPIHono<AdminHonoEnv> {
  const app = new OpenAPIHono<AdminHonoEnv>({ strict: true })
  const findAction = createActionLookup(app)
  const audited = createAuditMiddleware(parts.audit, ({ req, var: { route } }) => {
    const action = findAction(req.method, route)
    const needsEntry = isChange(req) || action?.startsWith('export')
    return { action: needsEntry ? action : undefined, target: needsEntry ? describeRequestTarget(req) : '' }
  })
  app.use(recordRoute, awaitDeferredResponse, audited, enforceRole(findAction))
  app.use(except([`${ADMIN_API_BASE_PATH}/import`, PUBLISH_PATH], limitRequestBodies()))
  app.use(PUBLISH_PATH, limitConcurrentAdminTransfers('uploads to publish', 2))
  app.use(`${ADMIN_API_BASE_PATH}/import`, limitConcurrentAdminTransfers('imports', 2))
  app.use(`${ADMIN_API_BASE_PATH}/export/*`, limitConcurrentAdminTransfers('exports', 4))
  for (const routes of [
    createJobRoutes({ ...parts, base: ADMIN_API_BASE_PATH }),
    createWarmRoutes({ ...parts, base: ADMIN_API_BASE_PATH }),
    createInventoryRoutes(parts),
    createRepositoryRoutes(parts),
    createUsageRoutes(parts),
    createAuditRoutes(parts),
    createWantedRoutes(parts),
    createPinRoutes(parts),
    createPurgeAndRefreshRoutes(parts),
    createPurgeUnpinnedRoutes(parts),
    createExportImportRoutes(parts),
    createPublishRoutes(parts),
    createUnpublishRoutes(parts),
  ]) {
    app.route(ADMIN_API_BASE_PATH, routes)
  }
  app.route(ADMIN_API_BASE_PATH, createOpenApiRoutes(app, parts.version))
  rejectOtherMethods(app)
  app.notFound(() => {
    const message = `there is no route at this path; ${ADMIN_API_BASE_PATH}/openapi.json lists the routes of the admin API`
    throw new MirrorError('ROUTE_NOT_FOUND', message, { baseUrl: `${ADMIN_API_BASE_PATH}/` })
  })
  app.onError((error, context) => {
    const logContext = getRequestLogContext(context.env.incoming)
    logContext.error = toAdminError(error)
    return toAdminErrorResponse(logContext.error, logContext.id)
  })
  return app
}

/** Lists the app's routes as `METHOD path-template`. */
export function listAdminRoutes(app: OpenAPIHono<AdminHonoEnv>): readonly string[] {
  const routes = app.routes.filter(({ method }) => method !== 'ALL').map(({ method, path }) => `${method} ${path}`)
  return [...new Set(routes)]
}

function isChange({ method, path }: Pick<HonoRequest, 'method' | 'path'>): boolean {
  return method !== 'GET' && method !== 'HEAD' && path !== INCREMENTAL_EXPORT_PATH
}

/** The target of a request that is rejected before its route has named one: the item in its URL, or else its path. */
function describeRequestTarget(request: HonoRequest): string {
  const path = request.path.slice(ADMIN_API_BASE_PATH.length + 1)
  const [, provider, module, rest = ''] = ITEM_PATH.exec(path) ?? []
  const inPath = provider ?? module
  if (inPath !== undefined) return redactPasswordInNamePrefix(inPath + rest.replaceAll('/', ' '))
  const { address, version } = request.query()
  return address ? redactPasswordInNamePrefix([address, version].filter(Boolean).join(' ')) : path
}

function getRequiredRole(request: Pick<HonoRequest, 'method' | 'path'>): 'publish' | 'write' | 'read' {
  if (request.path === PUBLISH_PATH) return 'publish'
  return isChange(request) ? 'write' : 'read'
}

const recordRoute: MiddlewareHandler<AdminHonoEnv> = async (context, next) => {
  // Use the last match. The earlier matches are middleware for every path.
  const route = routePath(context, -1)
  context.set('route', route)
  getRequestLogContext(context.env.incoming).route = route === '/*' ? 'not found' : route
  await next()
  context.header('Cache-Control', 'no-store')
}

/** Waits after the audit line is written and the body's budget is released, so that a long wait delays neither. */
const awaitDeferredResponse: MiddlewareHandler<AdminHonoEnv> = async (context, next) => {
  await next()
  if (context.var.finish !== undefined && context.res.ok) context.res = await context.var.finish()
}

/**
 * Denies a request that the operator's role does not allow. It decides by method and path alone, before the body is
 * read, so that no route can skip the check. `/metrics` is not in this app.
 */
function enforceRole(findAction: FindAction): MiddlewareHandler<AdminHonoEnv> {
  return async (context, next) => {
    const operator = getRequestOperator(context.env.incoming)
    const { name, role } = operator
    const needed = getRequiredRole(context.req)
    const isOpenToWarmRole = WARM_ROLE_OPERATIONS.includes(findAction(context.req.method, context.var.route) ?? '')
    const isAllowed = role === 'warm' ? isOpenToWarmRole : role === needed || role === 'write'
    if (!isAllowed) {
      const allowed = NARROW_ROLES[role]
      const problem = allowed
        ? `which allows only ${allowed}; reading needs the role read, and other changes need the role write`
        : `and this request needs the role ${needed}`
      const message = `${name} has the role ${role}, ${problem} (${describeOperatorRoleSource(operator)})`
      throw new MirrorError('ROLE_INSUFFICIENT', message, {})
    }
    await next()
  }
}

function createActionLookup(app: OpenAPIHono<AdminHonoEnv>): FindAction {
  let actions: Map<string, string | undefined> | undefined
  return (method, path) => {
    actions ??= new Map(
      app.openAPIRegistry.definitions.flatMap((definition) => {
        if (definition.type !== 'route') return []
        const { method, path, operationId } = definition.route
        return [[`${method.toUpperCase()} ${path.replaceAll(/{(\w+)}/g, ':$1')}`, operationId] as const]
      }),
    )
    return actions.get(`${method} ${path}`)
  }
}

/** Responds with 405 if the path exists only with other methods. */
function rejectOtherMethods(app: OpenAPIHono<AdminHonoEnv>): void {
  const methods = Map.groupBy(
    app.routes.filter(({ method }) => method !== 'ALL'),
    ({ path }) => path,
  )
  for (const [path, routes] of methods) {
    const names = new Set(routes.flatMap(({ method }) => (method === 'GET' ? ['GET', 'HEAD'] : [method])))
    const allow = [...names].join(', ')
    app.all(path, ({ req: { method } }) => {
      throw new MirrorError('METHOD_NOT_ALLOWED', `${method} is not served here; use ${allow}`, { method, allow })
    })
  }
}

/** Converts every kind of bad request to the admin API's single code for that, `REQUEST_INVALID`. */
function toAdminError(error: unknown): Error {
  if (error instanceof HTTPException) {
    // Only validation throws an HTTPException here, in these two cases.
    const problem = error.status === 415 ? 'Content-Type: expected application/json' : 'body: expected JSON'
    return createInvalidRequestError([problem], error)
  }
  if (hasErrorCode(error, 'INVALID_ADDRESS')) return createInvalidRequestError([error.message], error)
  return toError(error)
}

/** Builds the JSON response (`AdminApiErrorBody`) for any error. */
function toAdminErrorResponse(error: Error, requestId: string): Response {
  const { status, headers, body } = toErrorResponse(error, requestId)
  const { 'Terramirror-Cache': _, ...own } = headers
  return new Response(body, { status, headers: own })
}
