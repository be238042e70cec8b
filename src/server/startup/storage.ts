import { realpath } from 'node:fs/promises'
import { MirrorError } from '../../base/errors.ts'
import type { Config } from '../../config/schema.ts'
import type { ItemKind } from '../../terraform/protocol/item-address.ts'
import { assertSha256 } from '../../terraform/protocol/package-hash.ts'
import { PackageHasher } from '../../terraform/verify/h1-worker.ts'
import { Inventory } from '../cache/inventory/inventory.ts'
import type { ItemRecords } from '../cache/inventory/item-records.ts'
import { ItemRemoval } from '../cache/inventory/item-removal.ts'
import { Usage } from '../cache/inventory/usage.ts'
import { PinnedSets } from '../cache/pins/pinned-sets.ts'
import { CountedWorkspaces } from '../cache/space/counted-workspaces.ts'
import { DerivedBlobs } from '../cache/space/derived-blobs.ts'
import { Evictor } from '../cache/space/evictor.ts'
import { OrphanSweep } from '../cache/space/orphan-sweep.ts'
import { Space } from '../cache/space/space.ts'
import type { Metrics } from '../metrics/metrics.ts'
import { CachedModules } from '../mirror/modules/cached-modules.ts'
import { ModuleCallsReader } from '../mirror/modules/module-calls-reader.ts'
import { ModuleItems } from '../mirror/modules/module-items.ts'
import { CachedProviders } from '../mirror/providers/cached-providers.ts'
import { PackageHashes } from '../mirror/providers/package-hashes.ts'
import { PackageItems } from '../mirror/providers/package-items.ts'
import { BlobHolds } from '../store/blob-holds.ts'
import { CheckedBlobStore } from '../store/checked-blob-store.ts'
import { type DataDirectory, findDataDirectory, openDataDirectory } from '../store/disk/data-directory.ts'
import { findSplit, SPLIT_REMEDY } from '../store/disk/file-systems.ts'
import { openStateDirectory } from '../store/disk/state-directory.ts'
import { HoldingBlobStore } from '../store/holding-blob-store.ts'
import type { StateStore } from '../store/state-store.ts'
import type { ServerOptions } from './server-options.ts'

interface StorageParts extends ServerOptions {
  readonly metrics: Metrics
  readonly shutdown: AbortSignal
  readonly now: () => number
}

/**
 * Opens the data and state directories, which `opened` closes.
 * @throws MirrorError `CONFIGURATION`, `STORAGE_FULL`, `STORAGE_FAILED`
 */
