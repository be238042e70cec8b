import { existsSync } from 'node:fs'
import { mkdir, readFile, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { hasErrorCode } from '../../base/errors.ts'
import { DataDirectoryLock } from '../../base/files/data-directory-lock.ts'
import { createDirectoryLockHolder, type LockHolder, parseLockHolder } from '../../base/files/lock-holder.ts'
import { writeAtomically } from '../../base/files/replace-file.ts'
import { fallbackIfFileMissing } from '../../base/files/storage-error.ts'
import { silentLog } from '../../base/log.ts'
import { DATA_DIRECTORY_PERMISSIONS } from '../../server/store/disk/durable-directories.ts'
import { lockDirectory, tryLockDirectory } from '../directory-lock.ts'
import {
  type BuiltInMirrorInstancePaths,
  getBuiltInMirrorInstancePaths,
  listBuiltInMirrorInstances,
} from './local-files.ts'
import { mergeBuiltInMirrorDataDirectory } from './local-merge.ts'

const MERGE_WAIT_MS = 10_000
/** After this time, an extra instance without data no longer counts as starting. */
const ABANDONED_MS = 60 * 60_000

/**
 * Merges the items of all other instances into this one, and removes the extra instances that no longer run. The caller
 * holds the instance's lock.
 * @returns false if the data directory is in use by a server, which does not take that lock
 * @throws plain system errors
 */
export async function mergeBuiltInMirrorCaches(instance: BuiltInMirrorInstancePaths): Promise<boolean> {
  await using dataLock = await lockData(instance)
  if (dataLock === undefined) return false
  const locks = join(getBuiltInMirrorInstancePaths().home, 'locks')
  // No instance is removed while another process reads it. A paused process must not hold up the others, though.
  await using mergeLock = await lockDirectory(join(locks, 'merge'), AbortSignal.timeout(MERGE_WAIT_MS)).catch(
    () => undefined,
  )
  for (const other of listBuiltInMirrorInstances()) {
    if (other.home === instance.home) continue
    const isRemovable = mergeLock !== undefined && other.name !== undefined && !(await isAboutToStart(other))
    await using otherLock = isRemovable ? await tryLockDirectory(other.lock) : undefined
    const isMerged = await mergeBuiltInMirrorDataDirectory(other.data, instance.data)
    if (!isMerged || otherLock === undefined) continue
    // The data goes first, so that what a killed process leaves is still recognized as an instance.
    for (const path of [other.data, other.home]) await rm(path, { recursive: true, force: true, maxRetries: 2 })
  }
  return true
}

async function isAboutToStart({ data, home }: BuiltInMirrorInstancePaths): Promise<boolean> {
  if (existsSync(data)) return false
  return Date.now() - (await fallbackIfFileMissing(stat(home), { mtimeMs: Date.now() })).mtimeMs < ABANDONED_MS
}

/**
 * Takes the server's data directory lock, which cannot detect that a process in another container has ended. But an
 * earlier holder of the instance's lock has certainly ended, so each holder records itself in `mirror.owner`.
 */
async function lockData({ home, data }: BuiltInMirrorInstancePaths): Promise<AsyncDisposable | undefined> {
  const [file, ownerFile] = [join(data, 'lock'), join(home, 'mirror.owner')]
  const formatOwner = (holder?: LockHolder): string =>
    JSON.stringify([holder?.hostname, holder?.pid, holder?.processStart])
  const read = (path: string): Promise<string> => fallbackIfFileMissing(readFile(path, 'utf8'), '')
  await mkdir(data, { recursive: true, mode: DATA_DIRECTORY_PERMISSIONS })
  if (formatOwner(parseLockHolder(await read(file))) === (await read(ownerFile))) await rm(file, { force: true })
  await writeAtomically(ownerFile, formatOwner(await createDirectoryLockHolder('', data)))
  try {
    return await DataDirectoryLock.acquire({ directory: data, key: 'dataDir', log: silentLog() })
  } catch (error) {
    if (hasErrorCode(error, 'CONFIGURATION') && error.fields.isInUse) return undefined
    throw error
  }
}
