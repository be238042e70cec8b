import type { Log } from '../../base/log.ts'
import type { Addresses, ItemAddress, ItemKind } from '../../terraform/protocol/item-address.ts'
import type { Version } from '../../terraform/protocol/versions/version.ts'
import type { CachedItem } from '../cache/inventory/cached-item.ts'
import type { ItemRemoval } from '../cache/inventory/item-removal.ts'
import type { MirrorObserver } from '../cache/observer.ts'
import type { Sources } from '../mirror/upstreams.ts'
import type { Part } from '../operations/kinds/kind.ts'
import type { BlobHolds } from '../store/blob-holds.ts'
import type { BlobStore } from '../store/blob-store.ts'
import type { SharedStore } from '../store/bucket/shared-store.ts'
import type { MetadataCache } from '../store/metadata-cache.ts'
import type { RecordKey } from '../store/record-store.ts'
import type { IndexedKind } from './record-summary.ts'
import type { SharedPins } from './shared-pins.ts'

export interface FleetParts {
  readonly store: SharedStore
  /** For a sealed origin, the bucket is the only source. */
  readonly sources: Sources
  /** How long responses of origins stay fresh. Milliseconds. */
  readonly freshForMs: number
  readonly blobs: BlobStore
  readonly holds: BlobHolds
  readonly pins: { isPinned(item: string): boolean }
  /** A replica keeps a pinned copy that was purged before the pin was known, and puts it back into the bucket. */
  readonly sharedPins: Pick<SharedPins, 'isStillPinned' | 'readAll'>
  /**
   * Takes an item name. An older replica can restore an unpublished version to the bucket, from its data directory or
   * an import.
   */
  readonly isUnpublished: (name: string) => Promise<boolean>
  readonly removal: ItemRemoval
  /**
   * Deletes a blob from the bucket in the background, unless a record needs it. Used when an upload finishes after a
   * purge.
   */
  readonly releaseBlob: (digest: string) => void
  /** Call it when an item was cached. Runs `SharedVersionLists.cacheList` in the background. */
  readonly cacheVersionList: (item: ItemAddress) => void
  readonly metadata: MetadataCache
  readonly observer: MirrorObserver
  readonly shutdown: AbortSignal
  readonly log: Log
}

export interface VersionPurge {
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
export interface SharedAddress {
  /** The key prefix of the version records. */
  readonly key: RecordKey
  pull(version: Version): Promise<unknown>
  exchange(version: Version): Promise<unknown>
  accept<T>(version: Version, refresh: () => Promise<T>): Promise<T>
  purge(version: Version, purge: VersionPurge): Promise<boolean>
  /** Forgets the record of the address itself. Returns true if there was one. */
  forget?(): Promise<boolean>
  /** Makes sure that the bucket has a cached item. */
  publish(part: Part): Promise<void>
  /** True if an operator has purged an item, and no replica has fetched it since. */
  isPurged(part: Part): Promise<boolean>
}

export interface SharedKind<K extends ItemKind> extends IndexedKind<K> {
  /** The topic of its changes in the feed. */
  readonly topic: string
  at(address: Addresses[K]): SharedAddress
}

/** The table of kinds in a fleet; `server/startup/fleet.ts` fills it. */
export type SharedKinds = { readonly [K in ItemKind]: SharedKind<K> }
