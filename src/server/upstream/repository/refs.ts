import { isReleaseTag } from '../../../terraform/protocol/repository-address.ts'
import type { MovedTag, ReleaseTagCommits } from '../git-repository-store.ts'

/** A tag: the object that the ref names, and its commit. They differ for annotated tags. */
interface Tag {
  readonly object: string
  readonly commit: string
}

/** The refs of a repository that clients see. */
export interface GitBranchesAndTags {
  /** The default branch, such as `refs/heads/main`. */
  readonly head: string | undefined
  readonly branches: ReadonlyMap<string, string>
  readonly tags: ReadonlyMap<string, Tag>
}

/** What to do so that a copy follows its origin. */
export interface GitRefChanges {
  /** The new objects, by the full names of their refs. */
  readonly updated: ReadonlyMap<string, string>
  /** The full names of refs that the origin no longer has. Release tags are never among them. */
  readonly deleted: readonly string[]
  /** Release tags that have their first commit neither in the copy nor at the origin. */
  readonly missing: ReleaseTagCommits
}

/** Holds commits that were fetched by their ids, so that bundles have them. Clients do not see these refs. */
export const FETCHED_BY_ID_REF_PREFIX = 'refs/kept/'

/** Stands for a host's `HEAD` that is at no branch, because exports and pin sets know only a default branch. */
export const DETACHED_HEAD_BRANCH = 'terramirror-detached-head'

/** The arguments of git that select the refs of a bundle. */
export const GIT_BUNDLE_REF_ARGS = ['--branches', '--tags', `--glob=${FETCHED_BY_ID_REF_PREFIX}*`] as const

/** Reads the output of `git ls-remote --symref` or `git show-ref --dereference`. */
export function parseBranchesAndTags(text: string): GitBranchesAndTags {
  const [, head] = /^ref: (\S+)\tHEAD$/m.exec(text) ?? []
  const branches = new Map<string, string>()
  const tags = new Map<string, Tag>()
  for (const [, id = '', kind, name = '', peeled] of text.matchAll(
    /^([0-9a-f]{40,64})\s+refs\/(heads|tags)\/(.+?)(\^\{\})?$/gm,
  )) {
    if (kind === 'heads') branches.set(name, id)
    // The commit of an annotated tag is on a second line.
    else tags.set(name, { object: peeled === undefined ? id : (tags.get(name)?.object ?? id), commit: id })
  }
  return { head, branches, tags }
}

/** Reads the output of `git ls-remote --symref`. Like `git clone`, looks for a branch at a detached `HEAD`. */
export function parseOriginRefs(text: string): GitBranchesAndTags {
  const refs = parseBranchesAndTags(text)
  const [, commit] = /^([0-9a-f]{40,64})\tHEAD$/m.exec(text) ?? []
  if (refs.head !== undefined || commit === undefined) return refs
  const candidates = ['master', 'main', ...refs.branches.keys()]
  const branch = candidates.find((name) => refs.branches.get(name) === commit) ?? DETACHED_HEAD_BRANCH
  return { ...refs, head: `refs/heads/${branch}`, branches: new Map(refs.branches).set(branch, commit) }
}

/** Returns the refs by their full names. Reads the same text as `parseBranchesAndTags`. */
export function parseNonBranchNonTagRefs(text: string): Map<string, string> {
  const lines = text.matchAll(/^([0-9a-f]{40,64})\s+(refs\/(?!heads\/|tags\/)[^\s^]+)$/gm)
  return new Map(Array.from(lines, ([, id = '', ref = '']) => [ref, id]))
}

/** The refs of commits that were fetched by their ids. Reads the same text as `parseBranchesAndTags`. */
export function parseRefsOfCommitsFetchedById(text: string): Map<string, string> {
  return new Map([...parseNonBranchNonTagRefs(text)].filter(([ref]) => ref.startsWith(FETCHED_BY_ID_REF_PREFIX)))
}

export function getReleaseTags({ tags }: GitBranchesAndTags): ReleaseTagCommits {
  return new Map([...tags].filter(([tag]) => isReleaseTag(tag)).map(([tag, { commit }]) => [tag, commit]))
}

