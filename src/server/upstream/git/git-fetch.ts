import { dirname } from 'node:path'
import { MirrorError } from '../../../base/errors.ts'
import type { GitModuleSource } from '../../../terraform/protocol/module-source.ts'
import { toUpstreamErrorFields } from '../http/upstream-errors.ts'
import { type GitEnvironment, GitFailed, getBareRepositoryCwdAndEnv, runGit } from './git-command.ts'
import { resolveRemoteRef, unknownGitRefError } from './git-refs.ts'

/** A commit and the local repository that has its objects. */
export interface FetchedCommit {
  /** A bare repository. */
  readonly gitDir: string
  /** Full id. */
  readonly commit: string
  /** True if the ref is a branch. */
  readonly moving: boolean
}

export interface CommitFetchParts {
  /** An empty directory for the new repository. */
  readonly gitDir: string
  readonly env: GitEnvironment
  readonly signal: AbortSignal
}

const FETCHED_REF = 'refs/terramirror/wanted'
/** All branches and tags, as in a clone. */
const ALL_REFS = ['+refs/heads/*:refs/heads/*', '+refs/tags/*:refs/tags/*']

/**
 * Fetches a source's commit into a new bare repository. The fetch is shallow if the server supports that, and has the
 * whole history otherwise.
 * @throws GitFailed, the reason of the signal, or MirrorError `UPSTREAM_INVALID` if the commit does not exist
 */
export async function fetchCommitIntoNewRepository(
  source: GitModuleSource,
  { gitDir, env, signal }: CommitFetchParts,
  /** `isFull`: fetches the whole history, whatever the server supports. */
  { isFull = false } = {},
): Promise<FetchedCommit> {
  const git = async (...args: string[]): Promise<string> =>
    (await runGit(args, { ...getBareRepositoryCwdAndEnv(gitDir, env), signal })).toString('utf8').trim()
  const { name, commit, moving, format } = await resolveRemoteRef(source, { cwd: dirname(gitDir), env, signal })
  await git('init', '--quiet', '--bare', '--template=', `--object-format=${format}`)
  const fetch = (...args: string[]) => git('fetch', '--quiet', '--no-tags', '--no-write-fetch-head', ...args)
  const isShallow = !isFull && commit !== undefined && (await fetchShallow(source, `+${name}:${FETCHED_REF}`, fetch))
  if (!isShallow) await fetch('--', source.url.href, ...ALL_REFS)
  // The ref may have moved since it was listed, so the fetched commit counts.
  const found = isShallow ? await findCommit(git, [FETCHED_REF]) : await findCommit(git, [commit, source.ref, name])
  if (found !== undefined) return { gitDir, commit: found, moving }
  const hasRefs = (await git('for-each-ref', '--count=1')) !== ''
  throw hasRefs ? unknownGitRefError(source.url, source.ref) : noRefsError(source.url)
}

/** Git takes some web pages for a repository without refs, so this does not show that a commit is gone. */
function noRefsError(url: URL): MirrorError<'UPSTREAM_INVALID'> {
  const fields = toUpstreamErrorFields(url)
  const reason = 'it has no branches or tags, or its host sent a web page instead'
  const message = `the repository ${fields.upstreamUrl} cannot be fetched: ${reason}`
  return new MirrorError('UPSTREAM_INVALID', message, { ...fields, reason })
}

/** Fetches one commit without its history. False if the server does not support that. */
async function fetchShallow(
  { url }: GitModuleSource,
  refspec: string,
  fetch: (...args: string[]) => Promise<string>,
): Promise<boolean> {
  try {
    await fetch('--depth=1', '--', url.href, refspec)
    return true
  } catch (error) {
    if (error instanceof GitFailed && SHALLOW_UNSUPPORTED.test(error.stderr)) return false
    throw error
  }
}

/** What git reports if a server has no shallow clones, or gives out commits only by the names of refs. */
const SHALLOW_UNSUPPORTED = /shallow|unadvertised|not our ref|no such remote ref|couldn't find remote ref/i

/** The id of the first name that is a commit in the local repository. */
async function findCommit(
  git: (...args: string[]) => Promise<string>,
  names: readonly (string | undefined)[],
): Promise<string | undefined> {
  for (const name of names.filter((text) => text !== undefined)) {
    try {
      return await git('rev-parse', '--quiet', '--verify', '--end-of-options', `${name}^{commit}`)
    } catch (error) {
      if (!(error instanceof GitFailed)) throw error
    }
  }
  return undefined
}
