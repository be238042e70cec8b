import { randomUUID } from 'node:crypto'
import { mkdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { storageError, withStorageErrors } from '../../../base/files/storage-error.ts'
import type { Workspace, Workspaces } from '../workspaces.ts'

const PREFIX = 'work-'

/** True for the name of a directory that `DiskWorkspaces` created. */
export function isWorkspaceName(name: string): boolean {
  return name.startsWith(PREFIX)
}

/** Temporary directories in `tmp/` of the data directory. */
export class DiskWorkspaces implements Workspaces {
  readonly #tmp: string

  constructor(tmp: string) {
    this.#tmp = tmp
  }

  async create(): Promise<Workspace> {
    const path = join(this.#tmp, PREFIX + randomUUID())
    await withStorageErrors('create', path, () => mkdir(path, { mode: 0o700 }))
    return new DiskWorkspace(path)
  }
}

class DiskWorkspace implements Workspace {
  readonly path: string

  constructor(path: string) {
    this.path = path
  }

  async run<T>(work: () => Promise<T>): Promise<T> {
    try {
      return await work()
    } catch (error) {
      throw error instanceof Error && 'syscall' in error ? storageError('write', this.path, error) : error
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    // If this fails, the next start deletes the directory.
    await rm(this.path, { recursive: true, force: true, maxRetries: 3 }).catch(() => undefined)
  }
}
