import type { Context } from 'hono'
import { parseSha256 } from '../../../terraform/protocol/package-hash.ts'
import { formatReleaseName, type PackageId } from '../../cache/item-name.ts'
import { ArrivingArchive } from '../../mirror/providers/archive-progress.ts'
import type { UncompressedArchives } from '../../mirror/providers/uncompressed-archives.ts'
import { viewOf } from '../requests/caller.ts'
import { callOf, waitInSilence } from '../requests/client-call.ts'
import { isOpenTofu } from '../requests/client-program.ts'
import { exchangeOf, type HttpEnv } from '../requests/exchange.ts'
import { type ProviderRouteParts, packageIdOf } from '../requests/provider-request.ts'
import { headArchive, sendArchive, sendArrivingArchive, wantsWhole } from '../responses/archive-response.ts'

/**
 * Serves GET and HEAD for the archive of one package, in any protocol.
 * @throws the same errors as `providers.openArchive`
 */
export async function answerPackageArchive(
  context: Context<HttpEnv>,
  { providers, instanceId, delivery }: ProviderRouteParts,
  id: PackageId = packageIdOf(context),
  mediaType?: string,
): Promise<Response> {
  const { incoming } = context.env
  exchangeOf(incoming).retriesServerErrors = isOpenTofu(context.req.header('user-agent'))
  const view = viewOf(context, formatReleaseName(id))
  const call = callOf(context, instanceId)
  const options = { allowsUnconditionalRanges: delivery === 'verified', ...(mediaType && { mediaType }) }
  if (context.req.method === 'HEAD')
    return headArchive(context, await providers.describeArchive(view, id, call), options)
  if (!wantsWhole(context))
    return sendArchive(context, await waitInSilence(incoming, () => providers.openArchive(view, id, call)), options)
  // Without a length, an HTTP/1.0 client cannot distinguish a complete response from a dropped connection.
  const sized = incoming.httpVersion === '1.0'
  const { value, ...result } = await waitInSilence(incoming, () => providers.followArchive(view, id, call, { sized }))
  if (value instanceof ArrivingArchive) return sendArrivingArchive(context, { ...result, value }, mediaType)
  return sendArchive(context, { ...result, value }, options)
}

/**
 * Serves GET and HEAD for the uncompressed copy of an archive.
 * @throws the same errors as `copies.open`
 */
export async function answerUncompressedCopy(
  context: Context<HttpEnv>,
  copies: UncompressedArchives,
  instanceId: string,
): Promise<Response> {
  const { incoming } = context.env
  exchangeOf(incoming).retriesServerErrors = isOpenTofu(context.req.header('user-agent'))
  const id = packageIdOf(context)
  const view = viewOf(context, formatReleaseName(id))
  const digest = parseSha256(context.req.param('digest') ?? '')
  const call = callOf(context, instanceId)
  const { value, outcome } = await waitInSilence(incoming, () => copies.open(view, id, digest, call))
  const isStored = 'digest' in value
  const options = { allowsUnconditionalRanges: isStored }
  if (context.req.method !== 'HEAD')
    return isStored
      ? sendArchive(context, { value, outcome }, options)
      : sendArrivingArchive(context, { value, outcome })
  await value[Symbol.asyncDispose]()
  return headArchive(context, { value: isStored ? value : { digest: '', size: undefined }, outcome }, options)
}
