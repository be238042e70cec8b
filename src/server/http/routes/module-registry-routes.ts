import { type Context, Hono } from 'hono'
import { parseItemVersionOrThrow } from '../../../terraform/protocol/item-address.ts'
import {
  formatModuleAddress,
  type ModuleAddress,
  parseModuleAddress,
} from '../../../terraform/protocol/module-address.ts'
import { FOLLOWS_BRANCH_HEADER } from '../../../terraform/protocol/module-location.ts'
import { buildModuleVersionsResponse } from '../../../terraform/protocol/module-registry.ts'
import { parseSha256OrThrow } from '../../../terraform/protocol/package-hash.ts'
import { ANY_VERSION, newestMatchingModuleVersion } from '../../../terraform/protocol/versions/version-constraint.ts'
import { formatModuleVersionId, type ModuleVersionId } from '../../cache/item-name.ts'
import type { ModuleService } from '../../mirror/modules/module-service.ts'
import { addResponseCacheCondition } from '../../mirror/request-context.ts'
import { addressOrVersionNotFoundError } from '../../mirror/visibility/not-found-errors.ts'
import { type LinkParts, toAbsoluteLink } from '../requests/base-url.ts'
import { getCacheControlHeader, getCallerAccessView, signLinkForCaller } from '../requests/caller.ts'
import {
  type ClientRequestParts,
  createClientRequestContext,
  createModuleArchiveRequestContext,
  withoutIdleTimeout,
} from '../requests/client-request-context.ts'
import { getRequestLogContext, type HonoNodeEnv, recordMatchedRoute } from '../requests/request-log-context.ts'
import { respondToArchiveHead, sendArchive } from '../responses/archive-response.ts'
import type { HotResponseCache } from '../responses/hot-response-cache.ts'
import { formatModuleDownloadLink } from '../responses/links.ts'
import { sendMetadataResponse, sendRenderedResponse } from '../responses/metadata-response.ts'

const MEDIA_TYPE = 'application/gzip'
/** A module archive is sent only once it is complete. */
const RESPONSE_OPTIONS = { allowsUnconditionalRanges: true, mediaType: MEDIA_TYPE }

/**
 * The module registry protocol, below its base path and the origin's host: `versions`, `download`, and the archive that
 * its location points to. Locations carry the digest once it is known, so that clients check what they get.
 */
