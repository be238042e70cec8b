import { chmod, readdir, rm, stat } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { DataDirectoryLock } from '../../../base/files/data-directory-lock.ts'
import { withStorageErrors } from '../../../base/files/storage-error.ts'
import type { Log } from '../../../base/log.ts'
import { ignoreUnsupportedChmod } from '../../../base/runtime/file-mode.ts'
import type { InstanceStateStore } from '../state-store.ts'
import { DiskJournalStore } from './disk-journals.ts'
import { DiskRecordStore } from './disk-record-store.ts'
import { DurableDirectoryTree, OWNER_ONLY_MODES } from './durable-directories.ts'
import { createStorageRoot, explainStorageRootError } from './root-directory.ts'
import { StartupDiskReserve } from './start-reserve.ts'

export interface ServerStateDirectoryOptions {
  /** Created if it does not exist, with its parents. Only one process may use it. */
  readonly stateDir: string
  readonly log: Log
  /** The directory to lock, by default `stateDir` itself. False if the caller has the lock already. */
  readonly lockDir?: string | false
  /** Called once if another process takes over the directory. Then this process must stop writing. */
  readonly onLost?: (() => void) | undefined
}

/**
 * Opens the directory for this instance's private state. Only its user gets access. Other contents, such as `tls/`,
 * are left alone:
 *
 *     lock        the process that writes here, unless the directory is in a data directory with its own lock
 *     records/    JSON, durable
 *     journals/   NAME.ndjson, one entry per line, durable
 *     tmp/        unfinished files; emptied
 *     quarantine/ damaged files
 *     reserve     space for the next start on a full disk, beside `lock`
 *
 * The caller disposes of it after all use, which closes every journal and releases the lock.
 * @throws MirrorError `CONFIGURATION` if it cannot be written or is in use; `STORAGE_FULL`, `STORAGE_FAILED`
 */
export async function openServerStateDirectory(
  options: ServerStateDirectoryOptions,
): Promise<InstanceStateStore & AsyncDisposable> {
  const stateDir = resolve(options.stateDir)
  const directories = new DurableDirectoryTree(stateDir, OWNER_ONLY_MODES)
  const root = { name: 'state directory', key: 'stateDir', path: stateDir, mode: OWNER_ONLY_MODES.directory } as const
  const journalDirectory = join(stateDir, 'journals')
  await using opened = new AsyncDisposableStack()
  try {
    await createStorageRoot(root)
    const { log, lockDir = stateDir, onLost } = options
    if (lockDir !== false) {
      const reserve = new StartupDiskReserve(lockDir)
      opened.defer(() => reserve.allocate())
      const lock = await reserve.use(() =>
        DataDirectoryLock.acquire({ directory: lockDir, key: 'stateDir', log, onLost }),
      )
      opened.defer(() => withStorageErrors('release', stateDir, () => lock[Symbol.asyncDispose]()))
    }
    let isPrivate = true
    for (const directory of [directories.tmp, join(stateDir, 'records'), journalDirectory]) {
      await directories.ensure(directory)
      if (!(await restrictToOwner(directory))) isPrivate = false
    }
    if (!isPrivate) {
      const remedy = 'mount it with uid=, dir_mode=0700 and file_mode=0600, or put stateDir on another volume'
      log.warn({ stateDir }, `chmod has no effect on this volume, so other users may read keys and tokens; ${remedy}`)
    }
    await removeLeftovers(directories.tmp)
  } catch (error) {
    throw await explainStorageRootError(root, error)
  }
  const journals = new DiskJournalStore(directories, journalDirectory, options.log)
  opened.defer(() => journals.close())
  const resources = opened.move()
  return {
    records: new DiskRecordStore(directories, options.log),
    journal: (name) => journals.open(name),
    journals: () => journals.list(),
    deleteJournal: (name) => journals.delete(name),
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  }
}

/** A copied directory may have other permissions. False if the volume does not let them be changed. */
async function restrictToOwner(directory: string): Promise<boolean> {
  // Windows has no modes. A directory inherits the access rules of its parent.
  if (process.platform === 'win32') return true
  const isRestricted = async () => ((await stat(directory)).mode & 0o077) === 0
  if (await isRestricted()) return true
  await chmod(directory, OWNER_ONLY_MODES.directory).catch(ignoreUnsupportedChmod)
  return await isRestricted()
}

async function removeLeftovers(tmp: string): Promise<void> {
  for (const entry of await readdir(tmp, { withFileTypes: true })) {
    if (entry.isFile()) await rm(join(tmp, entry.name), { force: true })
  }
}
