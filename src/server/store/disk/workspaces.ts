import { randomUUID } from 'node:crypto'
import { mkdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { toStorageError, withStorageErrors } from '../../../base/files/storage-error.ts'
import { isRandomUuid } from '../../../base/random-uuid.ts'

const PREFIX = 'work-'

/** True for the name of a directory that `DiskTempWorkspaceFactory` created. */
export function isTempWorkspaceName(name: string): boolean {
  return name.startsWith(PREFIX) && isRandomUuid(name.slice(PREFIX.length))
}

/** Temporary directories in `tmp/` of the data directory. */
export class DiskTempWorkspaceFactory {
  readonly #tmp: string

  constructor(tmp: string) {
    this.#tmp = tmp
  }

  /**
   * Creates an empty directory, which is deleted when the caller disposes of it.
   * @throws MirrorError `STORAGE_FULL`, `STORAGE_FAILED`
   */
  async create(): Promise<DiskTempWorkspace> {
    const path = join(this.#tmp, PREFIX + randomUUID())
    await withStorageErrors('create', path, () => mkdir(path, { mode: 0o700 }))
    return new DiskTempWorkspace(path)
  }
}

/** A temporary directory. */
export class DiskTempWorkspace implements AsyncDisposable {
  readonly path: string

  constructor(path: string) {
    this.path = path
  }

  /**
   * Runs work in this directory, and converts system errors.
   * @throws MirrorError `STORAGE_FULL`, `STORAGE_FAILED`
   */
  async run<T>(work: () => Promise<T>): Promise<T> {
    try {
      return await work()
    } catch (error) {
      throw error instanceof Error && 'syscall' in error ? toStorageError('write', this.path, error) : error
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    // If this fails, the next start deletes the directory.
    await rm(this.path, { recursive: true, force: true, maxRetries: 3 }).catch(() => undefined)
  }
}
