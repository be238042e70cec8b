import { MirrorError } from '../../base/errors.ts'
import { type DirectoryLinks, MAX_MODULE_DEPTH, stripTopFromDirectoryLinks } from '../protocol/directory-links.ts'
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

/** Files by path, sorted by UTF-16 code units, and what was left out. */
export interface LinkFreeModuleTree<Content> {
  readonly files: ReadonlyMap<string, LinkFreeModuleFile<Content>>
  readonly notes: readonly string[]
  readonly directoryLinks: DirectoryLinks
}

type Directory<C> = Map<string, Node<C>>
type Node<C> =
  | { readonly kind: 'directory'; readonly children: Directory<C> }
  | { readonly kind: 'file'; readonly file: LinkFreeModuleFile<C> }
  /** `target` is undefined if it is outside the tree. */
  | { readonly kind: 'link'; readonly target: readonly string[] | undefined }

/** Where a link leads in the tree. `node` is undefined if nothing is there. */
interface LinkDestination<C> {
  readonly node: Exclude<Node<C>, { kind: 'link' }> | undefined
  /** The names from the root, without links. */
  readonly realPath: readonly string[]
}

const MAX_PATH_LENGTH = 4_096
/** Directories and links count too. */
const MAX_NODES_PER_FILE = 2
const MAX_LINK_HOPS = 40
/** Limits lookups while following links, which blocks other requests. Real modules need a few for each link. */
const MAX_LINK_STEPS = 2_000_000
const MAX_NOTES = 20

/**
 * Turns the entries of a source into plain files, without `.git`. As in clients, a leading `/` is ignored and the last
 * entry of a name wins. Links become copies of their targets, because clients do not create links when they unpack an
 * archive. Links that dangle, loop or leave the tree are left out, with a note. `stripTopDirectory` removes the only
 * top-level directory from all paths (`//*`).
 * @throws MirrorError `MODULE_INVALID` if a path leaves the tree, there are no files, or a limit is exceeded
 */
export function resolveModuleTreeLinks<Content>(
  entries: Iterable<FileOrLinkEntry<Content>>,
  { limits, stripTopDirectory }: { limits: ModuleSizeLimits; stripTopDirectory: boolean },
): LinkFreeModuleTree<Content> {
  const root: Directory<Content> = new Map()
  let count = 0
  let directories = 0
  for (const entry of entries) {
    if (++count > limits.files) throw tooManyFiles(limits)
    // One short entry can imply hundreds of directories, and each takes memory.
    insert(root, entry, () => {
      if (++directories > MAX_NODES_PER_FILE * limits.files) throw tooManyFiles(limits)
    })
  }
  const resolver = new LinkResolver(root, limits)
  const top = stripTopDirectory ? onlyDirectory(root) : { children: root, realPath: [] }
  resolver.add(top.children, [], top.realPath)
  if (resolver.files.size === 0) throw invalidModuleError('there are no files in it')
  // Unlike localeCompare, this gives the same order on every machine, and it is fast for tens of thousands of names.
  const sorted = [...resolver.files].sort(([a], [b]) => (a < b ? -1 : 1))
  const directoryLinks = stripTopFromDirectoryLinks(resolver.directoryLinks, top.realPath.join('/'))
  return { files: new Map(sorted), notes: resolver.notes, directoryLinks }
}

/** The error for a module whose files cannot be served. */
export function invalidModuleError(reason: string, cause?: unknown): MirrorError<'MODULE_INVALID'> {
  return new MirrorError('MODULE_INVALID', `the module's files are rejected: ${reason}`, { reason }, cause)
}

