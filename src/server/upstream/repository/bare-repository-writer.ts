import { dirname } from 'node:path'
import { LRUCache } from 'lru-cache'
import { MirrorError } from '../../../base/errors.ts'
import { fsyncDirectory } from '../../../base/files/replace-file.ts'
import { maxEntries } from '../../../base/max-entries.ts'
import type { Reloadable } from '../../../base/runtime/reloadable.ts'
import type { RepositoryAddress } from '../../../terraform/protocol/repository-address.ts'
import type { RemoteRefListing } from '../git/advertised-refs-fetch.ts'
import type { GitFetcher } from '../git/git-fetcher.ts'
import type {
  GitRepositoryStore,
  IncomingGitBundle,
  RepositoryUpdateOptions,
  RepositoryUpdateResult,
} from '../git-repository-store.ts'
import { invalidUpstreamResponseError, toUpstreamErrorFields } from '../http/upstream-errors.ts'
import type { TempWorkspaceFactory } from '../workspace.ts'
import type { BareRepositoryCleaner } from './bare-repository-cleaner.ts'
import { cloneBareRepository, type GitRemoteWithRefs, updateBareRepository } from './bare-repository-update.ts'
import { importGitBundle } from './bundle-import.ts'
import { translateGitBundleErrors, unpackGitBundle } from './bundles.ts'
import { isForeignDirectory } from './copy-directory.ts'
import { createLocalGitRunner, gitCommandSucceeds, readBranchesAndTags, runGitShowRef } from './local-git.ts'
import { fetchOffBranchCommits, type OffBranchFetchOptions } from './off-branch-commits.ts'
import { guessGitSourceForRepository, listOriginRefs, rethrow404AsModuleNotFound } from './origin-refs.ts'
import { parseNonBranchNonTagRefs, parseOriginRefs } from './refs.ts'
import { writeRefsFetchTime } from './refs-date.ts'
import {
  digestUpdateInputs,
  type GitUpdateOutcome,
  type PinnedCommits,
  RepositoryUpdateShortcut,
} from './update-shortcut.ts'

export interface BareRepositoryWriterParts {
  /** The directory of all copies. */
  readonly directory: string
  readonly workspaces: TempWorkspaceFactory
  /** The size limit of a bundle. */
  readonly maxBytes: Reloadable<number>
  /** The fetcher that applies a host's connection rules. */
  readonly getGitFetcher: (host: string) => GitFetcher
  /** The URL below which a host has its repositories, and which commits may be requested from it. */
  readonly getHostSettings: (
    host: string,
  ) => { readonly base: string } & Pick<OffBranchFetchOptions, 'allowsUnlisted' | 'isMirror'>
  /** Whether every client that may have a repository may also have the one that it was renamed to. */
  readonly mayFollowRename: (from: RepositoryAddress, to: RepositoryAddress) => boolean
  /** The commits that pin sets record. */
  readonly getPinnedCommits: (address: RepositoryAddress) => string[]
  /** True while any other commit may be pinned too. */
  readonly keepsAllCommits: () => boolean
  /** True if a damaged copy stays, because there is nothing to clone it from. */
  readonly keepsDamaged: (host: string) => boolean
}

/** The copies that a writer changes. */
interface StoredCopies extends Pick<GitRepositoryStore, 'has' | 'isIntact'> {
  readonly cleaner: BareRepositoryCleaner
  getDirectory(address: RepositoryAddress): string
  onChanged(copy: string): void
  onFailed(copy: string): void
}

/** Creates and updates the copies of a `BareRepositoryStore`, from their hosts or from bundles. */
export class BareRepositoryWriter implements Pick<GitRepositoryStore, 'update' | 'import'> {
  readonly #parts: BareRepositoryWriterParts
  readonly #copies: StoredCopies
  readonly #shortcut = new RepositoryUpdateShortcut()
  /** Commits that an origin did not have, so that not every update requests them again. */
  readonly #lost = new LRUCache<string, Set<string>>({ ...maxEntries(10_000), ttl: 60 * 60_000 })

  constructor(parts: BareRepositoryWriterParts, copies: StoredCopies) {
    this.#parts = parts
    this.#copies = copies
  }

