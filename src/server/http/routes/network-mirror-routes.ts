import { Hono } from 'hono'
import { settledWithin } from '../../../base/concurrency/deadline.ts'
import { TERRAFORM_CLIS } from '../../../terraform/protocol/client-configuration.ts'
import { HOPS_HEADER } from '../../../terraform/protocol/hops.ts'
import { buildMirrorIndexJson, buildMirrorVersionJson } from '../../../terraform/protocol/network-mirror.ts'
import { toZhHash } from '../../../terraform/protocol/package-hash.ts'
import { formatPlatform } from '../../../terraform/protocol/platform.ts'
import { formatReleaseId, type ProviderReleaseId } from '../../cache/item-name.ts'
import type { ProviderService } from '../../mirror/providers/provider-service.ts'
import type { UncompressedArchiveCache } from '../../mirror/providers/uncompressed-archives.ts'
import { addResponseCacheCondition, type RequestContext } from '../../mirror/request-context.ts'
import type { CallerAccessView } from '../../mirror/view.ts'
import { getCallerAccessView, signLinkForCaller } from '../requests/caller.ts'
import { createClientRequestContext } from '../requests/client-request-context.ts'
import {
  type ProviderRouteParts,
  parseRequestedProvider,
  parseRequestedProviderPackage,
  parseRequestedProviderRelease,
} from '../requests/provider-request.ts'
import { type HonoNodeEnv, recordMatchedRoute } from '../requests/request-log-context.ts'
import { chooseH1Placement, isOpenTofuUserAgent, userAgentAcceptsOnlyH1Hashes } from '../requests/user-agent.ts'
import { mapsToHttp404 } from '../responses/error-response.ts'
import type { HotResponseCache } from '../responses/hot-response-cache.ts'
import { formatProviderArchiveLink } from '../responses/links.ts'
import { sendMetadataResponse } from '../responses/metadata-response.ts'
import { prefetchNewestReleaseIfSlow } from './newest-release-prefetch.ts'
import { servePackageArchive, serveUncompressedArchive } from './package-archive.ts'

/** Clients do not report their platform. Most run on `linux_amd64`, or on the same machine as the mirror. */
const LIKELY_PLATFORMS = ['linux_amd64', process.arch === 'arm64' ? 'linux_arm64' : 'linux_amd64']
/** The part of the deadline that is reserved for the response itself. */
const RESERVE_MS = 500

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
    const logContext = recordMatchedRoute(context)
    const view = getCallerAccessView(context)
    try {
      const { address, version } = parseRequestedProviderRelease(context, '.json')
      const requestContext = createClientRequestContext(context, parts)
      const userAgent = context.req.header('user-agent')
      if (userAgentAcceptsOnlyH1Hashes(userAgent)) await ensureH1(providers, view, { address, version }, requestContext)
      const placement = chooseH1Placement(userAgent)
      const result = await providers.describeRelease(view, { address, version }, requestContext)
      const signed = signLinkForCaller(context, formatReleaseId({ address, version }))
      // Another mirror would cache an uncompressed copy as if it were the publisher's archive.
      const offered = requestContext.hops.length === 0 ? copies : undefined
      const packages = await Array.fromAsync(result.value.packages, async ({ platform, digest, hashes }) => {
        const h1 = hashes.filter((hash) => hash.startsWith('h1:'))
        const copyOf = h1.length > 0 && (await offered?.isReady(digest)) ? digest : undefined
        const url = formatProviderArchiveLink(address, version, platform, signed, copyOf)
        if (copyOf) return { platform, url, hashes: h1 }
        return { platform, url, hashes: placement === 'platform' ? hashes : [toZhHash(digest)] }
      })
      // `trust_all_hashes` locks no further hashes for other registries.
      const hasExtraEntry = placement === 'extra-entry' && address.hostname === TERRAFORM_CLIS.tofu.registry
      const metadata = {
        ...addResponseCacheCondition(result, signed?.isCurrent),
        value: buildMirrorVersionJson(packages, hasExtraEntry ? result.value.originHashes : []),
      }
      // Copies come and go without a change of the release.
      if (copies) return sendMetadataResponse(context, metadata, undefined, ['User-Agent', HOPS_HEADER])
      return sendMetadataResponse(context, metadata, responseCache, ['User-Agent'])
    } catch (error) {
      // A client with several sources queries all of them for its chosen version, and treats a 404 here as fatal. An
      // empty response makes it try the next source.
      if (!mapsToHttp404(error)) throw error
      logContext.error = error
      return sendMetadataResponse(context, { value: buildMirrorVersionJson([]), outcome: 'negative' }, responseCache)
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

/**
 * Computes the `h1:` hashes of a release's cached archives, and downloads those of the most likely platforms for that.
 * Waits as long as the client can, and lets slower work continue. A failure surfaces when the metadata is requested.
 */
async function ensureH1(
  providers: ProviderService,
  view: CallerAccessView,
  id: ProviderReleaseId,
  context: RequestContext,
): Promise<void> {
  const { value: packages } = await providers.listPackages(view, id, context)
  const missing = packages.filter(({ hashes }) => !hashes.some((hash) => hash.startsWith('h1:')))
  const work = missing.map(async ({ platform }) => {
    const archive = LIKELY_PLATFORMS.includes(formatPlatform(platform))
      ? (await providers.getArchive(view, { ...id, platform }, { context })).value
      : await providers.findArchive(view, { ...id, platform })
    if (archive !== undefined) await providers.hashArchive(archive)
  })
  await settledWithin(Promise.allSettled(work), context.deadline.remainingMs() - RESERVE_MS)
}
