import { z } from 'zod'
import type { JsonObject } from '../../../base/json.ts'
import type { PackageAuthentication } from '../../../terraform/protocol/authentication.ts'
import type { Sha256 } from '../../../terraform/protocol/package-hash.ts'
import type { CachedItem } from '../../cache/inventory/cached-item.ts'
import { packageHashSchema, providerVersionStringSchema, storedSha256Schema } from '../../cache/stored-record.ts'

/**
 * The JSON records of a release and its archives on disk. A record is always written as a whole. `format` lets a later
 * version of the mirror read or reject it.
 */

const signerSchema = z.object({
  keyId: z.string(),
  fingerprint: z.string(),
  userId: z.string(),
  signedAt: z.string(),
  keyExpired: z.boolean(),
  weak: z.boolean(),
})

const authentication: z.ZodType<PackageAuthentication> = z.discriminatedUnion('rule', [
  z.object({
    rule: z.literal('signed-checksums'),
    digest: storedSha256Schema,
    sums: storedSha256Schema,
    signature: storedSha256Schema,
    signer: signerSchema,
  }),
  z.object({
    rule: z.literal('unsigned-checksums'),
    digest: storedSha256Schema,
    sums: storedSha256Schema,
    /** Also missing in records of earlier program versions; the next response of the origin adds it. */
    signature: storedSha256Schema.exactOptional(),
  }),
  z.object({
    rule: z.literal('stated-checksum'),
    digest: storedSha256Schema,
    lockFile: z.literal(true).exactOptional(),
  }),
])

const jsonObjectSchema = z.record(z.string(), z.unknown()) as unknown as z.ZodType<JsonObject>

const releasePackageSchema = z.object({
  filename: z.string().min(1),
  digest: storedSha256Schema,
  archiveUrl: z.string(),
  protocols: z.array(z.string()),
  statedHashes: z.array(packageHashSchema),
  authentication,
  /** The origin's download metadata, without `signing_keys` and `packages`, which are blobs. */
  document: jsonObjectSchema,
  documentUrl: z.string(),
  /**
   * Set while `document` is derived from the response at `documentUrl`. The digest is verified, but `archiveUrl` is a
   * prediction.
   */
  derived: z.literal(true).exactOptional(),
  /**
   * Set if the package came from an export whose mirror knew it only from a lock file. Unlike
   * `authentication.lockFile`, it exempts the package from no rule.
   */
  exportedFromLockFile: z.literal(true).exactOptional(),
  /** Blob: `signing_keys` of the metadata as JSON text, if it had any. */
  signingKeys: storedSha256Schema.optional(),
  /**
   * Blob: `packages` of the metadata as JSON text, if it had any. The field is unsigned, so it is recorded only if it
   * came directly from the origin.
   */
  packages: storedSha256Schema.optional(),
})

/** One package of a release: what the origin published for one platform, and how it was authenticated. */
export type ReleasePackage = z.infer<typeof releasePackageSchema>

/** True if only a lock file has verified the package, here or at the mirror that exported it. */
export function isFromLockFile({ authentication, exportedFromLockFile }: ReleasePackage): boolean {
  return exportedFromLockFile === true || 'lockFile' in authentication
}

/** The authenticated metadata of one version, for all platforms. SHA256SUMS, signatures and keys are separate blobs. */
export const ProviderReleaseRecord = z.object({
  format: z.literal(1),
  address: z.string(),
  version: providerVersionStringSchema,
  /** The version as the origin writes it. */
  spelling: z.string(),
  /** Counts the replacements of this release, from 1. */
  generation: z.number().int().positive(),
  firstSeenAt: z.string(),
  recordedAt: z.string(),
  /** Every file in the accepted SHA256SUMS, including the manifest, with its digest. */
  files: z.array(z.object({ filename: z.string(), digest: storedSha256Schema })),
  /** True if every platform that was requested is in `platforms`. */
  complete: z.boolean(),
  /** By `OS_ARCH`. */
  platforms: z.record(z.string(), releasePackageSchema),
  /** Blobs: SHA256SUMS and signatures that earlier metadata of this version named, the newest last. */
  outdatedChecksums: z.array(storedSha256Schema).exactOptional(),
})
export type ProviderReleaseRecord = z.infer<typeof ProviderReleaseRecord>

