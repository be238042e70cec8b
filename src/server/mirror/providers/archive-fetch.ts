import { hasErrorCode, isMirrorError, isVerificationError, MirrorError } from '../../../base/errors.ts'
import type { Log } from '../../../base/log.ts'
import { redactUrl } from '../../../base/redaction.ts'
import { formatPlatform } from '../../../terraform/protocol/platform.ts'
import { findMirroredProgramByHost } from '../../../terraform/protocol/programs.ts'
import { formatProviderAddress } from '../../../terraform/protocol/provider-address.ts'
import { formatPackageId, formatReleaseId, type PackageId } from '../../cache/item-name.ts'
import type { BlobHoldTracker } from '../../store/blob-holds.ts'
import type { FreshnessSettingsLookup } from '../freshness.ts'
import { retryWhileOriginBusy } from '../origin-wait.ts'
import type { RequestContext } from '../request-context.ts'
import { createInternalRequestContext } from '../request-context.ts'
import { type AllowedUpstreamSources, notCachedError, type ProviderUpstreamByHost } from '../upstreams.ts'
import { type ArchiveDownloadParts, type ArchiveDownloadRequest, downloadAndVerifyArchive } from './archive-download.ts'
import type { ArchiveRejectionCache } from './archive-rejection-cache.ts'
import type { InProgressArchiveDownload } from './in-progress-archive.ts'
import type { PackageHashCache } from './package-hash-cache.ts'
import type { FleetArchiveSync } from './provider-fleet.ts'
import type { ProviderStore } from './provider-store.ts'
import type { ProviderReleaseCache } from './release-cache.ts'
import type { ProviderArchiveRecord, ReleasePackage } from './release-record.ts'
import { findRejectedChange } from './release-recorder.ts'

/** Clients that have an archive's URL wait for it without a timeout, but no one should wait for hours. */
const MAX_RATE_LIMIT_WAIT_MS = 180_000

export interface ProviderArchiveFetchParts extends ArchiveDownloadParts {
  readonly providerStore: ProviderStore
  readonly holds: BlobHoldTracker
  readonly releases: ProviderReleaseCache
  readonly hashes: PackageHashCache
  readonly sources: AllowedUpstreamSources
  readonly upstreamFor: ProviderUpstreamByHost
  readonly fleet: FleetArchiveSync
  readonly freshness: FreshnessSettingsLookup
  readonly shutdown: AbortSignal
  readonly now: () => number
  readonly log: Log
}

export interface ProviderArchiveFetchRequest {
  /** Mirrors that the request has already passed through. */
  readonly hops: readonly string[]
  readonly progress: InProgressArchiveDownload
  /** Fires when no one wants the archive any more, or the mirror stops. */
  readonly signal: AbortSignal
  readonly rejections: ArchiveRejectionCache
  /** Not called if the bytes come from the disk or from a fleet's bucket. */
  readonly onOriginRequest: () => void
}

interface DownloadAttempt extends ProviderArchiveFetchRequest {
  /** How the first attempt ended, if this is the second. */
  readonly previous?: { readonly error?: unknown }
}

/**
 * Fetches an archive that is not cached: resolves what its origin published, then downloads, verifies and stores it.
 * The caller serves it, and ends `progress`. Readers learn of a final failure only then, so that their retry starts a
 * new download.
 * @throws the same errors as `ProviderArchiveCache.open`
 */
export async function fetchAndCacheArchive(
  id: PackageId,
  fetch: ProviderArchiveFetchRequest,
  parts: ProviderArchiveFetchParts,
): Promise<ProviderArchiveRecord> {
  const { sources, releases, holds, fleet, log } = parts
  if (!sources.canFetch(id.address.hostname)) throw notCachedError(formatPackageId(id))
  await fleet.prepare(id, fetch.signal)
  const published = await resolvePackage(id, fetch, parts)
  fetch.rejections.assertNotRejected(id, published.digest)
  // So that a second attempt finds the bytes that the first one has verified.
  await using _hold = await holds.hold(published.digest, 'recording')
  const first = await tryDownload(id, published, fetch, parts)
  if (first.record !== undefined) return first.record

  // After an error, fetch the metadata again: a signed URL may have expired, or the release may have changed.
  // No error means that the recorded release was replaced or forgotten meanwhile.
  if (first.error !== undefined) {
    fetch.progress.abandon(first.error)
    const fields = { archive: formatPackageId(id), err: first.error }
    if (isVerificationError(first.error)) {
      log.warn(fields, 'an archive does not match its metadata; fetching both again')
      await releases.refresh(id, createMetadataContext(fetch, parts))
    } else {
      log.warn(fields, 'could not download an archive; fetching its URL again')
      await releases.renewArchiveUrl(id, createMetadataContext(fetch, parts))
    }
  }
  const second = await tryDownload(id, await resolvePackage(id, fetch, parts), { ...fetch, previous: first }, parts)
  if (second.record === undefined) throw releaseKeepsChanging(id)
  return second.record
}

