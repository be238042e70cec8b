import { readFile, rm, statfs } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import { MirrorError } from '../../../base/errors.ts'
import { DataDirectoryLock } from '../../../base/files/data-directory-lock.ts'
import { findLockDirectory } from '../../../base/files/lock-location.ts'
import { fallbackIfFileMissing, withStorageErrors } from '../../../base/files/storage-error.ts'
import type { ServeLockOptions } from '../../../base/files/take-lock.ts'
import type { Log } from '../../../base/log.ts'
import type { BlobStore } from '../blob-store.ts'
import type { Journal } from '../journal.ts'
import { KeyvMetadataCache } from '../keyv-metadata-cache.ts'
import type { MetadataCache } from '../metadata-cache.ts'
import type { RecordStore } from '../record-store.ts'
import { writeFileDurably } from './atomic-write.ts'
import { DiskBlobStore } from './disk-blob-store.ts'
import { DiskJournalStore } from './disk-journals.ts'
import { DiskRecordStore } from './disk-record-store.ts'
import { DATA_DIRECTORY_PERMISSIONS, DurableDirectoryTree } from './durable-directories.ts'
import { KeyvFileAdapter } from './keyv-file-adapter.ts'
import { removeLeftovers } from './leftovers.ts'
import { avoidNameConflicts } from './lock-directory.ts'
import { measureQuarantine } from './quarantine.ts'
import { createStorageRoot, explainStorageRootError } from './root-directory.ts'
import { StartupDiskReserve } from './start-reserve.ts'
import { DiskTempWorkspaceFactory } from './workspaces.ts'

/** The format that this version reads and writes. */
export const DATA_FORMAT_VERSION = 1

export interface DataDirectoryOptions {
  /** Created if it does not exist, with its parents. */
  readonly dataDir: string
  readonly log: Log
  readonly lock?: ServeLockOptions | undefined
  /** Called once if another process takes over the directory. Then this process must stop writing. */
  readonly onLost?: (() => void) | undefined
}

/** An open data directory. The opener disposes of it after all use, which releases its lock. */
export interface DataDirectory extends AsyncDisposable {
  readonly blobs: BlobStore
  readonly records: RecordStore
  readonly metadata: MetadataCache
  readonly workspaces: DiskTempWorkspaceFactory
  /**
   * Opens `NAME.ndjson`, for data that may be lost. Dispose of the journal before the directory.
   * @throws MirrorError `STORAGE_FAILED`
   */
  openJournal(name: string): Promise<Journal>
  /**
   * Bytes that this process may still write to the file system.
   * @throws MirrorError `STORAGE_FAILED`
   */
  freeBytes(): Promise<number>
  /**
   * The number and size of damaged files in the quarantine.
   * @throws MirrorError `STORAGE_FAILED`
   */
  measureQuarantine(): Promise<{ readonly files: number; readonly bytes: number }>
  /**
   * Deletes a damaged blob. False if the quarantine does not have it.
   * @throws MirrorError `STORAGE_FAILED`
   */
  deleteQuarantined(digest: string): Promise<boolean>
  /** Absolute. */
  readonly dataDir: string
}

/**
 * Opens the data directory for this process only, and deletes unfinished files of earlier ones. Its contents:
 *
 *     format      the number of its format
 *     lock        the process that writes here
 *     blobs/      sha256/ab/<digest>, read-only
 *     records/    JSON, durable
 *     metadata/   JSON, may be lost
 *     tmp/        unfinished files
 *     quarantine/ damaged files
 *     reserve     space for the next start on a full disk
 *     NAME.ndjson journals that may be lost
 *     trust/      copies of the certificates that clients must trust, readable by everyone
 *
 * @throws MirrorError `CONFIGURATION` if it cannot be written, is in use, or has another format; `STORAGE_FULL`,
 * `STORAGE_FAILED`
 */
