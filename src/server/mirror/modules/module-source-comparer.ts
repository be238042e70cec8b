import { LRUCache } from 'lru-cache'
import { hasErrorCode } from '../../../base/errors.ts'
import type { Log } from '../../../base/log.ts'
import { findOfferedModuleDigest } from '../../../terraform/protocol/module-location.ts'
import { formatModuleVersionId, type ModuleVersionId } from '../../cache/item-name.ts'
import type { DownloadAndVerificationObserver } from '../../cache/observer.ts'
import { isWithdrawalError, type OnlyCopyTracker } from '../only-copies.ts'
import type { AllowedUpstreamSources } from '../upstreams.ts'
import { followsBranch, withBranchMark } from './module-change.ts'
import { describeModuleSource, type ModuleFetcher, type ModuleFetchRequest } from './module-fetcher.ts'
import type { CachedModuleSnapshot, ModuleRecord } from './module-record.ts'
import type { ModuleStore } from './module-store.ts'

export interface ModuleSourceComparerParts {
  readonly fetcher: ModuleFetcher
  readonly moduleStore: ModuleStore
  readonly sources: AllowedUpstreamSources
  readonly onlyCopies: Pick<OnlyCopyTracker, 'observeFiles'>
  readonly observer: Pick<DownloadAndVerificationObserver, 'releaseChanged'>
  readonly now: () => number
  readonly log: Log
}

/** What a source offered instead of the cached archive with the digest `held`. `at` is in milliseconds since 1970. */
export interface ModuleSourceChange {
  readonly at: number
  readonly held: string
  readonly offered: string
}

/** Compares a cached version with what its source offers now. Follows a branch, and reports any other change. */
export class ModuleSourceComparer {
  readonly #parts: ModuleSourceComparerParts
  /** Tags that were found to point to another commit, and archives that a parent has replaced. */
  readonly #moved = new LRUCache<string, ModuleSourceChange>({ max: 1_000 })
  /** The digest of the parent's archive that each version was last compared with. */
  readonly #compared = new LRUCache<string, string>({ max: 1_000 })

  constructor(parts: ModuleSourceComparerParts) {
    this.#parts = parts
  }

  /**
   * Returns the record to serve from now on.
   * @throws MirrorError `UPSTREAM_*`, `MODULE_*`, `STORAGE_*`
   */
  async compare(id: ModuleVersionId, cached: ModuleRecord, request: ModuleFetchRequest): Promise<ModuleRecord> {
    const { fetcher, sources, onlyCopies, observer, now, log } = this.#parts
    const name = formatModuleVersionId(id)
    const { revision, source: heldSource } = cached.state
    // A parent offers archives, also for a version that was imported with its commit.
    if (revision.kind === 'archive' || sources.parentOf?.(id.address.hostname))
      return await this.#compareArchive(id, cached, request)
    const fail = async (error: unknown): Promise<never> => {
      if (isWithdrawalError(error)) await onlyCopies.observeFiles(name, [cached.state], 'withdrawn')
      throw error
    }
    const location = await fetcher.locate(id, cached.spelling, request).catch(fail)
    const { source } = location
    const current = await fetcher.currentCommit(id, location, request).catch(fail)
    const offered = current ?? (source.kind === 'git' ? source.ref : undefined)
    // A source may name a commit by the first digits of its id.
    const isSame = offered === undefined || revision.commit.startsWith(offered)
    await onlyCopies.observeFiles(name, [cached.state], isSame || revision.moving ? undefined : 'replaced')
    if (isSame || revision.moving) this.forget(id)
    if (isSame) return cached
    if (revision.moving) return await fetcher.follow(id, { cached, location }, request)
    this.#moved.set(name, { at: now(), held: cached.state.digest, offered })
    observer.releaseChanged(name)
    const fields = { module: name, held: revision.commit, offered, heldSource, source: describeModuleSource(location) }
    log.error(fields, 'the tag of a module was moved at its origin; the cached commit stays')
    return cached
  }

