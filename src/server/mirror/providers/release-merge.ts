import { createHash } from 'node:crypto'
import { MirrorError } from '../../../base/errors.ts'
import type { JsonValue } from '../../../base/json.ts'
import { identifyOffer, type OfferedContents } from '../../../base/offer.ts'
import { parseSha256OrThrow, type Sha256 } from '../../../terraform/protocol/package-hash.ts'
import { formatPlatform } from '../../../terraform/protocol/platform.ts'
import { formatProviderAddress } from '../../../terraform/protocol/provider-address.ts'
import type { ListedProviderVersion } from '../../../terraform/protocol/provider-versions.ts'
import type { AuthenticatedPackage, AuthenticatedRelease } from '../../../terraform/verify/authenticate-release.ts'
import { formatReleaseId, type ProviderReleaseId } from '../../cache/item-name.ts'
import type { ProviderVersionRecords } from './provider-records.ts'
import {
  getDigestsOfAllChecksumFiles,
  getDigestsOfChecksumFiles,
  type ProviderReleaseRecord,
  type ReleasePackage,
} from './release-record.ts'

/** A record keeps this many outdated checksum files, for clients that read metadata before the release changed. */
export const MAX_OUTDATED_CHECKSUM_FILES = 32

/** An authenticated release that may become the record of its version. */
export interface ReleaseRecordCandidate {
  readonly id: ProviderReleaseId
  readonly listed: ListedProviderVersion
  readonly offered: AuthenticatedRelease
  /** What is recorded of the version so far. */
  readonly cached: ProviderVersionRecords
  /** Platforms that were requested and not accepted, as `OS_ARCH`. */
  readonly missing: readonly string[]
  /** The current time, ISO 8601. */
  readonly at: string
}

/** Files that a release record refers to, by digest. */
export type VerificationFiles = ReadonlyMap<Sha256, Uint8Array>

/** A release record and the files that it refers to. The files must be stored first. */
export interface ReleaseWithVerificationFiles {
  readonly release: ProviderReleaseRecord
  readonly verificationFiles: VerificationFiles
}

/** A known file that the origin changed. */
export interface ChangedReleaseFile {
  readonly filename: string
  /** The digest of the file as it is known here. */
  readonly cached: Sha256
  /** The digest that the origin offers; undefined if it does not list the file any more. */
  readonly offered: Sha256 | undefined
}

/** Every known file that a candidate changes or drops. */
export function findChangedReleaseFiles({ cached, offered }: ReleaseRecordCandidate): ChangedReleaseFile[] {
  const files = offeredFiles(offered)
  // Only a complete response can drop a file. Otherwise the file may be in a SHA256SUMS that was not fetched.
  const { filenames, rejected, unfetched } = offered
  const isComplete = filenames.size > 0 && rejected.length === 0 && unfetched.length === 0
  const changed = new Map<string, ChangedReleaseFile>()
  // Archives count too, because the release record may have been damaged.
  for (const { filename, digest } of [...(cached.release?.files ?? []), ...cached.archives.values()]) {
    const now = files.get(filename)
    if (now === digest || (now === undefined && !isComplete)) continue
    changed.set(filename, { filename, cached: digest, offered: now })
  }
  return [...changed.values()]
}

export function toOfferedContents(files: readonly ChangedReleaseFile[]): OfferedContents {
  return files.map(({ filename, offered }) => [filename, offered])
}

/** The error for a changed file, which may be one of several. It names both digests. */
export function releaseChangedError(
  id: ProviderReleaseId,
  changed: ChangedReleaseFile,
  all: readonly ChangedReleaseFile[] = [changed],
): MirrorError<'RELEASE_CHANGED'> {
  const offer = identifyOffer(toOfferedContents(all))
  const { filename, cached, offered = 'not listed' } = changed
  const message = `${formatReleaseId(id)} was republished with different content: ${filename} was ${cached}, and is now ${offered}`
  const { version } = id
  const address = formatProviderAddress(id.address)
  return new MirrorError('RELEASE_CHANGED', message, { address, version, filename, held: cached, offered, offer })
}

