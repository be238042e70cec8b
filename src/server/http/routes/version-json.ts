import type { Context } from 'hono'
import { settledWithin } from '../../../base/concurrency/deadline.ts'
import { TERRAFORM_CLIS } from '../../../terraform/protocol/client-configuration.ts'
import { HOPS_HEADER } from '../../../terraform/protocol/hops.ts'
import { buildMirrorVersionJson, type MirrorVersionJson } from '../../../terraform/protocol/network-mirror.ts'
import { type PackageHash, toZhHash } from '../../../terraform/protocol/package-hash.ts'
import { formatPlatform, type Platform } from '../../../terraform/protocol/platform.ts'
import type { SignedLinkSegment } from '../../access/caller-authenticator.ts'
import type { ProviderReleaseId } from '../../cache/item-name.ts'
import type { ProviderService } from '../../mirror/providers/provider-service.ts'
import type { ServedProviderRelease } from '../../mirror/providers/release-description.ts'
import type { UncompressedArchiveCache } from '../../mirror/providers/uncompressed-archives.ts'
import type { RequestContext, ValueWithCacheOutcome } from '../../mirror/request-context.ts'
import type { CallerAccessView } from '../../mirror/view.ts'
import { getRequestLogContext, type HonoNodeEnv } from '../requests/request-log-context.ts'
import { chooseH1Placement } from '../requests/user-agent.ts'
import { mapsToHttp404 } from '../responses/error-response.ts'
import type { HotResponseCache } from '../responses/hot-response-cache.ts'
import { formatProviderArchiveLink } from '../responses/links.ts'
import { sendMetadataResponse } from '../responses/metadata-response.ts'

/** Clients do not report their platform. Most run on `linux_amd64`, or on the same machine as the mirror. */
const LIKELY_PLATFORMS = ['linux_amd64', process.arch === 'arm64' ? 'linux_arm64' : 'linux_amd64']
/** The part of the deadline that is reserved for the response itself. */
const RESERVE_MS = 500

interface LinkOptions {
  readonly signed: SignedLinkSegment | undefined
  readonly copies: UncompressedArchiveCache | undefined
  readonly userAgent: string | undefined
  /** Mirrors that the request has already passed through. */
  readonly hops: readonly string[]
}

/**
 * Computes the `h1:` hashes of a release's cached archives, and downloads those of the most likely platforms for that.
 * Waits as long as the client can, and lets slower work continue. A failure surfaces when the metadata is requested.
 */
export async function ensureH1(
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

/** Gives each package the URL and hashes of its uncompressed copy if that is ready, and otherwise of its archive. */
export function linkPackages(
  { address, version }: ProviderReleaseId,
  { packages }: ServedProviderRelease,
  { signed, copies, userAgent, hops }: LinkOptions,
): Promise<{ platform: Platform; url: string; hashes: readonly PackageHash[] }[]> {
  // Another mirror would cache an uncompressed copy as if it were the publisher's archive.
  const offered = hops.length === 0 ? copies : undefined
  const listsH1 = chooseH1Placement(userAgent) === 'platform'
  return Array.fromAsync(packages, async ({ platform, digest, hashes }) => {
    const h1 = hashes.filter((hash) => hash.startsWith('h1:'))
    const copyOf = h1.length > 0 && (await offered?.isReady(digest)) ? digest : undefined
    const url = formatProviderArchiveLink(address, version, platform, signed, copyOf)
    if (copyOf) return { platform, url, hashes: h1 }
    return { platform, url, hashes: listsH1 ? hashes : [toZhHash(digest)] }
  })
}

/** The hashes that `trust_all_hashes` should lock. It locks no further hashes for other registries than OpenTofu's. */
export function listExtraHashesForOpenTofu(
  { address }: ProviderReleaseId,
  { originHashes }: ServedProviderRelease,
  userAgent: string | undefined,
): readonly PackageHash[] {
  const readsExtraEntry = chooseH1Placement(userAgent) === 'extra-entry'
  return readsExtraEntry && address.hostname === TERRAFORM_CLIS.tofu.registry ? originHashes : []
}

/** A response that may link to copies is not cached, because they come and go without a change of the release. */
export function sendVersionJson(
  context: Context<HonoNodeEnv>,
  metadata: ValueWithCacheOutcome<MirrorVersionJson>,
  { responseCache, copies }: { responseCache: HotResponseCache; copies: UncompressedArchiveCache | undefined },
): Response {
  if (copies) return sendMetadataResponse(context, metadata, undefined, ['User-Agent', HOPS_HEADER])
  return sendMetadataResponse(context, metadata, responseCache, ['User-Agent'])
}

/**
 * A client with several sources queries all of them for its chosen version, and treats a 404 as fatal. An empty
 * response makes it try the next source.
 * @throws any other `error`
 */
export function sendEmptyIfNotFound(
  context: Context<HonoNodeEnv>,
  error: unknown,
  responseCache: HotResponseCache,
): Response {
  if (!mapsToHttp404(error)) throw error
  getRequestLogContext(context.env.incoming).error = error
  return sendMetadataResponse(context, { value: buildMirrorVersionJson([]), outcome: 'negative' }, responseCache)
}
