import { MAX_MODULE_DEPTH } from '../protocol/directory-links.ts'
import { invalidModuleError, quoteModulePath, tooManyFilesError } from './invalid-module.ts'
import type { ModuleSizeLimits } from './module-tree.ts'

/** A file or link of a source. `content` says where the bytes of a file are. */
export type FileOrLinkEntry<Content> =
  | {
      readonly kind: 'file'
      readonly path: string
      readonly executable: boolean
      readonly size: number
      readonly content: Content
    }
  | {
      readonly kind: 'link'
      readonly path: string
      /** As written. Relative to the directory of the link, or to the root for hard links in a tar. */
      readonly target: string
      readonly from: 'folder' | 'root'
    }

export interface LinkFreeModuleFile<Content> {
  readonly executable: boolean
  readonly size: number
  readonly content: Content
}

export type EntryDirectory<C> = Map<string, EntryNode<C>>
export type EntryNode<C> =
  | { readonly kind: 'directory'; readonly children: EntryDirectory<C> }
  | { readonly kind: 'file'; readonly file: LinkFreeModuleFile<C> }
  /** `target` is undefined if it is outside the tree. */
  | { readonly kind: 'link'; readonly target: readonly string[] | undefined }

export const MAX_MODULE_PATH_LENGTH = 4_096
/** Directories and links count too. */
export const MAX_NODES_PER_FILE = 2

/**
 * Arranges the entries of a source as a tree, without `.git`. As in clients, a leading `/` is ignored and the last
 * entry of a name wins.
 * @throws MirrorError `MODULE_INVALID` if a path leaves the tree, or a limit is exceeded
 */
export function buildEntryTree<Content>(
  entries: Iterable<FileOrLinkEntry<Content>>,
  limits: ModuleSizeLimits,
): EntryDirectory<Content> {
  const root: EntryDirectory<Content> = new Map()
  let count = 0
  let directories = 0
  for (const entry of entries) {
    if (++count > limits.files) throw tooManyFilesError(limits)
    // One short entry can imply hundreds of directories, and each takes memory.
    insert(root, entry, () => {
      if (++directories > MAX_NODES_PER_FILE * limits.files) throw tooManyFilesError(limits)
    })
  }
  return root
}

function insert<C>(root: EntryDirectory<C>, entry: FileOrLinkEntry<C>, onNewDirectory: () => void): void {
  assertModulePath(entry.path)
  const names = entry.path.split('/').filter((name) => name !== '' && name !== '.')
  const name = names.pop()
  if (name === undefined || name === '.git' || names.includes('.git')) return
  assertModuleDepth(names)
  let directory = root
  for (const parent of names) {
    if (!directory.has(parent)) onNewDirectory()
    directory = directoryAt(directory, parent, entry.path)
  }
  const earlier = directory.get(name)
  if (earlier?.kind === 'directory') {
    if (entry.kind === 'file' && entry.size === 0) return
    throw invalidModuleError(`${quoteModulePath(entry.path)} is both a directory and a file`)
  }
  if (entry.kind === 'file') {
    directory.set(name, {
      kind: 'file',
      file: { executable: entry.executable, size: entry.size, content: entry.content },
    })
    return
  }
  const target = linkTarget(entry.from === 'root' ? [] : names, entry.target)
  // If tar is given a file twice, it stores the second as a hard link to the first.
  if (earlier === undefined || target?.join('/') !== [...names, name].join('/'))
    directory.set(name, { kind: 'link', target })
}

function directoryAt<C>(parent: EntryDirectory<C>, name: string, path: string): EntryDirectory<C> {
  const found = parent.get(name)
  // Some zip tools write a directory as an empty entry without the final slash.
  if (found === undefined || (found.kind === 'file' && found.file.size === 0)) {
    const children: EntryDirectory<C> = new Map()
    parent.set(name, { kind: 'directory', children })
    return children
  }
  // Unpacking a file below a link would write to the link's target.
  if (found.kind !== 'directory')
    throw invalidModuleError(`${quoteModulePath(path)} is below something that is not a directory`)
  return found.children
}

/** @throws MirrorError `MODULE_INVALID` if the path is too long, or leaves the tree */
export function assertModulePath(path: string): void {
  // A backslash separates names on Windows, so clients reject `..\` on every system.
  if (path.includes('\0') || path.length > MAX_MODULE_PATH_LENGTH || path.split(/[/\\]/).includes('..'))
    throw invalidModuleError(`${quoteModulePath(path)} is not a path inside it`)
}

/** @throws MirrorError `MODULE_INVALID` if a file is below so many directories that no module may have it */
export function assertModuleDepth(directories: readonly string[]): void {
  if (directories.length > MAX_MODULE_DEPTH) throw invalidModuleError('its directories are nested too deeply')
}

/** The names from the root to the target. Undefined if the target leaves the tree. */
function linkTarget(directory: readonly string[], target: string): string[] | undefined {
  if (target === '' || target.startsWith('/') || target.length > MAX_MODULE_PATH_LENGTH) return undefined
  const names = [...directory]
  for (const name of target.split('/')) {
    if (name === '' || name === '.') continue
    if (name !== '..') names.push(name)
    else if (names.pop() === undefined) return undefined
  }
  return names
}
