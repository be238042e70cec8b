import { isDeepStrictEqual } from 'node:util'
import { z } from 'zod'
import { formatPlatform } from '../../terraform/protocol/platform.ts'
import type { ProviderAddress } from '../../terraform/protocol/provider-address.ts'
import type { PackageId, ProviderReleaseId } from '../cache/item-name.ts'
import type { ProviderVersionRecords } from '../mirror/providers/provider-records.ts'
import {
  type ChangedReleaseFile,
  getLatestReleaseRecordGeneration,
  MAX_OUTDATED_CHECKSUM_FILES,
} from '../mirror/providers/release-merge.ts'
import {
  getDigestsOfAllChecksumFiles,
  getVerificationFileDigests,
  ProviderReleaseRecord,
  type ReleasePackage,
} from '../mirror/providers/release-record.ts'
import type { VerifiedReleaseToStore } from '../mirror/providers/release-recorder.ts'
import type { RecordKey } from '../store/record-store.ts'
import { PurgedAtSchema } from './purged-at.ts'

/** A frozen release in the bucket. It only grows, unless an operator replaces it. */
export const SharedReleaseRecord = z.object({
  /** Null once an operator has made the fleet forget the version. */
  release: ProviderReleaseRecord.nullable(),
  /** SHA256SUMS, signatures and keys in base64, by digest. */
  evidence: z.record(z.string(), z.string()),
  /** By `OS_ARCH`. `fetched`: a replica has it. `stored`: the bucket has it too. `purged`: replicas must remove it. */
  archives: z.record(
    z.string(),
    z.object({
      state: z.enum(['fetched', 'stored', 'purged']),
      size: z.number(),
      /** Milliseconds since 1970. The first Terramirror release with fleets neither writes nor keeps it. */
      storedAt: z.number().optional(),
    }),
  ),
  /** True once an operator has replaced or forgotten this version. Replicas then discard other copies of it. */
  overrules: z.boolean(),
  /** While `release` is null, replicas discard pinned copies too. */
  overrulesPins: z.boolean().optional(),
  purgedAt: PurgedAtSchema,
})
export type SharedReleaseRecord = z.infer<typeof SharedReleaseRecord>

/** The record of a version that an operator made the fleet forget. */
export const FORGOTTEN_RELEASE_RECORD: SharedReleaseRecord = {
  release: null,
  evidence: {},
  archives: {},
  overrules: true,
}

/** The key prefix of a provider's releases in the bucket. */
export function fleetProviderReleaseKeyPrefix({ hostname, namespace, type }: ProviderAddress): RecordKey {
  return ['releases', hostname, namespace, type]
}

/** The key of a release in the bucket. */
export function fleetProviderReleaseKey({ address, version }: ProviderReleaseId): RecordKey {
  return [...fleetProviderReleaseKeyPrefix(address), version]
}

/** The platforms whose archive is in the bucket, as `OS_ARCH`. */
export function getPlatformsInBucket({ archives }: SharedReleaseRecord): string[] {
  return Object.keys(archives).filter((name) => archives[name]?.state === 'stored')
}

/** True if an operator has purged a package, and no replica has fetched it since. */
export function isPackagePurgedInFleet(shared: SharedReleaseRecord | undefined, { platform }: PackageId): boolean {
  return shared?.release === null || shared?.archives[formatPlatform(platform)]?.state === 'purged'
}

/** Finds a file whose digest at this replica differs from the fleet's. */
export function findDigestConflictWithFleet(
  cached: ProviderVersionRecords,
  { release }: SharedReleaseRecord,
): ChangedReleaseFile | undefined {
  const files = new Map(release?.files.map(({ filename, digest }) => [filename, digest]))
  const packages = [...Object.entries(cached.release?.platforms ?? {}), ...cached.archives]
  return [
    ...packages.map(([name, { filename, digest }]) => ({
      filename,
      cached: digest,
      offered: release?.platforms[name]?.digest,
    })),
    ...(cached.release?.files ?? []).map(({ filename, digest }) => ({
      filename,
      cached: digest,
      offered: files.get(filename),
    })),
  ].find(({ cached, offered }) => offered !== undefined && offered !== cached)
}

/**
 * True if an operator replaced or removed the release that this replica has frozen. Each generation has its own
 * `firstSeenAt`.
 */
