import type { Dirent, Stats } from 'node:fs'
import { readdir, realpath, stat } from 'node:fs/promises'
import { join, posix, sep } from 'node:path'
import { LRUCache } from 'lru-cache'
import { fallbackIfFileMissing, getErrnoCode } from '../../base/files/storage-error.ts'
import type { InHouseFileProblemReporter } from './releases.ts'

/** A file or directory. For a link, `stats` describes its target. */
export interface InHouseDirectoryEntry {
  /** Relative to the root, with slashes. */
  readonly path: string
  readonly name: string
  readonly absolutePath: string
  readonly stats: Stats
}

/** Hidden names include the temporary files of rsync and of `publish`. */
const IGNORED = /^(?:\..*|lost\+found|__MACOSX|@eaDir)$/

/** Results of inspections, by the state of the file. */
const inspections = new LRUCache<string, Promise<unknown>>({ maxSize: 32_000_000 })
const INSPECTION_BYTES = 600

/** A directory that people copy files into. Skips hidden names, and follows only links that stay inside it. */
export class InHouseDirectory {
  readonly root: string
  readonly report: InHouseFileProblemReporter
  /** The error for each path that this instance was not allowed to read. */
  readonly denied = new Map<string, Error>()

  constructor(root: string, report: InHouseFileProblemReporter) {
    this.root = root
    this.report = report
  }

  /** The entries of a subdirectory, sorted by name. Throws if the root cannot be read. */
  async list(path: string, isWanted: (name: string) => boolean = () => true): Promise<InHouseDirectoryEntry[]> {
    const reading = readdir(join(this.root, path), { withFileTypes: true })
    const found = (await (path === '' ? reading : this.unlessUnreadable(path, reading))) ?? []
    const wanted = found.filter(({ name }) => !IGNORED.test(name) && isWanted(name))
    const entries = await Promise.all(
      wanted.map((each) => this.unlessUnreadable(posix.join(path, each.name), this.#resolve(path, each))),
    )
    return entries.filter((entry) => entry !== undefined).sort((a, b) => (a.name < b.name ? -1 : 1))
  }

  /** The entries of all subdirectories whose path has these names, in any letter case. */
  async listAt(names: readonly string[], path = ''): Promise<InHouseDirectoryEntry[]> {
    const [first, ...rest] = names
    if (first === undefined) return await this.list(path)
    const matches = await this.list(path, (name) => normalizeInHouseFileName(name) === normalizeInHouseFileName(first))
    const directories = matches.filter(({ stats }) => stats.isDirectory())
    return (await Promise.all(directories.map((each) => this.listAt(rest, each.path)))).flat()
  }

  /** The files among `entries`, then those up to `depth` levels below them. */
  async files(entries: readonly InHouseDirectoryEntry[], depth: number): Promise<InHouseDirectoryEntry[]> {
    const files = entries.filter(({ stats }) => stats.isFile())
    for (const { path, stats } of depth > 0 ? entries : []) {
      if (stats.isDirectory()) files.push(...(await this.files(await this.list(path), depth - 1)))
    }
    return files
  }

  /** Undefined if `path` is missing, or if access is denied, which is reported. Throws other system errors. */
  async unlessUnreadable<T>(path: string, reading: Promise<T>): Promise<T | undefined> {
    try {
      return await reading
    } catch (error) {
      const errno = getErrnoCode(error)
      if (errno === 'ENOENT') return undefined
      if (errno !== 'EACCES' && errno !== 'EPERM') throw error
      this.denied.set(path, error as Error)
      const remedy = "Give the mirror's user read access to it."
      this.report({ path, level: 'rejected', text: `cannot be read (${errno})`, remedy, isDenied: true })
      return undefined
    }
  }

  /** True if a path without links is below the root. */
  async contains(realPath: string): Promise<boolean> {
    return realPath.startsWith(join(await realpath(this.root), sep))
  }

  async #resolve(parent: string, dirent: Dirent): Promise<InHouseDirectoryEntry | undefined> {
    const { name } = dirent
    const path = posix.join(parent, name)
    const absolutePath = join(this.root, path)
    if (dirent.isSymbolicLink()) {
      const target = await realpath(absolutePath).catch(() => undefined)
      // Otherwise anyone who can write here could make the mirror serve its own keys.
      if (target === undefined || !(await this.contains(target))) {
        const text = `is a link to something ${target === undefined ? 'that does not exist' : "outside the origin's directory"}`
        this.report({ path, level: 'rejected', text, remedy: 'Replace the link with a copy.' })
        return undefined
      }
    }
    return { path, name, absolutePath, stats: await stat(absolutePath) }
  }
}

/** A volume looks like this while it is not mounted. */
export async function isDirectoryMissingOrEmpty(root: string): Promise<boolean> {
  return (await fallbackIfFileMissing(readdir(root), [])).length === 0
}

/** Runs `inspect` once for each state of a file. `bytes` is the size of its result. Failures are not cached. */
export function memoizeFileInspection<T>(
  purpose: string,
  entry: InHouseDirectoryEntry,
  inspect: () => Promise<T>,
  bytes = 0,
): Promise<T> {
  const { ino, size, mtimeMs, ctimeMs } = entry.stats
  const key = [purpose, entry.absolutePath, ino, size, mtimeMs, ctimeMs].join(' ')
  const known = inspections.get(key) as Promise<T> | undefined
  if (known !== undefined) return known
  const result = inspect()
  inspections.set(key, result, { size: INSPECTION_BYTES + bytes })
  result.catch(() => inspections.delete(key))
  return result
}

/** Converts a name to the form that addresses use. */
export function normalizeInHouseFileName(name: string): string {
  return name.toLowerCase().normalize('NFC')
}
