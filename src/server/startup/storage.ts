import { realpath } from 'node:fs/promises'
import { MirrorError } from '../../base/errors.ts'
import type { Log } from '../../base/log.ts'
import { type Config, isSingleSealedMirror } from '../../config/schema.ts'
import type { ItemKind } from '../../terraform/protocol/item-address.ts'
import { parseSha256OrThrow } from '../../terraform/protocol/package-hash.ts'
import { PackageHasher } from '../../terraform/verify/h1-worker.ts'
import { CacheInventory } from '../cache/inventory/inventory.ts'
import type { ItemRecordStore } from '../cache/inventory/item-records.ts'
import { ItemRemover } from '../cache/inventory/item-remover.ts'
import { ItemUsageTracker } from '../cache/inventory/item-usage-tracker.ts'
import { PurgeRecordStore } from '../cache/inventory/purge-records.ts'
import { PinSetStore } from '../cache/pins/pin-set-store.ts'
import { DerivedBlobCache } from '../cache/space/derived-blob-cache.ts'
import { DiskSpaceMonitor } from '../cache/space/disk-space-monitor.ts'
import { CacheEvictor } from '../cache/space/evictor.ts'
import { OrphanBlobSweeper } from '../cache/space/orphan-sweep.ts'
import { DiskSpaceTrackingTempWorkspaces } from '../cache/space/space-tracking-workspaces.ts'
import type { Metrics } from '../metrics/metrics.ts'
import { LostItemIndex } from '../mirror/lost-items.ts'
import { ModuleCallsReader } from '../mirror/modules/module-calls-reader.ts'
import { ModuleItemRecordStore } from '../mirror/modules/module-item-records.ts'
import { ModuleStore } from '../mirror/modules/module-store.ts'
import { PackageHashCache } from '../mirror/providers/package-hash-cache.ts'
import { ProviderItemRecordStore } from '../mirror/providers/provider-item-records.ts'
import { ProviderStore } from '../mirror/providers/provider-store.ts'
import { getDamagedCacheFileRemedy } from '../operations/kinds/explain-findings.ts'
import { SeedBlobStore } from '../seed/blob-store.ts'
import { BlobHoldTracker } from '../store/blob-holds.ts'
import type { BlobStore } from '../store/blob-store.ts'
import { type DataDirectory, findEnclosingDataDirectory, openDataDirectory } from '../store/disk/data-directory.ts'
import { CROSS_DEVICE_REMEDY, findCrossDeviceProblem } from '../store/disk/file-systems.ts'
import { openServerStateDirectory } from '../store/disk/state-directory.ts'
import { EvictionSafeBlobStore } from '../store/eviction-safe-blob-store.ts'
import type { InstanceStateStore } from '../store/state-store.ts'
import { VerifyingBlobStore } from '../store/verifying-blob-store.ts'
import { createModuleReader } from './module-reader.ts'
import type { ServerOptions } from './server-options.ts'

interface StorageParts {
  readonly config: Config
  readonly log: Log
  readonly metrics: Metrics
  readonly shutdown: AbortSignal
  readonly now: () => number
}

interface DiskStorageParts extends StorageParts {
  readonly lock: ServerOptions['lock']
  readonly onFatal: ServerOptions['onFatal']
  readonly wrapBlobs: ServerOptions['wrapBlobs']
}

/**
 * Opens the data and state directories, which `opened` closes.
 * @throws MirrorError `CONFIGURATION`, `STORAGE_FULL`, `STORAGE_FAILED`
 */
export async function openServerDiskStorage(parts: DiskStorageParts, opened: AsyncDisposableStack) {
  const { config, metrics, lock, onFatal, now, log } = parts
  const { dataDir, stateDir } = config
  const dataDirectory = opened.use(
    await openDataDirectory({ dataDir, log, lock, onLost: () => onFatal?.(lostDirectory(dataDir)) }),
  )
  const lockDir = await findStateLock(config)
  const state: InstanceStateStore = opened.use(
    await openServerStateDirectory({ stateDir, log, lock, lockDir, onLost: () => onFatal?.(lostDirectory(stateDir)) }),
  )
  for (const problem of await Promise.all([dataDir, stateDir].map(findCrossDeviceProblem))) {
    if (problem !== undefined) log.warn(`${problem}. ${CROSS_DEVICE_REMEDY}`)
  }
  const pins = await PinSetStore.open({ records: state.records, now, log })
  metrics.onRead(() => metrics.storage.damagedPinSets.set(pins.damaged.length))
  const space = createSpace(parts, dataDirectory, pins)
  const checked = new VerifyingBlobStore(space.blobs, {
    recheckAfterMs: () => config.archives.recheckAfter,
    now,
    onDamaged: (digest) => {
      metrics.storage.damaged()
      const remedy = getDamagedCacheFileRemedy(isSingleSealedMirror(config) ? 'none' : 'origin')
      log.error({ digest }, `a stored file was damaged, and was moved to the quarantine; ${remedy}`)
    },
  })
  return {
    dataDirectory,
    /** The private state of this instance. */
    state,
    /** The layer of the blob store that verifies digests. */
    checked,
    space,
    /** Temporary directories, which count as used space. */
    workspaces: new DiskSpaceTrackingTempWorkspaces(dataDirectory.workspaces, space.ledger),
    pins,
  }
}

export type ServerDiskStorage = Awaited<ReturnType<typeof openServerDiskStorage>>

/**
 * Opens the records of the cached items, with journals that `opened` closes. From now on, the least recently used items
 * are evicted when space is short.
 * @throws MirrorError `STORAGE_FAILED`
 */
