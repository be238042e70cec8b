import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { type LocalGitContext, runLocalGit, withUntrustedCheckout } from '../../command-line/local-git.ts'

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

const SUBMODULE_MODE = '160000'

/** @throws Error with git's reason, if git is missing or does not read the repository */
export function readGitCheckoutStatus(directory: string): Promise<GitCheckoutStatus> {
  return readIndex({ cwd: directory }, readGitCheckoutStatus)
}

/**
 * Reads only the index of another user's checkout, so `changed` and `converted` are empty.
 * @throws Error if git fails
 */
export function readUntrustedCheckoutStatus(directory: string, workTree = directory): Promise<GitCheckoutStatus> {
  return withUntrustedCheckout(workTree, (env) => readIndex({ cwd: directory, env }, readUntrustedCheckoutStatus))
}

async function readIndex(
  context: LocalGitContext,
  readSubmodule: (directory: string) => Promise<GitCheckoutStatus>,
): Promise<GitCheckoutStatus> {
  const index = await git(context, ['ls-files', '--stage', '-v'])
  const parsePath = (line: string): string => line.slice(line.indexOf('\t') + 1)
  // A line is `STATUS MODE OBJECT STAGE\tPATH`.
  const matching = (pattern: RegExp): string[] => [
    ...new Set(index.filter((line) => pattern.test(line)).map(parsePath)),
  ]
  const checkout = {
    tracked: [] as string[],
    untracked: await git(context, ['ls-files', '--others', '--exclude-standard']),
    // This fails before the first commit.
    changed: await git(context, ['diff', '--name-only', '--relative', '--ignore-submodules', 'HEAD', '--']).catch(
      (): string[] => [],
    ),
    filtered: await findFiltered(context, index.map(parsePath)),
    overlooked: matching(/^[hsS] /),
    conflicted: matching(/^M /i),
    executables: matching(/^. 100755 /),
    links: matching(/^. 120000 /),
    converted: (await git(context, ['ls-files', '--eol']).catch((): string[] => []))
      .filter((line) => /^i\/lf +w\/crlf +(?![^\t]*eol=crlf)/.test(line))
      .map(parsePath),
  }
  for (const line of index) {
    const path = parsePath(line)
    if (!line.startsWith(SUBMODULE_MODE, 2)) checkout.tracked.push(path)
    else if (!existsSync(join(context.cwd, path, '.git'))) checkout.tracked.push(`${path}/`)
    else {
      const inner = await readSubmodule(join(context.cwd, path))
      for (const key of Object.keys(inner) as (keyof GitCheckoutStatus)[]) {
        checkout[key] = checkout[key].concat(inner[key].map((each) => `${path}/${each}`))
      }
    }
  }
  return checkout
}

/**
 * Compares the tag with the commit `until`, or else with the files on disk.
 * @throws Error if git fails
 */
export function listFilesDifferingFromGitTag(cwd: string, tag: string, ...until: string[]): Promise<string[]> {
  const options = ['--name-only', '--no-renames', '--relative', '--ignore-submodules=untracked']
  return git({ cwd }, ['diff', ...options, `refs/tags/${tag}`, ...until, '--'])
}

/**
 * The tags that end with a version. Prefers tags that name the module or its directory, then tags without a prefix.
 * Ignores tags that name another directory.
 * @throws Error if git fails
 */
export async function findGitTagsForVersionToPublish(
  cwd: string,
  { name, version }: { name: string; version: string },
): Promise<string[]> {
  const listed = (await runLocalGit({ cwd }, ['tag', '--list', '--no-column', `*${version}`])).split('\n')
  const tags = listed.filter((tag) => tag !== '' && !/\d\.?$/.test(tag.slice(0, -version.length)))
  if (tags.length === 0) return []
  const slugify = (text: string): string => `-${text}-`.toLowerCase().replaceAll(/[^a-z\d]+/g, '-')
  const endings = (path: string): string[] => path.split('/').map((_, at, parts) => slugify(parts.slice(at).join('/')))
  const own = [name, (await runLocalGit({ cwd }, ['rev-parse', '--show-prefix'])).trim()].flatMap(endings)
  const directories = await git({ cwd }, ['ls-tree', '-dr', '--name-only', '--full-tree', 'HEAD'])
  const names = [...own, ...directories.flatMap(endings)].sort((a, b) => b.length - a.length)
  const groups = Object.groupBy(tags, (tag) => {
    const prefix = slugify(tag.slice(0, -version.length)).replace(/-v-$/, '-')
    const named = names.find((each) => each !== '-' && prefix.endsWith(each))
    if (named === undefined) return prefix === '-' ? 'plain' : 'prefixed'
    return own.includes(named) ? 'own' : 'foreign'
  })
  return groups.own ?? groups.plain ?? groups.prefixed ?? []
}

/** @throws Error if git fails */
export async function hasGitTags(cwd: string): Promise<boolean> {
  return (await runLocalGit({ cwd }, ['for-each-ref', '--count=1', 'refs/tags'])) !== ''
}

async function findFiltered(context: LocalGitContext, paths: readonly string[]): Promise<string[]> {
  // Three fields for each path: the path, the attribute, and its value.
  const fields = await git(context, ['check-attr', '--stdin', 'filter'], paths.join('\0'))
  return paths.filter((_, index) => !/^(?:unspecified|unset|lfs|)$/.test(fields[3 * index + 2] ?? ''))
}

async function git(
  context: LocalGitContext,
  [command = '', ...args]: readonly string[],
  input = '',
): Promise<string[]> {
  return (await runLocalGit(context, [command, '-z', ...args], input)).split('\0').slice(0, -1)
}
