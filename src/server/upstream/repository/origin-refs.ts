import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { hasErrorCode, MirrorError } from '../../../base/errors.ts'
import type { GitModuleSource } from '../../../terraform/protocol/module-source.ts'
import {
  isPublicGitHost,
  parseRepositoryAddress,
  type RepositoryAddress,
} from '../../../terraform/protocol/repository-address.ts'
import type { RemoteRefListing } from '../git/advertised-refs-fetch.ts'
import { isGitNotFoundError } from '../git/git-failure.ts'
import type { GitCommandRunner } from '../git/git-session.ts'
import type { RepositoryUpdateOptions } from '../git-repository-store.ts'
import { toUpstreamErrorFields } from '../http/upstream-errors.ts'

/** Where the repositories of a host are fetched, and which redirects are followed. */
export interface ListOriginRefsOptions extends Pick<RepositoryUpdateOptions, 'onListed'> {
  /** The URL that the path of a repository is appended to. */
  readonly base: string
  readonly mayFollowRename: (from: RepositoryAddress, to: RepositoryAddress) => boolean
}

/** The output of `git ls-remote`, and the URL that it came from. */
interface Listed extends RemoteRefListing {
  readonly url: URL
}

/** Where a repository most likely is. Azure DevOps rejects `.git` after a name, and has no `_git/` in its ssh paths. */
export function guessGitSourceForRepository({ path }: RepositoryAddress, base: string): GitModuleSource {
  const name = /^ssh:\/\/[^/]+\/v3\//.test(base) ? path.replace('_git/', '') : path
  const url = new URL(base + name + (/(?:^|\/)_git\//.test(path) ? '' : '.git'))
  return { kind: 'git', url, ref: undefined, subfolder: '', login: undefined }
}

/**
 * Lists the refs of the origin, at its new URL if the repository was renamed.
 * @throws GitFailed; MirrorError `UPSTREAM_REFUSED`; what `onListed` throws
 */
export async function listOriginRefs(
  git: GitCommandRunner,
  address: RepositoryAddress,
  { base, mayFollowRename, onListed }: ListOriginRefsOptions,
): Promise<Listed> {
  const { url } = guessGitSourceForRepository(address, base)
  const listed = await listRemote(git, url).catch(async (error: unknown) => {
    if (isPublicGitHost(address.host) || !isGitNotFoundError(error)) throw error
    // Plain servers know a repository only with `.git`, or only without.
    const other = new URL(url.href.endsWith('.git') ? url.href.slice(0, -'.git'.length) : `${url.href}.git`)
    return await listRemote(git, other).catch(() => Promise.reject(error))
  })
  const current = addressAt(listed.url, { address, base })
  const isRenamed = current.host !== address.host || current.path !== address.path
  await onListed?.(isRenamed ? current : undefined)
  if (!isRenamed || (current.host === address.host && mayFollowRename(address, current))) return listed
  // The new name may be a secret of another team.
  const reason = 'it was renamed, and `include` or a policy does not allow its new name'
  const fields = toUpstreamErrorFields(url)
  throw new MirrorError('UPSTREAM_REFUSED', `Refused to follow ${fields.upstreamUrl}: ${reason}`, { ...fields, reason })
}

async function listRemote(git: GitCommandRunner, url: URL): Promise<Listed> {
  let messages = ''
  const onStderr = (stderr: string): void => {
    messages = stderr
  }
  // Git shows response headers only in its trace.
  const trace = join(git.directory, 'headers')
  const env = { GIT_TRACE_CURL: trace, GIT_TRACE_CURL_NO_DATA: '1' }
  const listing = await git.run(['ls-remote', '--symref', '--', url.href], { onStderr, env })
  const isStale = /Recv header: terramirror-cache: stale/i.test(await readFile(trace, 'utf8').catch(() => ''))
  return { url: new URL(/redirecting to (\S+)/.exec(messages)?.[1] ?? url), listing, isStale }
}

/** The repository that a URL of the origin stands for. */
function addressAt(url: URL, { address, base }: { address: RepositoryAddress; base: string }): RepositoryAddress {
  if (url.protocol === 'ssh:') return address
  const root = new URL(base)
  const path = url.pathname.slice(url.href.startsWith(root.href) ? root.pathname.length : 1).replace(/\/$/, '')
  return parseRepositoryAddress(url.host === root.host ? address.host : url.host, path)
}

/**
 * For `catch`, because a 404 from the origin is not an outage.
 * @throws MirrorError `MODULE_NOT_FOUND`, or any other error unchanged
 */
export function rethrow404AsModuleNotFound(error: unknown): never {
  if (!hasErrorCode(error, 'UPSTREAM_STATUS') || error.fields.upstreamStatus !== 404) throw error
  const { host, upstreamUrl, upstreamStatus } = error.fields
  const message = `there is no repository ${upstreamUrl}; check its name, and for a private one the token in hosts.${host}`
  throw new MirrorError('MODULE_NOT_FOUND', message, { address: upstreamUrl, upstreamUrl, upstreamStatus }, error)
}