export function createModuleRegistryRoutes(
  parts: ClientRequestParts & LinkParts & { readonly modules: ModuleService; readonly responseCache: HotResponseCache },
): Hono<HonoNodeEnv> {
  const { modules, responseCache } = parts
  const routes = new Hono<HonoNodeEnv>()

  routes.get('/:hostname/:namespace/:name/:system/versions', async (context) => {
    recordMatchedRoute(context)
    const result = await modules.describeVersions(
      getCallerAccessView(context),
      parseRequestedModule(context),
      createClientRequestContext(context, parts),
    )
    return sendMetadataResponse(context, { ...result, value: buildModuleVersionsResponse(result.value) }, responseCache)
  })

  // Elsewhere, this path means a version's download at the default origin.
  if (parts.isTransparent)
    routes.get('/:hostname/:namespace/:name/:system/download', async (context) => {
      const logContext = recordMatchedRoute(context)
      const address = parseRequestedModule(context)
      const view = getCallerAccessView(context)
      const { value, outcome, reason, hidden } = await modules.listVersions(
        view,
        address,
        createClientRequestContext(context, parts),
      )
      Object.assign(logContext, { outcome, error: reason, hidden })
      const version = newestMatchingModuleVersion(value, ANY_VERSION)
      if (version === undefined) {
        const message = `${formatModuleAddress(address)} has only prereleases at this mirror; name a version`
        throw addressOrVersionNotFoundError({ kind: 'module', address }, message)
      }
      return context.body(null, 302, {
        Location: toAbsoluteLink(context, parts, `./${encodeURIComponent(version)}/download`),
        'Cache-Control': getCacheControlHeader(context, 'document'),
        'Terramirror-Cache': outcome,
      })
    })

  routes.get('/:hostname/:namespace/:name/:system/:version/download', async (context) => {
    recordMatchedRoute(context)
    const id = parseRequestedModuleVersion(context)
    const result = await modules.locate(getCallerAccessView(context), id, createClientRequestContext(context, parts))
    const { value, outcome } = result
    const signed = signLinkForCaller(context, formatLinkScope(id, value.digest))
    const headers = {
      'X-Terraform-Get': toAbsoluteLink(context, parts, formatModuleDownloadLink(value, signed)),
      ...(value.followsBranch !== undefined && { [FOLLOWS_BRANCH_HEADER]: String(value.followsBranch) }),
      'Cache-Control': getCacheControlHeader(context, 'document'),
      'Terramirror-Cache': outcome,
    }
    const location = addResponseCacheCondition(result, signed?.isCurrent)
    return sendRenderedResponse(context, location, { headers }, responseCache)
  })

  routes.get('/:hostname/:namespace/:name/:system/:version/archives/:digest/:filename', async (context) => {
    recordMatchedRoute(context)
    const id = parseRequestedModuleVersion(context)
    const digest = parseSha256OrThrow(context.req.param('digest'))
    const view = getCallerAccessView(context, formatLinkScope(id, digest))
    if (context.req.method === 'HEAD')
      return respondToArchiveHead(context, await modules.describeArchive(view, id, digest), RESPONSE_OPTIONS)
    const requestContext = createModuleArchiveRequestContext(context, parts)
    const open = () => modules.openArchive(view, id, digest, requestContext)
    return sendArchive(context, await withoutIdleTimeout(context.env.incoming, open), RESPONSE_OPTIONS)
  })

  // Clients are sent here while the archive is being fetched.
  routes.get('/:hostname/:namespace/:name/:system/:version/archive/:filename', async (context) => {
    recordMatchedRoute(context)
    const id = parseRequestedModuleVersion(context)
    const view = getCallerAccessView(context, formatLinkScope(id, undefined))
    if (context.req.method !== 'HEAD') {
      const requestContext = createModuleArchiveRequestContext(context, parts)
      const open = () => modules.openLatestArchive(view, id, requestContext)
      return sendArchive(context, await withoutIdleTimeout(context.env.incoming, open), RESPONSE_OPTIONS)
    }
    const record = await modules.find(view, id)
    const headers = { 'Content-Type': MEDIA_TYPE, 'Cache-Control': getCacheControlHeader(context, 'document') }
    if (record === undefined) return new Response(null, { headers })
    return respondToArchiveHead(context, await modules.describeArchive(view, id, record.state.digest), RESPONSE_OPTIONS)
  })

  return routes
}

/** What a link is signed for: one archive, or the one that is being fetched. */
function formatLinkScope(id: ModuleVersionId, digest: string | undefined): string {
  return `${formatModuleVersionId(id)} ${digest ?? 'latest'}`
}

/**
 * Only an address that parses is logged.
 * @throws MirrorError `HOSTILE_INPUT`, `INVALID_ADDRESS`
 */
function parseRequestedModule(context: Context<HonoNodeEnv>): ModuleAddress {
  const { hostname = '', namespace = '', name = '', system = '' } = context.req.param() as Record<string, string>
  const address = parseModuleAddress({ hostname, namespace, name, targetSystem: system })
  getRequestLogContext(context.env.incoming).fields.module = formatModuleAddress(address)
  return address
}

/**
 * Accepts any spelling of the version.
 * @throws MirrorError `HOSTILE_INPUT`, `INVALID_ADDRESS`
 */
function parseRequestedModuleVersion(context: Context<HonoNodeEnv>): ModuleVersionId {
  const address = parseRequestedModule(context)
  const version = parseItemVersionOrThrow('module', context.req.param('version') ?? '')
  getRequestLogContext(context.env.incoming).fields.version = version
  return { address, version }
}
