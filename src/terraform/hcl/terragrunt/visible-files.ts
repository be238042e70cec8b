import { type Directory, parentOf, SourceTree } from '../source-tree.ts'

/**
 * The files that the functions of a unit or stack see. The command sends the files that it needs itself, but it fetches no
 * module. So a file that the mirror only reads after a fetch may exist without having been sent.
 */
export class VisibleFiles {
  readonly tree: SourceTree
  #isClosed: boolean

  /** For a stack, the command sends the `.hcl` files from its directory upward. */
  constructor(
    { tree, path: directory }: Directory,
    { isInStack, isFetched = false }: { isInStack: boolean; isFetched?: boolean | undefined },
  ) {
    const { files } = tree
    const isShared = (path: string) =>
      isInStack &&
      path.endsWith('.hcl') &&
      `${tree.absolute(directory)}/`.startsWith(tree.absolute(parentOf(path)).replace(/\/?$/, '/'))
    const wasSent = (asked: Set<string>, path: string) => {
      if (!this.#isClosed) asked.add(path)
      return asked.has(path) || isShared(path)
    }
    const [sought, opened] = [new Set<string>(), new Set<string>()]
    this.#isClosed = isFetched
    this.tree = new SourceTree({
      ...files,
      exists: (path) => (wasSent(sought, path) ? files.exists?.(path) : files.exists?.(path) || undefined),
      // A file whose existence alone mattered to the command is sent empty.
      read: (path) => (wasSent(opened, path) ? files.read(path) : files.read(path) || undefined),
    })
  }

  get isClosed(): boolean {
    return this.#isClosed
  }

  /** Marks the point at which the command stops reading. */
  close(): void {
    this.#isClosed = true
  }
}
