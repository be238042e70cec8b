import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { isMirrorError, type MirrorError } from '../../../base/errors.ts'
import type { Log } from '../../../base/log.ts'
import { formatBasicAuthHeader } from '../../../base/net/basic-auth.ts'
import { getUrlHostAndPort } from '../../../base/net/host-port.ts'
import type { GitModuleSource } from '../../../terraform/protocol/module-source.ts'
import type { GitCredentials } from '../git-credentials.ts'
import { listSecrets, type WithheldCredentials } from '../http/credentials.ts'
import type { HostRateLimitTracker, RateLimit } from '../http/rate-limit-tracker.ts'
import { isOutageStatus } from '../http/status.ts'
import { AttemptFailed } from '../http/upstream-errors.ts'
import type { TempWorkspace } from '../workspace.ts'
import { type GitCommandOptions, type GitEnvironment, getBareRepositoryCwdAndEnv, runGit } from './git-command.ts'
import type { GitEgressProxy } from './git-egress-proxy.ts'
import {
  explainWithheld,
  findGitRateLimitStatus,
  findHostRequiringLogin,
  isAnonymousLimitMessage,
  isGitAccessDenied,
  isGitNotFoundError,
  isGitUnauthorized,
  loginRejectedError,
  translateGitError,
} from './git-failure.ts'
import { type CommitFetchParts, type FetchedCommit, fetchCommitIntoNewRepository } from './git-fetch.ts'
import { findGitHostLogin, listGitAuthHeaders, orderGitAuthHeaders, withPreemptiveGitAuth } from './git-login.ts'
import { GitObjectReader } from './git-object-reader.ts'
import { listRefsWithoutPost, resolveRemoteRef } from './git-refs.ts'
import { GitWorkTree } from './git-work-tree.ts'
import type { PublicCommitFetcher } from './public-commits.ts'

/** The caller closes all of these. */
export interface GitFetchSessionParts {
  readonly workspace: TempWorkspace
  readonly proxy: GitEgressProxy
  readonly env: GitEnvironment
  /** By `host[:port]`, as configured. */
  readonly credentials: ReadonlyMap<string, GitCredentials>
  readonly withheld: WithheldCredentials | undefined
  readonly publicCommits: PublicCommitFetcher
  /** The `Authorization` header that each host accepted last. Sessions share and update it. */
  readonly acceptedAuthHeaders: Map<string, string>
  readonly onLoginRejected: ((error: MirrorError) => void) | undefined
  readonly rateLimits: HostRateLimitTracker
  /** Collects what the session opens. The caller closes it after the session. */
  readonly opened: AsyncDisposableStack
  readonly signal: AbortSignal
  readonly log: Log
}

/** Runs git commands that may connect to one host. */
export interface GitCommandRunner {
  /** A temporary directory. */
  readonly directory: string
  /**
   * Runs a command in the bare repository `cwd`, or without a repository in the directory. Returns its output.
   * `env` adds variables.
   * @throws GitFailed; the reason of the signal
   */
  run(args: readonly string[], options?: Partial<Omit<GitCommandOptions, 'signal'>>): Promise<string>
}

/** The runner can reach whatever `env` allows. */
export function createGitCommandRunner(directory: string, env: GitEnvironment, signal: AbortSignal): GitCommandRunner {
  const run: GitCommandRunner['run'] = async (args, { cwd, env: added, ...options } = {}) => {
    const context = cwd === undefined ? { cwd: directory, env } : getBareRepositoryCwdAndEnv(cwd, env)
    return String(await runGit(args, { ...context, env: { ...context.env, ...added }, signal, ...options }))
  }
  return { directory, run }
}

/** Access to git hosts for one attempt at a fetch: logins, rate limits and errors. */
export class GitFetchSession {
  readonly #parts: GitFetchSessionParts
  #count = 0

  constructor(parts: GitFetchSessionParts) {
    this.#parts = parts
  }