/**
 * Puts one archive into the cache, wherever its bytes come from: they must be the published ones. The blob is stored
 * first, and the record last. Returns undefined if the release was replaced or forgotten meanwhile.
 * @throws MirrorError `CHECKSUM_MISMATCH`, `ARCHIVE_UNSAFE`, `STORAGE_*`; any error from `open`
 */
export async function verifyAndStoreArchive(
  id: PackageId,
  published: ReleasePackage,
  source: Pick<ArchiveDownloadRequest, 'open' | 'mayReuse' | 'progress' | 'hasClients' | 'signal'>,
  parts: ProviderArchiveFetchParts,
): Promise<ProviderArchiveRecord | undefined> {
  const { holds, fleet, hashes } = parts
  const name = formatPackageId(id)
  await using _hold = await holds.hold(published.digest, 'recording')
  using replication = await fleet.replicate(id, published.digest, source)
  const size = await downloadAndVerifyArchive({ ...source, name, published, onOpen: replication.uploadEarly }, parts)
  await replication.freeze()
  const record = await recordArchive(id, { published, size }, parts)
  if (record === undefined) return undefined
  if (!findMirroredProgramByHost(id.address.hostname))
    hashes.ensureAfterDownload(published.digest, published.statedHashes, name)
  replication.publishInBackground()
  return record
}

async function resolvePackage(
  id: PackageId,
  fetch: ProviderArchiveFetchRequest,
  parts: ProviderArchiveFetchParts,
): Promise<ReleasePackage> {
  const isAnnounced = (await parts.providerStore.find(id)).release !== undefined
  const retryLimits = { rateLimitMs: isAnnounced ? MAX_RATE_LIMIT_WAIT_MS : 0, slowMs: 0, signal: fetch.signal }
  const resolve = () => parts.releases.getPackage(id, createMetadataContext(fetch, parts))
  return (await retryWhileOriginBusy(resolve, retryLimits)).value.published
}

function createMetadataContext(
  { hops, signal }: ProviderArchiveFetchRequest,
  { freshness }: ProviderArchiveFetchParts,
): RequestContext {
  return { ...createInternalRequestContext(freshness().deadlineMs), hops, cancelSignal: signal }
}

/** Returns an error instead of throwing it if a second attempt may help. */
async function tryDownload(
  id: PackageId,
  published: ReleasePackage,
  fetch: DownloadAttempt,
  parts: ProviderArchiveFetchParts,
): Promise<{ record?: ProviderArchiveRecord | undefined; error?: unknown }> {
  const { progress, signal, previous } = fetch
  const open = () => openAtOrigin(id, published, fetch, parts)
  const mayReuse = () => mayReuseStoredBlob(id, published, signal, parts)
  const source = { open, mayReuse, progress, hasClients: true, signal }
  try {
    return { record: await verifyAndStoreArchive(id, published, source, parts) }
  } catch (error) {
    if (previous === undefined && !signal.aborted && mayBeOutdated(error, published)) return { error }
    addRepublishAdvice(error, id, parts)
    recordFailure(error, { id, published }, fetch, parts)
    throw error
  }
}

function openAtOrigin(
  id: PackageId,
  published: ReleasePackage,
  { hops, signal, onOriginRequest }: ProviderArchiveFetchRequest,
  { upstreamFor }: ProviderArchiveFetchParts,
): ReturnType<ArchiveDownloadRequest['open']> {
  onOriginRequest()
  const upstream = upstreamFor(id.address.hostname)
  return upstream?.openArchive(published, { signal, hops }) ?? Promise.reject(notCachedError(formatPackageId(id)))
}