export async function openDataDirectory(options: DataDirectoryOptions): Promise<DataDirectory> {
  const dataDir = resolve(options.dataDir)
  const { log } = options
  const directories = new DurableDirectoryTree(dataDir)
  const root = { name: 'data directory', key: 'dataDir', path: dataDir, mode: DATA_DIRECTORY_PERMISSIONS } as const
  try {
    await createStorageRoot(root)
    const isNew = (await readFormat(dataDir)) === undefined
    if (isNew) await avoidNameConflicts(directories)
    const lockDir = findLockDirectory(dataDir)
    const reserve = new StartupDiskReserve(lockDir, ['inventory.ndjson'])
    await directories.ensure(directories.tmp)
    const lock = await reserve.use(() =>
      DataDirectoryLock.acquire({ ...options.lock, directory: lockDir, key: 'dataDir', log, onLost: options.onLost }),
    )
    try {
      if (isNew) await writeFileDurably(directories, join(dataDir, 'format'), `${DATA_FORMAT_VERSION}\n`)
      for (const name of ['blobs/sha256', 'records', 'metadata', 'quarantine'])
        await directories.ensure(join(dataDir, name))
      const files = await removeLeftovers(directories.tmp)
      if (files > 0) log.info({ files }, 'deleted unfinished files of an earlier run')
    } catch (error) {
      await lock[Symbol.asyncDispose]()
      throw error
    }
    const journals = new DiskJournalStore(directories, lockDir, log)
    return {
      dataDir,
      blobs: new DiskBlobStore(directories),
      records: new DiskRecordStore(directories, log),
      metadata: new KeyvMetadataCache({ store: new KeyvFileAdapter(directories), log }),
      workspaces: new DiskTempWorkspaceFactory(directories.tmp),
      openJournal: (name) => journals.open(name),
      freeBytes: () => withStorageErrors('read', dataDir, () => freeBytes(dataDir)),
      measureQuarantine: () =>
        withStorageErrors('read', directories.quarantine, () => measureQuarantine(directories.quarantine)),
      deleteQuarantined(digest) {
        const path = join(directories.quarantine, digest)
        return withStorageErrors('delete', path, async () => (await fallbackIfFileMissing(rm(path), false)) !== false)
      },
      async [Symbol.asyncDispose]() {
        await journals.close()
        await withStorageErrors('release', dataDir, () => lock[Symbol.asyncDispose]())
        await reserve.allocate()
      },
    }
  } catch (error) {
    throw await explainStorageRootError(root, error)
  }
}

/** The data directory, of any mirror, at or above an absolute path; undefined if there is none. */
export async function findEnclosingDataDirectory(path: string): Promise<string | undefined> {
  const format = await readFile(join(path, 'format'), 'utf8').catch(() => '')
  if (/^\d+\s*$/.test(format)) return path
  return dirname(path) === path ? undefined : findEnclosingDataDirectory(dirname(path))
}

/**
 * Undefined in a new directory.
 * @throws MirrorError `CONFIGURATION` for another format
 */
async function readFormat(dataDir: string): Promise<number | undefined> {
  const file = join(dataDir, 'format')
  const text = await fallbackIfFileMissing(readFile(file, 'utf8'), undefined)
  if (text === undefined) return undefined
  const format = /^\d{1,9}\s*$/.test(text) ? Number(text) : undefined
  if (format === DATA_FORMAT_VERSION) return format
  const found = format === undefined ? `${file} is not a number` : `it has format ${format}`
  const advice =
    format !== undefined && format > DATA_FORMAT_VERSION ? 'Use the newer version that wrote it' : 'Restore it'
  const message = `Cannot use data directory ${dataDir}: ${found}, and this version reads format ${DATA_FORMAT_VERSION}. ${advice}, or choose another dataDir.`
  throw new MirrorError('CONFIGURATION', message, { key: 'dataDir' })
}

async function freeBytes(dataDir: string): Promise<number> {
  const { bavail, bsize } = await statfs(dataDir)
  return bavail * bsize
}