/** The record for a candidate: the previous one with what is new, or a new generation if files changed. */
export function buildReleaseRecord(candidate: ReleaseRecordCandidate): ReleaseWithVerificationFiles {
  const { id, offered, cached, listed, at, missing } = candidate
  const previous = cached.release
  const verificationFiles = new Map(offered.verificationFiles)
  const isUnchanged = findChangedReleaseFiles(candidate).length === 0
  const grown = isUnchanged ? previous : undefined
  const platforms: Record<string, ReleasePackage> = { ...grown?.platforms }
  for (const each of offered.packages) {
    const name = formatPlatform(each.published.platform)
    platforms[name] = keepSignature(createPackage(each, verificationFiles), grown?.platforms[name])
  }
  // The origin's response for one platform overrides derived metadata. A fault of the whole release does not.
  for (const { platform } of offered.packages.length > 0 ? [...offered.absent, ...offered.rejected] : []) {
    const name = formatPlatform(platform)
    if (platforms[name]?.derived && !cached.archives.has(name)) delete platforms[name]
  }
  const files = new Map(grown?.files.map(({ filename, digest }) => [filename, digest]))
  for (const [filename, digest] of offeredFiles(offered)) files.set(filename, digest)
  const release: ProviderReleaseRecord = {
    format: 1,
    address: formatProviderAddress(id.address),
    version: id.version,
    spelling: listed.spelling,
    generation: isUnchanged
      ? Math.max(1, getLatestReleaseRecordGeneration(cached))
      : getLatestReleaseRecordGeneration(cached) + 1,
    firstSeenAt: grown?.firstSeenAt ?? at,
    recordedAt: at,
    complete: missing.every((name) => platforms[name] !== undefined),
    files: [...files].map(([filename, digest]) => ({ filename, digest })),
    platforms,
  }
  const outdated = outdatedChecksums(previous, release)
  if (outdated.length > 0) release.outdatedChecksums = outdated
  return { release, verificationFiles }
}

/** Checks all records of the version, because the release record may have been lost. 0 if there are none. */
export function getLatestReleaseRecordGeneration({ release, frozen, archives }: ProviderVersionRecords): number {
  const generations = [...archives.values()].map(({ generation }) => generation)
  return Math.max(release?.generation ?? 0, frozen?.generation ?? 0, ...generations)
}

function outdatedChecksums(previous: ProviderReleaseRecord | undefined, next: ProviderReleaseRecord): Sha256[] {
  if (previous === undefined) return []
  const current = getDigestsOfAllChecksumFiles(next)
  const before = new Set([...(previous.outdatedChecksums ?? []), ...getDigestsOfAllChecksumFiles(previous)])
  return [...before].filter((digest) => !current.has(digest)).slice(-MAX_OUTDATED_CHECKSUM_FILES)
}

/**
 * True if a platform's metadata and verification files are already recorded. URLs are not compared, because signed URLs
 * differ in every response.
 */
export function isPackageMetadataAlreadyRecorded(
  recorded: ReleasePackage | undefined,
  offered: AuthenticatedPackage,
): boolean {
  if (recorded === undefined) return false
  const now = keepSignature(createPackage(offered, new Map()), recorded)
  const comparable = (each: ReleasePackage): string => {
    const { authentication, signingKeys, packages, protocols } = each
    const { digest, rule } = authentication
    return JSON.stringify([digest, rule, getDigestsOfChecksumFiles(each), signingKeys, packages, protocols])
  }
  return comparable(recorded) === comparable(now)
}

/** An unsigned release is accepted without its signature file, so keep the earlier file if it is missing now. */
function keepSignature(now: ReleasePackage, recorded: ReleasePackage | undefined): ReleasePackage {
  if (recorded === undefined || now.authentication.rule !== 'unsigned-checksums') return now
  const before = getDigestsOfChecksumFiles(recorded)
  const current = getDigestsOfChecksumFiles(now)
  if (current.signature !== undefined || before.sums !== current.sums || before.signature === undefined) return now
  return { ...now, authentication: { ...now.authentication, signature: before.signature } }
}

/** True if recording `next` over `previous` would change nothing but the time. */
export function isSameReleaseRecord(previous: ProviderReleaseRecord | undefined, next: ProviderReleaseRecord): boolean {
  const comparable = (release: ProviderReleaseRecord | undefined): string =>
    JSON.stringify({ ...release, recordedAt: '' })
  return comparable(previous) === comparable(next)
}

/** Keys and `packages` are large and the same for all platforms, so they are stored as separate blobs. */
function createPackage(offered: AuthenticatedPackage, verificationFiles: Map<Sha256, Uint8Array>): ReleasePackage {
  const { published, digest, authentication, statedHashes } = offered
  const { signing_keys: signingKeys, packages, ...document } = published.document
  const addBlob = (value: JsonValue | undefined): Sha256 | undefined => {
    if (value === undefined) return undefined
    const bytes = Buffer.from(JSON.stringify(value))
    const digest = parseSha256OrThrow(createHash('sha256').update(bytes).digest('hex'))
    verificationFiles.set(digest, bytes)
    return digest
  }
  const signingKeysBlob = addBlob(signingKeys)
  const packagesBlob = addBlob(packages)
  return {
    filename: published.filename,
    digest,
    archiveUrl: published.archiveUrl,
    protocols: [...published.protocols],
    statedHashes: [...statedHashes],
    authentication,
    document,
    documentUrl: published.documentUrl,
    ...(published.derived && { derived: true }),
    ...(published.exportedFromLockFile && { exportedFromLockFile: true }),
    ...(signingKeysBlob === undefined ? {} : { signingKeys: signingKeysBlob }),
    ...(packagesBlob === undefined ? {} : { packages: packagesBlob }),
  }
}

function offeredFiles({ filenames, packages }: AuthenticatedRelease): Map<string, Sha256> {
  const files = new Map(filenames)
  for (const { published, digest } of packages) files.set(published.filename, digest)
  return files
}
