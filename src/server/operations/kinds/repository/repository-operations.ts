import type { PurgeResult } from '../../../../admin-api/changes.ts'
import { isMirrorError, type MirrorError } from '../../../../base/errors.ts'
import type { MirroredGitHosts } from '../../../../terraform/protocol/git-rules.ts'
import {
  formatRepositoryAddress,
  isFullCommitId,
  parseRepositoryFromGitSource,
  type RepositoryAddress,
} from '../../../../terraform/protocol/repository-address.ts'
import { openCommitConfigFiles, resolveRefToCommit } from '../../../mirror/repositories/commit-files.ts'
import type { RepositoryParts } from '../../../mirror/repositories/repository-parts.ts'
import type { IncomingGitBundle, MovedTag } from '../../../upstream/git-repository-store.ts'
import type { AuditEffects } from '../../audit/audited-change.ts'
import type { BackgroundJobItemOutcome } from '../../jobs/job.ts'
import { readCachedRefs, readIfRepositoryCached, readServedReleaseTags } from './cached-refs.ts'
import { withRefAudit } from './ref-audit.ts'
import { explainRepository, explainUnservedRepository } from './repository-explanation.ts'
import { listRepositories, repositoryNotCachedError } from './repository-listing.ts'
import { refreshRepository } from './repository-refresh.ts'
import {
  exportRepository,
  findPinnedRefsToExport,
  importRepository,
  type RepositoryToExport,
  readExportRefs,
} from './repository-transfer.ts'
import { verifyRepository } from './repository-verification.ts'

/** What operators and jobs do with repositories. */
export type RepositoryOperations = ReturnType<typeof createRepositoryOperations>

/** The operations of a mirror that serves no git repositories. */
export const DISABLED_REPOSITORY_OPERATIONS: Pick<RepositoryOperations, 'list' | 'explain' | 'refresh' | 'purge'> = {
  list: async () => ({ items: [] }),
  explain: async (address, ref) => explainUnservedRepository(address, ref),
  refresh: async ({ address }) => Promise.reject(repositoryNotCachedError(parseRepositoryFromGitSource(address))),
  purge: (address) => Promise.reject(repositoryNotCachedError(address)),
}

/** Binds the use cases to their parts. */
export function createRepositoryOperations(parts: RepositoryParts & { readonly hosts: () => MirroredGitHosts }) {
  const { caseResolver } = parts
  /** Lets a use case take any spelling of a repository. */
  const withResolvedAddress =
    <Rest extends unknown[], Result>(
      run: (of: typeof parts, address: RepositoryAddress, ...rest: Rest) => Promise<Result>,
      options?: { isLookup: boolean },
    ) =>
    async (address: RepositoryAddress, ...rest: Rest): Promise<Result> =>
      await run(parts, await caseResolver.resolve(address, options), ...rest)
  return {
    isAllowed: parts.isAllowed,
    hosts: parts.hosts,
    all: (prefix?: string) => parts.space.list(prefix),
    find: withResolvedAddress(({ space }, address) => space.find(address), { isLookup: true }),
    releaseTags: (address: RepositoryAddress) => parts.tags.read(address),
    servedReleaseTags: readServedReleaseTags.bind(undefined, parts),
    list: listRepositories.bind(undefined, parts),
    explain: withResolvedAddress(explainRepository, { isLookup: true }),
    refresh: refreshRepository.bind(undefined, parts),
    purge: withResolvedAddress(purgeRepository),
    verify: verifyRepository.bind(undefined, parts),
    export: exportRepository.bind(undefined, parts),
    import: withResolvedAddress(importRepository),
    repeatImport: withResolvedAddress(({ updates }, address, bundle: IncomingGitBundle) =>
      updates.repeatImport(address, bundle),
    ),
    warm: withResolvedAddress(({ space }, address, audit?: AuditEffects) =>
      space.use(address, async () => ({
        outcome: await warmRepository(parts, address, audit),
        copy: await space.find(address),
      })),
    ),
    restore: withResolvedAddress(({ updates }, address) => updates.restore(address)),
    findNewAddress: withResolvedAddress(({ renames }, address) => renames.read(address), { isLookup: true }),
    getRefStatus: withResolvedAddress(getRefStatus, { isLookup: true }),
    findExportedRefs: (copy: RepositoryToExport, signal: AbortSignal) =>
      parts.space.use(copy.address, () => findPinnedRefsToExport(parts, copy, signal)),
    readExportRefs: withResolvedAddress(readExportRefs),
    readRefs: withResolvedAddress(readCachedRefs),
    findCachedCommit: withResolvedAddress(({ gitStore }, address, ref: string | undefined, signal: AbortSignal) =>
      readIfRepositoryCached(parts, address, () => gitStore.resolve(address, ref, signal)),
    ),
    diff: withResolvedAddress(({ gitStore }, address, commits: readonly [string, string], signal: AbortSignal) =>
      gitStore.diff(address, commits, signal),
    ),
    findCommit: withResolvedAddress(resolveRefToCommit),
    openFiles: withResolvedAddress(openCommitConfigFiles),
  }
}

