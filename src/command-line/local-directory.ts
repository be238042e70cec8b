import { existsSync, lstatSync, readdirSync, realpathSync, statSync } from 'node:fs'
import { dirname, isAbsolute, join, posix, relative, sep } from 'node:path'
import type { CheckoutLocation } from '../terraform/hcl/source-tree.ts'
import { cliUsageError } from './command-error.ts'

/** An entry of a directory, after a symbolic link was followed. */
export interface ConfinedLocalDirectoryEntry {
  readonly name: string
  /** `outside` is a link that must not be followed, and `broken` is a dangling link. */
  readonly kind: 'file' | 'directory' | 'outside' | 'broken' | 'other'
  readonly isLink: boolean
  /** Whether a link leads to a directory, even if it may not be followed. */
  readonly isDirectory: boolean
}

/**
 * A directory that the user names. Paths are relative to it, with slashes. A repository may be someone else's, so its
 * symbolic links are only followed while they stay inside the directory or its git work tree.
 */
export class ConfinedLocalDirectory {
  /** Absolute, without symbolic links. */
  readonly top: string
  readonly workTree: string | undefined

  /** @throws CommandError (usage) unless `path` is a readable directory */
  constructor(path: string) {
    try {
      this.top = realpathSync(path)
      readdirSync(this.top)
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException
      throw cliUsageError(`${path} ${describeUnreadableDirectory(code)}`)
    }
    this.workTree = findWorkTree(this.top)
  }

  get location(): CheckoutLocation {
    const slashed = (path: string) => posix.join('/', path.replaceAll(sep, '/'))
    return { directory: slashed(this.top), ...(this.workTree && { workTree: slashed(this.workTree) }) }
  }

  /**
   * The entries of a directory, sorted by name.
   * @throws the error of the file system
   */
  list(directory: string): ConfinedLocalDirectoryEntry[] {
    const entries = readdirSync(join(this.top, directory), { withFileTypes: true })
    return entries
      .map((entry) =>
        entry.isSymbolicLink() ? this.#followLink(directory, entry.name) : plainEntry(entry.name, entry),
      )
      .sort((a, b) => (a.name < b.name ? -1 : 1))
  }

  /** Returns undefined if the entry does not exist or cannot be examined. */
  find(path: string): ConfinedLocalDirectoryEntry | undefined {
    try {
      const stats = lstatSync(join(this.top, path))
      return stats.isSymbolicLink() ? this.#followLink('', path) : plainEntry(path, stats)
    } catch {
      return undefined
    }
  }

  /**
   * Resolves all symbolic links in a path.
   * @throws the file system's error
   */
  realPath(path: string): string {
    return relative(this.top, realpathSync.native(join(this.top, path))).replaceAll(sep, '/')
  }

  /** True if a path leads into the directory or its work tree. `.git` does not count: it may hold credentials. */
  contains(path: string): boolean {
    const inside = relative(this.workTree ?? this.top, join(this.top, this.realPath(path)))
    return !isAbsolute(inside) && !inside.split(sep).some((name) => name === '..' || name === '.git')
  }

  #followLink(directory: string, name: string): ConfinedLocalDirectoryEntry {
    const path = join(directory, name)
    try {
      const entry = { ...plainEntry(name, statSync(join(this.top, path))), isLink: true }
      return this.contains(path) ? entry : { ...entry, kind: 'outside' }
    } catch {
      return { name, kind: 'broken', isLink: true, isDirectory: false }
    }
  }
}

function describeUnreadableDirectory(code: string | undefined): string {
  if (code === 'ENOENT') return 'does not exist'
  if (code === 'ENOTDIR') return 'is not a directory'
  return `cannot be read (${code})`
}

function plainEntry(name: string, type: { isFile(): boolean; isDirectory(): boolean }): ConfinedLocalDirectoryEntry {
  const isDirectory = type.isDirectory()
  if (isDirectory) return { name, kind: 'directory', isLink: false, isDirectory }
  return { name, kind: type.isFile() ? 'file' : 'other', isLink: false, isDirectory }
}

function findWorkTree(directory: string): string | undefined {
  if (existsSync(join(directory, '.git'))) return directory
  return dirname(directory) === directory ? undefined : findWorkTree(dirname(directory))
}