export async function openStorage(parts: StorageParts, opened: AsyncDisposableStack) {
  const { config, metrics, onFatal, now, log } = parts
  const { dataDir, stateDir } = config
  const dataDirectory = opened.use(
    await openDataDirectory({ dataDir, log, onLost: () => onFatal?.(lostDirectory(dataDir)) }),
  )
  const lockDir = await findStateLock(config)
  const state: StateStore = opened.use(
    await openStateDirectory({ stateDir, log, lockDir, onLost: () => onFatal?.(lostDirectory(stateDir)) }),
  )
  for (const problem of await Promise.all([dataDir, stateDir].map(findSplit))) {
    if (problem !== undefined) log.warn(`${problem}. ${SPLIT_REMEDY}`)
  }
  const pins = await PinnedSets.open({ records: state.records, now, log })
  const space = createSpace(parts, dataDirectory)
  const checked = new CheckedBlobStore(space.blobs, {
    recheckAfterMs: () => config.archives.recheckAfter,
    now,
    onDamaged: (digest) => {
      metrics.storage.damaged()
      log.error({ digest }, 'a stored file was damaged; it was moved to the quarantine and will be fetched again')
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
    workspaces: new CountedWorkspaces(dataDirectory.workspaces, space.ledger),
    pins,
  }
}

export type Storage = Awaited<ReturnType<typeof openStorage>>

/**
 * Opens the records of the cached items, with journals that `opened` closes. From now on, the least recently used items
 * are evicted when space is short.
 * @throws MirrorError `STORAGE_FAILED`
 */
export async function openCache(parts: StorageParts & Storage, opened: AsyncDisposableStack) {
  const { dataDirectory, state, checked, space, pins, metrics, shutdown, now, log } = parts
  const { records, deleteQuarantined } = dataDirectory
  const usage = new Usage({ journal: opened.use(await state.journal('usage')), now, log })
  const inventory = new Inventory({
    journal: opened.use(await dataDirectory.openJournal('inventory')),
    onRemoved: (name) => usage.forget(name),
    log,
  })
  const holds: BlobHolds = new BlobHolds({
    blobs: checked,
    isReferenced: (digest) =>
      !inventory.isComplete || inventory.isReferenced(assertSha256(digest)) || derived.includes(digest),
    async onDeleted(digest) {
      for (const computed of [derived, hashes, calls]) await computed.forget(assertSha256(digest))
    },
    onReleased() {
      space.ledger.reevaluate()
      hashes.resume()
    },
    log,
  })
  const mayDelete = () => inventory.isComplete
  const derived: DerivedBlobs = new DerivedBlobs({
    records,
    blobs: space.blobs,
    holds,
    mayDelete,
    deleteQuarantined,
    now,
    log,
  })
  await derived.load()
  const blobs = new HoldingBlobStore(checked, holds)
  const providerStore = new CachedProviders(records, inventory, log)
  const moduleStore = new CachedModules({ records, inventory, holds, log })
  const itemRecords = Object.values({
    provider: new PackageItems(providerStore),
    module: new ModuleItems(moduleStore),
  } satisfies Record<ItemKind, ItemRecords>)
  const hashes = new PackageHashes({
    records,
    blobs,
    hasher: new PackageHasher(),
    isInUse: (digest) => holds.isHeld(digest),
    log,
  })
  const calls = new ModuleCallsReader({ records, blobs, shutdown, log })
  const removal = new ItemRemoval({ itemRecords, holds, pins })
  const common = { inventory, holds, observer: metrics.storage, log }
  const orphans = new OrphanSweep({ ...common, blobs })
  const evictor = new Evictor({ ...common, usage, pins, removal, orphans, shutdown })
  space.ledger.setEvictor((options) => evictor.evict(options), derived)
  return {
    blobs,
    derived,
    holds,
    usage,
    inventory,
    providerStore,
    moduleStore,
    itemRecords,
    hashes,
    calls,
    removal,
  }
}

/**
 * Returns the directory to lock for the state directory. A data directory's lock covers everything in it. Inside our
 * own data directory, a second lock is unnecessary, and a full disk may have no room for it. Inside another mirror's
 * data directory, that lock is needed, because both mirrors could use the same state.
 */
async function findStateLock({ dataDir, stateDir }: Config): Promise<string | false> {
  const enclosing = await findDataDirectory(stateDir)
  if (enclosing === undefined) return stateDir
  return (await realpath(enclosing)) === (await realpath(dataDir)) ? false : enclosing
}

/** A sealed mirror without a bucket evicts nothing, because only operators can add files to it. */
function createSpace({ config, metrics, wrapBlobs, shutdown, log }: StorageParts, dataDirectory: DataDirectory): Space {
  const { maxSize, minFree } = config.archives
  const keepsAll = config.mode === 'sealed' && config.shared === undefined
  if (keepsAll && minFree !== undefined)
    log.warn('a single sealed mirror ignores archives.minFree, so an import can fill the disk; monitor its free space')
  const space = new Space({
    blobs: wrapBlobs?.(dataDirectory.blobs) ?? dataDirectory.blobs,
    limits: keepsAll ? { maxSize: undefined, minFree: undefined } : { maxSize, minFree },
    diskFree: () => dataDirectory.freeBytes(),
    memory: dataDirectory.metadata,
    shutdown,
    log,
    onChange: () => {
      const { size, diskBytes } = space.blobs.stored.sum
      metrics.storage.cacheBytes.set(size)
      metrics.storage.setDiskUsage({ used: space.blobs.stored.isMeasured ? diskBytes : undefined })
    },
    onRefused: () => metrics.storage.rejectedForSpace(),
  })
  metrics.onRead(() => metrics.storage.setDiskUsage({ reserved: space.ledger.reserved, limit: maxSize, minFree }))
  return space
}

function lostDirectory(path: string): MirrorError {
  return new MirrorError('STORAGE_FAILED', `another process took over ${path}; this one must not write anymore`, {
    operation: 'lock',
  })
}
