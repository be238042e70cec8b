import { setTimeout as sleep } from 'node:timers/promises'
import type { Deadline } from '../../../base/concurrency/deadline.ts'
import { MirrorError } from '../../../base/errors.ts'
import { formatPlatform, type Platform } from '../../../terraform/protocol/platform.ts'
import type { ProviderAddress } from '../../../terraform/protocol/provider-address.ts'
import type { ListedProviderVersion } from '../../../terraform/protocol/provider-versions.ts'
import type { OriginPlatformMetadataResult, UnverifiedRelease } from '../../../terraform/protocol/unverified-release.ts'
import type { AuthenticatedRelease } from '../../../terraform/verify/authenticate-release.ts'
import { formatPackageId, type PackageId } from '../../cache/item-name.ts'
import type { ProviderUpstream, UpstreamProviderReleaseQuery } from '../../upstream/provider-upstream.ts'

/**
 * If the origin publishes a release while it is being fetched, all of it is fetched again. This limits the attempts.
 */
const MAX_ATTEMPTS = 3
const PAUSE_MS = 200

/** The minimum time needed to fetch all metadata again. */
const RESERVE_MS = 2_000
/** If one platform's metadata takes longer than this, another platform's is requested too. */
const HEDGE_MS = 2_500
const MAX_HEDGES = 3

export interface PlatformMetadataRequest {
  readonly upstream: ProviderUpstream
  readonly address: ProviderAddress
  readonly listed: ListedProviderVersion
  /** Once this aborts, one complete platform is enough. */
  readonly softDeadline: AbortSignal
  readonly deadline: Deadline
  readonly signal: AbortSignal
  readonly hops: readonly string[]
  readonly authenticate: (unverified: UnverifiedRelease) => Promise<AuthenticatedRelease>
}

/**
 * Fetches one platform's metadata, and returns undefined unless it reveals the digests of all platforms. If the origin
 * is slow, other platforms are requested too, because a single request may hang.
 */
export async function fetchReleaseViaOnePlatform(
  request: PlatformMetadataRequest,
  platforms: readonly Platform[],
): Promise<AuthenticatedRelease | undefined> {
  const finished = new AbortController()
  const signal = AbortSignal.any([request.signal, finished.signal])
  const responses: Promise<AuthenticatedRelease | undefined>[] = []
  try {
    for (const platform of byPopularity(platforms).slice(0, MAX_HEDGES)) {
      const deferred = platforms.filter((other) => !isSamePlatform(other, platform))
      responses.push(fetchPlatformMetadata({ ...request, signal }, [platform], { deferred }))
      const late = sleep(HEDGE_MS, 'late' as const, { signal, ref: false })
      const first = await Promise.race([...responses, late.catch(() => undefined)])
      if (first !== 'late') return first && coversAllPlatforms(first, platforms) ? first : undefined
    }
    const first = await Promise.race(responses)
    return first && coversAllPlatforms(first, platforms) ? first : undefined
  } finally {
    finished.abort()
    for (const response of responses) response.catch(() => undefined)
  }
}

/** Most clients run on Linux, so its metadata is needed anyway. */
function byPopularity(platforms: readonly Platform[]): Platform[] {
  const isUsual = ({ os, arch }: Platform): boolean => os === 'linux' && arch === 'amd64'
  return [...platforms.filter(isUsual), ...platforms.filter((platform) => !isUsual(platform))]
}

/** True if every platform is known, and SHA256SUMS names no others, whose metadata would have to be fetched. */
function coversAllPlatforms(
  { packages, unfetched, filenames }: AuthenticatedRelease,
  platforms: readonly Platform[],
): boolean {
  const known = new Set(platforms.map(formatPlatform))
  const named = [...filenames.keys()].map((filename) => ARCHIVE_NAME.exec(filename)?.[1])
  const hasOthers = named.some((name) => name !== undefined && !known.has(name))
  return packages.length > 0 && !hasOthers && unfetched.every(({ inferred }) => inferred !== undefined)
}

const ARCHIVE_NAME = /_([a-z0-9]+_[a-z0-9]+)\.zip$/

/**
 * Fetches the metadata of `platforms`. The release is authenticated as if the origin had not responded for `deferred`.
 * If the metadata, SHA256SUMS and signature seem to come from two different releases, all are fetched again, unless the
 * checksums are `stored` ones.
 */
export async function fetchPlatformMetadata(
  { upstream, address, listed, softDeadline, deadline, signal, hops, authenticate }: PlatformMetadataRequest,
  platforms: readonly Platform[],
  {
    includeUnlistedPlatforms = false,
    deferred = [],
    stored,
  }: Partial<Pick<UpstreamProviderReleaseQuery, 'includeUnlistedPlatforms' | 'stored'>> & {
    deferred?: readonly Platform[]
  } = {},
): Promise<AuthenticatedRelease> {
  const { spelling } = listed
  const later = deferred.map((platform) => createDeferredPlatform({ address, version: listed.version, platform }))
  for (let attempt = 1; ; attempt++) {
    const unverified = await upstream.release(
      { address, spelling, platforms, includeUnlistedPlatforms, stored, softDeadline },
      { signal, hops },
    )
    const authenticated = await authenticate({ ...unverified, platforms: [...unverified.platforms, ...later] })
    if (stored !== undefined) return authenticated
    const hasTimeForMore = deadline.remainingMs() > RESERVE_MS && !signal.aborted
    if (!authenticated.mayBeMixed || attempt === MAX_ATTEMPTS || !hasTimeForMore) return authenticated
    await sleep(PAUSE_MS * attempt)
  }
}

function createDeferredPlatform(id: PackageId): OriginPlatformMetadataResult {
  const { hostname: host } = id.address
  const message = `${formatPackageId(id)}: its metadata was not fetched yet`
  const error = new MirrorError('UPSTREAM_TIMEOUT', message, { host })
  return { kind: 'failed', platform: id.platform, error, isDeferred: true }
}

export function isSamePlatform(a: Platform, b: Platform): boolean {
  return a.os === b.os && a.arch === b.arch
}
