import { createDeadline } from '../../../base/concurrency/deadline.ts'
import { isMirrorError, isRefusal, MirrorError } from '../../../base/errors.ts'
import type { Log } from '../../../base/log.ts'
import { redactUrl } from '../../../base/redaction.ts'
import { DOCUMENT_LIMIT_MS } from '../../../terraform/protocol/document-limit.ts'
import { formatPlatform } from '../../../terraform/protocol/platform.ts'
import { findProgramAt } from '../../../terraform/protocol/programs.ts'
import { formatProviderAddress } from '../../../terraform/protocol/provider-address.ts'
import { formatPackageName, type PackageId } from '../../cache/item-name.ts'
import type { BlobHolds } from '../../store/blob-holds.ts'
import type { ArchiveStream } from '../../upstream/provider-upstream.ts'
import type { Call } from '../call.ts'
import { waitForOrigin } from '../patience.ts'
import { notCached, type UpstreamFor } from '../upstreams.ts'
import { type ArchiveDownload, type DownloadParts, downloadAndVerify } from './archive-download.ts'
import type { ArchiveProgress } from './archive-progress.ts'
import type { ArchiveRefusals } from './archive-refusals.ts'
import type { CachedProviders } from './cached-providers.ts'
import type { PackageHashes } from './package-hashes.ts'
import type { FleetArchives } from './provider-fleet.ts'
import type { ArchiveRecord, ReleasePackage } from './release-record.ts'
import type { Releases } from './releases.ts'

/** Clients that were told of an archive wait for it without a time limit. No one should wait for hours. */
const RATE_LIMIT_MS = 180_000
/** The second attempt uses new documents: a signed URL may have expired, or the origin may have replaced the release. */
const MAX_ATTEMPTS = 2

export interface ArchiveFetchParts extends DownloadParts {
  readonly cachedProviders: CachedProviders
  readonly holds: BlobHolds
  readonly releases: Releases
  readonly hashes: PackageHashes
  readonly upstreamFor: UpstreamFor
  /** Undefined without other replicas. */
  readonly fleet?: FleetArchives | undefined
  readonly shutdown: AbortSignal
  readonly now: () => number
  readonly log: Log
}

export interface ArchiveFetch {
  /** Mirrors that the request has already passed through. */
  readonly hops: readonly string[]
  readonly progress: ArchiveProgress
  /** Fires when no one wants the archive any more. */
  readonly abandoned: AbortSignal
  readonly refusals: ArchiveRefusals
}

/**
 * Fetches an archive that is not cached: finds out what its origin published, downloads and verifies the bytes, and records
 * the archive. The caller ends `progress`.
 * @throws MirrorError as `Archives.open`
 */
export async function fetchArchive(
  id: PackageId,
  { hops, progress, abandoned, refusals }: ArchiveFetch,
  parts: ArchiveFetchParts,
): Promise<ArchiveRecord> {
  const { cachedProviders, upstreamFor, releases, fleet, observer, shutdown, log } = parts
  const upstream = upstreamFor(id.address.hostname)
  if (upstream === undefined && fleet === undefined) throw notCached(formatPackageName(id))
  const signal = AbortSignal.any([shutdown, abandoned])
  await fleet?.prepare(id, signal)
  const isAnnounced = (await cachedProviders.find(id)).release !== undefined
  const patience = { rateLimitMs: isAnnounced ? RATE_LIMIT_MS : 0, slowMs: 0, signal }
  const documentsCall = (): Call => ({ deadline: createDeadline(DOCUMENT_LIMIT_MS), hops, leaving: abandoned })

  let previous: unknown
  for (let attempt = 1; ; attempt++) {
    // Without an error, a newer release was recorded during the download, for example by another replica.
    if (previous !== undefined) await releases.refresh(id, documentsCall())
    const getPackage = () => releases.getPackage(id, documentsCall())
    const { published } = (await waitForOrigin(getPackage, patience)).value
    if (attempt === 1) refusals.assertNone(id, published.digest)
    try {
      const open = () =>
        upstream?.openArchive(published, { signal, hops }) ?? Promise.reject(notCached(formatPackageName(id)))
      const archive = await storeArchive(id, published, { open, progress, signal }, parts)
      if (archive !== undefined) return archive
    } catch (error) {
      progress.abandon(error)
      if (isMirrorError(error) && isFinal(error, previous)) refusals.add(id, published.digest, error)
      previous = error
      if (attempt === MAX_ATTEMPTS || signal.aborted || !mayBeOutdated(error)) {
        if (isRefusal(error)) observer.judged(error.code)
        throw error
      }
      const archive = formatPackageName(id)
      log.warn({ archive, err: error }, 'an archive does not match its metadata; fetching both again')
    }
    if (attempt === MAX_ATTEMPTS) throw releaseKeepsChanging(id)
  }
}