export async function openItemCache(parts: StorageParts & ServerDiskStorage, opened: AsyncDisposableStack) {
  const { config, dataDirectory, state, checked, space, pins, metrics, shutdown, now, log } = parts
  const { records, deleteQuarantined } = dataDirectory
  const usage = new ItemUsageTracker({ journal: opened.use(await state.journal('usage')), now, log })
  const inventory = new CacheInventory({
    journal: opened.use(await dataDirectory.openJournal('inventory')),
    onRemoved: (name) => usage.forget(name),
    log,
  })
  const holds: BlobHoldTracker = new BlobHoldTracker({
    blobs: checked,
    isReferenced: (digest) =>
      !inventory.isComplete || inventory.isReferenced(parseSha256OrThrow(digest)) || derived.includes(digest),
    async onDeleted(digest) {
      for (const computed of [derived, hashes, calls]) await computed.forget(parseSha256OrThrow(digest))
    },
    onReleased() {
      space.ledger.reevaluate()
      hashes.resume()
    },
    log,
  })
  const mayDelete = () => inventory.isComplete
  const derived: DerivedBlobCache = new DerivedBlobCache({
    records,
    blobs: space.blobs,
    holds,
    mayDelete,
    deleteQuarantined,
    now,
    log,
  })
  await derived.load()
  const path = config.seedInPlace ? config.seed : undefined
  const seedArchives = path ? new SeedBlobStore({ path, checked, holds, inventory, pins, shutdown, log }) : undefined
  const blobs: BlobStore = seedArchives ?? new EvictionSafeBlobStore(checked, holds)
  const providerStore = new ProviderStore(records, inventory, log, { hasParent: config.parent !== undefined })
  const moduleStore = new ModuleStore({ records, inventory, holds, log })
  const itemRecords = Object.values({
    provider: new ProviderItemRecordStore(providerStore),
    module: new ModuleItemRecordStore(moduleStore),
  } satisfies Record<ItemKind, ItemRecordStore>)
  const hashes = new PackageHashCache({
    records,
    blobs,
    hasher: new PackageHasher(),
    isOnDemand: (parts.config.seed ?? parts.config.parent) !== undefined && !parts.config.archives.uncompressed,
    hasParent: parts.config.parent !== undefined,
    isInUse: (digest) => holds.isHeld(digest),
    log,
  })
  const moduleReader = createModuleReader(shutdown, log)
  const calls = new ModuleCallsReader({ records, blobs, moduleReader, shutdown, now, log })
  const hasSeed = config.seed !== undefined
  // The records of an earlier seed must stay true, because the setting can return.
  const needsPurges = hasSeed || (await PurgeRecordStore.existsIn(records))
  const purges = new PurgeRecordStore({ records, log })
  const epochs = { provider: providerStore.epochs, module: moduleStore.epochs }
  const removal = new ItemRemover({ itemRecords, holds, pins, purges: needsPurges ? purges : undefined })
  const common = { inventory, holds, observer: metrics.storage, log }
  const orphans = new OrphanBlobSweeper({ ...common, blobs })
  const evictor = new CacheEvictor({ ...common, usage, pins, removal, orphans, shutdown })
  space.ledger.setEvictor((options) => evictor.evict(options), derived)
  return {
    blobs,
    /** Undefined without `seedInPlace`. */
    seedArchives,
    /** Undefined without `seed`. */
    lostItems: hasSeed ? new LostItemIndex({ inventory, purges, epochs }) : undefined,
    purges,
    derived,
    holds,
    usage,
    inventory,
    providerStore,
    moduleStore,
    itemRecords,
    hashes,
    moduleReader,
    calls,
    removal,
    evictor,
  }
}

/**
 * Returns the directory to lock for the state directory. A data directory's lock covers everything in it. Inside our
 * own data directory, a second lock is unnecessary, and a full disk may have no room for it. Inside another mirror's
 * data directory, that lock is needed, because both mirrors could use the same state.
 */
async function findStateLock({ dataDir, stateDir }: Config): Promise<string | false> {
  const enclosing = await findEnclosingDataDirectory(stateDir)
  if (enclosing === undefined) return stateDir
  return (await realpath(enclosing)) === (await realpath(dataDir)) ? false : enclosing
}

/**
 * A sealed mirror without a bucket evicts nothing, because only operators can add files to it. A sealed replica does
 * evict, because it can copy files from the bucket again.
 */
function createSpace(
  { config, metrics, wrapBlobs, shutdown, log }: DiskStorageParts,
  dataDirectory: DataDirectory,
  pins: PinSetStore,
): DiskSpaceMonitor {
  const { maxSize, minFree } = config.archives
  const keepsAll = isSingleSealedMirror(config)
  if (keepsAll && minFree !== undefined)
    log.warn('a single sealed mirror ignores archives.minFree, so an import can fill the disk; monitor its free space')
  const space = new DiskSpaceMonitor({
    blobs: wrapBlobs?.(dataDirectory.blobs) ?? dataDirectory.blobs,
    limits: keepsAll ? { maxSize: undefined, minFree: undefined } : { maxSize, minFree },
    diskFree: () => dataDirectory.freeBytes(),
    damagedPinSets: () => pins.damagedOnDisk,
    metadataCache: dataDirectory.metadata,
    shutdown,
    log,
    onChange: () => {
      const sum = space.blobs.stored.isMeasured ? space.blobs.stored.sum : undefined
      metrics.storage.cacheBytes.set(sum?.size)
      metrics.storage.setDiskUsage({ used: sum?.diskBytes })
    },
    onRejected: () => metrics.storage.rejectedForSpace(),
  })
  metrics.onRead(() => metrics.storage.setDiskUsage({ reserved: space.ledger.reserved, limit: maxSize, minFree }))
  return space
}

function lostDirectory(path: string): MirrorError {
  return new MirrorError('STORAGE_FAILED', `another process took over ${path}; this one must not write anymore`, {
    operation: 'lock',
  })
}
