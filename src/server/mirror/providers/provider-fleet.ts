import type { Sha256 } from '../../../terraform/protocol/package-hash.ts'
import type { PackageId, ReleaseId } from '../../cache/item-name.ts'
import type { IncomingBlob } from '../../store/blob-store.ts'
import type { CacheResult, Call } from '../call.ts'

/*
 * What the use cases of providers need from the other replicas. A mirror without a bucket has none of it; `../fleet` implements
 * it. Methods that return a promise throw MirrorError `BUCKET_*` and `STORAGE_*`.
 */

/** The releases that any replica has frozen. */
export interface FleetReleases {
  /** Runs `lookUp` after taking the fleet's release, if there is one. If the bucket fails, a result that may lack something is stale. */
  consult<T>(id: ReleaseId, call: Call, lookUp: () => Promise<CacheResult<T>>): Promise<CacheResult<T>>
  /** Makes the next `consult` read the bucket, however fresh the release is. */
  doubt(id: ReleaseId): void
  /** The origin was just queried. Compares a frozen release with the bucket, in the background. */
  checked(id: ReleaseId): void
  /** True if the bucket had the archive of a platform (`OS_ARCH`) when the release was last read, or may have it and cannot be read. */
  hasArchive(id: ReleaseId, platform: string): boolean
}

/** The archives that any replica has fetched. Every method waits for a bucket that is down. */
export interface FleetArchives {
  /** Takes the fleet's release, if there is one, so that this replica requests the same bytes as the others. */
  prepare(id: PackageId, signal: AbortSignal): Promise<void>
  /**
   * Copies an archive from the bucket, after waiting for a replica that fetches it. If this one has to fetch it, the result is a
   * lease, which the caller disposes of or passes to `publishLater`. `progress` tells the bytes so far.
   */
  obtain(digest: Sha256, fetch: { progress: () => number; signal: AbortSignal }): Promise<Disposable | undefined>
  /** Uploads an archive while it arrives, invisibly until `publish`. The caller treats the result like the lease. */
  uploadEarly(digest: Sha256, incoming: IncomingBlob, size: number | undefined): Disposable | undefined
  /**
   * With verified bytes at hand: freezes this replica's release for the fleet, or takes that of a replica that was first.
   * @throws MirrorError `ITEM_PURGED` too, if that happened after `requestedAt`, a time of `performance.now()`
   */
  freeze(id: PackageId, digest: Sha256, requestedAt: () => number): Promise<void>
  /** Makes sure that the bucket has a cached archive and its release. */
  publish(id: PackageId): Promise<void>
  /** The same in the background; then disposes of the lease. */
  publishLater(id: PackageId, lease: Disposable): void
}