/**
 * Puts one archive into the cache, wherever its bytes come from: they must be the published ones. Stores the blob first and
 * writes the record last. Returns undefined if the release changed meanwhile and has another digest for the package.
 * @throws MirrorError what `open` throws; `CHECKSUM_MISMATCH`, `ARCHIVE_UNSAFE`, `STORAGE_*`
 */
export async function storeArchive(
  id: PackageId,
  published: ReleasePackage,
  source: {
    readonly open: () => Promise<ArchiveStream>
    readonly progress: ArchiveProgress
    readonly signal?: AbortSignal
  },
  parts: ArchiveFetchParts,
): Promise<ArchiveRecord | undefined> {
  const { hashes, holds, fleet, shutdown } = parts
  const { progress, signal = shutdown } = source
  const { digest, statedHashes } = published
  const name = formatPackageName(id)
  await using _hold = await holds.hold(digest, 'recording')
  using turn = new DisposableStack()
  // If the archive comes from the bucket, the download finds it stored.
  turn.use(await fleet?.obtain(digest, { progress: () => progress.arrived.bytes, signal }))
  const onOpen: ArchiveDownload['onOpen'] = (...arriving) => turn.use(fleet?.uploadEarly(digest, ...arriving))
  const size = await downloadAndVerify({ name, published, onOpen, ...source }, parts)
  await fleet?.freeze(id, digest, () => progress.requestedAt)
  const record = await recordArchive(id, { published, size }, parts)
  if (record === undefined) return undefined
  if (!findProgramAt(id.address.hostname)) hashes.ensure(digest, statedHashes, name)
  fleet?.publishLater(id, turn.move())
  return record
}

/** Freezes the version, and then records the archive. Undefined if the recorded release no longer has its digest. */
async function recordArchive(
  id: PackageId,
  { published, size }: { published: ReleasePackage; size: number },
  { cachedProviders, releases, now }: ArchiveFetchParts,
): Promise<ArchiveRecord | undefined> {
  using version = await cachedProviders.lock(id)
  const { release, frozen } = version.cached
  if (release?.platforms[formatPlatform(id.platform)]?.digest !== published.digest) {
    const unsaved = releases.remembered(id).check?.unsaved
    if (unsaved !== undefined) throw unsaved.error
    return undefined
  }
  const { generation } = release
  const at = new Date(now()).toISOString()
  const record: ArchiveRecord = {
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
  if (!isMirrorError(previous) || !previous.is('CHECKSUM_MISMATCH') || !error.is('CHECKSUM_MISMATCH')) return false
  return error.fields.actual === previous.fields.actual
}

/** True for wrong bytes or a dead link: newer documents may lead to the right ones. */
function mayBeOutdated(error: unknown): boolean {
  if (!isMirrorError(error)) return false
  return error.is('CHECKSUM_MISMATCH') || (error.is('UPSTREAM_STATUS') && error.fields.upstreamStatus < 500)
}

function releaseKeepsChanging(id: PackageId): MirrorError<'UPSTREAM_INVALID'> {
  const { hostname: host } = id.address
  const message = `${formatPackageName(id)}: the origin keeps changing this release; try again later`
  const reason = `release ${id.version} changed during the download`
  return new MirrorError('UPSTREAM_INVALID', message, { host, upstreamUrl: '', reason })
}
