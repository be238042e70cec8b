import type { GitCommandRunner } from '../git/git-session.ts'
import { flushRepository } from './flush.ts'
import { formatRefUpdates, readDefaultBranch } from './local-git.ts'

/** By the full names of refs. */
export interface RefChanges {
  readonly removed: readonly string[]
  readonly written: ReadonlyMap<string, string>
  /** The default branch. Undefined leaves it as it is. */
  readonly head?: string | undefined
}

/**
 * Makes git flush a ref before it replaces the old one, so that a power failure during a change leaves no empty file.
 * Git ignores this setting before version 2.36. Temporary repositories go without, because it costs a flush per ref.
 */
const FLUSH_REFS = ['-c', 'core.fsync=reference'] as const

/**
 * Changes the refs of a copy durably. Returns false if no ref had to change, and the default branch is the same.
 * @throws GitFailed; plain system errors
 */
export async function changeRefs(
  git: GitCommandRunner,
  cwd: string,
  { removed, written, head }: RefChanges,
): Promise<boolean> {
  const isSwitched = head !== undefined && head !== (await readDefaultBranch(git, cwd))
  if (removed.length + written.size === 0 && !isSwitched) return false
  // New objects must reach the disk before the refs that point to them.
  await flushRepository(cwd)
  // Deletions go first, so that `a` makes room for `a/b`. The objects stay.
  const deletions = removed.map((ref) => `delete ${ref}\0\0`).join('')
  for (const input of [deletions, formatRefUpdates(written)])
    if (input !== '') await git.run([...FLUSH_REFS, 'update-ref', '-z', '--stdin'], { cwd, input })
  // This also dates the change, for `export --since`.
  await git.run([...FLUSH_REFS, 'pack-refs', '--all'], { cwd })
  if (isSwitched) await git.run(['symbolic-ref', '--', 'HEAD', head], { cwd })
  await flushRepository(cwd)
  return true
}
