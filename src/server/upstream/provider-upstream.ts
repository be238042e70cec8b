import type { JsonObject } from '../../base/json.ts'
import type { Platform } from '../../terraform/protocol/platform.ts'
import type { ProviderAddress } from '../../terraform/protocol/provider-address.ts'
import type { ProviderVersionList } from '../../terraform/protocol/provider-versions.ts'
import type { OriginPlatformMetadata, UnverifiedRelease } from '../../terraform/protocol/unverified-release.ts'

/** What every request to an upstream needs. */
export interface UpstreamRequestContext {
  /** Ends the request: time limit of the work, or shutdown. Never the signal of a single client. */
  readonly signal: AbortSignal
  /** Instances of Terramirror that this request has already passed, nearest last. */
  readonly hops: readonly string[]
  /**
   * Receives the memory reservation for a version list or details that the caller will parse. The caller disposes of it
   * once the result is stored.
   */
  readonly memory?: DisposableStack | undefined
}

/** Which part of a release to request. */
export interface UpstreamProviderReleaseQuery {
  readonly address: ProviderAddress
  /** The version in the spelling that the origin lists. */
  readonly spelling: string
  /** Requested a few at a time. If empty, the upstream tries the usual ones. */
  readonly platforms: readonly Platform[]
  /** Also request, in a second round, the platforms that SHA256SUMS names beyond `platforms`. */
  readonly includeUnlistedPlatforms: boolean
  /** Files of this release that the caller already has. They are used instead of those that the metadata links to. */
  readonly stored?: { readonly sums: Uint8Array | undefined; readonly signature: Uint8Array | undefined } | undefined
  /**
   * Once this fires, one platform with its checksums is enough. Platforms without a response are then reported as
   * `failed` (`UPSTREAM_TIMEOUT`).
   */
  readonly softDeadline: AbortSignal
}

/**
 * A part of an archive that is being received. `restart` means that the upstream could not resume: discard all bytes so
 * far, because the archive starts again.
 */
export type ArchiveDownloadChunk = { readonly kind: 'bytes'; readonly bytes: Buffer } | { readonly kind: 'restart' }

/** An archive that is being received. Leaving the loop early closes the connection. Can be read once. */
export interface ArchiveDownloadStream extends AsyncIterable<ArchiveDownloadChunk> {
  /** Length of the decoded archive in bytes, if the upstream declared it. A later response can change it. */
  readonly size: number | undefined
}

/** An archive as a release record names it. Most origins need only its URL. */
export type UpstreamArchiveLocation = Pick<OriginPlatformMetadata, 'archiveUrl'> &
  Partial<Pick<OriginPlatformMetadata, 'filename' | 'documentUrl'>> & { readonly digest?: string }

/**
 * A source of providers. Nothing is verified here. An error counts as "not found" only if the upstream itself says that
 * something does not exist.
 */
export interface ProviderUpstream {
  /**
   * All versions that the upstream lists. Unreadable ones are omitted and reported.
   * @throws MirrorError `PROVIDER_NOT_FOUND`, `NO_PROVIDER_SERVICE`, `UPSTREAM_*`
   */
  versions(address: ProviderAddress, request: UpstreamRequestContext): Promise<ProviderVersionList>

  /**
   * Descriptive details of one version: description, source and publication time. Not every registry has them.
   * `spelling` is the version as the upstream lists it.
   * @throws MirrorError `VERSION_NOT_FOUND`, `NO_PROVIDER_SERVICE`, `UPSTREAM_*`
   */
  details(address: ProviderAddress, spelling: string, request: UpstreamRequestContext): Promise<JsonObject>

  /**
   * The unverified metadata of the requested platforms of one version, with SHA256SUMS and its signature. Failures of
   * single platforms and of the checksums are part of the result. Only a total failure (discovery) is thrown.
   * @throws MirrorError `NO_PROVIDER_SERVICE`, `UPSTREAM_*`
   */
  release(query: UpstreamProviderReleaseQuery, request: UpstreamRequestContext): Promise<UnverifiedRelease>

  /**
   * Opens the archive that `published` names. Failed transfers are resumed or retried. The caller checks the digest.
   * @throws MirrorError `UPSTREAM_*`, also while iterating
   */
  openArchive(published: UpstreamArchiveLocation, request: UpstreamRequestContext): Promise<ArchiveDownloadStream>
}
