import type { ConfinedLocalDirectory } from './local-directory.ts'
import { type LocalGitContext, readCheckout, runLocalGit } from './local-git.ts'

const NOTHING_IGNORED_EXIT_CODE = 1

/**
 * Selects the files that git ignores, whoever owns the checkout. Git ignores no file that it tracks.
 * @throws Error with git's reason, if git is missing or cannot read the repository
 */
export async function selectGitIgnoredFiles(
  local: ConfinedLocalDirectory,
  files: readonly string[],
): Promise<string[]> {
  const { top: cwd, workTree } = local
  if (workTree === undefined) return []
  const paths = files.map((file) => toGitPath(local, file))
  const ignored = await readCheckout({ cwd, workTree }, (context) => checkIgnore(context, paths))
  return files.filter((_, index) => ignored.has(paths[index] ?? ''))
}

/** Git rejects a path through a symbolic link, so the link stands for the files behind it. */
function toGitPath(local: ConfinedLocalDirectory, file: string): string {
  let path = '.'
  for (const name of file.split('/')) {
    path += `/${name}`
    if (local.find(path)?.isLink) break
  }
  return path
}

async function checkIgnore(context: LocalGitContext, paths: readonly string[]): Promise<Set<string>> {
  // A file system monitor is a command that the repository's configuration names.
  const args = ['-c', 'core.fsmonitor=', 'check-ignore', '--stdin', '-z']
  const output = await runLocalGit(context, args, paths.join('\0')).catch((error: Error) => {
    if ((error.cause as { code?: unknown }).code !== NOTHING_IGNORED_EXIT_CODE) throw error
    return ''
  })
  return new Set(output.split('\0'))
}
