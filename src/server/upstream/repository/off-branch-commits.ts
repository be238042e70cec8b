import { isFullCommitId } from '../../../terraform/protocol/repository-address.ts'
import { fetchGitObjects, type GitRemoteWithRefs, isMissingCommitError } from './bare-repository-update.ts'
import { changeRefs } from './change-refs.ts'
import { gitCommandSucceeds, runGitShowRef } from './local-git.ts'
import { FETCHED_BY_ID_REF_PREFIX, parseNonBranchNonTagRefs } from './refs.ts'

/** What to fetch besides branches and tags. */
export interface OffBranchFetchOptions {
  /** See `RepositoryUpdateOptions.wanted`. */
  readonly wanted: readonly string[]
  /** The refs of the remote that are neither branches nor tags, by their full names. */
  readonly listed: ReadonlyMap<string, string>
  /** Also requests commits that the remote does not list. At GitHub, those include the commits of every fork. */
  readonly allowsUnlisted: boolean
  /** The remote is another mirror, which updates the ref of a pull request only when it is fetched by name. */
  readonly isMirror?: boolean
}

/**
 * Fetches commits that are on no branch or tag into a copy, and gives each a ref. Skips commits that the remote does
 * not have. Returns whether the copy changed.
 * @throws GitFailed
 */
export async function fetchOffBranchCommits(
  remote: GitRemoteWithRefs,
  cwd: string,
  { wanted, listed, allowsUnlisted, isMirror }: OffBranchFetchOptions,
): Promise<boolean> {
  const own = parseNonBranchNonTagRefs(await runGitShowRef(remote.git, cwd))
  const listedIds = new Set(listed.values())
  const fetched = new Map<string, string>()
  for (const name of wanted) {
    const [ref, id] = isFullCommitId(name)
      ? [FETCHED_BY_ID_REF_PREFIX + name, name]
      : [name, isMirror ? await fetchNamed(remote, cwd, name) : listed.get(name)]
    if (id === undefined || own.get(ref) === id) continue
    // The copy may have the commit from a deleted branch, even if the remote no longer hands it out.
    const walk = ['rev-list', '--quiet', '--objects', `${id}^{commit}`, '--not', '--all']
    const isHere = await gitCommandSucceeds(remote.git.run(walk, { cwd }))
    if (!(isHere || allowsUnlisted || listedIds.has(id))) continue
    try {
      if (!isHere) await fetchGitObjects(remote, cwd, new Set([id]))
      fetched.set(ref, id)
    } catch (error) {
      if (!isMissingCommitError(error)) throw error
    }
  }
  return await changeRefs(remote.git, cwd, { removed: [], written: fetched })
}

/** Fetches the commit of a ref, and changes no ref. Undefined if that fails. */
async function fetchNamed({ git, url }: GitRemoteWithRefs, cwd: string, ref: string): Promise<string | undefined> {
  if (!(await gitCommandSucceeds(git.run(['fetch', '--quiet', '--no-tags', '--', url.href, ref], { cwd }))))
    return undefined
  return (await git.run(['rev-parse', 'FETCH_HEAD'], { cwd })).trim()
}
