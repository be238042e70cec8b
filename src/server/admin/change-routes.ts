import type { OpenAPIHono } from '@hono/zod-openapi'
import { z } from 'zod'
import { PurgeQuery, PurgeResult, RefreshConflict, RefreshRequest, RefreshResult } from '../../admin-api/changes.ts'
import { hasErrorCode, invalidRequestError } from '../../base/errors.ts'
import { redactInput } from '../../base/redaction.ts'
import {
  formatItemName,
  type ItemKind,
  type ItemSelector,
  parseItemVersionOrThrow,
} from '../../terraform/protocol/item-address.ts'
import { parseModuleAddress } from '../../terraform/protocol/module-address.ts'
import { parsePlatform } from '../../terraform/protocol/platform.ts'
import { parseProviderAddress } from '../../terraform/protocol/provider-address.ts'
import { parseVersionOrThrow } from '../../terraform/protocol/versions/version.ts'
import { getRequestLogContext } from '../http/requests/request-log-context.ts'
import { toErrorResponseBody } from '../http/responses/error-response.ts'
import { toChangedRefreshResult } from '../operations/refresh/changed-result.ts'
import type { AdminHonoEnv } from './admin-env.ts'
import { splitVersionFromAddress } from './named-item.ts'
import type { AdminOperations } from './operations.ts'
import { asMutable, createEmptyAdminRouter, defineAdminRoute, defineJsonBody, defineJsonResponse } from './route.ts'

const MAX_TARGET_LENGTH = 700
const segment = z.string().min(1).max(300)
const provider = z.object({ origin: segment, namespace: segment, type: segment })
const providerVersion = provider.extend({ version: segment })
const providerPlatform = providerVersion.extend({ platform: segment })
const module = z.object({ origin: segment, namespace: segment, name: segment, system: segment })
const moduleVersion = module.extend({ version: segment })

function purgeRoute<Path extends string, Params extends z.ZodObject>(
  path: Path,
  params: Params,
  { operationId, what }: { operationId: string; what: string },
) {
  return defineAdminRoute({
    method: 'delete',
    path,
    operationId,
    summary: `Removes ${what} from the cache. Pinned items are kept and listed.`,
    tags: ['changes'],
    request: { params, query: PurgeQuery },
    responses: { 200: defineJsonResponse(PurgeResult, 'What was removed.') },
  })
}

const { provider: PROVIDER, module: MODULE } = {
  provider: '/packages/{origin}/{namespace}/{type}',
  module: '/modules/{origin}/{namespace}/{name}/{system}',
} as const satisfies Record<ItemKind, string>

const purgeProvider = purgeRoute(PROVIDER, provider, { operationId: 'purgeProvider', what: 'a provider' })
const purgeProviderVersion = purgeRoute(`${PROVIDER}/{version}`, providerVersion, {
  operationId: 'purgeProviderVersion',
  what: 'one version of a provider',
})
const purgePackage = purgeRoute(`${PROVIDER}/{version}/{platform}`, providerPlatform, {
  operationId: 'purgePackage',
  what: 'one version of a provider for one platform',
})
const purgeModule = purgeRoute(MODULE, module, { operationId: 'purgeModule', what: 'a module' })
const purgeModuleVersion = purgeRoute(`${MODULE}/{version}`, moduleVersion, {
  operationId: 'purgeModuleVersion',
  what: 'one version of a module',
})

const refresh = defineAdminRoute({
  method: 'post',
  path: '/refresh',
  operationId: 'refresh',
  summary:
    'Queries the origin again now. This is the only way to replace a version that was republished with different content.',
  tags: ['changes'],
  request: { body: defineJsonBody(RefreshRequest) },
  responses: {
    200: defineJsonResponse(RefreshResult, 'The result of the refresh.'),
    409: defineJsonResponse(
      RefreshConflict,
      'The origin offers different content, and `accept` was not given, or was given with another `offer`: nothing is replaced.',
    ),
  },
})

type Parts = Pick<AdminOperations, 'purge' | 'refresh'>

/** The routes that change the cache: `DELETE /packages`, `DELETE /modules`, `/refresh`. */
export function createPurgeAndRefreshRoutes({ purge, refresh: refresher }: Parts): OpenAPIHono<AdminHonoEnv> {
  const routes = createEmptyAdminRouter()
  const remove = async (
    change: AdminHonoEnv['Variables']['change'],
    scope: ItemSelector,
    { forget }: z.output<typeof PurgeQuery>,
  ) => {
    const options = { forget: forget === 'true' }
    await change.begin(formatItemName(scope), options)
    return asMutable<PurgeResult>(await purge.purge(scope, { ...options, audit: change }))
  }
  for (const route of [purgeProvider, purgeProviderVersion, purgePackage]) {
    routes.openapi(route, async (context) => {
      const scope = packageScope(context.req.valid('param'))
      return context.json(await remove(context.var.change, scope, context.req.valid('query')), 200)
    })
  }
  for (const route of [purgeModule, purgeModuleVersion]) {
    routes.openapi(route, async (context) => {
      const scope = moduleScope(context.req.valid('param'))
      return context.json(await remove(context.var.change, scope, context.req.valid('query')), 200)
    })
  }
  routes.openapi(refresh, async (context) => {
    const { accept, offer, ...rest } = splitVersionFromAddress(context.req.valid('json'))
    const audit = context.var.change
    const canAccept = accept && rest.version !== undefined
    await audit.begin(redactInput([rest.address, rest.version ?? ''].join(' ').trimEnd(), MAX_TARGET_LENGTH), {
      accept: canAccept,
    })
    if (offer !== undefined && !canAccept)
      throw invalidRequestError('offer accepts nothing by itself; send accept and version too')
    try {
      return context.json(asMutable<RefreshResult>(await refresher.refresh(rest, { accept, offer, audit })), 200)
    } catch (error) {
      if (!hasErrorCode(error, 'ACCEPT_REQUIRED')) throw error
      const logContext = getRequestLogContext(context.env.incoming)
      logContext.error = error
      const conflict = { ...toErrorResponseBody(error, logContext.id), ...toChangedRefreshResult(error) }
      return context.json(asMutable<RefreshConflict>(conflict), 409)
    }
  })
  return routes
}

/**
 * The scope of a path below `/packages`.
 * @throws MirrorError `INVALID_ADDRESS`, `HOSTILE_INPUT`
 */
function packageScope(path: {
  origin: string
  namespace: string
  type: string
  version?: string
  platform?: string
}): ItemSelector {
  const { origin: hostname, namespace, type, version, platform } = path
  return {
    kind: 'provider',
    address: parseProviderAddress({ hostname, namespace, type }),
    ...(version === undefined ? {} : { version: parseVersionOrThrow(version) }),
    ...(platform === undefined ? {} : { platform: parsePlatform(platform) }),
  }
}

/**
 * The scope of a path below `/modules`.
 * @throws MirrorError `INVALID_ADDRESS`, `HOSTILE_INPUT`
 */
function moduleScope(path: {
  origin: string
  namespace: string
  name: string
  system: string
  version?: string
}): ItemSelector {
  const { origin: hostname, namespace, name, system: targetSystem, version } = path
  return {
    kind: 'module',
    address: parseModuleAddress({ hostname, namespace, name, targetSystem }),
    ...(version === undefined ? {} : { version: parseItemVersionOrThrow('module', version) }),
  }
}