/** The blobs of a package's SHA256SUMS and its signature. */
export interface SumsAndSignatureBlobDigests {
  readonly sums?: Sha256
  readonly signature?: Sha256
}

/** The checksum files that a package was authenticated with. Empty if its metadata names no SHA256SUMS. */
export function getDigestsOfChecksumFiles({
  authentication,
}: Pick<ReleasePackage, 'authentication'>): SumsAndSignatureBlobDigests {
  if (authentication.rule === 'stated-checksum') return {}
  const { sums, signature } = authentication
  return signature === undefined ? { sums } : { sums, signature }
}

/** True for a blob that a release refers to, or referred to before. */
export function referencesVerificationFile(release: ProviderReleaseRecord, digest: Sha256): boolean {
  return getVerificationFileDigests(release).has(digest)
}

/** Every blob that a release refers to, or referred to before. */
export function getVerificationFileDigests(release: ProviderReleaseRecord): Set<Sha256> {
  const { platforms, outdatedChecksums = [] } = release
  const metadataBlobs = Object.values(platforms).flatMap(({ signingKeys, packages }) => [signingKeys, packages])
  const named = metadataBlobs.filter((digest) => digest !== undefined)
  return new Set([...named, ...getDigestsOfAllChecksumFiles(release), ...outdatedChecksums])
}

/** Every SHA256SUMS and signature that the metadata of a release names. */
export function getDigestsOfAllChecksumFiles(release: ProviderReleaseRecord): Set<Sha256> {
  return new Set(
    Object.values(release.platforms)
      .flatMap((platform) => Object.values(getDigestsOfChecksumFiles(platform)))
      .filter((digest) => digest !== undefined),
  )
}

/** A cached archive, and how it was authenticated. Written after its blob and after its release. */
export const ProviderArchiveRecord = z.object({
  format: z.literal(1),
  address: z.string(),
  version: providerVersionStringSchema,
  platform: z.string(),
  filename: z.string(),
  digest: storedSha256Schema,
  size: z.number().int().nonnegative(),
  generation: z.number().int().positive(),
  authentication,
  /** Without query. */
  archiveUrl: z.string(),
  cachedAt: z.string(),
})
export type ProviderArchiveRecord = z.infer<typeof ProviderArchiveRecord>

/** Written before the first archive of a version is recorded; from then on no known file of the version may change. */
export const ProviderVersionFrozenMarker = z.object({
  format: z.literal(1),
  generation: z.number(),
  pinnedAt: z.string(),
})
export type ProviderVersionFrozenMarker = z.infer<typeof ProviderVersionFrozenMarker>

/** Written before the first signed release of a provider is recorded; from then on unsigned ones are rejected. */
export const SignedOnlyTrustRecord = z.object({
  format: z.literal(1),
  signedSince: z.string(),
  version: providerVersionStringSchema,
  keyId: z.string(),
  fingerprint: z.string(),
})
export type SignedOnlyTrustRecord = z.infer<typeof SignedOnlyTrustRecord>

/** The `h1:` hashes of an archive, computed from its bytes; empty with a reason where there is none. */
export const PackageHashRecord = z.object({
  format: z.literal(1),
  h1: z.array(packageHashSchema),
  reason: z.string().optional(),
})
export type PackageHashRecord = z.infer<typeof PackageHashRecord>

export function toCachedPackageItem(name: string, { digest, size, cachedAt }: ProviderArchiveRecord): CachedItem {
  return { name, kind: 'provider', digest, size, cachedAt: Date.parse(cachedAt) }
}
