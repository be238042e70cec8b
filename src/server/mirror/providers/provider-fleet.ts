import type { Sha256 } from '../../../terraform/protocol/package-hash.ts'
import type { PackageId, ProviderReleaseId } from '../../cache/item-name.ts'
import type { IncomingBlob } from '../../store/blob-store.ts'
import type { RequestContext, ValueWithCacheOutcome } from '../request-context.ts'
import type { InProgressArchiveDownload } from './in-progress-archive.ts'

/**
 * What the use cases of providers need from the other replicas. `server/fleet` and `NO_OP_FLEET` implement it. Methods
 * that return a promise throw MirrorError `BUCKET_*` and `STORAGE_*`.
 */

/** The releases that any replica has frozen. */
export interface FleetReleaseSync {
  /**
   * Adopts the fleet's release, if any, and then runs `lookUp`. If the bucket fails, a result that may be incomplete is
   * marked stale.
   */
  syncAndLookUp<T>(
    id: ProviderReleaseId,
    context: RequestContext,
    lookUp: () => Promise<ValueWithCacheOutcome<T>>,
  ): Promise<ValueWithCacheOutcome<T>>
  /** Makes the next `syncAndLookUp` read the bucket, however fresh the release is. False if there is no bucket. */
  invalidate(id: ProviderReleaseId): boolean
  /** The origin was just queried. Compares a frozen release with the bucket, in the background. */
  checked(id: ProviderReleaseId): void
  /**
   * True if the bucket had the archive of a platform (`OS_ARCH`) at the last read, or is unreadable and may have it.
   */
  hasArchive(id: ProviderReleaseId, platform: string): boolean
  /** The platforms (`OS_ARCH`) whose archive the bucket had at the last read. */
  storedPlatforms(id: ProviderReleaseId): readonly string[]
}

/** The archives that any replica has fetched. Every method waits for a bucket that is down. */
export interface FleetArchiveSync {
  /** Adopts the fleet's release, if any, so that this replica requests the same bytes as the others. */
  prepare(id: PackageId, signal: AbortSignal): Promise<void>
  /** Copies an archive from the bucket, after waiting for a replica that fetches it, or takes the lease to fetch it. */
  replicate(
    id: PackageId,
    digest: Sha256,
    fetch: { progress: InProgressArchiveDownload; signal: AbortSignal },
  ): Promise<ArchiveReplication>
  /** True if a replica has verified these bytes for this package, and not merely for another item. */
  wasFetched(id: PackageId, digest: Sha256, signal: AbortSignal): Promise<boolean>
  /** Makes sure that the bucket has a cached archive and its release. */
  publish(id: PackageId): Promise<void>
}

/** One archive on its way to the other replicas. The caller disposes of it. */
export interface ArchiveReplication extends Disposable {
  /** Uploads the archive while it arrives, invisibly until it is published. */
  readonly uploadEarly: (incoming: IncomingBlob, size: number | undefined) => void
  /**
   * Call this once the bytes are verified. Freezes this replica's release for the fleet, or adopts the release of a
   * replica that was first.
   * @throws MirrorError `ITEM_PURGED` too, if the archive was purged after the last request for it
   */
  freeze(): Promise<void>
  /** Call it once the archive is recorded. */
  publishInBackground(): void
}
