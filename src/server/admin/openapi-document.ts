import { OpenAPIHono } from '@hono/zod-openapi'
import { z } from 'zod'
import {
  PinRequest,
  PinSet,
  PurgeResult,
  RefreshRequest,
  RefreshResult,
  VerifyCacheRequest,
} from '../../admin-api/changes.ts'
import { AdminApiErrorBody, packageVerificationMethodSchema } from '../../admin-api/common.ts'
import { ExplainFinding, ExplainResult } from '../../admin-api/explain.ts'
import { CachedModule, CachedPackage, MirrorStatistics, OriginState } from '../../admin-api/inventory.ts'
import { Job, JobEvent, JobItem } from '../../admin-api/jobs.ts'
import { WarmDryRunResponse, WarmRequest } from '../../admin-api/warm.ts'
import type { AdminHonoEnv } from './admin-env.ts'
import { createEmptyAdminRouter, defineAdminRoute, defineJsonResponse } from './route.ts'

/** The schemas under `components`. Generated clients use these names, so they must not change. */
const NAMED_SCHEMAS: Readonly<Record<string, z.ZodType>> = {
  Problem: AdminApiErrorBody,
  Authentication: packageVerificationMethodSchema,
  Job,
  JobItem,
  JobEvent,
  WarmRequest,
  WarmPlan: WarmDryRunResponse,
  VerifyRequest: VerifyCacheRequest,
  HeldPackage: CachedPackage,
  HeldModule: CachedModule,
  OriginState,
  Statistics: MirrorStatistics,
  Finding: ExplainFinding,
  Explanation: ExplainResult,
  PinRequest,
  PinSet,
  PurgeResult,
  RefreshRequest,
  RefreshResult,
}

type Json = null | boolean | number | string | Json[] | { [key: string]: Json }

const route = defineAdminRoute({
  method: 'get',
  path: '/openapi.json',
  operationId: 'showOpenApi',
  summary: 'This document.',
  tags: ['document'],
  responses: { 200: defineJsonResponse(z.looseObject({ openapi: z.string() }), 'OpenAPI 3.1.') },
})

/** `/openapi.json`: all routes of the app, made from the schemas that validate the requests. */
export function createOpenApiRoutes(app: OpenAPIHono<AdminHonoEnv>, version: string): OpenAPIHono<AdminHonoEnv> {
  const routes = createEmptyAdminRouter()
  let document: ReturnType<typeof describeApp> | undefined
  routes.openapi(route, (context) => {
    document ??= describeApp(app, version)
    return context.json(document, 200)
  })
  return routes
}

/** The OpenAPI 3.1 document of an app. */
function describeApp(app: OpenAPIHono<AdminHonoEnv>, version: string) {
  const document = app.getOpenAPI31Document({
    openapi: '3.1.0',
    info: {
      title: 'Terramirror admin API',
      version,
      description: 'Inspects and manages a mirror. Every request needs the bearer token.',
    },
  })
  const names = new Map(Object.entries(generateNamedSchemas()).map(([name, schema]) => [JSON.stringify(schema), name]))
  const schemas = Object.fromEntries(
    Array.from(names, ([text, name]) => [name, replaceWithRefs(JSON.parse(text), names, name)]),
  )
  const { openapi, info, paths } = JSON.parse(JSON.stringify(document))
  return {
    openapi: String(openapi),
    info: info as Json,
    security: [{ token: [] }],
    paths: replaceWithRefs(paths, names),
    components: { schemas, securitySchemes: { token: { type: 'http', scheme: 'bearer' } } },
  }
}

/** Each named schema as the generator writes it inline. */
function generateNamedSchemas(): Readonly<Record<string, unknown>> {
  const app = new OpenAPIHono()
  for (const [name, schema] of Object.entries(NAMED_SCHEMAS)) {
    app.openAPIRegistry.registerPath({
      method: 'get',
      path: `/${name}`,
      responses: { 200: defineJsonResponse(schema, name) },
    })
  }
  const paths = app.getOpenAPI31Document({ openapi: '3.1.0', info: { title: '', version: '' } }).paths ?? {}
  return Object.fromEntries(
    Object.keys(NAMED_SCHEMAS).map((name) => {
      const described = paths[`/${name}`]?.get?.responses?.['200']
      return [name, described?.content?.['application/json']?.schema]
    }),
  )
}

/** Replaces each named schema with a `$ref`, except for `ownName`, the schema that is being defined. */
function replaceWithRefs(value: Json, names: ReadonlyMap<string, string>, ownName?: string): Json {
  if (typeof value !== 'object' || value === null) return value
  const name = names.get(JSON.stringify(value))
  if (name !== undefined && name !== ownName) return { $ref: `#/components/schemas/${name}` }
  if (Array.isArray(value)) return value.map((item) => replaceWithRefs(item, names))
  return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, replaceWithRefs(item, names)]))
}
