import { type Context, Hono } from 'hono'
import { parseSha256OrThrow } from '../../../terraform/protocol/package-hash.ts'
import { buildDownloadMetadata, buildProviderVersionsResponse } from '../../../terraform/protocol/provider-registry.ts'
import { formatReleaseId } from '../../cache/item-name.ts'
import { EMPTY_SIGNATURE } from '../../mirror/providers/substitute-files.ts'
import { addResponseCacheCondition } from '../../mirror/request-context.ts'
import { type LinkParts, toAbsoluteLink } from '../requests/base-url.ts'
import { getCacheControlHeader, getCallerAccessView, signLinkForCaller } from '../requests/caller.ts'
import { createClientRequestContext, withoutIdleTimeout } from '../requests/client-request-context.ts'
import {
  type ProviderRouteParts,
  parseRequestedProvider,
  parseRequestedProviderPackage,
  parseRequestedProviderRelease,
} from '../requests/provider-request.ts'
import { type HonoNodeEnv, recordMatchedRoute } from '../requests/request-log-context.ts'
import { isGoUserAgent } from '../requests/user-agent.ts'
import type { HotResponseCache } from '../responses/hot-response-cache.ts'
import { buildProviderDownloadLinks } from '../responses/links.ts'
import { sendMetadataResponse, sendRenderedResponse } from '../responses/metadata-response.ts'
import { servePackageArchive } from './package-archive.ts'

/**
 * The provider registry protocol, below its base path and the origin's host: `versions`, version details, `download`,
 * and the files that download metadata links to (archives, SHA256SUMS and signatures). `hashes` is our own addition,
 * for `terramirror lock`.
 */
export function createProviderRegistryRoutes(
  parts: ProviderRouteParts & LinkParts & { readonly responseCache: HotResponseCache },
): Hono<HonoNodeEnv> {
  const { providers, responseCache } = parts
  const routes = new Hono<HonoNodeEnv>()

  routes.get('/:hostname/:namespace/:type/versions', async (context) => {
    recordMatchedRoute(context)
    const result = await providers.describeVersions(
      getCallerAccessView(context),
      parseRequestedProvider(context),
      createClientRequestContext(context, parts),
    )
    const value = buildProviderVersionsResponse(result.value.versions, result.value.warnings)
    return sendMetadataResponse(context, { ...result, value }, responseCache)
  })

  routes.get('/:hostname/:namespace/:type/:version', async (context) => {
    // The client uses this protocol's base URL as a network mirror. The 404 names the correct URL.
    if (context.req.param('version') === 'index.json') return context.notFound()
    recordMatchedRoute(context)
    return sendMetadataResponse(
      context,
      await providers.describeVersion(
        getCallerAccessView(context),
        parseRequestedProviderRelease(context),
        createClientRequestContext(context, parts),
      ),
    )
  })

  routes.get('/:hostname/:namespace/:type/:version/download/:os/:arch', async (context) => {
    recordMatchedRoute(context)
    const id = parseRequestedProviderPackage(context)
    const requestContext = createClientRequestContext(context, parts)
    const result = await providers.getDownload(getCallerAccessView(context), id, requestContext)
    const { document, checksums, ...fields } = result.value
    const signed = signLinkForCaller(context, formatReleaseId(id))
    const { archive, sums, signature } = buildProviderDownloadLinks(id, checksums, signed)
    const atAnyName = isGoUserAgent(context.req.header('user-agent'))
    const toAbsolute = (link: string): string => toAbsoluteLink(context, parts, link, atAnyName)
    const links = { archive: toAbsolute(archive), sums: toAbsolute(sums), signature: toAbsolute(signature) }
    // Without a link, a client requests this URL again as the signature, and sends no token. Mirrors do not.
    const needsSignatureLink = signed !== undefined && requestContext.hops.length === 0
    const value = buildDownloadMetadata(document, { ...fields, links, needsSignatureLink })
    const metadata = { ...addResponseCacheCondition(result, signed?.isCurrent), value }
    return sendMetadataResponse(context, metadata, responseCache, ['User-Agent'])
  })

  routes.get('/:hostname/:namespace/:type/:version/checksums/:digest/:filename', async (context) => {
    recordMatchedRoute(context)
    const path = context.req.param()
    const isMissingSignature = path.digest === 'none' && path.filename.endsWith('.sig')
    const digest = isMissingSignature ? EMPTY_SIGNATURE : parseSha256OrThrow(path.digest)
    const id = parseRequestedProviderRelease(context)
    const view = getCallerAccessView(context, formatReleaseId(id))
    const result = await providers.readChecksums(view, id, digest, createClientRequestContext(context, parts))
    const rendered = { headers: fileHeaders(context, digest, result.outcome), bytes: Buffer.from(result.value) }
    return sendRenderedResponse(context, result, rendered, responseCache)
  })

  routes.get('/:hostname/:namespace/:type/:version/archives/:platform/:filename', async (context) => {
    recordMatchedRoute(context)
    return servePackageArchive(context, parts)
  })

  routes.get('/:hostname/:namespace/:type/:version/hashes/:platform', async (context) => {
    recordMatchedRoute(context)
    const find = () =>
      providers.getLockHashes(
        getCallerAccessView(context),
        parseRequestedProviderPackage(context),
        createClientRequestContext(context, parts),
      )
    return sendMetadataResponse(context, await withoutIdleTimeout(context.env.incoming, find))
  })

  return routes
}

/** For signed bytes: no proxy may change them. Their path names their digest, so they never change. */
function fileHeaders(context: Context<HonoNodeEnv>, digest: string, outcome: string): Record<string, string> {
  return {
    'Content-Type': 'application/octet-stream',
    ETag: `"${digest}"`,
    'Cache-Control': getCacheControlHeader(context, 'file'),
    'Terramirror-Cache': outcome,
  }
}