  /** Whether a version follows a branch. Undefined in a sidecar whose parent has not said so yet. */
  followsBranch({ address }: ModuleVersionId, { revision }: CachedModuleSnapshot): boolean | undefined {
    return this.#parts.sources.parentOf?.(address.hostname) ? revision.moving : (revision.moving ?? false)
  }

  /** Drops the results for a version, because it now has the files of its source. */
  forget(id: ModuleVersionId): void {
    this.#moved.delete(formatModuleVersionId(id))
    this.#compared.delete(formatModuleVersionId(id))
  }

  /** The last seen commit of a cached version's tag, if the tag was moved. Does not query the origin. */
  movedTag(id: ModuleVersionId): ModuleSourceChange | undefined {
    return this.#moved.peek(formatModuleVersionId(id))
  }

  /** True if the mirror that a version came from could not refresh it, or has other files by now. */
  isStaleCopyOfMirror(id: ModuleVersionId): boolean {
    const name = formatModuleVersionId(id)
    return this.#parts.fetcher.isMarkedStale(id) || (this.#compared.has(name) && this.#moved.has(name))
  }

  async #compareArchive(id: ModuleVersionId, cached: ModuleRecord, request: ModuleFetchRequest): Promise<ModuleRecord> {
    const { fetcher, onlyCopies } = this.#parts
    const location = await fetcher.locate(id, cached.spelling, request)
    const offered = findOfferedModuleDigest(location)
    const state = withBranchMark(cached.state, location.followsBranch)
    if (!followsBranch(state)) {
      const marked = await this.#saveBranchMark(id, cached, state.revision.moving)
      return await this.#reportReplacement(id, marked, { offered, request })
    }
    await onlyCopies.observeFiles(formatModuleVersionId(id), [state])
    this.forget(id)
    if (!hasArchive(state, offered)) return await fetcher.follow(id, { cached, location }, request)
    return await this.#saveBranchMark(id, cached, location.followsBranch)
  }

  /** Changes nothing if the version has been removed or replaced meanwhile. */
  async #saveBranchMark(id: ModuleVersionId, cached: ModuleRecord, moving: boolean | undefined): Promise<ModuleRecord> {
    const { state } = cached
    if (moving === undefined || moving === state.revision.moving) return cached
    const marked = { ...cached, state: { ...state, revision: { ...state.revision, moving } } }
    using version = await this.#parts.moduleStore.lock(id)
    if (version.items[0]?.digest === state.digest) await version.save(marked)
    return marked
  }

  /** Reports once that a parent has replaced a version. Another digest alone may be just another compression. */
  async #reportReplacement(
    id: ModuleVersionId,
    cached: ModuleRecord,
    { offered, request }: { offered: string | undefined; request: ModuleFetchRequest },
  ): Promise<ModuleRecord> {
    const { fetcher, observer, now, log } = this.#parts
    const name = formatModuleVersionId(id)
    const { digest: held } = cached.state
    // A parent that is still fetching has sent neither digest nor mark, so only its files show if a branch has moved.
    const isWorthFetching =
      offered === undefined
        ? this.followsBranch(id, cached.state) === undefined
        : offered !== (this.#compared.get(name) ?? held)
    if (!isWorthFetching) return cached
    try {
      const record = await fetcher.refetch(id, cached, { ...request, replace: false })
      this.forget(id)
      if (offered !== undefined) this.#compared.set(name, offered)
      return record
    } catch (error) {
      if (!hasErrorCode(error, 'ACCEPT_REQUIRED')) throw error
      // The next check has the digest to report.
      if (offered === undefined) return cached
      this.#moved.set(name, { at: now(), held, offered })
      this.#compared.set(name, offered)
      observer.releaseChanged(name)
      const message = 'the parent has replaced the files of a module; the cached ones stay until "refresh --accept"'
      log.error({ module: name, code: 'RELEASE_CHANGED', held, offered }, message)
      return cached
    }
  }
}

/** True if the state was made from the archive with this digest. */
function hasArchive({ digest, revision }: CachedModuleSnapshot, offered: string | undefined): boolean {
  return offered === digest || (revision.kind === 'archive' && offered === revision.digest)
}
