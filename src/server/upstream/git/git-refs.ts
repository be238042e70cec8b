import { MirrorError } from '../../../base/errors.ts'
import { redactUrl } from '../../../base/redaction.ts'
import { type GitModuleSource, remoteTrackingRefToBranchRef } from '../../../terraform/protocol/module-source.ts'
import { isFullCommitId } from '../../../terraform/protocol/repository-address.ts'
import { type GitCommandOptions, type GitEnvironment, runGit } from './git-command.ts'

/** What the ref of a source points to now. */
export interface ResolvedRemoteRef {
  /** The full name (`refs/tags/v1`, `HEAD`), or the commit's id if the source names a commit. */
  readonly name: string
  /** Full id. Undefined for a short id, which only the history can complete. */
  readonly commit: string | undefined
  /** True for a branch, which may point to another commit later. */
  readonly moving: boolean
  readonly format: ObjectFormat
}

type ObjectFormat = 'sha1' | 'sha256'

const SHORT_ID = /^[0-9a-f]{4,64}$/

/** The hash function that produced an object id. Git fetches only between repositories that use the same one. */
export function detectGitObjectFormat(id: string | undefined): ObjectFormat {
  return id?.length === 64 ? 'sha256' : 'sha1'
}

/**
 * Queries the repository for the commit of a ref. As in `git rev-parse`, a tag wins over a branch of the same name.
 * @throws GitFailed, or MirrorError `UPSTREAM_INVALID` if there is no such tag or branch and the ref cannot be a commit
 */
export async function resolveRemoteRef(
  source: GitModuleSource,
  { cwd, env, signal }: { cwd: string; env: GitEnvironment; signal: AbortSignal },
): Promise<ResolvedRemoteRef> {
  const { url, ref } = source
  if (ref !== undefined && isFullCommitId(ref)) return resolveListedRef(source, new Map())
  const patterns = candidates(ref).flatMap((name) => (name.startsWith('refs/tags/') ? [name, `${name}^{}`] : [name]))
  // A short id does not show the object format, but HEAD does.
  const output = await runGit(['ls-remote', '--quiet', '--', url.href, 'HEAD', ...patterns], { cwd, env, signal })
  return resolveListedRef(source, parseListing(output.toString('utf8')))
}

/**
 * Lists all refs with protocol version 0, which needs only a GET request. GitHub's limit on anonymous clients rejects
 * POST requests, with 401.
 * @throws GitFailed
 */
export async function listRefsWithoutPost(url: URL, options: GitCommandOptions): Promise<Map<string, string>> {
  return parseListing(String(await runGit(['-c', 'protocol.version=0', 'ls-remote', '--', url.href], options)))
}

/** Like `resolveRemoteRef`, for refs that are already listed. */
export function resolveListedRef({ url, ref }: GitModuleSource, found: ReadonlyMap<string, string>): ResolvedRemoteRef {
  if (ref !== undefined && isFullCommitId(ref))
    return { name: ref, commit: ref, moving: false, format: detectGitObjectFormat(ref) }
  const format = detectGitObjectFormat(found.values().next().value)
  for (const name of candidates(ref)) {
    // Annotated tags have a second line, with the commit.
    const commit = found.get(`${name}^{}`) ?? found.get(name)
    if (commit !== undefined) return { name, commit, moving: !name.startsWith('refs/tags/'), format }
  }
  if (ref !== undefined && SHORT_ID.test(ref)) return { name: ref, commit: undefined, moving: false, format }
  throw unknownGitRefError(url, ref)
}

export function unknownGitRefError(url: URL, ref: string | undefined): MirrorError<'UPSTREAM_INVALID'> {
  const upstreamUrl = redactUrl(url)
  const reason =
    ref === undefined ? 'it has no default branch' : `it has no tag, branch or commit ${JSON.stringify(ref)}`
  const message = `the repository ${upstreamUrl} does not have what the registry names: ${reason}`
  return new MirrorError('UPSTREAM_INVALID', message, { host: url.host, upstreamUrl, reason, missingRef: ref })
}

function candidates(ref: string | undefined): string[] {
  if (ref === undefined) return ['HEAD']
  const remote = remoteTrackingRefToBranchRef(ref)
  if (ref.startsWith('refs/')) return [remote ?? ref]
  const tags = [`refs/${ref}`, `refs/tags/${ref}`].filter(isTagOrBranch)
  return [...tags, ...(remote === undefined ? [] : [remote]), `refs/heads/${ref}`]
}

function isTagOrBranch(name: string): boolean {
  return name.startsWith('refs/tags/') || name.startsWith('refs/heads/')
}

/** The object ids in the output of `git ls-remote`, by ref. */
export function parseListing(text: string): Map<string, string> {
  const found = new Map<string, string>()
  for (const line of text.split('\n')) {
    const [commit = '', name] = line.split('\t', 2)
    if (name !== undefined && isFullCommitId(commit)) found.set(name, commit)
  }
  return found
}
