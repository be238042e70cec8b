import { MirrorError } from '../../../base/errors.ts'
import { formatPlatform, type Platform } from '../../../terraform/protocol/platform.ts'
import { formatProviderAddress } from '../../../terraform/protocol/provider-address.ts'
import type { AuthenticatedRelease, PackageFromChecksums } from '../../../terraform/verify/authenticate-release.ts'
import { formatReleaseId, type ProviderReleaseId } from '../../cache/item-name.ts'
import type { ProviderReleaseRecord } from './release-record.ts'

/** A release's record, and the platforms that the origin's last response left unresolved. */
export interface ReleaseWithPlatformStatus {
  readonly release: ProviderReleaseRecord
  /** Platforms without download metadata, whose archive is named in an accepted SHA256SUMS. By `OS_ARCH`. */
  readonly inferred: ReadonlyMap<string, PackageFromChecksums>
  /** Why a platform that was requested is not in `release`. By `OS_ARCH`. */
  readonly problems: ReadonlyMap<string, MirrorError>
  /** Set if the origin did not respond for a platform that is neither recorded nor inferred. */
  readonly fetchError: MirrorError | undefined
  /** See `AuthenticatedRelease`. */
  readonly isSignatureAbsent?: boolean | undefined
}

/** True if there is nothing to serve: the origin responded with a 404 for every platform. */
export function releaseHasNoPackages({ release, inferred }: ReleaseWithPlatformStatus): boolean {
  return inferred.size === 0 && Object.keys(release.platforms).length === 0
}

/** True if the digest of a platform's archive is known. */
export function hasPlatform({ release, inferred }: ReleaseWithPlatformStatus, platform: Platform): boolean {
  const name = formatPlatform(platform)
  return release.platforms[name] !== undefined || inferred.has(name)
}

/** True if a platform was requested, and is neither recorded nor inferred. */
export function hasLeftOutPlatform(known: ReleaseWithPlatformStatus | undefined): boolean {
  if (known === undefined) return false
  return [...known.problems.keys()].some((name) => !known.inferred.has(name))
}

/** Combines a record with the unresolved platforms of `before`, except those that are now recorded. */
export function toReleaseWithPlatformStatus(
  release: ProviderReleaseRecord,
  before?: ReleaseWithPlatformStatus,
): ReleaseWithPlatformStatus {
  if (before === undefined) return { release, inferred: new Map(), problems: new Map(), fetchError: undefined }
  return {
    ...before,
    release,
    inferred: omitRecorded(release, before.inferred),
    problems: omitRecorded(release, before.problems),
  }
}

/** Combines a record with the platforms that the origin's response left unresolved. */
export function withUnresolvedPlatforms(
  release: ProviderReleaseRecord,
  offered: AuthenticatedRelease,
  problems: ReadonlyMap<string, MirrorError>,
): ReleaseWithPlatformStatus {
  const inferred = new Map<string, PackageFromChecksums>()
  let fetchError: MirrorError | undefined
  for (const platform of offered.unfetched) {
    const name = formatPlatform(platform.platform)
    if (release.platforms[name] !== undefined || platform.isLeftOut) continue
    if (platform.inferred === undefined) fetchError ??= platform.error
    else inferred.set(name, platform.inferred)
  }
  return {
    release,
    inferred,
    problems: omitRecorded(release, problems),
    fetchError,
    isSignatureAbsent: offered.isSignatureAbsent,
  }
}

/** A frozen release whose origin now offers other files. New platforms in that offer are rejected, not absent. */
export function withNewPlatformsRejected(
  release: ProviderReleaseRecord,
  { packages }: AuthenticatedRelease,
  { changed, problems }: { changed: MirrorError; problems: ReadonlyMap<string, MirrorError> },
): ReleaseWithPlatformStatus {
  const offered = packages.map(({ published }) => [formatPlatform(published.platform), changed] as const)
  return {
    ...toReleaseWithPlatformStatus(release),
    problems: omitRecorded(release, new Map([...problems, ...offered])),
  }
}

function omitRecorded<T>(release: ProviderReleaseRecord, byPlatform: ReadonlyMap<string, T>): Map<string, T> {
  return new Map([...byPlatform].filter(([platform]) => release.platforms[platform] === undefined))
}

/** Platforms that were requested, or will be, and are not among the accepted packages. As `OS_ARCH`. */
export function listUnverifiedReleasePlatforms({ rejected, unfetched, absent }: AuthenticatedRelease): string[] {
  return [...rejected, ...unfetched, ...absent].map(({ platform }) => formatPlatform(platform))
}

/** Why platforms that were requested are not among the accepted packages, by `OS_ARCH`. */
export function getErrorsByPlatform({ rejected, unfetched, absent }: AuthenticatedRelease, id: ProviderReleaseId) {
  const problems = new Map<string, MirrorError>()
  const failed = [...rejected, ...unfetched.filter(({ isDeferred }) => !isDeferred)]
  for (const { platform, error } of failed) problems.set(formatPlatform(platform), error)
  for (const { platform, upstreamUrl, detail, withheldNote = '' } of absent) {
    const name = formatPlatform(platform)
    const quote = detail === undefined ? '' : `; the origin says: ${detail}`
    const suffix = quote + withheldNote
    problems.set(name, platformNotFoundError(id, name, { suffix, upstreamUrl, upstreamStatus: 404 }))
  }
  return problems
}

/** The error for a platform for which a version is not published. `suffix` is appended to the message. */
export function platformNotFoundError(
  id: ProviderReleaseId,
  platform: string,
  { suffix = '', ...upstream }: { suffix?: string; upstreamUrl?: string; upstreamStatus?: number } = {},
): MirrorError<'PLATFORM_NOT_FOUND'> {
  const message = `${formatReleaseId(id)} is not published for ${platform}${suffix}`
  const address = formatProviderAddress(id.address)
  return new MirrorError('PLATFORM_NOT_FOUND', message, { address, version: id.version, platform, ...upstream })
}
