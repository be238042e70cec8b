import { mkdir, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { matchesOffer } from '../../../base/offer.ts'
import { GitFailed } from '../git/git-command.ts'
import { isGitNotFoundError } from '../git/git-failure.ts'
import type { GitCommandRunner } from '../git/git-session.ts'
import type { ReleaseTagCommits, RepositoryUpdateOptions, RepositoryUpdateResult } from '../git-repository-store.ts'
import { changeRefs, type RefChanges } from './change-refs.ts'
import { flushRepository } from './flush.ts'
import { findExistingGitObjects, readBranchesAndTags } from './local-git.ts'
import {
  createRefNameConflictCheck,
  DETACHED_HEAD_BRANCH,
  findMovedTags,
  findRefsBlockedByReleaseTags,
  type GitBranchesAndTags,
  getReleaseTags,
  mapRefsToObjectIds,
  planGitRefChanges,
} from './refs.ts'
import { formatCommitRetentionTag, planTagsForUnreachableCommits } from './retention-tags.ts'

/** What a copy follows: its origin, or an unpacked bundle. */
export interface GitRemoteWithRefs {
  readonly git: GitCommandRunner
  readonly url: URL
  readonly refs: GitBranchesAndTags
  /** Commits that the remote is known to lack. Updates add to it. */
  readonly lost: Set<string>
  /** Commits that clones must still have after the update. */
  readonly pinned: readonly string[]
  /** Treats every commit of the copy as pinned. */
  readonly keepsAllCommits?: boolean | undefined
}

/** Redirects were followed when the refs were listed. */
const NO_REDIRECTS = ['-c', 'http.followRedirects=false'] as const
/** The errors of git and Gerrit for a commit that a host does not have, or does not serve by its id. */
const NO_SUCH_COMMIT = /not our ref|unadvertised object|no such remote ref|want \S+ not valid/

/**
 * Clones into a temporary directory, which is renamed to `copy` when it is complete and flushed.
 * @throws GitFailed
 */
export async function cloneBareRepository(
  remote: GitRemoteWithRefs,
  copy: string,
  options: RepositoryUpdateOptions,
): Promise<RepositoryUpdateResult> {
  const { git, url } = remote
  const cwd = join(git.directory, 'copy')
  // `clone` writes all refs into one file. `fetch` would write a file for each.
  await git.run([...NO_REDIRECTS, 'clone', '--quiet', '--bare', '--template=', '--', url.href, cwd])
  await removeOriginRemote(cwd)
  const refs = await readBranchesAndTags(git, cwd)
  // The clone is newer than the listing, but lacks a branch that only the mirror has.
  const offered = remote.refs.branches.has(DETACHED_HEAD_BRANCH) ? remote.refs : refs
  const updated = await updateFrom(refs, { ...remote, refs: offered }, cwd, options)
  // The bitmap only makes responses faster.
  await git.run(['multi-pack-index', 'write', '--bitmap'], { cwd }).catch(() => options.signal.throwIfAborted())
  await flushRepository(cwd)
  await mkdir(dirname(copy), { recursive: true })
  // Anything already at this path is not a complete copy.
  await rm(copy, { recursive: true, force: true })
  await rename(cwd, copy)
  return { ...updated, isChanged: true, followed: [] }
}

/**
 * Fetches new objects, freezes new release tags, and only then changes the refs that clients see.
 * @throws GitFailed
 */
export async function updateBareRepository(
  remote: GitRemoteWithRefs,
  cwd: string,
  options: RepositoryUpdateOptions,
): Promise<RepositoryUpdateResult> {
  return await updateFrom(await readBranchesAndTags(remote.git, cwd), remote, cwd, options)
}

/** Edits the file directly, because `git config` would be one more process for the first client to wait for. */
async function removeOriginRemote(clone: string): Promise<void> {
  const file = join(clone, 'config')
  await writeFile(file, (await readFile(file, 'utf8')).replace(/^\[remote "origin"\]\n(?:\t.*\n)*/m, ''))
}

async function updateFrom(
  before: GitBranchesAndTags,
  remote: GitRemoteWithRefs,
  cwd: string,
  options: RepositoryUpdateOptions,
): Promise<RepositoryUpdateResult> {
  const { git, refs: offered } = remote
  const proposed = proposeReleases(before, offered, options)
  const fetched = objectsToFetch(offered, planGitRefChanges(before, offered, proposed).updated)
  await fetchGitObjects(remote, cwd, fetched)
  const releases = await options.freeze(proposed)
  // Another replica may have frozen a tag at another commit.
  const { updated, deleted, missing } = planGitRefChanges(before, offered, releases)
  await fetchGitObjects(remote, cwd, objectsToFetch(offered, updated, fetched))
  const { restored, lost } = await restoreTags(remote, cwd, missing)
  const removed = [...deleted, ...lost.filter((tag) => before.tags.has(tag)).map((tag) => `refs/tags/${tag}`)]
  const changes = await keepPinned(before, remote, cwd, { removed, written: new Map([...updated, ...restored]) })
  const isChanged = await changeRefs(git, cwd, { ...changes, head: offered.head })
  const after = isChanged ? await readBranchesAndTags(git, cwd) : before
  const leftOut = lost.map((tag) => ({ tag, cached: undefined, offered: offered.tags.get(tag)?.commit }))
  const moved = [...findMovedTags(after, offered), ...leftOut]
  const overruled = findRefsBlockedByReleaseTags(after, offered, releases)
  const followed = findMovedTags(before, after)
  const cachedReleases = getReleaseTags(after)
  const hasChangedRelease = [...cachedReleases].some(([tag, commit]) => offered.tags.get(tag)?.commit !== commit)
  const deletedReleases = [...cachedReleases]
    .filter(([tag]) => !offered.tags.has(tag))
    .map(([tag, cached]) => ({ tag, cached, offered: undefined }))
  const { lacksPinned } = changes
  return {
    isChanged,
    releases: cachedReleases,
    moved,
    deleted: deletedReleases,
    hasChangedRelease,
    overruled,
    followed,
    lacksPinned,
  }
}

/** Tags each pinned commit that the changes would make unreachable. Fetches pinned commits that the copy lacks. */
async function keepPinned(
  before: GitBranchesAndTags,
  remote: GitRemoteWithRefs,
  cwd: string,
  { removed, written }: RefChanges,
): Promise<RefChanges & { readonly lacksPinned: boolean }> {
  const cached = mapRefsToObjectIds(before, 'commit')
  const after = new Map([...cached, ...written])
  for (const ref of removed) after.delete(ref)
  const tips = new Set(after.values())
  const kept = remote.keepsAllCommits ? [...new Set([...remote.pinned, ...cached.values()])] : remote.pinned
  const commits = kept.filter((commit) => !tips.has(commit))
  const { lost } = await restoreTags(
    remote,
    cwd,
    new Map(commits.map((commit) => [formatCommitRetentionTag(commit), commit])),
  )
  const tags = await planTagsForUnreachableCommits(remote.git, cwd, { commits, tips })
  return {
    removed: removed.filter((ref) => !tags.has(ref)),
    written: new Map([...written, ...[...tags].filter(([ref, commit]) => cached.get(ref) !== commit)]),
    lacksPinned: lost.length > 0,
  }
}

/** The precedence is: recorded commits, then the copy's commits, then the remote's. */
function proposeReleases(
  cached: GitBranchesAndTags,
  offered: GitBranchesAndTags,
  { releases, accepted, offer }: RepositoryUpdateOptions,
): ReleaseTagCommits {
  const collides = createRefNameConflictCheck(releases)
  const possible = (refs: GitBranchesAndTags) => [...getReleaseTags(refs)].filter(([tag]) => !collides(tag))
  const latest = possible(offered)
  const moved = latest.filter(([tag, commit]) => tag === accepted && matchesOffer(offer, [[tag, commit]]))
  return new Map([...latest, ...possible(cached), ...releases, ...moved])
}

/** A ref that does not get its offered object gets a commit that is cached, or that comes with a tag. */
function objectsToFetch(
  offered: GitBranchesAndTags,
  updated: ReadonlyMap<string, string>,
  fetched?: ReadonlySet<string>,
): Set<string> {
  const wanted = [...mapRefsToObjectIds(offered)].filter(([ref, id]) => updated.get(ref) === id && !fetched?.has(id))
  return new Set(wanted.map(([, id]) => id))
}

/** Whether a fetch by id failed because the remote does not hand out that commit. */
export function isMissingCommitError(error: unknown): boolean {
  return error instanceof GitFailed && (NO_SUCH_COMMIT.test(error.stderr) || isGitNotFoundError(error))
}

/**
 * Fetches objects with all that they refer to, and changes no ref.
 * @throws GitFailed
 */
export async function fetchGitObjects(
  { git, url }: GitRemoteWithRefs,
  cwd: string,
  ids: ReadonlySet<string>,
): Promise<void> {
  if (ids.size === 0) return
  const options = ['--quiet', '--no-tags', '--no-write-fetch-head', '--stdin']
  await git.run([...NO_REDIRECTS, 'fetch', ...options, '--', url.href], { cwd, input: [...ids].join('\n') })
}

/** Finds the first commits of tags in the copy, or fetches them by their ids. `restored` has the full names of refs. */
async function restoreTags(
  remote: GitRemoteWithRefs,
  cwd: string,
  tags: ReleaseTagCommits,
): Promise<{ restored: Map<string, string>; lost: string[] }> {
  const result = { restored: new Map<string, string>(), lost: [] as string[] }
  const present = await findExistingGitObjects(remote.git, cwd, [...tags.values()])
  for (const [tag, commit] of tags) {
    if (present.has(commit) || (await fetchCommit(remote, cwd, commit))) result.restored.set(`refs/tags/${tag}`, commit)
    else result.lost.push(tag)
  }
  return result
}

async function fetchCommit(remote: GitRemoteWithRefs, cwd: string, commit: string): Promise<boolean> {
  if (remote.lost.has(commit)) return false
  try {
    await fetchGitObjects(remote, cwd, new Set([commit]))
    return true
  } catch (error) {
    if (!(error instanceof GitFailed)) throw error
    if (isMissingCommitError(error)) remote.lost.add(commit)
    return false
  }
}
