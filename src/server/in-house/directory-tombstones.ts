import { hash, randomUUID } from 'node:crypto'
import { lstat, mkdir, readdir, readFile, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { fsyncDirectory, writeDurably } from '../../base/files/replace-file.ts'
import { fallbackIfFileMissing, getErrnoCode, withStorageErrors } from '../../base/files/storage-error.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import { isDirectoryMissingOrEmpty } from './in-house-directory.ts'
import type { InHouseFileProblemReporter } from './releases.ts'
import { type InHouseTombstoneStore, InHouseVersionTombstone } from './tombstones.ts'

export interface DirectoryTombstoneStoreParts {
  readonly hostname: Hostname
  /** The origin's directory. */
  readonly root: string
  readonly stateDir: string
  readonly report: InHouseFileProblemReporter
}

/**
 * Stores each tombstone as a file in `.unpublished/` of the origin's directory, where backups and other mirrors find
 * it. Falls back to `stateDir/unpublished/` if that directory is not writable or not mounted.
 */
export class DirectoryTombstoneStore implements InHouseTombstoneStore {
  readonly #parts: DirectoryTombstoneStoreParts
  readonly #directories: readonly [string, string]
  /** By path. The directories are listed every few seconds, and their files are read only once. */
  #read = new Map<string, InHouseVersionTombstone | undefined>()

  constructor(parts: DirectoryTombstoneStoreParts) {
    this.#parts = parts
    this.#directories = [join(parts.root, '.unpublished'), join(parts.stateDir, 'unpublished')]
  }

  async list(): Promise<InHouseVersionTombstone[]> {
    const read = new Map<string, InHouseVersionTombstone | undefined>()
    for (const directory of this.#directories) {
      const names = await fallbackIfFileMissing(readdir(directory), []).catch((error: unknown) => {
        // `doctor` may run as a user who cannot read the mirror's private state.
        if (directory === this.#directories[1] && getErrnoCode(error) === 'EACCES') return []
        throw error
      })
      for (const name of names) {
        const path = join(directory, name)
        if (name.endsWith('.json')) read.set(path, this.#read.get(path) ?? (await this.#parse(path)))
      }
    }
    this.#read = read
    return [...read.values()].flatMap((each) => (each?.item.startsWith(`${this.#parts.hostname}/`) ? each : []))
  }

  async put(tombstone: InHouseVersionTombstone): Promise<void> {
    const [shared, own] = this.#directories
    const writeOwn = () => withStorageErrors('write to', own, () => write(own, tombstone))
    // Mounting a volume would hide what was written to its mount point.
    await ((await isDirectoryMissingOrEmpty(this.#parts.root)) ? writeOwn() : write(shared, tombstone).catch(writeOwn))
    this.#read.clear()
  }

  async delete(tombstone: InHouseVersionTombstone): Promise<void> {
    for (const path of this.#directories.map((directory) => tombstonePath(directory, tombstone))) {
      // A read-only file system also fails to delete what does not exist.
      if ((await fallbackIfFileMissing(lstat(path), undefined)) === undefined) continue
      await withStorageErrors('delete', path, () => rm(path).then(() => fsyncDirectory(dirname(path))))
    }
  }

  async #parse(path: string): Promise<InHouseVersionTombstone | undefined> {
    const text = await fallbackIfFileMissing(readFile(path, 'utf8'), undefined)
    try {
      return text === undefined ? undefined : InHouseVersionTombstone.parse(JSON.parse(text))
    } catch {
      const remedy = 'Restore it from a backup. If you delete it, its version number can be published again.'
      this.#parts.report({ path, level: 'rejected', text: 'is not the record of an unpublished version', remedy })
      return undefined
    }
  }
}

/** Uses a hash, because an item name can be too long for a file name. */
function tombstonePath(directory: string, { item }: InHouseVersionTombstone): string {
  return join(directory, `${hash('sha256', item)}.json`)
}

async function write(directory: string, tombstone: InHouseVersionTombstone): Promise<void> {
  // Not recursive: a directory that is not mounted must stay missing.
  await mkdir(directory).catch((error: unknown) =>
    getErrnoCode(error) === 'EEXIST' ? undefined : Promise.reject(error),
  )
  if (!(await lstat(directory)).isDirectory()) throw new Error('it is not a directory')
  const partial = join(directory, randomUUID())
  await writeDurably(tombstonePath(directory, tombstone), `${JSON.stringify(tombstone)}\n`, { partial })
  await fsyncDirectory(dirname(directory))
}
