import { constants, type FileHandle, open, stat, unlink } from 'node:fs/promises'
import { dirname } from 'node:path'
import { fsyncDirectory, restoreSpare } from '../../../base/files/replace-file.ts'
import { fallbackIfFileMissing, getErrnoCode } from '../../../base/files/storage-error.ts'
import type { DurableDirectoryTree } from './durable-directories.ts'

/**
 * Opens the file of a journal, which log rotation may rename, empty or replace at any time. All functions throw plain
 * system errors.
 */

/**
 * Without `O_APPEND`, a write just after the file was emptied would leave a run of NUL bytes before the entry. Windows
 * cannot truncate a file that is open in that mode.
 */
const WRITE_FLAGS = constants.O_RDWR | (process.platform === 'win32' ? 0 : constants.O_APPEND)

/** Undefined if the file is missing, or is empty and unreadable. The caller closes it. */
export async function openJournalFileToRead(path: string): Promise<FileHandle | undefined> {
  await restoreSpare(path)
  try {
    return await fallbackIfFileMissing(open(path, 'r'), undefined)
  } catch (error) {
    if (await isDeniedEmptyFile(path, error)) return undefined
    throw error
  }
}

/** Creates the file if it is missing, and replaces it if it is empty and unwritable. The caller closes it. */
export async function openJournalFileToWrite(directories: DurableDirectoryTree, path: string): Promise<FileHandle> {
  await restoreSpare(path)
  const directory = dirname(path)
  const openOrCreate = () =>
    directories.within(directory, () => open(path, WRITE_FLAGS | constants.O_CREAT, directories.modes.file))
  const handle = await openOrCreate().catch(async (error: unknown) => {
    if (!(await isDeniedEmptyFile(path, error))) throw error
    await unlink(path)
    return await openOrCreate()
  })
  try {
    // An empty file may be new, and logrotate does not sync the name of a file that it creates.
    if ((await handle.stat()).size === 0) await fsyncDirectory(directory)
    return handle
  } catch (error) {
    await handle.close()
    throw error
  }
}

/** False if the open file has been renamed, deleted or replaced. */
export async function isFileAtPath(handle: FileHandle, path: string): Promise<boolean> {
  // A file that was deleted on NFS has no status.
  const opened = await handle.stat({ bigint: true }).catch(() => undefined)
  const named = await fallbackIfFileMissing(stat(path, { bigint: true }), undefined)
  return opened !== undefined && opened.ino === named?.ino
}

/** A rule such as logrotate's `create 0640 root adm` leaves an empty file that the mirror's user may not open. */
async function isDeniedEmptyFile(path: string, error: unknown): Promise<boolean> {
  if (getErrnoCode(error) !== 'EACCES') return false
  const stats = await stat(path).catch(() => undefined)
  return stats?.size === 0
}
