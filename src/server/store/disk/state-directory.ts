import { existsSync } from 'node:fs'
import { chmod, stat } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { DataDirectoryLock } from '../../../base/files/data-directory-lock.ts'
import { findForeignFile } from '../../../base/files/foreign-files.ts'
import { findLockDirectory } from '../../../base/files/lock-location.ts'
import { withStorageErrors } from '../../../base/files/storage-error.ts'
import type { ServeLockOptions } from '../../../base/files/take-lock.ts'
import type { Log } from '../../../base/log.ts'
import { ignoreUnsupportedChmod, isSharedOnlyByGroup } from '../../../base/runtime/file-mode.ts'
import type { InstanceStateStore } from '../state-store.ts'
import { DiskJournalStore } from './disk-journals.ts'
import { DiskRecordStore } from './disk-record-store.ts'
import { DurableDirectoryTree, OWNER_ONLY_MODES } from './durable-directories.ts'
import { hideSecretsFromGit } from './gitignore.ts'
import { removeLeftovers } from './leftovers.ts'
import { avoidNameConflicts } from './lock-directory.ts'
import { parseRecordFilePath } from './record-path.ts'
import { createStorageRoot, explainStorageRootError } from './root-directory.ts'
import { StartupDiskReserve } from './start-reserve.ts'

/** The directories that only their owner may open, and how to recognize our files in each. */
const PRIVATE_DIRECTORIES: Readonly<Record<string, (file: string) => boolean>> = {
  records: (file) => parseRecordFilePath(file) !== undefined,
  // A rotated journal has a further suffix.
  journals: (file) => /^(?:audit|activity|usage|jobs-.+)\.ndjson\b/.test(file),
}

export interface ServerStateDirectoryOptions {
  /** Created if it does not exist, with its parents. Only one process may use it. */
  readonly stateDir: string
  readonly log: Log
  /** The directory to lock, by default `stateDir` itself. False if the caller has the lock already. */
  readonly lockDir?: string | false
  readonly lock?: ServeLockOptions | undefined
  /** Called once if another process takes over the directory. Then this process must stop writing. */
  readonly onLost?: (() => void) | undefined
}

/**
 * Opens the directory for this instance's private state. Only its user gets access. Other contents, such as `tls/`,
 * are left alone:
 *
 *     .gitignore  names the keys, tokens and `tmp`
 *     lock        the process that writes here, unless the directory is in a data directory with its own lock
 *     records/    JSON, durable
 *     journals/   NAME.ndjson, one entry per line, durable
 *     tmp/        unfinished files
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
    const subdirectories = [directories.tmp, join(stateDir, 'records'), journalDirectory]
    const isNew = !subdirectories.every(existsSync)
    if (isNew && lockDir === stateDir) await avoidNameConflicts(directories)
    if (lockDir !== false) {
      const directory = findLockDirectory(lockDir)
      const reserve = new StartupDiskReserve(directory)
      opened.defer(() => reserve.allocate())
      const lock = await reserve.use(() =>
        DataDirectoryLock.acquire({ ...options.lock, directory, key: 'stateDir', log, onLost }),
      )
      opened.defer(() => withStorageErrors('release', stateDir, () => lock[Symbol.asyncDispose]()))
    }
    for (const directory of subdirectories) await directories.ensure(directory)
    await restrictToOwner(directories, log)
    await removeLeftovers(directories.tmp)
    await hideSecretsFromGit(directories, log)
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

/** A copied directory may have other permissions. Warns if they cannot be corrected. */
async function restrictToOwner({ root: stateDir }: DurableDirectoryTree, log: Log): Promise<void> {
  // Windows has no modes. A directory inherits the access rules of its parent.
  if (process.platform === 'win32') return
  let hasEffect = true
  for (const [name, isOurs] of Object.entries(PRIVATE_DIRECTORIES)) {
    const directory = join(stateDir, name)
    if (await isRestricted(directory)) continue
    const file = await findForeignFile(directory, isOurs)
    if (file === undefined) {
      await chmod(directory, OWNER_ONLY_MODES.directory).catch(ignoreUnsupportedChmod)
      hasEffect &&= await isRestricted(directory)
    } else {
      const reason = 'it has a file that the mirror did not write, so its mode is unchanged'
      log.warn(
        { file },
        `other users can open ${directory}; ${reason}; run chmod 700 on it, or choose another stateDir`,
      )
    }
  }
  if (hasEffect) return
  const stats = await stat(stateDir)
  if (isSharedOnlyByGroup(stats)) {
    const advice = "that is harmless if it is the pod's fsGroup; otherwise make the mirror's user the owner"
    log.warn({ stateDir }, `uid ${stats.uid} owns the state, so group ${stats.gid} may read keys and tokens; ${advice}`)
    return
  }
  const remedy = 'mount it with uid=, dir_mode=0700 and file_mode=0600, or put stateDir on another volume'
  log.warn({ stateDir }, `chmod has no effect on this volume, so other users may read keys and tokens; ${remedy}`)
}

async function isRestricted(directory: string): Promise<boolean> {
  return ((await stat(directory)).mode & 0o077) === 0
}