/**
 * Whether a stored blob with this digest may replace the download. Not for a public origin, where anyone could claim
 * the digest of a private archive.
 */
async function mayReuseStoredBlob(
  id: PackageId,
  { digest }: ReleasePackage,
  signal: AbortSignal,
  { sources, fleet }: ProviderArchiveFetchParts,
): Promise<boolean> {
  return !sources.isPublicOnly(id.address.hostname) || (await fleet.wasFetched(id, digest, signal))
}

function addRepublishAdvice(error: unknown, id: PackageId, { releases }: ProviderArchiveFetchParts): void {
  const isRepublished = findRejectedChange(releases.getLastCheck(id).check) !== undefined
  if (isRepublished && hasErrorCode(error, 'CHECKSUM_MISMATCH'))
    error.message += `. The origin has republished this version. If the change is legitimate, the mirror's operator can run "terramirror refresh ${formatReleaseId(id)} --accept"`
}

/** Counts a failed verification, and rejects further downloads for a while if they would fail too. */
function recordFailure(
  error: unknown,
  { id, published }: { id: PackageId; published: ReleasePackage },
  { rejections, previous }: DownloadAttempt,
  { observer }: ProviderArchiveFetchParts,
): void {
  if (isMirrorError(error) && isFinal(error, previous?.error)) rejections.add(id, published.digest, error)
  if (isVerificationError(error)) observer.verificationEnded(error.code)
}

/** Freezes the version, and then records the archive. Undefined if the recorded release no longer has its digest. */
export async function recordArchive(
  id: PackageId,
  { published, size }: { published: ReleasePackage; size: number },
  { providerStore, releases, now }: ProviderArchiveFetchParts,
): Promise<ProviderArchiveRecord | undefined> {
  using version = await providerStore.lock(id)
  const { release, frozen } = version.cached
  if (release?.platforms[formatPlatform(id.platform)]?.digest !== published.digest) {
    const unsaved = releases.getLastCheck(id).check?.unsaved
    if (unsaved !== undefined) throw unsaved.error
    return undefined
  }
  const { generation } = release
  const at = new Date(now()).toISOString()
  const record: ProviderArchiveRecord = {
    format: 1,
    address: formatProviderAddress(id.address),
    version: id.version,
    platform: formatPlatform(id.platform),
    filename: published.filename,
    digest: published.digest,
    size,
    generation,
    authentication: published.authentication,
    archiveUrl: redactUrl(published.archiveUrl),
    cachedAt: at,
  }
  if (frozen === undefined) await version.freeze(generation, at)
  await version.saveArchive(record)
  return record
}

/** True if the origin sent the same wrong bytes twice. Different ones may be the fault of a connection. */
function isFinal(error: MirrorError, previous: unknown): boolean {
  if (error.is('ARCHIVE_UNSAFE')) return true
  if (!hasErrorCode(previous, 'CHECKSUM_MISMATCH') || !error.is('CHECKSUM_MISMATCH')) return false
  return error.fields.actual === previous.fields.actual
}

/** True for wrong bytes, a dead link or a link to a former source, all of which newer metadata may fix. */
function mayBeOutdated(error: unknown, { archiveUrl }: ReleasePackage): boolean {
  if (!isMirrorError(error)) return false
  // The links in an imported release are redacted.
  const isRedacted = /…|%E2%80%A6/.test(archiveUrl)
  return (
    error.is('CHECKSUM_MISMATCH', 'UPSTREAM_INVALID', 'UPSTREAM_REFUSED') ||
    (error.is('UPSTREAM_STATUS') && (isRedacted || error.fields.upstreamStatus < 500))
  )
}

function releaseKeepsChanging(id: PackageId): MirrorError<'UPSTREAM_INVALID'> {
  const { hostname: host } = id.address
  const message = `${formatPackageId(id)}: the origin keeps changing this release; try again later`
  const reason = `release ${id.version} changed during the download`
  return new MirrorError('UPSTREAM_INVALID', message, { host, upstreamUrl: '', reason })
}
