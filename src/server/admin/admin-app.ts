import { OpenAPIHono } from '@hono/zod-openapi'
import type { MiddlewareHandler } from 'hono'
import { except } from 'hono/combine'
import { HTTPException } from 'hono/http-exception'
import { routePath } from 'hono/route'
import { isMirrorError, MirrorError } from '../../base/errors.ts'
import { exchangeOf } from '../http/requests/exchange.ts'
import { errorResponse } from '../http/responses/error-response.ts'
import type { AdminObserver } from '../metrics/admin-metrics.ts'
import type { AdminEnv, Change } from './admin-env.ts'
import { ADMIN_BASE } from './admin-request-listener.ts'
import type { AuditLog } from './audit-log.ts'
import { createAuditRoutes } from './audit-routes.ts'
import { auditChanges } from './audited.ts'
import { createChangeRoutes } from './change-routes.ts'
import { createCleanupRoutes } from './cleanup-routes.ts'
import { createJobRoutes } from './job-routes.ts'
import { createDocumentRoutes } from './openapi-document.ts'
import type { Operations } from './operations.ts'
import { operatorOf, roleSettingOf } from './operators.ts'
import { createPinRoutes } from './pin-routes.ts'
import { createPublishRoutes } from './publish-routes.ts'
import { createRepositoryRoutes } from './repository-routes.ts'
import { limitBodies, limitTransfers } from './request-limits.ts'
import { requestInvalid } from './request-problems.ts'
import { createStockRoutes } from './stock-routes.ts'
import { createTransferRoutes } from './transfer-routes.ts'
import { createUnpublishRoutes } from './unpublish-routes.ts'
import { createUsageRoutes } from './usage-routes.ts'
import { createWantedRoutes } from './wanted-routes.ts'
import { createWarmRoutes } from './warm-routes.ts'

const PUBLISH_PATH = `${ADMIN_BASE}/publish`

export interface AdminAppParts extends Operations {
  readonly audit: AuditLog
  readonly observer: AdminObserver
  /** The version of the program. */
  readonly version: string
  /** Fires when the mirror stops, which ends event streams. */
  readonly stopping: AbortSignal
}

/**
 * Creates all routes of the admin API. The app checks no token, because `createAdminRequestListener` does that before
 * anything else.
 */
export function createAdminApp(parts: AdminAppParts): OpenAPIHono<AdminEnv> {
  const app = new OpenAPIHono<AdminEnv>({ strict: true })
  app.use(
    recordRoute,
    awaitDeferredResponse,
    auditChanges({ ...parts, findAction: createActionLookup(app) }),
    enforceRole,
  )
  app.use(except([`${ADMIN_BASE}/import`, PUBLISH_PATH], limitBodies()))
  app.use(PUBLISH_PATH, limitTransfers('uploads to publish', 2))
  app.use(`${ADMIN_BASE}/import`, limitTransfers('imports', 2))
  app.use(`${ADMIN_BASE}/export`, limitTransfers('exports', 4))
  for (const routes of [
    createJobRoutes({ ...parts, base: ADMIN_BASE }),
    createWarmRoutes({ ...parts, base: ADMIN_BASE }),
    createStockRoutes(parts),
    createRepositoryRoutes(parts),
    createUsageRoutes(parts),
    createAuditRoutes(parts),
    createWantedRoutes(parts),
    createPinRoutes(parts),
    createChangeRoutes(parts),
    createCleanupRoutes(parts),
    createTransferRoutes(parts),
    createPublishRoutes(parts),
    createUnpublishRoutes(parts),
  ]) {
    app.route(ADMIN_BASE, routes)
  }
  app.route(ADMIN_BASE, createDocumentRoutes(app, parts.version))
  rejectOtherMethods(app)
  app.notFound(() => {
    const message = `there is no route at this path; ${ADMIN_BASE}/openapi.json lists the routes of the admin API`
    throw new MirrorError('ROUTE_NOT_FOUND', message, { baseUrl: `${ADMIN_BASE}/` })
  })
  app.onError((error, context) => {
    const exchange = exchangeOf(context.env.incoming)
    exchange.error = toAdminError(error)
    return toErrorResponse(exchange.error, exchange.id)
  })
  return app
}

/** Lists the app's routes as `METHOD path-template`. */
export function listRoutes(app: OpenAPIHono<AdminEnv>): readonly string[] {
  const routes = app.routes.filter(({ method }) => method !== 'ALL').map(({ method, path }) => `${method} ${path}`)
  return [...new Set(routes)]
}

const recordRoute: MiddlewareHandler<AdminEnv> = async (context, next) => {
  const { method, path } = context.req
  const isChange = method !== 'GET' && method !== 'HEAD'
  const change: Change = { target: path.slice(ADMIN_BASE.length + 1), isChange }
  context.set('change', change)
  // Use the last match. The earlier matches are middleware for every path.
  const route = routePath(context, -1)
  context.set('route', route)
  exchangeOf(context.env.incoming).route = route === '/*' ? 'not found' : route
  await next()
  context.header('Cache-Control', 'no-store')
}

/** Waits after the audit line is written and the body's budget is released, so that a long wait delays neither. */
const awaitDeferredResponse: MiddlewareHandler<AdminEnv> = async (context, next) => {
  await next()
  if (context.var.finish !== undefined && context.res.ok) context.res = await context.var.finish()
}

/**
 * Decides by method and path alone, before the body is read, so that no route can skip the check. `/metrics` is not in
 * this app.
 */
const enforceRole: MiddlewareHandler<AdminEnv> = async (context, next) => {
  const operator = operatorOf(context.env.incoming)
  const { name, role } = operator
  const needed = context.req.path === PUBLISH_PATH ? 'publish' : context.var.change.isChange ? 'write' : 'read'
  if (role !== needed && role !== 'write') {
    const message = `${name} has the role ${role}, and this request needs the role ${needed} (${roleSettingOf(operator)})`
    throw new MirrorError('ROLE_INSUFFICIENT', message, {})
  }
  await next()
}

/** Looks up an OpenAPI operation ID by method and path template. */
function createActionLookup(app: OpenAPIHono<AdminEnv>): (method: string, path: string) => string | undefined {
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
function rejectOtherMethods(app: OpenAPIHono<AdminEnv>): void {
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
    return requestInvalid([problem], error)
  }
  if (isMirrorError(error) && error.is('INVALID_ADDRESS')) return requestInvalid([error.message], error)
  return error instanceof Error ? error : new Error(String(error))
}

/** Builds the JSON response (`ApiErrorBody`) for any error. */
function toErrorResponse(error: Error, requestId: string): Response {
  const { status, headers, body } = errorResponse(error, requestId)
  const { 'Terramirror-Cache': _, ...own } = headers
  return new Response(body, { status, headers: own })
}
