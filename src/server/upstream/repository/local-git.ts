import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type GitEnvironment, GitFailed } from '../git/git-command.ts'
import { GIT_OBJECT_CONFIG, NO_OUTSIDE_GIT_CONFIG } from '../git/git-environment.ts'
import { createGitCommandRunner, type GitCommandRunner } from '../git/git-session.ts'
import { cannotRunGitError } from '../git/launcher/launcher.ts'
import { FETCHED_BY_ID_REF_PREFIX, type GitBranchesAndTags, parseBranchesAndTags } from './refs.ts'

/**
 * Git's errors when the machine lacks memory, files or processes. Only for local runs, because in other runs git may be
 * quoting a host or a client.
 */
const RESOURCE_SHORTAGE = /cannot allocate memory|out of memory|too many open files|resource temporarily unavailable/i

const SETTINGS: Readonly<Record<string, string>> = {
  'core.hooksPath': '/dev/null',
  // A client may request a commit that a branch no longer has.
  'uploadpack.allowAnySHA1InWant': 'true',
  'uploadpack.hideRefs': FETCHED_BY_ID_REF_PREFIX,
  'uploadpack.allowFilter': 'true',
  // Sends something every few seconds while a pack is made.
  'uploadpack.keepAlive': '5',
}

/** For work on a repository: git can make no connection, and runs no program that the repository could name. */
export function createOfflineGitEnvironment(): GitEnvironment {
  const settings = [...Object.entries(SETTINGS), ...GIT_OBJECT_CONFIG]
  return {
    PATH: process.env.PATH ?? '/usr/local/bin:/usr/bin:/bin',
    HOME: '/nonexistent',
    LC_ALL: 'C',
    ...NO_OUTSIDE_GIT_CONFIG,
    GIT_ALLOW_PROTOCOL: 'none',
    GIT_NO_LAZY_FETCH: '1',
    GIT_NO_REPLACE_OBJECTS: '1',
    GIT_CONFIG_COUNT: String(settings.length),
    ...Object.fromEntries(
      settings.flatMap(([key, value], index) => [
        [`GIT_CONFIG_KEY_${index}`, key],
        [`GIT_CONFIG_VALUE_${index}`, value],
      ]),
    ),
  }
}

/** Lets a temporary bare repository read the objects of a copy. */
export async function borrowObjects(repository: string, copy: string): Promise<void> {
  const escaped = join(copy, 'objects').replaceAll(/["\\]/g, '\\$&').replaceAll('\n', '\\n')
  await writeFile(join(repository, 'objects/info/alternates'), `"${escaped}"`)
}

/** A git that works in a directory, and can fetch from other directories only. */
export function createLocalGitRunner(directory: string, signal: AbortSignal): GitCommandRunner {
  return createGitCommandRunner(directory, { ...createOfflineGitEnvironment(), GIT_ALLOW_PROTOCOL: 'file' }, signal)
}

/**
 * The branches and tags of the repository in a directory.
 * @throws GitFailed
 */
export async function readBranchesAndTags(git: GitCommandRunner, cwd: string): Promise<GitBranchesAndTags> {
  return parseBranchesAndTags(await runGitShowRef(git, cwd))
}

/**
 * The default branch, such as `refs/heads/main`.
 * @throws GitFailed
 */
export async function readDefaultBranch(git: GitCommandRunner, cwd: string): Promise<string | undefined> {
  const branch = (await git.run(['branch', '--show-current'], { cwd })).trim()
  return branch === '' ? undefined : `refs/heads/${branch}`
}

/**
 * All refs of the repository in a directory, as git prints them.
 * @throws GitFailed
 */
export async function runGitShowRef(git: GitCommandRunner, cwd: string): Promise<string> {
  return await git.run(['show-ref', '--dereference'], { cwd }).catch(ignoreEmptyResult)
}

/**
 * The subset of `ids` that the repository has.
 * @throws GitFailed
 */
export async function findExistingGitObjects(
  git: GitCommandRunner,
  cwd: string,
  ids: readonly string[],
): Promise<Set<string>> {
  if (ids.length === 0) return new Set()
  const found = await git.run(['cat-file', '--batch-check=%(objectname)'], { cwd, input: ids.join('\n') })
  return new Set(found.match(/^[0-9a-f]+$/gm))
}

/** The input for `git update-ref -z --stdin` that sets these refs atomically. */
export function formatRefUpdates(refs: ReadonlyMap<string, string>): string {
  return Array.from(refs, ([ref, id]) => `update ${ref}\0${id}\0\0`).join('')
}

/**
 * Whether a local run of git succeeds.
 * @throws MirrorError `GIT_UNAVAILABLE` if the machine is to blame
 */
export async function gitCommandSucceeds(run: Promise<unknown>): Promise<boolean> {
  try {
    await run
    return true
  } catch (error) {
    if (!(error instanceof GitFailed)) throw error
    const [shortage] = RESOURCE_SHORTAGE.exec(error.stderr) ?? []
    if (shortage !== undefined) throw cannotRunGitError(shortage.toLowerCase(), error)
    return false
  }
}

/** Commands that look something up fail without a message if they find nothing. */
function ignoreEmptyResult(error: unknown): string {
  if (error instanceof GitFailed && error.stderr === '') return ''
  throw error
}