  async update(address: RepositoryAddress, options: RepositoryUpdateOptions): Promise<RepositoryUpdateResult> {
    return await this.#shortcut.update(this.#copies.getDirectory(address), options, {
      fetchRefs: () => this.#listRefsWithoutGit(address, options.signal),
      readPins: () => this.#readPins(address),
      updateWithGit: () => this.#updateWithGit(address, options),
    })
  }

  async import(
    address: RepositoryAddress,
    bundle: IncomingGitBundle,
    options: RepositoryUpdateOptions,
  ): Promise<RepositoryUpdateResult> {
    const { workspaces } = this.#parts
    const maxBytes = this.#parts.maxBytes()
    if (bundle.size > maxBytes) {
      const message = `its git bundle is larger than the limit of ${maxBytes} bytes (archives.maxArchiveSize)`
      throw new MirrorError('UPSTREAM_TOO_LARGE', message, {
        ...toUpstreamErrorFields(new URL(`https://${address.host}/${address.path}`)),
        maxBytes,
      })
    }
    await using workspace = await workspaces.create()
    return await translateGitBundleErrors(workspace, 'import', async () => {
      const unpacked = await unpackGitBundle(createLocalGitRunner(workspace.path, options.signal), bundle)
      const copy = this.#copies.getDirectory(address)
      const change = importGitBundle(bundle, unpacked, {
        copy,
        isIntact: () => this.#copies.isIntact(address, options),
        listPinnedCommits: () => this.#parts.getPinnedCommits(address),
        clone: (remote) => this.#clone(remote, copy, options),
        update: (remote) => this.#cloneOrUpdate(address, remote, options),
        addOffBranchCommits: (updated, remote, wanted) => this.#addOffBranchCommits(updated, remote, copy, wanted),
      })
      return await this.#reportChange(copy, change)
    })
  }

  async #listRefsWithoutGit(address: RepositoryAddress, signal: AbortSignal): Promise<RemoteRefListing | undefined> {
    if (!(await this.#copies.has(address))) return undefined
    const { getGitFetcher, getHostSettings } = this.#parts
    const { url } = guessGitSourceForRepository(address, getHostSettings(address.host).base)
    return await getGitFetcher(address.host).listRefsWithoutGit(url, signal)
  }

  #readPins(address: RepositoryAddress): PinnedCommits {
    return { pinned: this.#parts.getPinnedCommits(address), keepsAllCommits: this.#parts.keepsAllCommits() }
  }

  async #updateWithGit(address: RepositoryAddress, options: RepositoryUpdateOptions): Promise<GitUpdateOutcome> {
    const { getGitFetcher, getHostSettings, mayFollowRename } = this.#parts
    const { base, ...rules } = getHostSettings(address.host)
    const { wanted = [], releases, signal } = options
    const copy = this.#copies.getDirectory(address)
    const lost = this.#lost.get(copy) ?? new Set()
    this.#lost.set(copy, lost, { noUpdateTTL: true })
    return await getGitFetcher(address.host)
      .connect(guessGitSourceForRepository(address, base), signal, async (git) => {
        const seenAt = Date.now()
        const { url, listing, isStale } = await listOriginRefs(git, address, { ...options, base, mayFollowRename })
        // Git takes some error pages with status 200 for an empty repository.
        if (listing === '' && (await this.#copies.has(address)) && (await runGitShowRef(git, copy)) !== '')
          throw invalidUpstreamResponseError(
            url,
            'it no longer lists any ref, so it may be an error page; if the repository was emptied, purge it',
          )
        const pins = this.#readPins(address)
        const inputsDigest = await digestUpdateInputs(copy, { listing, isStale, releases, ...pins })
        const remote = { git, url, lost, refs: parseOriginRefs(listing), ...pins }
        const change = this.#cloneOrUpdate(address, remote, options)
        const updated = { ...(await this.#reportChange(copy, change)), isStale }
        await writeRefsFetchTime(copy, seenAt)
        if (wanted.length === 0) return { inputsDigest, result: updated }
        const offBranch = { wanted, listed: parseNonBranchNonTagRefs(listing), ...rules }
        const addition = this.#addOffBranchCommits(updated, remote, copy, offBranch)
        return { inputsDigest, result: await this.#reportChange(copy, addition) }
      })
      .catch(rethrow404AsModuleNotFound)
  }

  async #reportChange(copy: string, change: Promise<RepositoryUpdateResult>): Promise<RepositoryUpdateResult> {
    try {
      const result = await change
      if (result.isChanged) this.#copies.onChanged(copy)
      return result
    } catch (error) {
      this.#copies.onFailed(copy)
      throw error
    }
  }

  async #clone(
    remote: GitRemoteWithRefs,
    copy: string,
    options: RepositoryUpdateOptions,
  ): Promise<RepositoryUpdateResult> {
    if (await isForeignDirectory(copy)) {
      const message = `Cannot store the repository in ${copy}, which has files that the mirror did not write. Move that directory, or choose another dataDir.`
      throw new MirrorError('STORAGE_FAILED', message, { operation: 'write' })
    }
    const cloned = await cloneBareRepository(remote, copy, options)
    // Any directory on the way to the copy may be new.
    for (let path = copy; path.startsWith(this.#parts.directory); path = dirname(path))
      await fsyncDirectory(dirname(path))
    return cloned
  }

  async #cloneOrUpdate(
    address: RepositoryAddress,
    remote: GitRemoteWithRefs,
    options: RepositoryUpdateOptions,
  ): Promise<RepositoryUpdateResult> {
    const copy = this.#copies.getDirectory(address)
    if (!(await this.#copies.has(address))) return await this.#clone(remote, copy, options)
    await this.#copies.cleaner.removeLeftovers(copy)
    try {
      return await updateBareRepository(remote, copy, options)
    } catch (error) {
      await this.#copies.cleaner.removeLeftovers(copy)
      // Git cannot even list the refs if one of their objects is unreadable.
      const isDamaged =
        !this.#parts.keepsDamaged(address.host) && !(await gitCommandSucceeds(readBranchesAndTags(remote.git, copy)))
      if (isDamaged) return await this.#clone(remote, copy, options)
      throw error
    }
  }

  async #addOffBranchCommits(
    updated: RepositoryUpdateResult,
    remote: GitRemoteWithRefs,
    copy: string,
    wanted: OffBranchFetchOptions,
  ): Promise<RepositoryUpdateResult> {
    try {
      return (await fetchOffBranchCommits(remote, copy, wanted)) ? { ...updated, isChanged: true } : updated
    } finally {
      await this.#copies.cleaner.removeLeftovers(copy)
    }
  }
}