/** The objects of all refs, by their full names. With `commit`, annotated tags count as their commits. */
export function mapRefsToObjectIds(
  { branches, tags }: GitBranchesAndTags,
  of: keyof Tag = 'object',
): Map<string, string> {
  return new Map([
    ...Array.from(branches, ([branch, commit]) => [`refs/heads/${branch}`, commit] as const),
    ...Array.from(tags, ([name, tag]) => [`refs/tags/${name}`, tag[of]] as const),
  ])
}

/** Compares a copy with its origin. The tags in `releases` get those commits, whatever either of them has. */
export function planGitRefChanges(
  cached: GitBranchesAndTags,
  offered: GitBranchesAndTags,
  releases: ReleaseTagCommits,
): GitRefChanges {
  const [before, after] = [mapRefsToObjectIds(cached), mapRefsToObjectIds(offered)]
  const missing = new Map<string, string>()
  const collides = createRefNameConflictCheck(releases)
  for (const tag of offered.tags.keys()) if (collides(tag)) after.delete(`refs/tags/${tag}`)
  for (const [tag, commit] of releases) {
    const ref = `refs/tags/${tag}`
    const right = [cached, offered].map(({ tags }) => tags.get(tag)).find((each) => each?.commit === commit)
    // Git prefers a branch to a tag of the same name, so such a branch stays with the tag.
    const branches = [tag, `tags/${tag}`, ref].map((name) => `refs/heads/${name}`).filter((name) => after.has(name))
    if (right === undefined) {
      missing.set(tag, commit)
      before.delete(ref)
      for (const name of [ref, ...branches]) after.delete(name)
    } else {
      after.set(ref, right.object)
      for (const name of branches) after.set(name, commit)
    }
  }
  const updated = new Map([...after].filter(([ref, id]) => before.get(ref) !== id))
  return { updated, deleted: [...before.keys()].filter((ref) => !after.has(ref)), missing }
}

/** The tags that both the copy and the remote have, with different commits. */
export function findMovedTags(cached: GitBranchesAndTags, offered: GitBranchesAndTags): MovedTag[] {
  return [...cached.tags].flatMap(([tag, { commit }]) => {
    const other = offered.tags.get(tag)?.commit
    return other === undefined || other === commit ? [] : [{ tag, cached: commit, offered: other }]
  })
}

/** The full names of offered refs that a copy lacks or has at another commit, except for `releases` themselves. */
export function findRefsBlockedByReleaseTags(
  cached: GitBranchesAndTags,
  offered: GitBranchesAndTags,
  releases: ReleaseTagCommits,
): string[] {
  const own = mapRefsToObjectIds(cached, 'commit')
  const differing = [...mapRefsToObjectIds(offered, 'commit')].filter(([ref, commit]) => own.get(ref) !== commit)
  return differing.map(([ref]) => ref).filter((ref) => !releases.has(ref.replace(/^refs\/tags\//, '')))
}

/**
 * Omits the refs whose names `newer` uses differently: a tag that became a branch or vice versa, or `a` that became
 * `a/b`. Git might otherwise check out the old ref instead of the new one. Release tags stay.
 */
export function withoutConflictingRefs(older: GitBranchesAndTags, newer: GitBranchesAndTags): GitBranchesAndTags {
  const keep = <T>(
    refs: ReadonlyMap<string, T>,
    sameKind: ReadonlyMap<string, T>,
    otherKind: ReadonlyMap<string, unknown>,
  ) => {
    const collides = createRefNameConflictCheck(sameKind)
    return [...refs].filter(([name]) => sameKind.has(name) || !(otherKind.has(name) || collides(name)))
  }
  const releases = [...older.tags].filter(([tag]) => isReleaseTag(tag))
  return {
    head: older.head,
    branches: new Map(keep(older.branches, newer.branches, newer.tags)),
    tags: new Map([...keep(older.tags, newer.tags, newer.branches), ...releases]),
  }
}

/** Returns a check for whether a name conflicts with one in `refs`. Git cannot have both `a` and `a/b`. */
export function createRefNameConflictCheck(refs: ReadonlyMap<string, unknown>): (name: string) => boolean {
  const parentsOf = (name: string): string[] => Array.from(name.matchAll(/\//g), ({ index }) => name.slice(0, index))
  const parents = new Set([...refs.keys()].flatMap(parentsOf))
  return (name) => parents.has(name) || parentsOf(name).some((parent) => refs.has(parent))
}