  get workspace(): TempWorkspace {
    return this.#parts.workspace
  }

  /**
   * Runs work of this session, and turns errors of git and of the disk into `MirrorError`.
   * @throws AttemptFailed for temporary failures; MirrorError; the reason of the signal
   */
  async run<T>(source: GitModuleSource, work: () => Promise<T>): Promise<T> {
    const { url } = source
    const { workspace, proxy, rateLimits, publicCommits, signal } = this.#parts
    // A limit on anonymous requests does not apply to what the token may fetch.
    if (!publicCommits.isKnown(url)) rateLimits.assertNotPaused(url)
    try {
      return await workspace.run(work)
    } catch (error) {
      signal.throwIfAborted()
      const limitStatus = findGitRateLimitStatus(error)
      if (limitStatus !== undefined) throw this.#pause(url, { status: limitStatus })
      const failure = translateGitError(error, url, proxy.failure, this.#listSecrets(source))
      if (failure !== error && isMirrorError(failure))
        this.#explainWithheld(failure, findHostRequiringLogin(error) ?? url)
      throw isTransient(failure) ? new AttemptFailed(failure, 'connection') : failure
    }
  }

  /** What the ref of a source points to now. */
  resolve(source: GitModuleSource): ReturnType<typeof resolveRemoteRef> {
    const { workspace, env, publicCommits, signal } = this.#parts
    const options = { cwd: workspace.path, env, signal }
    if (this.#listWithheldLogins(source).length > 0) return publicCommits.resolve(source, options)
    return this.#withAccess(source, (access) => resolveRemoteRef(source, { ...options, env: access }))
  }

  /** Runs work with a git that can connect to the host of a source, in the directory of this session. */
  async connect<T>(source: GitModuleSource, work: (git: GitCommandRunner) => Promise<T>): Promise<T> {
    const { workspace, onLoginRejected, signal } = this.#parts
    const failures: unknown[] = []
    const attempt = (env: GitEnvironment): Promise<T> =>
      work(createGitCommandRunner(workspace.path, env, signal)).catch((error: unknown) => {
        failures.push(error)
        throw error
      })
    try {
      return await this.#withAccess(source, attempt)
    } catch (error) {
      // The first attempts are those with the forms of the login.
      const forms = this.#listLogins(source)
      const isRejected = forms.length > 0 && forms.every((_, index) => isGitUnauthorized(failures[index]))
      if (isRejected) onLoginRejected?.(loginRejectedError(source.url))
      throw error
    }
  }

  /** Fetches the commit of a source into a new repository. `objects` closes with `opened`. */
  async fetch(
    source: GitModuleSource,
  ): Promise<FetchedCommit & { readonly objects: GitObjectReader; readonly workTree: GitWorkTree }> {
    const { workspace, env, opened, signal } = this.#parts
    const gitDir = join(workspace.path, `repository-${this.#count++}`)
    await mkdir(gitDir)
    const fetched = await this.#fetchCommit(source, { gitDir, env, signal })
    const objects = opened.use(new GitObjectReader({ gitDir, env, signal }))
    return {
      ...fetched,
      objects,
      workTree: new GitWorkTree({ gitDir, commit: fetched.commit, workspace, env, signal }),
    }
  }

  /** Call it to continue after a failure, which would otherwise explain later ones. */
  clearFailure(): void {
    this.#parts.proxy.clearFailure()
  }

  #fetchCommit(source: GitModuleSource, parts: CommitFetchParts): Promise<FetchedCommit> {
    const withheld = this.#listWithheldLogins(source)
    return withheld.length > 0
      ? this.#parts.publicCommits.fetch(source, parts, (work) => this.#withAccess(source, work, withheld))
      : this.#withAccess(source, (env) => fetchCommitIntoNewRepository(source, { ...parts, env }))
  }

  /** The origin's own token is never withheld. */
  #explainWithheld(failure: MirrorError, url: URL): void {
    const { credentials, withheld } = this.#parts
    if (withheld === undefined || url.protocol === 'ssh:') return
    const isAnonymous = findGitHostLogin(url.host, credentials.get(url.host)) === undefined
    explainWithheld(failure, { url, isAnonymous }, withheld)
  }

