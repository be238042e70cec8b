import { realpath } from 'node:fs/promises'
import { MirrorError } from '../../base/errors.ts'
import type { Log } from '../../base/log.ts'
import type { Config } from '../../config/schema.ts'
import { PinnedSets } from '../cache/pins/pinned-sets.ts'
import { CountedWorkspaces, type Workspaces } from '../cache/space/counted-workspaces.ts'
import { Space } from '../cache/space/space.ts'
import type { Metrics } from '../metrics/metrics.ts'
import type { BlobStore } from '../store/blob-store.ts'
import { CheckedBlobStore } from '../store/checked-blob-store.ts'
import { type DataFolder, findDataFolder, openDataFolder } from '../store/disk/data-folder.ts'
import { openStateFolder } from '../store/disk/state-folder.ts'
import { LeasedBlobStore } from '../store/leased-blob-store.ts'
import type { StateStore } from '../store/state-store.ts'

/** The caller closes all of these. */
export interface StorageParts {
  readonly config: Config
  readonly metrics: Metrics
  /** Wraps the blobs of the disk; tests inject faults. */
  readonly wrapBlobs?: ((blobs: BlobStore) => BlobStore) | undefined
  /** Another process took over the data directory: this one must not write any more. */
  readonly onLost: (error: MirrorError) => void
  readonly shutdown: AbortSignal
  readonly now: () => number
  readonly log: Log
}

/** Everything on the disk. The caller closes it. */
export interface Storage extends AsyncDisposable {
  readonly folder: DataFolder
  /** What belongs to this instance alone. */
  readonly state: StateStore
  /** The blobs for all use cases: counted, checked and leased. */
  readonly blobs: BlobStore
  /** The part of `blobs` that hashes. */
  readonly checked: CheckedBlobStore
  readonly space: Space
  /** Temporary directories, which count as used space. */
  readonly workspaces: Workspaces
  readonly pins: PinnedSets
}

/** Opens the two directories. @throws MirrorError `CONFIGURATION`, `STORAGE_FULL`, `STORAGE_FAILED`; nothing stays open then */
export async function openStorage(parts: StorageParts): Promise<Storage> {
  const { config, metrics, onLost, now, log } = parts
  const { dataDir, stateDir } = config
  await using opened = new AsyncDisposableStack()
  const folder = opened.use(await openDataFolder({ dataDir, log, onLost: () => onLost(lostFolder(dataDir)) }))
  const lockDir = await findStateLock(config)
  const state = opened.use(
    await openStateFolder({ stateDir, log, lockDir, onLost: () => onLost(lostFolder(stateDir)) }),
  )
  const pins = await PinnedSets.open({ records: state.records, now, log })
  const space = createSpace(parts, folder)
  const checked = new CheckedBlobStore(space.blobs, {
    recheckAfterMs: () => config.archives.recheckAfter,
    now,
    onDamaged: (digest) => {
      metrics.storage.damaged()
      log.error({ digest }, 'a stored file was damaged; it was moved to the quarantine and will be fetched again')
    },
  })
  const blobs = new LeasedBlobStore(checked, space.leases)
  const workspaces = new CountedWorkspaces(folder.workspaces, space.ledger)
  const resources = opened.move()
  return {
    folder,
    state,
    blobs,
    checked,
    space,
    workspaces,
    pins,
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  }
}

/**
 * Where the lock for the state directory is. The lock of a data directory covers everything in it. If the state directory is in our
 * own data directory, a second lock is unnecessary, and a full disk may have no room for it. If it is in the data directory of
 * another mirror, both may use the same state.
 */
async function findStateLock({ dataDir, stateDir }: Config): Promise<string | false> {
  const around = await findDataFolder(stateDir)
  if (around === undefined) return stateDir
  return (await realpath(around)) === (await realpath(dataDir)) ? false : around
}

/** A sealed mirror evicts nothing, because only operators add files to it; unless it can copy them from a bucket again. */
function createSpace({ config, metrics, wrapBlobs, shutdown, log }: StorageParts, folder: DataFolder): Space {
  const { maxSize, minFree } = config.archives
  const keepsAll = config.mode === 'sealed' && config.shared === undefined
  const space = new Space({
    blobs: wrapBlobs?.(folder.blobs) ?? folder.blobs,
    limits: keepsAll ? { maxSize: undefined, minFree: undefined } : { maxSize, minFree },
    diskFree: () => folder.freeBytes(),
    memory: folder.metadata,
    shutdown,
    log,
    onChange: () => {
      const { size, diskBytes } = space.blobs.stored.sum
      metrics.storage.cacheBytes.set(size)
      metrics.storage.showDisk({ used: space.blobs.stored.isMeasured ? diskBytes : undefined })
    },
    onRefused: () => metrics.storage.spaceRefused(),
  })
  metrics.onRead(() => metrics.storage.showDisk({ reserved: space.ledger.reserved, limit: maxSize, minFree }))
  return space
}

function lostFolder(folder: string): MirrorError {
  return new MirrorError('STORAGE_FAILED', `another process took over ${folder}; this one must not write anymore`, {
    operation: 'lock',
  })
}
