import { posix } from 'node:path'
import type { ModuleLimits } from '../../../terraform/module-archive/module-tree.ts'
import { layOutTree, type SourceEntry } from '../../../terraform/module-archive/tree-layout.ts'
import { GitObjects } from '../git/git-objects.ts'
import type { CommitTree } from '../repository-copies.ts'
import { localEnvironment } from './local-git.ts'

/** Only the names are kept in memory, so sizes do not matter. */
const LIMITS: ModuleLimits = { files: 200_000, downloadBytes: Infinity, unpackedBytes: Infinity }

/** Implements `GitRepositoryStore.open` for the repository in a directory. */
export async function openCommitTree(copy: string, commit: string, signal: AbortSignal): Promise<CommitTree> {
  await using opened = new AsyncDisposableStack()
  const objects = opened.use(new GitObjects({ gitDir: copy, env: localEnvironment(), signal }))
  const { entries, gitlinks } = await objects.list(commit, LIMITS.files)
  const urls = gitlinks.length === 0 ? undefined : await objects.submoduleUrls(commit)
  const submodules = gitlinks.flatMap((link) => {
    const url = urls?.get(link.path)
    return url === undefined ? [] : [{ ...link, url }]
  })
  const layout = layOutTree(entries.filter(staysInside), { limits: LIMITS, stripTopDirectory: false })
  const files = new Map(
    Array.from(layout.files, ([path, { content, ...file }]) => [
      path,
      { ...file, read: () => objects.read(content.id, file.size) },
    ]),
  )
  const resources = opened.move()
  return { files, submodules, [Symbol.asyncDispose]: () => resources.disposeAsync() }
}

/** A link that leaves the repository leads to nothing that could be read here. */
function staysInside(entry: SourceEntry<unknown>): boolean {
  if (entry.kind === 'file') return true
  return !posix.isAbsolute(entry.target) && !posix.join(posix.dirname(entry.path), entry.target, '/').startsWith('../')
}
