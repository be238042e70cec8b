import { Hono } from 'hono'
import { buildMirrorIndexJson, buildMirrorVersionJson } from '../../../terraform/protocol/network-mirror.ts'
import { formatReleaseId } from '../../cache/item-name.ts'
import type { UncompressedArchiveCache } from '../../mirror/providers/uncompressed-archives.ts'
import { addResponseCacheCondition } from '../../mirror/request-context.ts'
import { getCallerAccessView, signLinkForCaller } from '../requests/caller.ts'
import { createClientRequestContext } from '../requests/client-request-context.ts'
import {
  type ProviderRouteParts,
  parseRequestedProvider,
  parseRequestedProviderPackage,
  parseRequestedProviderRelease,
} from '../requests/provider-request.ts'
import { type HonoNodeEnv, recordMatchedRoute } from '../requests/request-log-context.ts'
import { isOpenTofuUserAgent, userAgentAcceptsOnlyH1Hashes } from '../requests/user-agent.ts'
import type { HotResponseCache } from '../responses/hot-response-cache.ts'
import { sendMetadataResponse } from '../responses/metadata-response.ts'
import { prefetchNewestReleaseIfSlow } from './newest-release-prefetch.ts'
import { servePackageArchive, serveUncompressedArchive } from './package-archive.ts'
import {
  ensureH1,
  linkPackages,
  listExtraHashesForOpenTofu,
  sendEmptyIfNotFound,
  sendVersionJson,
} from './version-json.ts'

/** The provider network mirror protocol, below its base path: `index.json`, `VERSION.json` and the archives. */
export function createNetworkMirrorRoutes(
  parts: ProviderRouteParts & { readonly responseCache: HotResponseCache },
  copies?: UncompressedArchiveCache,
): Hono<HonoNodeEnv> {
  const { providers, responseCache } = parts
  const routes = new Hono<HonoNodeEnv>()

  routes.get('/:hostname/:namespace/:type/index.json', async (context) => {
    recordMatchedRoute(context)
    const view = getCallerAccessView(context)
    const address = parseRequestedProvider(context)
    const requestContext = createClientRequestContext(context, parts)
    const result = await providers.listVersions(view, address, requestContext)
    if (result.outcome !== 'stale' && isOpenTofuUserAgent(context.req.header('user-agent'))) {
      await prefetchNewestReleaseIfSlow(result.value, requestContext, parts.deadlineMs(), (version) =>
        providers.listPackages(view, { address, version }, requestContext),
      )
    }
    return sendMetadataResponse(context, { ...result, value: buildMirrorIndexJson(result.value) }, responseCache)
  })

  routes.get('/:hostname/:namespace/:type/:version{[^/]+\\.json}', async (context) => {
    recordMatchedRoute(context)
    const view = getCallerAccessView(context)
    try {
      const id = parseRequestedProviderRelease(context, '.json')
      const requestContext = createClientRequestContext(context, parts)
      const userAgent = context.req.header('user-agent')
      if (userAgentAcceptsOnlyH1Hashes(userAgent)) await ensureH1(providers, view, id, requestContext)
      const release = await providers.describeRelease(view, id, requestContext)
      const signed = signLinkForCaller(context, formatReleaseId(id))
      const packages = await linkPackages(id, release.value, { signed, copies, userAgent, hops: requestContext.hops })
      const value = buildMirrorVersionJson(packages, listExtraHashesForOpenTofu(id, release.value, userAgent))
      const metadata = { ...addResponseCacheCondition(release, signed?.isCurrent), value }
      return sendVersionJson(context, metadata, { responseCache, copies })
    } catch (error) {
      return sendEmptyIfNotFound(context, error, responseCache)
    }
  })

  routes.get('/:hostname/:namespace/:type/:version/:platform/:filename', async (context) => {
    recordMatchedRoute(context)
    const id = parseRequestedProviderPackage(context)
    const response = await servePackageArchive(context, parts, id)
    if (copies && context.req.method === 'GET')
      void copies.prepare(getCallerAccessView(context, formatReleaseId(id)), id)
    return response
  })

  if (copies !== undefined) {
    routes.get('/:hostname/:namespace/:type/:version/copies/:digest/:platform/:filename', (context) => {
      recordMatchedRoute(context)
      return serveUncompressedArchive(context, copies, parts)
    })
  }

  return routes
}
