import { type DirectoryLinks, MAX_MODULE_DEPTH, stripTopFromDirectoryLinks } from '../protocol/directory-links.ts'
import {
  buildEntryTree,
  type EntryDirectory,
  type EntryNode,
  type FileOrLinkEntry,
  type LinkFreeModuleFile,
  MAX_MODULE_PATH_LENGTH,
  MAX_NODES_PER_FILE,
} from './entry-tree.ts'
import { invalidModuleError, quoteModulePath, tooManyFilesError } from './invalid-module.ts'
import type { ModuleSizeLimits } from './module-tree.ts'

/** Files by path, sorted by UTF-16 code units, and what was left out. */
export interface LinkFreeModuleTree<Content> {
  readonly files: ReadonlyMap<string, LinkFreeModuleFile<Content>>
  readonly notes: readonly string[]
  readonly directoryLinks: DirectoryLinks
}

/** Where a link leads in the tree. `node` is undefined if nothing is there. */
interface LinkDestination<C> {
  readonly node: Exclude<EntryNode<C>, { kind: 'link' }> | undefined
  /** The names from the root, without links. */
  readonly realPath: readonly string[]
}

const MAX_LINK_HOPS = 40
/** Limits lookups while following links, which blocks other requests. Real modules need a few for each link. */
const MAX_LINK_STEPS = 2_000_000
const MAX_NOTES = 20

/**
 * Turns the entries of a source into plain files. Links become copies of their targets, because clients do not create
 * links when they unpack an archive. Links that dangle, loop or leave the tree are left out, with a note.
 * `stripTopDirectory` removes the only top-level directory from all paths (`//*`).
 * @throws MirrorError `MODULE_INVALID` if a path leaves the tree, there are no files, or a limit is exceeded
 */
export function resolveModuleTreeLinks<Content>(
  entries: Iterable<FileOrLinkEntry<Content>>,
  { limits, stripTopDirectory }: { limits: ModuleSizeLimits; stripTopDirectory: boolean },
): LinkFreeModuleTree<Content> {
  const root = buildEntryTree(entries, limits)
  const resolver = new LinkResolver(root, limits)
  const top = stripTopDirectory ? onlyDirectory(root) : { children: root, realPath: [] }
  resolver.add(top.children, [], top.realPath)
  if (resolver.files.size === 0) throw invalidModuleError('there are no files in it')
  // Unlike localeCompare, this gives the same order on every machine, and it is fast for tens of thousands of names.
  const sorted = [...resolver.files].sort(([a], [b]) => (a < b ? -1 : 1))
  const directoryLinks = stripTopFromDirectoryLinks(resolver.directoryLinks, top.realPath.join('/'))
  return { files: new Map(sorted), notes: resolver.notes, directoryLinks }
}

function onlyDirectory<C>(root: EntryDirectory<C>): { children: EntryDirectory<C>; realPath: string[] } {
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
  readonly #root: EntryDirectory<C>
  readonly #limits: ModuleSizeLimits
  /** The directories that we are in. Following a link to one of them would never end. */
  readonly #ancestors = new Set<EntryDirectory<C>>()
  #bytes = 0
  #visited = 0
  #linkSteps = 0

  constructor(root: EntryDirectory<C>, limits: ModuleSizeLimits) {
    this.#root = root
    this.#limits = limits
  }

  /** Adds the files of the directory at `realPath` in the source, below `path`. */
  add(directory: EntryDirectory<C>, path: readonly string[], realPath: readonly string[]): void {
    this.#ancestors.add(directory)
    for (const [name, node] of directory) this.#addNode(node, [...path, name], [...realPath, name])
    this.#ancestors.delete(directory)
  }

  #addNode(node: EntryNode<C>, path: readonly string[], ownPath: readonly string[]): void {
    // Links to directories of links can multiply entries without any file.
    if (++this.#visited > MAX_NODES_PER_FILE * this.#limits.files) throw tooManyFilesError(this.#limits)
    if (path.length > MAX_MODULE_DEPTH)
      throw invalidModuleError('its directories are nested too deeply once links are followed')
    const destination = node.kind === 'link' ? this.#follow(node.target) : { node, realPath: ownPath }
    if (node.kind === 'link' && destination !== undefined) this.#rememberLink(ownPath, destination)
    const { node: real, realPath = [] } = destination ?? {}
    if (real === undefined) {
      this.#addNote(`left out ${quoteModulePath(path.join('/'))}: the target of the link is not in the module`)
    } else if (real.kind === 'file') {
      this.#addFile(real.file, path)
    } else if (this.#ancestors.has(real.children)) {
      this.#addNote(`left out ${quoteModulePath(path.join('/'))}: the link leads back to a directory that it is in`)
    } else {
      this.add(real.children, path, realPath)
    }
  }

  #rememberLink(path: readonly string[], { node, realPath }: LinkDestination<C>): void {
    if (node?.kind === 'file') return
    const target = realPath.join('/')
    // A chain of broken links can make a longer path than any that exists.
    if (target.length <= MAX_MODULE_PATH_LENGTH) this.directoryLinks.set(path.join('/'), target)
  }

  #addFile(file: LinkFreeModuleFile<C>, path: readonly string[]): void {
    this.#bytes += file.size
    if (this.#bytes > this.#limits.unpackedBytes) {
      throw invalidModuleError(`its files have more than ${this.#limits.unpackedBytes} bytes`)
    }
    this.files.set(path.join('/'), file)
    if (this.files.size > this.#limits.files) throw tooManyFilesError(this.#limits)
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
