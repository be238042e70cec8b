import type { Context } from 'hono'
import { parseSha256 } from '../../../terraform/protocol/package-hash.ts'
import { formatReleaseId, type PackageId } from '../../cache/item-name.ts'
import { InProgressArchiveReader } from '../../mirror/providers/in-progress-archive.ts'
import type { UncompressedArchiveCache } from '../../mirror/providers/uncompressed-archives.ts'
import { getCallerAccessView } from '../requests/caller.ts'
import { createClientRequestContext, withoutIdleTimeout } from '../requests/client-request-context.ts'
import { type ProviderRouteParts, parseRequestedProviderPackage } from '../requests/provider-request.ts'
import { getRequestLogContext, type HonoNodeEnv } from '../requests/request-log-context.ts'
import { isOpenTofuUserAgent } from '../requests/user-agent.ts'
import {
  requestsWholeArchive,
  respondToArchiveHead,
  sendArchive,
  sendInFlightArchive,
} from '../responses/archive-response.ts'

/**
 * Serves GET and HEAD for the archive of one package, in any protocol.
 * @throws the same errors as `providers.openArchive`
 */
export async function servePackageArchive(
  context: Context<HonoNodeEnv>,
  parts: ProviderRouteParts,
  id: PackageId = parseRequestedProviderPackage(context),
  mediaType?: string,
): Promise<Response> {
  const { providers, delivery } = parts
  const { incoming } = context.env
  getRequestLogContext(incoming).retriesServerErrors = isOpenTofuUserAgent(context.req.header('user-agent'))
  const view = getCallerAccessView(context, formatReleaseId(id))
  const requestContext = createClientRequestContext(context, parts)
  const options = { allowsUnconditionalRanges: delivery === 'verified', ...(mediaType && { mediaType }) }
  if (context.req.method === 'HEAD')
    return respondToArchiveHead(context, await providers.describeArchive(view, id, requestContext), options)
  if (!requestsWholeArchive(context)) {
    const archive = await withoutIdleTimeout(incoming, () => providers.openArchive(view, id, requestContext))
    if (isDownload(context)) providers.countDownload(id, archive.outcome, requestContext)
    return sendArchive(context, archive, options)
  }
  // Without a length, an HTTP/1.0 client cannot distinguish a complete response from a dropped connection.
  const sized = incoming.httpVersion === '1.0'
  const { value, ...result } = await withoutIdleTimeout(incoming, () =>
    providers.followArchive(view, id, requestContext, { sized }),
  )
  providers.countDownload(id, result.outcome, requestContext)
  if (value instanceof InProgressArchiveReader) return sendInFlightArchive(context, { ...result, value }, mediaType)
  return sendArchive(context, { ...result, value }, options)
}

/**
 * Serves GET and HEAD for the uncompressed copy of an archive.
 * @throws the same errors as `copies.open`
 */
export async function serveUncompressedArchive(
  context: Context<HonoNodeEnv>,
  copies: UncompressedArchiveCache,
  parts: ProviderRouteParts,
): Promise<Response> {
  const { incoming } = context.env
  getRequestLogContext(incoming).retriesServerErrors = isOpenTofuUserAgent(context.req.header('user-agent'))
  const id = parseRequestedProviderPackage(context)
  const view = getCallerAccessView(context, formatReleaseId(id))
  const digest = parseSha256(context.req.param('digest') ?? '')
  const requestContext = createClientRequestContext(context, parts)
  const { value, outcome, source } = await withoutIdleTimeout(incoming, () =>
    copies.open(view, id, digest, requestContext),
  )
  getRequestLogContext(incoming).originSizeRatio = source.size / value.size
  if (isDownload(context)) parts.providers.countDownload(id, source.outcome, requestContext)
  const isStored = 'digest' in value
  const options = { allowsUnconditionalRanges: isStored }
  if (context.req.method !== 'HEAD')
    return isStored
      ? sendArchive(context, { value, outcome }, options)
      : sendInFlightArchive(context, { value, outcome })
  await value[Symbol.asyncDispose]()
  return respondToArchiveHead(context, { value: isStored ? value : { digest: '', size: undefined }, outcome }, options)
}

/** After a HEAD, some clients request the whole archive as a range. */
function isDownload(context: Context<HonoNodeEnv>): boolean {
  if (context.req.method !== 'GET') return false
  return requestsWholeArchive(context) || context.req.header('range') === 'bytes=0-'
}
