import { posix } from 'node:path'
import type { FileOrLinkEntry } from '../../../terraform/module-archive/entry-tree.ts'
import type { ModuleSizeLimits } from '../../../terraform/module-archive/module-tree.ts'
import { resolveModuleTreeLinks } from '../../../terraform/module-archive/tree-links.ts'
import { GitObjectReader } from '../git/git-object-reader.ts'
import type { CommitTree } from '../git-repository-store.ts'
import { createOfflineGitEnvironment } from './local-git.ts'

/** Only the names are kept in memory, so sizes do not matter. */
const LIMITS: ModuleSizeLimits = { files: 200_000, downloadBytes: Infinity, unpackedBytes: Infinity }

/** Implements `GitRepositoryStore.open` for the repository in a directory. */
export async function openCommitTree(copy: string, commit: string, signal: AbortSignal): Promise<CommitTree> {
  await using opened = new AsyncDisposableStack()
  const objects = opened.use(new GitObjectReader({ gitDir: copy, env: createOfflineGitEnvironment(), signal }))
  const { entries, gitlinks } = await objects.list(commit, LIMITS.files)
  const declared = gitlinks.length === 0 ? undefined : await objects.submodules(commit)
  const submodules = gitlinks.flatMap((link) => {
    const submodule = declared?.get(link.path)
    return submodule === undefined || submodule.isOptional ? [] : [{ ...link, url: submodule.url }]
  })
  const layout = resolveModuleTreeLinks(entries.filter(staysInside), { limits: LIMITS, stripTopDirectory: false })
  const files = new Map(
    Array.from(layout.files, ([path, { content, ...file }]) => [
      path,
      { ...file, read: () => objects.read(content.id, file.size) },
    ]),
  )
  const resources = opened.move()
  return {
    files,
    directoryLinks: layout.directoryLinks,
    submodules,
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  }
}

/** A link that leaves the repository leads to nothing that could be read here. */
function staysInside(entry: FileOrLinkEntry<unknown>): boolean {
  if (entry.kind === 'file') return true
  return !posix.isAbsolute(entry.target) && !posix.join(posix.dirname(entry.path), entry.target, '/').startsWith('../')
}
