import type { GitBundleInfo, IncomingGitBundle, RepositoryUpdateResult } from '../git-repository-store.ts'
import type { GitRemoteWithRefs } from './bare-repository-update.ts'
import { assertGitBundleIntact, type UnpackedBundle } from './bundles.ts'
import { matchesLastImport, recordLastImport } from './last-import.ts'
import { gitCommandSucceeds, readBranchesAndTags, readDefaultBranch } from './local-git.ts'
import type { OffBranchFetchOptions } from './off-branch-commits.ts'
import { areGitPacksIntact } from './pack-check.ts'
import { type GitBranchesAndTags, getReleaseTags, mapRefsToObjectIds, withoutConflictingRefs } from './refs.ts'
import { isBundleOlderThanRepository, writeRefsFetchTime } from './refs-date.ts'

/** The copy that a bundle is imported into. It may be missing or damaged. */
export interface BundleImportTarget {
  readonly copy: string
  isIntact(): Promise<boolean>
  listPinnedCommits(): string[]
  /** Replaces the copy. */
  clone(remote: GitRemoteWithRefs): Promise<RepositoryUpdateResult>
  update(remote: GitRemoteWithRefs): Promise<RepositoryUpdateResult>
  addOffBranchCommits(
    updated: RepositoryUpdateResult,
    remote: GitRemoteWithRefs,
    wanted: OffBranchFetchOptions,
  ): Promise<RepositoryUpdateResult>
}

/**
 * Merges a bundle into its copy, or replaces a copy that is not intact. That is the only way to repair a copy of a
 * sealed mirror.
 * @throws GitFailed
 */
export async function importGitBundle(
  bundle: IncomingGitBundle,
  unpacked: UnpackedBundle,
  target: BundleImportTarget,
): Promise<RepositoryUpdateResult> {
  const { copy } = target
  const isOlder = await isBundleOlderThanRepository(bundle.seenAt, copy)
  const isIntact = await target.isIntact()
  const merged = isIntact ? await mergeBundleAndLocalRefs(unpacked, copy, { ...bundle, isOlder }) : undefined
  // A root module may refer to any commit that clients could get so far.
  const served = merged ? mapRefsToObjectIds(merged.stored, 'commit').values() : []
  const outranked = merged && bundle.onOutranked ? listOutrankedRefs(unpacked.refs, merged.refs) : []
  const pinned = [...target.listPinnedCommits(), ...served, ...outranked.map(([, commit]) => commit)]
  const remote = { ...unpacked, pinned }
  const updated = merged
    ? { ...(await target.update({ ...remote, refs: merged.refs })), ahead: merged.ahead }
    : await target.clone(remote)
  if (outranked.length > 0) bundle.onOutranked?.(outranked)

  const hasBundledRefs =
    isOlder === undefined ? merged?.ahead.length === 0 && (updated.isChanged || bundle.seenAt !== undefined) : !isOlder
  if (merged === undefined || hasBundledRefs) await writeRefsFetchTime(copy, bundle.seenAt)

  const wanted = { wanted: [...remote.fetchedById.values()], listed: remote.fetchedById, allowsUnlisted: false }
  const result = wanted.wanted.length === 0 ? updated : await target.addOffBranchCommits(updated, remote, wanted)

  // The same refs with a later date would move what this import has left, and a moved release tag must fail again.
  const keptOwnRefs = merged !== undefined && (isOlder || merged.ahead.length > 0 || merged.refs.head !== bundle.head)
  const isRepeatable = !keptOwnRefs && updated.moved.every(({ offered }) => offered === undefined)
  if (isRepeatable && bundle.refsDigest !== undefined) await recordLastImport(copy, bundle.refsDigest)
  return result
}

/** The refs of a bundle that lead elsewhere after the merge, by the names that module sources use. */
function listOutrankedRefs(offered: GitBranchesAndTags, merged: GitBranchesAndTags): [string, string][] {
  const commitsByName = ({ branches, tags, head = '' }: GitBranchesAndTags) => {
    // Tags come last, and win as they do in git.
    const commits = new Map([...branches, ...Array.from(tags, ([name, { commit }]) => [name, commit] as const)])
    const headCommit = branches.get(head.replace(/^refs\/heads\//, ''))
    return headCommit === undefined ? commits : commits.set('HEAD', headCommit)
  }
  const kept = commitsByName(merged)
  return [...commitsByName(offered)].filter(([name, commit]) => kept.get(name) !== commit)
}

/** Implements `GitRepositoryStore.repeatImport`. */
export async function repeatGitBundleImport(
  bundle: IncomingGitBundle,
  copy: string,
  signal: AbortSignal,
): Promise<boolean> {
  const { refsDigest, seenAt, isInPlace } = bundle
  if (refsDigest === undefined || !(await matchesLastImport(copy, refsDigest))) return false
  if (!(await areGitPacksIntact(copy, { signal }))) return false
  if (!isInPlace) await bundle.receive((bytes) => assertGitBundleIntact(bundle, bytes))
  const isOlder = await isBundleOlderThanRepository(seenAt, copy)
  if (seenAt !== undefined && !isOlder) await writeRefsFetchTime(copy, seenAt)
  return true
}

/**
 * The bundle's refs, merged with the refs that exist only in the copy or are newer there. If `isOlder` is unknown, the
 * copy's ref counts as newer if it descends from the bundle's, which is wrong for rollbacks and rebases.
 * @throws GitFailed
 */
async function mergeBundleAndLocalRefs(
  { git, refs: offered }: UnpackedBundle,
  cwd: string,
  { isOlder, refDates = {} }: { readonly isOlder: boolean | undefined } & Pick<GitBundleInfo, 'refDates'>,
): Promise<{ refs: GitBranchesAndTags; ahead: string[]; stored: GitBranchesAndTags }> {
  const stored = await readBranchesAndTags(git, cwd)
  const cached = isOlder ? stored : withoutConflictingRefs(stored, offered)
  const bundled = isOlder ? withoutConflictingRefs(offered, stored) : offered
  const ahead: string[] = []
  const isOlderRef = async (ref: string) =>
    ref in refDates ? await isBundleOlderThanRepository(refDates[ref], cwd) : isOlder
  const isAhead = async (ref: string, own: string, other: string): Promise<boolean> =>
    own !== other &&
    ((await isOlderRef(ref)) ??
      (await gitCommandSucceeds(git.run(['merge-base', '--is-ancestor', other, own], { cwd }))))
  const merge = async <T>(
    prefix: string,
    own: Iterable<[string, T]>,
    others: ReadonlyMap<string, T>,
    commitOf: (ref: T) => string,
  ) => {
    const merged = new Map(others)
    for (const [name, ref] of own) {
      const other = others.get(name)
      const stays = other === undefined || (await isAhead(prefix + name, commitOf(ref), commitOf(other)))
      if (stays) merged.set(name, ref)
      if (stays && other !== undefined) ahead.push(name)
    }
    return merged
  }
  const releases = getReleaseTags(cached)
  const movingTags = [...cached.tags].filter(([tag]) => !releases.has(tag))
  const refs = {
    head: (await isOlderRef('HEAD')) ? await readDefaultBranch(git, cwd) : bundled.head,
    branches: await merge('refs/heads/', cached.branches, bundled.branches, (commit) => commit),
    tags: await merge('refs/tags/', movingTags, bundled.tags, ({ commit }) => commit),
  }
  return { refs, ahead, stored }
}
