import type { Log } from '../../base/log.ts'
import type { AddressByItemKind, ItemAddress, ItemKind } from '../../terraform/protocol/item-address.ts'
import type { Sha256 } from '../../terraform/protocol/package-hash.ts'
import type { Version } from '../../terraform/protocol/versions/version.ts'
import type { CachedItem } from '../cache/inventory/cached-item.ts'
import type { ItemRemover } from '../cache/inventory/item-remover.ts'
import type { DownloadAndVerificationObserver } from '../cache/observer.ts'
import type { AllowedUpstreamSources } from '../mirror/upstreams.ts'
import type { VersionAndPlatform } from '../operations/kinds/kind.ts'
import type { BlobHoldTracker } from '../store/blob-holds.ts'
import type { BlobStore } from '../store/blob-store.ts'
import type { FleetStore } from '../store/bucket/fleet-store.ts'
import type { MetadataCache } from '../store/metadata-cache.ts'
import type { RecordKey } from '../store/record-store.ts'
import type { BucketRecordSummarizer } from './record-summary.ts'
import type { SharedPinStore } from './shared-pins.ts'

export interface FleetParts {
  readonly store: FleetStore
  /** For a sealed origin, the bucket is the only source. */
  readonly sources: AllowedUpstreamSources
  /** How long responses of origins stay fresh. Milliseconds. */
  readonly freshForMs: number
  readonly blobs: BlobStore
  readonly holds: BlobHoldTracker
  readonly pins: { isPinned(item: string): boolean; readonly damaged: readonly string[] }
  /** A replica keeps a pinned copy that was purged before the pin was known, and puts it back into the bucket. */
  readonly sharedPins: Pick<SharedPinStore, 'isStillPinned' | 'readAll'>
  /** Takes an item name. The bucket can still have a record of such a version, as after an interrupted `unpublish`. */
  readonly isUnpublished: (name: string) => Promise<boolean>
  readonly removal: ItemRemover
  /**
   * Deletes a blob from the bucket in the background, unless a record needs it. Used when an upload finishes after a
   * purge.
   */
  readonly releaseBlob: (digest: string) => void
  /** Call it when an item was cached. Runs `SharedVersionLists.cacheList` in the background. */
  readonly cacheVersionList: (item: ItemAddress) => void
  readonly metadata: MetadataCache
  readonly observer: DownloadAndVerificationObserver
  readonly shutdown: AbortSignal
  readonly log: Log
}

export interface FleetVersionPurgeOptions {
  readonly forget: boolean
  /** With `forget`, replicas remove pinned copies too. */
  readonly overrulesPins?: boolean
  /** Called with each item, possibly several times. Returns false to keep the item. */
  readonly selectItem: (item: Pick<CachedItem, 'name' | 'digest' | 'size'>) => boolean
}

/**
 * Operations on the versions of one provider or module in the bucket. `ReleaseBucketSync` describes `pull`, `exchange`,
 * `accept` and `purge`.
 */
export interface SharedVersionOperations {
  /** The key prefix of the version records. */
  readonly key: RecordKey
  pull(version: Version): Promise<unknown>
  exchange(version: Version): Promise<unknown>
  accept<T>(version: Version, refresh: () => Promise<T>): Promise<T>
  purge(version: Version, purge: FleetVersionPurgeOptions): Promise<boolean>
  /** Forgets the record of the address itself. Returns true if there was one. */
  forget?(): Promise<boolean>
  /** Makes sure that the bucket has a cached item. */
  publish(part: VersionAndPlatform): Promise<void>
  /** True if the bucket's record names this archive for the item, so that replicas can restore the item from it. */
  isRecorded(part: VersionAndPlatform, digest: Sha256): Promise<boolean>
  /** True if an operator has purged an item, and no replica has fetched it since. */
  isPurged(part: VersionAndPlatform): Promise<boolean>
}

export interface FleetItemKindAdapter<K extends ItemKind> extends BucketRecordSummarizer<K> {
  /** The topic of its changes in the feed. */
  readonly topic: string
  at(address: AddressByItemKind[K]): SharedVersionOperations
}

/** `createFleetServices` fills this table. */
export type FleetAdaptersByItemKind = { readonly [K in ItemKind]: FleetItemKindAdapter<K> }
