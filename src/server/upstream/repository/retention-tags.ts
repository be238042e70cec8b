import type { GitCommandRunner } from '../git/git-session.ts'
import { RETENTION_TAG_PREFIX } from '../git-repository-store.ts'

/**
 * The tag that keeps a commit reachable. Clients clone a repository and then check out `?ref=COMMIT`, so they find only
 * commits that a branch or tag leads to.
 */
export function formatCommitRetentionTag(commit: string): string {
  return RETENTION_TAG_PREFIX + commit
}

/**
 * The tags, by full name, that are needed to keep `commits` in clones of a repository whose refs point to `tips`. Skips
 * commits that the repository does not have.
 * @throws GitFailed
 */
export async function planTagsForUnreachableCommits(
  git: GitCommandRunner,
  cwd: string,
  { commits, tips }: { readonly commits: readonly string[]; readonly tips: Iterable<string> },
): Promise<Map<string, string>> {
  if (commits.length === 0) return new Map()
  const input = [...commits, ...Array.from(tips, (tip) => `^${tip}`)].join('\n')
  const unreachable = new Set((await git.run(['rev-list', '--ignore-missing', '--stdin'], { cwd, input })).split('\n'))
  return new Map(
    commits.filter((id) => unreachable.has(id)).map((id) => [`refs/tags/${formatCommitRetentionTag(id)}`, id]),
  )
}
