import { getSourceTreeParentPath, type SourceDirectory, type SourceFileSystem, SourceTree } from '../source-tree.ts'

/**
 * The files that the functions of a unit or stack can see. The command sends only the files that it reads itself, and
 * it fetches no modules. A file that the mirror first reads after a fetch may therefore exist without having been sent.
 */
export class TerragruntVisibleFiles {
  readonly tree: SourceTree
  #isClosed: boolean

  /** For a stack, the command sends the `.hcl` files from its directory upward. */
  constructor(
    { tree, path: directory }: SourceDirectory,
    { isInStack, isFetched = false }: { isInStack: boolean; isFetched?: boolean | undefined },
  ) {
    const { files } = tree
    const isShared = (path: string) =>
      isInStack &&
      path.endsWith('.hcl') &&
      `${tree.absolute(directory)}/`.startsWith(tree.absolute(getSourceTreeParentPath(path)).replace(/\/?$/, '/'))
    const wasSent = (requested: Set<string>, path: string) => {
      if (!this.#isClosed) requested.add(path)
      return requested.has(path) || isShared(path)
    }
    const [checked, opened] = [new Set<string>(), new Set<string>()]
    this.#isClosed = isFetched
    const visible: SourceFileSystem = {
      ...files,
      exists: (path) => (wasSent(checked, path) ? files.exists?.(path) : files.exists?.(path) || undefined),
      // If the command only checked that a file exists, it sends that file empty.
      read: (path) => (wasSent(opened, path) ? files.read(path) : files.read(path) || undefined),
    }
    this.tree = new SourceTree(visible, tree)
  }

  get isClosed(): boolean {
    return this.#isClosed
  }

  /** Marks the point at which the command stops reading. */
  close(): void {
    this.#isClosed = true
  }
}
