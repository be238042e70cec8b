import type { Log } from '../../base/log.ts'
import type { Config } from '../../config/schema.ts'
import type { Inventory } from '../cache/inventory/inventory.ts'
import type { ItemRemoval } from '../cache/inventory/item-removal.ts'
import type { Usage } from '../cache/inventory/usage.ts'
import type { PinnedSets } from '../cache/pins/pinned-sets.ts'
import type { Workspaces } from '../cache/space/counted-workspaces.ts'
import type { Space } from '../cache/space/space.ts'
import type { Metrics } from '../metrics/metrics.ts'
import type { ClientWork } from '../mirror/client-work.ts'
import type { OriginListsParts } from '../mirror/origin-lists.ts'
import type { BlobStore } from '../store/blob-store.ts'
import type { SharedStore } from '../store/bucket/shared-store.ts'
import type { CheckedBlobStore } from '../store/checked-blob-store.ts'
import type { DataFolder } from '../store/disk/data-folder.ts'
import type { StateStore } from '../store/state-store.ts'
import type { OriginStates } from '../upstream/origin-states.ts'
import type { OriginUpstreams } from './origin-upstreams.ts'
import type { OriginSources } from './sources.ts'

/** The caller closes all of these. */
export interface UseCaseParts {
  readonly config: Config
  readonly folder: DataFolder
  readonly blobs: BlobStore
  /** The part of `blobs` that hashes. */
  readonly checked: CheckedBlobStore
  readonly space: Space
  readonly workspaces: Workspaces
  /** What belongs to this instance alone. */
  readonly state: StateStore
  /** Undefined without other replicas. */
  readonly sharedStore?: SharedStore | undefined
  readonly pins: PinnedSets
  readonly metrics: Metrics
  readonly origins: OriginStates
  /** Undefined if the mirror is sealed. */
  readonly upstreams: OriginUpstreams | undefined
  readonly sources: OriginSources
  readonly shutdown: AbortSignal
  readonly now: () => number
  /** As in `ServerParts`. */
  readonly graceMs?: (() => number | undefined) | undefined
  readonly log: Log
}

/** What the use cases of providers and those of modules share. */
export interface KindParts extends UseCaseParts {
  readonly inventory: Inventory
  readonly removal: ItemRemoval
  readonly usage: Usage
  readonly clientWork: ClientWork
  /** For the lists of both. */
  readonly lists: OriginListsParts
}
