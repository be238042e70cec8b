import type { MirrorError } from '../../base/errors.ts'
import type { JsonObject } from '../../base/json.ts'
import type { PackageHash, Sha256 } from './package-hash.ts'
import type { Platform } from './platform.ts'

/**
 * An upstream's metadata for one provider version, before verification. `verify/` turns it into authenticated packages,
 * and only those are recorded or served.
 */

/** One entry of `signing_keys.gpg_public_keys`, exactly as the origin gave it. */
export interface PublicSigningKey {
  readonly asciiArmor: string
  /** The whole entry, unknown fields included, for the provider registry protocol. */
  readonly document: JsonObject
}

/** A SHA256SUMS that the mirror wrote and signed. */
export interface MirrorSignedChecksums {
  readonly keys: readonly PublicSigningKey[]
  readonly sums: Uint8Array
  readonly signature: Uint8Array
}

/** The download metadata of a platform that the origin publishes. */
export interface OriginPlatformMetadata {
  readonly kind: 'published'
  readonly platform: Platform
  /** The exact name in SHA256SUMS; never derived from type, version or platform. */
  readonly filename: string
  /** Undefined if the field is absent or not a digest. */
  readonly shasum: Sha256 | undefined
  /** Absolute URL of the archive, resolved against `documentUrl`. May carry a secret query. */
  readonly archiveUrl: string
  /** `protocols` as given; empty if absent. */
  readonly protocols: readonly string[]
  readonly signingKeys: readonly PublicSigningKey[]
  /** Index into `UnverifiedRelease.checksums`, or undefined if the metadata names no SHA256SUMS. */
  readonly checksums: number | undefined
  /** Unsigned hashes of this platform from `packages` (OpenTofu), known schemes only. */
  readonly statedHashes: readonly PackageHash[]
  /** The original download metadata, including unknown keys. */
  readonly document: JsonObject
  /** Final URL of the download metadata, after redirects. May carry a secret query. */
  readonly documentUrl: string
  /** Set if a mirror derived the metadata from that of another platform. */
  readonly derived?: true | undefined
  /** Set if the metadata is from an export whose mirror knew the package only from a lock file. */
  readonly exportedFromLockFile?: true
}

/** The origin's response for one platform. */
export type OriginPlatformMetadataResult =
  | OriginPlatformMetadata
  /** A true 404: this platform is not published. `detail` is the origin's own text, shortened. */
  | {
      readonly kind: 'absent'
      readonly platform: Platform
      readonly upstreamUrl: string
      readonly detail?: string
      /** See the field of the same name in `UPSTREAM_STATUS` errors. */
      readonly withheldNote?: string
    }
  /**
   * No usable response (in time). Says nothing about whether the platform exists. `isDeferred`: this platform was not
   * requested yet. `isLeftOut`: the other platforms are served without it.
   */
  | {
      readonly kind: 'failed'
      readonly platform: Platform
      readonly error: MirrorError
      readonly isDeferred?: true
      readonly isLeftOut?: true
    }

/** The exact bytes of one SHA256SUMS and its signature, or the errors from fetching them. */
export interface UnverifiedChecksums {
  readonly sumsUrl: string
  readonly signatureUrl: string | undefined
  readonly sums: Uint8Array | MirrorError
  /** Undefined if the download metadata has no signature URL. */
  readonly signature: Uint8Array | MirrorError | undefined
}

/** A snapshot of an upstream's metadata for one version. */
export interface UnverifiedRelease {
  /** One entry for each requested platform, in the order of the query. */
  readonly platforms: readonly OriginPlatformMetadataResult[]
  /** Each distinct pair of sums and signature URL once. */
  readonly checksums: readonly UnverifiedChecksums[]
}