export function isReleaseReplacedOrForgotten(cached: ProviderVersionRecords, shared: SharedReleaseRecord): boolean {
  if (cached.frozen === undefined || !shared.overrules) return false
  return (
    shared.release === null ||
    cached.release?.firstSeenAt !== shared.release.firstSeenAt ||
    findDigestConflictWithFleet(cached, shared) !== undefined
  )
}

/** Merges this replica's record (`own`) into the bucket's. Undefined if that adds nothing. They must not conflict. */
export function mergeSharedRelease(
  shared: SharedReleaseRecord,
  own: SharedReleaseRecord,
): SharedReleaseRecord | undefined {
  const release = shared.release && own.release ? mergeReleases(shared.release, own.release) : own.release
  const referenced: ReadonlySet<string> = release === null ? new Set() : getVerificationFileDigests(release)
  const verificationFiles = Object.entries({ ...own.evidence, ...shared.evidence }).filter(([digest]) =>
    referenced.has(digest),
  )
  const merged = {
    ...shared,
    release,
    evidence: Object.fromEntries(verificationFiles),
    archives: { ...own.archives, ...shared.archives },
  }
  return isDeepStrictEqual(merged, shared) ? undefined : merged
}

/** Decides how this replica records the fleet's release. Undefined if it keeps a conflicting frozen copy. */
export function planFleetReleaseAdoption(
  cached: ProviderVersionRecords,
  shared: SharedReleaseRecord,
): VerifiedReleaseToStore | undefined {
  if (shared.release === null) return undefined
  const overruled = isReleaseReplacedOrForgotten(cached, shared)
  const replaces = overruled || findDigestConflictWithFleet(cached, shared) !== undefined
  if (replaces && !overruled && cached.frozen !== undefined) return undefined
  const content =
    replaces || cached.release === undefined
      ? shared.release
      : mergeReleases(cached.release, omitNewDerivedPlatforms(shared.release, shared.archives, cached.release))
  const generation = replaces
    ? getLatestReleaseRecordGeneration(cached) + 1
    : Math.max(1, getLatestReleaseRecordGeneration(cached))
  const release = { ...content, generation, firstSeenAt: shared.release.firstSeenAt }
  const verificationFiles = [...getVerificationFileDigests(release)].flatMap((digest) => {
    const text = shared.evidence[digest]
    return text === undefined ? [] : [[digest, Buffer.from(text, 'base64')] as const]
  })
  return { release, verificationFiles: new Map(verificationFiles), replaces }
}

/**
 * Only the first record of a release gets derived platforms. If `own` lacks one, the origin may have contradicted it,
 * which the bucket's record never learns. A platform whose archive was fetched stays.
 */
function omitNewDerivedPlatforms(
  release: ProviderReleaseRecord,
  archives: SharedReleaseRecord['archives'],
  own: ProviderReleaseRecord,
): ProviderReleaseRecord {
  const all = Object.entries(release.platforms)
  const kept = all.filter(([name, { derived }]) => !derived || name in own.platforms || name in archives)
  return kept.length === all.length ? release : { ...release, platforms: Object.fromEntries(kept), complete: false }
}

/**
 * Adds to `base` what only `other` has. The checksum files of both stay known, because clients may have metadata from
 * either.
 */
function mergeReleases(base: ProviderReleaseRecord, other: ProviderReleaseRecord): ProviderReleaseRecord {
  const platforms = { ...base.platforms }
  for (const [name, published] of Object.entries(other.platforms)) {
    if (authenticationStrength(published) > authenticationStrength(platforms[name])) platforms[name] = published
  }
  const files = new Map([...base.files, ...other.files].map((file) => [file.filename, file]))
  const joined = { ...base, platforms, files: [...files.values()], complete: base.complete || other.complete }
  const known = new Set(
    [base, other].flatMap((each) => [...(each.outdatedChecksums ?? []), ...getDigestsOfAllChecksumFiles(each)]),
  )
  for (const current of getDigestsOfAllChecksumFiles(joined)) known.delete(current)
  const outdatedChecksums = [...known].slice(-MAX_OUTDATED_CHECKSUM_FILES)
  return outdatedChecksums.length === 0 ? joined : { ...joined, outdatedChecksums }
}

function authenticationStrength(published: ReleasePackage | undefined): number {
  const rules = ['stated-checksum', 'unsigned-checksums', 'signed-checksums']
  const isUnconfirmed =
    published && (published.derived || published.exportedFromLockFile || 'lockFile' in published.authentication)
  return rules.indexOf(published?.authentication.rule ?? '') - (isUnconfirmed ? 0.5 : 0)
}
