import type { Sha256 } from '../../../terraform/protocol/package-hash.ts'
import type { ModuleVersionId } from '../../cache/item-name.ts'
import type { ModuleRecord } from './module-record.ts'

/** The steps of fetching a module from its origin, and who waits for it. */
export interface ModuleOriginFetchSteps {
  readonly abandoned: AbortSignal
  /** When the last caller requested the module, as `performance.now()`. */
  readonly requestedAt: () => number
  /** Called with the directory in the archive as soon as it is known. */
  readonly onLocated?: (subfolder: string) => void
  /** Called after `onLocated` if the rest has to wait for the bucket. */
  readonly onDelayed?: () => void
  /** Queries the registry. The result fetches and records the files, which must be those of `first` if there is one. */
  readonly locate: () => Promise<(first?: ModuleRecord) => Promise<ModuleRecord>>
}

/** A new record, the one that it was checked against, and `PackedModuleArchive.assertWanted`. */
export interface ProposedModuleRecord {
  readonly record: ModuleRecord
  readonly before: ModuleRecord | undefined
  readonly assertWanted: () => void
}

/**
 * What the use cases of modules need from the other replicas. `server/fleet` and `NO_OP_FLEET` implement it. Methods
 * that return a promise throw MirrorError `BUCKET_*` and `STORAGE_*`.
 */
export interface FleetModuleSync {
  /**
   * Caches a version from the bucket. If it is not there, one replica fetches it from the origin, and errors from that
   * fetch are thrown too.
   */
  fetch(id: ModuleVersionId, origin: ModuleOriginFetchSteps): Promise<ModuleRecord>
  /** Records a version in the bucket and here, and returns the record that was first. Undefined without a bucket. */
  record(id: ModuleVersionId, offer: ProposedModuleRecord): Promise<ModuleRecord | undefined>
  /** The record in the bucket. */
  find(id: ModuleVersionId): Promise<ModuleRecord | undefined>
  /** Caches an archive to which another replica may have sent a client, if the bucket has it. */
  obtain(id: ModuleVersionId, digest: Sha256): Promise<void>
  /** Makes sure that the bucket has a cached version, or removes it here if the fleet has purged it. */
  publish(id: ModuleVersionId): Promise<void>
  /** A cached version was used. Compares it with the bucket from time to time, in the background. */
  used(id: ModuleVersionId): void
}
