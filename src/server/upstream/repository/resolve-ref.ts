import { remoteTrackingRefToBranchRef } from '../../../terraform/protocol/module-source.ts'
import type { GitRefLookupResult } from '../git-repository-store.ts'
import { createLocalGitRunner, readDefaultBranch, runGitShowRef } from './local-git.ts'
import { GIT_BUNDLE_REF_ARGS, mapRefsToObjectIds, parseBranchesAndTags, parseNonBranchNonTagRefs } from './refs.ts'
import { readRefsFetchTime } from './refs-date.ts'

/**
 * Implements `GitRepositoryStore.resolve` for the repository in a directory.
 * @throws GitFailed
 */
export async function resolveLocalGitRef(
  cwd: string,
  ref: string,
  signal: AbortSignal,
): Promise<GitRefLookupResult | undefined> {
  const git = createLocalGitRunner(cwd, signal)
  // First, so that an update in between cannot make an old commit look new.
  const date = await readRefsFetchTime(cwd)
  const dated = date === undefined ? {} : { seenAt: new Date(date).toISOString() }
  const [listing, head] = await Promise.all([runGitShowRef(git, cwd), readDefaultBranch(git, cwd)])
  const commits = new Map([
    ...mapRefsToObjectIds(parseBranchesAndTags(listing), 'commit'),
    ...parseNonBranchNonTagRefs(listing),
  ])
  const remote = remoteTrackingRefToBranchRef(ref)
  const full = [ref, `refs/${ref}`]
  // A clone has all tags under their own names, but of the branches only the default one.
  const inClone = [
    ...full.filter((name) => name.startsWith('refs/tags/') || name === head),
    `refs/tags/${ref}`,
    remote === 'HEAD' ? head : remote,
    `refs/heads/${ref}`,
  ].filter((name) => name !== undefined)
  for (const name of [...inClone, ...full]) {
    const commit = commits.get(name)
    if (commit === undefined) continue
    return {
      ref: name,
      commit,
      ...dated,
      ...(remote === 'HEAD' && { isDefault: true }),
      isInClone: inClone.includes(name),
    }
  }

  const found = await git.run(['cat-file', '--batch-check=%(objectname)'], { cwd, input: `${ref}^{commit}\n` })
  const commit = /^([0-9a-f]+)$/m.exec(found)?.[1]
  if (commit === undefined) return undefined
  const isOn = async (refs: readonly string[]) =>
    (await git.run(['rev-list', '--max-count=1', commit, '--not', ...refs], { cwd })) === ''
  const isInClone = await isOn(['--branches', '--tags'])
  // The commits of a deleted or rebased branch stay in the copy, but neither a clone nor an export has them.
  return isInClone || (await isOn(GIT_BUNDLE_REF_ARGS)) ? { ref: commit, commit, ...dated, isInClone } : undefined
}
