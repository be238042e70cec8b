import { posix } from 'node:path'
import type { ModuleLimits } from '../../../terraform/module-archive/module-tree.ts'
import { layOutTree, type SourceEntry } from '../../../terraform/module-archive/tree-layout.ts'
import { findRemoteRef } from '../../../terraform/protocol/module-source.ts'
import { GitObjects } from '../git/git-objects.ts'
import type { CommitTree } from '../repository-copies.ts'
import { localEnvironment, localGit } from './local-git.ts'
import { BUNDLED_REFS } from './refs.ts'

/** Only the names are kept in memory, so sizes do not matter. */
const LIMITS: ModuleLimits = { files: 200_000, downloadBytes: Infinity, unpackedBytes: Infinity }

/** As `RepositoryCopies.resolve`, for the repository in a directory. */
export async function resolveCommit(copy: string, ref: string, signal: AbortSignal): Promise<string | undefined> {
  const input = [ref, findRemoteRef(ref) ?? []]
    .flat()
    .map((name) => `${name}^{commit}\n`)
    .join('')
  const git = localGit(copy, signal)
  const found = await git.run(['cat-file', '--batch-check=%(objectname)'], { cwd: copy, input })
  const commit = /^([0-9a-f]+)$/m.exec(found)?.[1]
  if (!commit?.startsWith(ref.toLowerCase())) return commit
  // The commits of a deleted or rebased branch stay in the copy, but neither a clone nor an export has them.
  const orphan = await git.run(['rev-list', '--max-count=1', commit, '--not', ...BUNDLED_REFS], { cwd: copy })
  return orphan === '' ? commit : undefined
}

/** As `RepositoryCopies.open`, for the repository in a directory. */
export async function openCommitTree(copy: string, commit: string, signal: AbortSignal): Promise<CommitTree> {
  await using opened = new AsyncDisposableStack()
  const objects = opened.use(new GitObjects({ gitDir: copy, env: localEnvironment(), signal }))
  const { entries, gitlinks } = await objects.list(commit, LIMITS.files)
  const urls = gitlinks.length === 0 ? undefined : await objects.submoduleUrls(commit)
  const submodules = gitlinks.flatMap((link) => {
    const url = urls?.get(link.path)
    return url === undefined ? [] : [{ ...link, url }]
  })
  const layout = layOutTree(entries.filter(staysInside), { limits: LIMITS, singleFolder: false })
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