function insert<C>(root: Directory<C>, entry: FileOrLinkEntry<C>, onNewDirectory: () => void): void {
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
    throw invalidModuleError(`${quote(entry.path)} is both a directory and a file`)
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

function directoryAt<C>(parent: Directory<C>, name: string, path: string): Directory<C> {
  const found = parent.get(name)
  // Some zip tools write a directory as an empty entry without the final slash.
  if (found === undefined || (found.kind === 'file' && found.file.size === 0)) {
    const children: Directory<C> = new Map()
    parent.set(name, { kind: 'directory', children })
    return children
  }
  // Unpacking a file below a link would write to the link's target.
  if (found.kind !== 'directory') throw invalidModuleError(`${quote(path)} is below something that is not a directory`)
  return found.children
}

/** @throws MirrorError `MODULE_INVALID` if the path is too long, or leaves the tree */
export function assertModulePath(path: string): void {
  // A backslash separates names on Windows, so clients reject `..\` on every system.
  if (path.includes('\0') || path.length > MAX_PATH_LENGTH || path.split(/[/\\]/).includes('..'))
    throw invalidModuleError(`${quote(path)} is not a path inside it`)
}

/** @throws MirrorError `MODULE_INVALID` if a file is below so many directories that no module may have it */
export function assertModuleDepth(directories: readonly string[]): void {
  if (directories.length > MAX_MODULE_DEPTH) throw invalidModuleError('its directories are nested too deeply')
}

/** The names from the root to the target. Undefined if the target leaves the tree. */
function linkTarget(directory: readonly string[], target: string): string[] | undefined {
  if (target === '' || target.startsWith('/') || target.length > MAX_PATH_LENGTH) return undefined
  const names = [...directory]
  for (const name of target.split('/')) {
    if (name === '' || name === '.') continue
    if (name !== '..') names.push(name)
    else if (names.pop() === undefined) return undefined
  }
  return names
}

function onlyDirectory<C>(root: Directory<C>): { children: Directory<C>; realPath: string[] } {
  const [first, ...others] = root.values()
  if (first?.kind === 'directory' && others.length === 0)
    return { children: first.children, realPath: [...root.keys()] }
  throw invalidModuleError(
    `its location ends in //*, which requires one directory at the top, but it has ${root.size} entries there`,
  )
}

class LinkResolver<C> {
  readonly files = new Map<string, LinkFreeModuleFile<C>>()
  readonly notes: string[] = []
  readonly directoryLinks = new Map<string, string>()
  readonly #root: Directory<C>
  readonly #limits: ModuleSizeLimits
  /** The directories that we are in. Following a link to one of them would never end. */
  readonly #ancestors = new Set<Directory<C>>()
  #bytes = 0
  #visited = 0
  #linkSteps = 0

  constructor(root: Directory<C>, limits: ModuleSizeLimits) {
    this.#root = root
    this.#limits = limits
  }

  /** Adds the files of the directory at `realPath` in the source, below `path`. */
  add(directory: Directory<C>, path: readonly string[], realPath: readonly string[]): void {
    this.#ancestors.add(directory)
    for (const [name, node] of directory) this.#addNode(node, [...path, name], [...realPath, name])
    this.#ancestors.delete(directory)
  }

  #addNode(node: Node<C>, path: readonly string[], ownPath: readonly string[]): void {
    // Links to directories of links can multiply entries without any file.
    if (++this.#visited > MAX_NODES_PER_FILE * this.#limits.files) throw tooManyFiles(this.#limits)
    if (path.length > MAX_MODULE_DEPTH)
      throw invalidModuleError('its directories are nested too deeply once links are followed')
    const destination = node.kind === 'link' ? this.#follow(node.target) : { node, realPath: ownPath }
    if (node.kind === 'link' && destination !== undefined) this.#rememberLink(ownPath, destination)
    const { node: real, realPath = [] } = destination ?? {}
    if (real === undefined) {
      this.#addNote(`left out ${quote(path.join('/'))}: the target of the link is not in the module`)
    } else if (real.kind === 'file') {
      this.#addFile(real.file, path)
    } else if (this.#ancestors.has(real.children)) {
      this.#addNote(`left out ${quote(path.join('/'))}: the link leads back to a directory that it is in`)
    } else {
      this.add(real.children, path, realPath)
    }
  }

  #rememberLink(path: readonly string[], { node, realPath }: LinkDestination<C>): void {
    if (node?.kind === 'file') return
    const target = realPath.join('/')
    // A chain of broken links can make a longer path than any that exists.
    if (target.length <= MAX_PATH_LENGTH) this.directoryLinks.set(path.join('/'), target)
  }

  #addFile(file: LinkFreeModuleFile<C>, path: readonly string[]): void {
    this.#bytes += file.size
    if (this.#bytes > this.#limits.unpackedBytes) {
      throw invalidModuleError(`its files have more than ${this.#limits.unpackedBytes} bytes`)
    }
    this.files.set(path.join('/'), file)
    if (this.files.size > this.#limits.files) throw tooManyFiles(this.#limits)
  }

  #follow(target: readonly string[] | undefined): LinkDestination<C> | undefined {
    if (target === undefined) return undefined
    let names = [...target]
    let directory = this.#root
    let realPath: string[] = []
    for (let hops = 0; ; ) {
      this.#countLinkSteps(1)
      const name = names.shift()
      if (name === undefined) return { node: { kind: 'directory', children: directory }, realPath }
      const node = directory.get(name)
      realPath.push(name)
      if (node?.kind === 'link') {
        if (node.target === undefined || ++hops > MAX_LINK_HOPS) return undefined
        names = [...node.target, ...names]
        this.#countLinkSteps(names.length)
        directory = this.#root
        realPath = []
      } else if (node?.kind === 'file') {
        return names.length === 0 ? { node, realPath } : undefined
      } else if (node === undefined) {
        return { node, realPath: [...realPath, ...names] }
      } else {
        directory = node.children
      }
    }
  }

  #countLinkSteps(count: number): void {
    this.#linkSteps += count
    if (this.#linkSteps > MAX_LINK_STEPS) throw invalidModuleError('its links lead through too many other links')
  }

  #addNote(text: string): void {
    if (this.notes.length < MAX_NOTES) this.notes.push(text)
  }
}

function tooManyFiles({ files }: ModuleSizeLimits): MirrorError<'MODULE_INVALID'> {
  return invalidModuleError(`it has more than ${files} files`)
}

function quote(path: string): string {
  return JSON.stringify(path.slice(0, 120))
}
