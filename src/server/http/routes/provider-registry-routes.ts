import { type Context, Hono } from 'hono'
import { assertSha256 } from '../../../terraform/protocol/package-hash.ts'
import { downloadDocument, versionsDocument } from '../../../terraform/protocol/provider-registry.ts'
import { formatReleaseName } from '../../cache/item-name.ts'
import { completeLink } from '../requests/base-url.ts'
import { cacheControl, signLink, viewOf } from '../requests/caller.ts'
import { callOf, waitInSilence } from '../requests/client-call.ts'
import { accountForRoute, type HttpEnv } from '../requests/exchange.ts'
import { type ProviderRouteParts, packageIdOf, providerAddressOf, releaseIdOf } from '../requests/provider-request.ts'
import { sendDocument } from '../responses/document-response.ts'
import { downloadLinks } from '../responses/links.ts'
import { answerPackageArchive } from './package-archive.ts'

/**
 * The provider registry protocol, below its base path and the origin's host: `versions`, version details, `download`,
 * and the files that download metadata links to (archives, SHA256SUMS and signatures). `hashes` is our own addition,
 * for `terramirror lock`.
 */
export function createProviderRegistryRoutes(
  parts: ProviderRouteParts & { readonly publicUrl: string | undefined },
): Hono<HttpEnv> {
  const { providers, instanceId, publicUrl } = parts
  const routes = new Hono<HttpEnv>()

  routes.get('/:hostname/:namespace/:type/versions', async (context) => {
    accountForRoute(context)
    const result = await providers.describeVersions(
      viewOf(context),
      providerAddressOf(context),
      callOf(context, instanceId),
    )
    return sendDocument(context, { ...result, value: versionsDocument(result.value.versions, result.value.warnings) })
  })

  routes.get('/:hostname/:namespace/:type/:version', async (context) => {
    // The client uses this protocol's base URL as a network mirror. The 404 names the correct URL.
    if (context.req.param('version') === 'index.json') return context.notFound()
    accountForRoute(context)
    return sendDocument(
      context,
      await providers.describeVersion(viewOf(context), releaseIdOf(context), callOf(context, instanceId)),
    )
  })

  routes.get('/:hostname/:namespace/:type/:version/download/:os/:arch', async (context) => {
    accountForRoute(context)
    const id = packageIdOf(context)
    const result = await providers.getDownload(viewOf(context), id, callOf(context, instanceId))
    const { document, signingKeys, packages, checksums } = result.value
    const { archive, sums, signature } = downloadLinks(id, checksums, signLink(context, formatReleaseName(id)))
    const toAbsolute = (link: string): string => completeLink(context, publicUrl, link)
    const links = { archive: toAbsolute(archive), sums: toAbsolute(sums), signature: toAbsolute(signature) }
    return sendDocument(context, { ...result, value: downloadDocument(document, { links, signingKeys, packages }) })
  })

  routes.get('/:hostname/:namespace/:type/:version/checksums/:digest/:filename', async (context) => {
    const exchange = accountForRoute(context)
    const digest = assertSha256(context.req.param('digest'))
    const id = releaseIdOf(context)
    const view = viewOf(context, formatReleaseName(id))
    const { value, outcome } = await providers.readChecksums(view, id, digest, callOf(context, instanceId))
    exchange.outcome = outcome
    return context.body(Uint8Array.from(value), 200, fileHeaders(context, value, digest, outcome))
  })

  routes.get('/:hostname/:namespace/:type/:version/archives/:platform/:filename', async (context) => {
    accountForRoute(context)
    return answerPackageArchive(context, parts)
  })

  routes.get('/:hostname/:namespace/:type/:version/hashes/:platform', async (context) => {
    accountForRoute(context)
    const find = () => providers.getLockHashes(viewOf(context), packageIdOf(context), callOf(context, instanceId))
    return sendDocument(context, await waitInSilence(context.env.incoming, find))
  })

  return routes
}

/** For signed bytes: no proxy may change them. Their path names their digest, so they never change. */
function fileHeaders(
  context: Context<HttpEnv>,
  bytes: Uint8Array,
  digest: string,
  outcome: string,
): Record<string, string> {
  return {
    'Content-Type': 'application/octet-stream',
    'Content-Length': String(bytes.length),
    ETag: `"${digest}"`,
    'Cache-Control': cacheControl(context, 'file'),
    'Terramirror-Cache': outcome,
  }
}