/**
 * Removes a repository unless it is pinned. Its release tags stay frozen, except with `forget`.
 * @throws MirrorError `ITEM_NOT_FOUND` if there is nothing to remove or forget; `STORAGE_FAILED`
 */
async function purgeRepository(
  { space, tags, source, updates, pins }: RepositoryParts,
  address: RepositoryAddress,
  { forget }: { forget: boolean },
): Promise<PurgeResult> {
  const name = formatRepositoryAddress(address)
  await source.syncPins?.()
  const isCached = (await space.find(address)) !== undefined || (await source.isShared?.(address))
  if (!isCached && !(forget && (await tags.read(address)).size > 0)) throw repositoryNotCachedError(address)
  const remove = () => updates.purge(address, { forget })
  const bytes = await (isCached ? pins.unlessPinned(name, remove) : remove())
  if (bytes === undefined) return { removed: [], pinned: [name], bytes: 0 }
  return { removed: isCached ? [name] : [], pinned: [], bytes }
}

/** How a cached ref may differ from its origin, as of the last update. */
interface RefStatus {
  readonly moved?: MovedTag | undefined
  /** Why a ref that can move was not updated. A sealed mirror has no outages. */
  readonly outage?: MirrorError
  /** The ref can move, and came from a mirror whose own copy is stale. */
  readonly isStale?: boolean
}

async function getRefStatus(
  { updates, tags }: RepositoryParts,
  address: RepositoryAddress,
  ref = 'HEAD',
): Promise<RefStatus> {
  const last = updates.last(address)
  if (last === undefined || isFullCommitId(ref)) return {}
  const tagNames = [ref, ref.replace(/^(?:refs\/)?tags\//, '')]
  const moved = last.moved.find(({ tag }) => tagNames.includes(tag))
  const { failure, isStale } = last
  const isBehind = isStale && !failure?.is('NOT_CACHED')
  if (!isBehind) return { moved }
  const releases = await tags.read(address)
  if (tagNames.some((tag) => releases.has(tag))) return { moved }
  return failure ? { outage: failure } : { isStale }
}

/** Caches or updates a repository. If the origin cannot be queried, the cached copy counts, as it does for clients. */
async function warmRepository(
  parts: RepositoryParts,
  address: RepositoryAddress,
  audit?: AuditEffects,
): Promise<BackgroundJobItemOutcome> {
  const { gitStore, updates } = parts
  try {
    const fetch = () => updates.fetch(address, { by: 'operator' })
    return (await withRefAudit(parts, address, audit, fetch)).isChanged ? 'done' : 'held'
  } catch (error) {
    const isOutage =
      isMirrorError(error) && (error.is('NOT_CACHED', 'MODULE_NOT_FOUND') || error.code.startsWith('UPSTREAM_'))
    if (isOutage && (await gitStore.has(address))) return 'held'
    throw error
  }
}
