import { dirname } from 'node:path'
import { LRUCache } from 'lru-cache'
import { tryOrUndefined } from '../../../base/errors.ts'
import type { GitModuleSource } from '../../../terraform/protocol/module-source.ts'
import { type GitCommandOptions, type GitEnvironment, getBareRepositoryCwdAndEnv, runGit } from './git-command.ts'
import { findGitRateLimitStatus, isGitAccessDenied, isGitNotFoundError } from './git-failure.ts'
import { type CommitFetchParts, type FetchedCommit, fetchCommitIntoNewRepository } from './git-fetch.ts'
import { listRefsWithoutPost, type ResolvedRemoteRef, resolveListedRef } from './git-refs.ts'

type Refs = ReadonlyMap<string, string>

/**
 * Uses a host's token only against its rate limit. An anonymous request lists the refs, and the token fetches only the
 * commits that they lead to. A commit's id determines its files, so no redirect or hidden branch can add private ones.
 * Every `env` here has no credentials, and methods throw the same errors as `fetchCommitIntoNewRepository`.
 */
export class PublicCommitFetcher {
  /** Stands in for a list that a rate limit withholds. */
  readonly #recent = new LRUCache<string, Refs>({
    maxSize: 100_000,
    sizeCalculation: ({ size }) => size + 100,
    ttl: 3_600_000,
  })

  isKnown(url: URL): boolean {
    return this.#recent.has(url.href)
  }

  async resolve(source: GitModuleSource, options: GitCommandOptions): Promise<ResolvedRemoteRef> {
    return resolveListedRef(source, await this.#list(source.url, options))
  }

  async fetch(
    source: GitModuleSource,
    parts: CommitFetchParts,
    withToken: (work: (env: GitEnvironment) => Promise<FetchedCommit>) => Promise<FetchedCommit>,
  ): Promise<FetchedCommit> {
    const { url } = source
    const refs = await this.#list(url, { ...parts, cwd: dirname(parts.gitDir) }).catch((error: unknown) => {
      const recent = findGitRateLimitStatus(error) && this.#recent.get(url.href)
      if (!recent && (isGitAccessDenied(error) || isGitNotFoundError(error))) this.#recent.delete(url.href)
      return recent && tryOrUndefined(() => resolveListedRef(source, recent)) ? recent : Promise.reject(error)
    })
    const { commit = '', moving } = resolveListedRef(source, refs)
    const listed = new Set(refs.values())
    if (listed.has(commit)) {
      const exact = { ...source, ref: commit }
      return { ...(await withToken((env) => fetchCommitIntoNewRepository(exact, { ...parts, env }))), moving }
    }
    // Only the whole history shows that an older commit is public, so the token comes second.
    try {
      return await fetchCommitIntoNewRepository(source, parts)
    } catch (error) {
      if (listed.size === 0 || !(isGitAccessDenied(error) || findGitRateLimitStatus(error))) throw error
      const fetched = await withToken((env) =>
        fetchCommitIntoNewRepository(source, { ...parts, env }, { isFull: true }),
      )
      if (await isAncestor(fetched.commit, listed, parts)) return fetched
      throw error
    }
  }

  async #list(url: URL, options: GitCommandOptions): Promise<Refs> {
    const refs = await listRefsWithoutPost(url, options)
    this.#recent.set(url.href, refs)
    return refs
  }
}

async function isAncestor(commit: string, tips: Set<string>, { gitDir, env, signal }: CommitFetchParts) {
  const input = `${[commit, ...tips].join('\n^')}\n`
  const options = { ...getBareRepositoryCwdAndEnv(gitDir, env), signal, input }
  return (await runGit(['rev-list', '--ignore-missing', '--max-count=1', '--stdin'], options)).length === 0
}
