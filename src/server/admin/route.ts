import { createRoute as createTypedRoute, OpenAPIHono, type RouteConfig } from '@hono/zod-openapi'
import { z } from 'zod'
import { AdminApiErrorBody, type DeepReadonly } from '../../admin-api/common.ts'
import type { AdminHonoEnv } from './admin-env.ts'
import { zodIssuesToRequestError } from './request-problems.ts'

const PARTS: Readonly<Record<string, 'body' | 'query' | 'path'>> = { json: 'body', query: 'query', param: 'path' }

/** Creates an empty router. A request that fails a route's schemas is rejected with all validation errors. */
export function createEmptyAdminRouter(): OpenAPIHono<AdminHonoEnv> {
  return new OpenAPIHono<AdminHonoEnv>({
    defaultHook: (result) => {
      if (!result.success) throw zodIssuesToRequestError(PARTS[result.target] ?? 'body', result.error.issues)
    },
  })
}

/**
 * Defines a route and its OpenAPI entry. `operationId` is also the action in the audit log. A route without `query`
 * rejects all query parameters, and every route can respond with an error.
 */
export function defineAdminRoute<
  Path extends string,
  Config extends Omit<RouteConfig, 'path'> & { path: Path; operationId: string; summary: string },
>(config: Config) {
  const request = { query: z.strictObject({}), ...config.request }
  const error = defineJsonResponse(AdminApiErrorBody, 'What went wrong, why, and what to do.')
  // The handlers use neither default, so their types can leave both out.
  return createTypedRoute<Path, Config>({ ...config, request, responses: { ...config.responses, default: error } })
}

export function defineJsonBody<Schema extends z.ZodType>(schema: Schema) {
  return { required: true, content: { 'application/json': { schema } } } as const
}

/** Describes a JSON response for the OpenAPI document. */
export function defineJsonResponse<Schema extends z.ZodType>(schema: Schema, description: string) {
  return { description, content: { 'application/json': { schema } } } as const
}

/** Casts away `readonly` for Hono's types. Hono does not modify the value. */
export function asMutable<T>(value: DeepReadonly<T>): T {
  return value as T
}
