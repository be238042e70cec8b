import { existsSync } from 'node:fs'
import { mkdir, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { isMirrorError } from '../../base/errors.ts'
import { FolderLock } from '../../base/files/folder-lock.ts'
import { describeThisProcess, type LockHolder, parseLockHolder } from '../../base/files/lock-holder.ts'
import { unlessMissing } from '../../base/files/storage-error.ts'
import { silentLog } from '../../base/log.ts'
import { DATA_DIRECTORY_MODE } from '../../server/store/disk/durable-directories.ts'
import { lockDirectory, tryLockDirectory } from '../directory-lock.ts'
import { findInstance, type Instance, listInstances } from './local-files.ts'
import { mergeDataDirectory } from './local-merge.ts'

const MERGE_WAIT_MS = 10_000
/** After this time, the process of an extra instance without data is no longer about to start. */
const ABANDONED_MS = 60 * 60_000

/**
 * Gives an instance the items of all others, and removes the extra instances that no longer run. The caller holds the lock of
 * the instance.
 * @returns false if a process that does not take that lock uses the data directory: an older version, or a server
 * @throws plain system errors
 */
export async function gatherItems(instance: Instance): Promise<boolean> {
  await using dataLock = await lockData(instance)
  if (dataLock === undefined) return false
  const locks = join(findInstance().home, 'locks')
  // No instance is removed while another process reads it. A paused process must not hold up the others, though.
  await using turn = await lockDirectory(join(locks, 'merge'), AbortSignal.timeout(MERGE_WAIT_MS)).catch(
    () => undefined,
  )
  for (const other of await listInstances()) {
    if (other.home === instance.home) continue
    const isRemovable = turn !== undefined && other.name !== undefined && !(await isAboutToStart(other))
    await using ended = isRemovable ? await tryLockDirectory(other.lock) : undefined
    const isMerged = await mergeDataDirectory(other.data, instance.data)
    if (isMerged && ended !== undefined) await rm(other.home, { recursive: true, force: true, maxRetries: 2 })
  }
  return true
}

async function isAboutToStart({ data, home }: Instance): Promise<boolean> {
  if (existsSync(data)) return false
  return Date.now() - (await unlessMissing(stat(home), { mtimeMs: Date.now() })).mtimeMs < ABANDONED_MS
}

/**
 * Takes the server's own lock, which cannot tell whether a process in another container has ended. But a process that also
 * held the lock of the instance has ended for sure, so each of them leaves its name.
 */
async function lockData({ home, data }: Instance): Promise<AsyncDisposable | undefined> {
  const [file, ownerFile] = [join(data, 'lock'), join(home, 'mirror.owner')]
  const nameOf = (holder?: LockHolder): string => JSON.stringify([holder?.hostname, holder?.pid, holder?.processStart])
  const read = (path: string): Promise<string> => unlessMissing(readFile(path, 'utf8'), '')
  await mkdir(data, { recursive: true, mode: DATA_DIRECTORY_MODE })
  if (nameOf(parseLockHolder(await read(file))) === (await read(ownerFile))) await rm(file, { force: true })
  await writeFile(ownerFile, nameOf(await describeThisProcess('', data)))
  try {
    return await FolderLock.acquire({ folder: data, key: 'dataDir', log: silentLog() })
  } catch (error) {
    if (isMirrorError(error) && error.is('CONFIGURATION') && error.fields.isInUse) return undefined
    throw error
  }
}