  #listLogins({ url, login }: GitModuleSource): string[] {
    return login ? [formatBasicAuthHeader(login)] : listGitAuthHeaders(url.host, this.#parts.credentials.get(url.host))
  }

  /** Includes those of all hosts, because a redirect can lead to any of them. */
  #listSecrets(source: GitModuleSource): string[] {
    const { credentials, withheld } = this.#parts
    const hosts = [...credentials, ...(withheld?.hosts ?? [])]
    const logins = [source.login, ...hosts.map(([host, known]) => findGitHostLogin(host, known))]
    return logins.flatMap((login) => (login ? listSecrets({ basic: `${login.user}:${login.password}` }) : []))
  }

  /** Empty unless the only login for a source is one that must not fetch private content. */
  #listWithheldLogins(source: GitModuleSource): string[] {
    const { url } = source
    if (url.protocol !== 'https:' || this.#listLogins(source).length > 0) return []
    return listGitAuthHeaders(url.host, this.#parts.withheld?.hosts.get(getUrlHostAndPort(url)))
  }

  /**
   * Runs git commands that connect to a source's host. They preemptively send the source's login, or else the login
   * configured for its host. If the host rejects every form of it, or redirects to another host, they run again with
   * git's default behavior: no login until a host requests one.
   */
  async #withAccess<T>(
    source: GitModuleSource,
    work: (env: GitEnvironment) => Promise<T>,
    forms = this.#listLogins(source),
  ): Promise<T> {
    const { workspace, proxy, env, acceptedAuthHeaders } = this.#parts
    const { url } = source
    const ordered = orderGitAuthHeaders(forms, acceptedAuthHeaders.get(url.host))
    for (const authorization of url.protocol === 'https:' ? ordered : []) {
      try {
        const result = await work(
          await withPreemptiveGitAuth(env, { url, authorization, proxy, directory: workspace.path }),
        )
        if (forms.length > 1) acceptedAuthHeaders.set(url.host, authorization)
        return result
      } catch (error) {
        if (proxy.failure !== undefined || !isGitAccessDenied(error)) throw error
      }
    }
    try {
      return await work(env)
    } catch (error) {
      const status = await this.#findAnonymousLimitStatus(url, error)
      throw status === undefined ? error : this.#pause(url, { status, isAnonymousOnly: true })
    }
  }

  /** GitHub's limit can be a 401, as for a private repository. Only a public one still lists its refs. */
  async #findAnonymousLimitStatus(url: URL, error: unknown): Promise<number | undefined> {
    if (isAnonymousLimitMessage(error)) return findGitRateLimitStatus(error)
    if (findHostRequiringLogin(error)?.host !== url.host) return undefined
    const { workspace, env, signal } = this.#parts
    try {
      const refs = await listRefsWithoutPost(url, { cwd: workspace.path, env, signal })
      // Git takes some web pages for an empty list.
      return refs.size > 0 ? 401 : undefined
    } catch (listingError) {
      if (isGitAccessDenied(listingError) || isGitNotFoundError(listingError)) return undefined
      throw listingError
    }
  }

  /** A fetch may wait out a limit for minutes, so the log says why at once. */
  #pause(url: URL, limit: RateLimit): AttemptFailed {
    const failed = this.#parts.rateLimits.add(url, limit)
    this.#parts.log.warn({ host: url.host, code: failed.failure.code }, failed.message)
    return failed
  }
}

function isTransient(error: unknown): error is MirrorError {
  if (!isMirrorError(error)) return false
  return (
    error.is('UPSTREAM_UNREACHABLE', 'UPSTREAM_TIMEOUT') ||
    (error.is('UPSTREAM_STATUS') && isOutageStatus(error.fields.upstreamStatus))
  )
}
