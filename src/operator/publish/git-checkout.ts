import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { type LocalCheckout, type LocalGitContext, readCheckout, runLocalGit } from '../../command-line/local-git.ts'

/** What git knows about a directory, including its submodules. Paths are relative to that directory. */
export interface GitCheckoutStatus {
  /** A submodule that is not checked out is one path that ends in a slash. */
  readonly tracked: readonly string[]
  /** Neither tracked nor ignored. A repository that is not a submodule is one path that ends in a slash. */
  readonly untracked: readonly string[]
  /** Tracked files that differ from the last commit, or are deleted. */
  readonly changed: readonly string[]
  /** Tracked files that git stores through a filter other than Git LFS. */
  readonly filtered: readonly string[]
  /** Tracked files whose changes git ignores because of `--assume-unchanged` or `--skip-worktree`. */
  readonly overlooked: readonly string[]
  /** Files with an unresolved merge conflict. */
  readonly conflicted: readonly string[]
  /** What git stores as executable files and as links. A checkout on Windows has plain files for both. */
  readonly executables: readonly string[]
  readonly links: readonly string[]
  /** Files that have CRLF only in this checkout, as Git for Windows writes them by default. */
  readonly converted: readonly string[]
}

export const SUBMODULE_MODE = '160000'

/** @throws Error with git's reason, if git is missing or does not read the repository */
export function readGitCheckoutStatus(checkout: LocalCheckout): Promise<GitCheckoutStatus> {
  return readCheckout(checkout, readIndex)
}

async function readIndex(context: LocalGitContext): Promise<GitCheckoutStatus> {
  const index = await listGitRecords(context, ['ls-files', '--stage', '-v'])
  const parsePath = (line: string): string => line.slice(line.indexOf('\t') + 1)
  // A line is `STATUS MODE OBJECT STAGE\tPATH`.
  const matching = (pattern: RegExp): string[] => [
    ...new Set(index.filter((line) => pattern.test(line)).map(parsePath)),
  ]
  const checkout = {
    tracked: [] as string[],
    untracked: await listGitRecords(context, ['ls-files', '--others', '--exclude-standard']),
    // This fails before the first commit.
    changed: await listGitRecords(context, [
      'diff',
      '--name-only',
      '--relative',
      '--ignore-submodules',
      'HEAD',
      '--',
    ]).catch((): string[] => []),
    filtered: await findFiltered(context, index.map(parsePath)),
    overlooked: matching(/^[hsS] /),
    conflicted: matching(/^M /i),
    executables: matching(/^. 100755 /),
    links: matching(/^. 120000 /),
    converted: (await listGitRecords(context, ['ls-files', '--eol']).catch((): string[] => []))
      .filter((line) => /^i\/lf +w\/crlf +(?![^\t]*eol=crlf)/.test(line))
      .map(parsePath),
  }
  for (const line of index) {
    const path = parsePath(line)
    if (!line.startsWith(SUBMODULE_MODE, 2)) checkout.tracked.push(path)
    else if (!existsSync(join(context.cwd, path, '.git'))) checkout.tracked.push(`${path}/`)
    else {
      const cwd = join(context.cwd, path)
      const inner = await readGitCheckoutStatus({ cwd, workTree: cwd })
      for (const key of Object.keys(inner) as (keyof GitCheckoutStatus)[]) {
        checkout[key] = checkout[key].concat(inner[key].map((each) => `${path}/${each}`))
      }
    }
  }
  return checkout
}

async function findFiltered(context: LocalGitContext, paths: readonly string[]): Promise<string[]> {
  // Three fields for each path: the path, the attribute, and its value.
  const fields = await listGitRecords(context, ['check-attr', '--stdin', 'filter'], paths.join('\0'))
  return paths.filter((_, index) => !/^(?:unspecified|unset|lfs|)$/.test(fields[3 * index + 2] ?? ''))
}

/**
 * Runs a git command with `-z`, and splits its output.
 * @throws Error if git fails
 */
export async function listGitRecords(
  context: LocalGitContext,
  [command = '', ...args]: readonly string[],
  input = '',
): Promise<string[]> {
  return (await runLocalGit(context, [command, '-z', ...args], input)).split('\0').slice(0, -1)
}
