import type { RefreshRequest, RefreshResult } from '../../../admin-api/changes.ts'
import { hasErrorCode, invalidRequestError, MirrorError } from '../../../base/errors.ts'
import type { Reloadable } from '../../../base/runtime/reloadable.ts'
import type { Hostname } from '../../../terraform/protocol/hostname.ts'
import {
  dispatchByItemKind,
  formatItemAddress,
  parseItemAddress,
  parseItemVersionOrThrow,
} from '../../../terraform/protocol/item-address.ts'
import { sortVersions } from '../../../terraform/protocol/versions/version.ts'
import { createInternalRequestContext } from '../../mirror/request-context.ts'
import type { AllowedUpstreamSources } from '../../mirror/upstreams.ts'
import { getVersionsFromCachedList } from '../../mirror/version-list-cache.ts'
import { assertItemOriginServed, type CallerAccessView } from '../../mirror/view.ts'
import type { AcceptOptions, OperationsByItemKind } from '../kinds/kind.ts'
import type { CachedPlatforms } from './replaced-archives.ts'

export interface RefreshOptions extends AcceptOptions {
  /** With `accept`, gets what is cached right before the change. See `ReplacedArchiveFetcher`. */
  readonly onAccepting?: (cached: CachedPlatforms) => Promise<void>
}

export interface CachedItemRefresherParts {
  readonly kinds: OperationsByItemKind
  readonly sources: AllowedUpstreamSources
  readonly view: CallerAccessView
  readonly defaultHost: Hostname
  /** How long the origin may take for a version list. */
  readonly deadlineMs: Reloadable<number>
}

/** Queries origins again, however fresh the cache is. This is the only way to replace republished files. */
export class CachedItemRefresher {
  readonly #parts: CachedItemRefresherParts

  constructor(parts: CachedItemRefresherParts) {
    this.#parts = parts
  }

  /**
   * Fetches a version list, or all metadata of one version. Rejected archives of the provider or version may then be
   * downloaded again. Files that changed since their first install are replaced only with `accept`, and only if the new
   * files are authentic.
   * @throws MirrorError `ACCEPT_REQUIRED` with both digests of every changed file (nothing is replaced),
   *   `REQUEST_INVALID` if the mirror is sealed, `ITEM_NOT_FOUND` for a module version that was never cached,
   *   `INVALID_ADDRESS`, `HOSTILE_INPUT`, `ORIGIN_NOT_ALLOWED`, `*_NOT_FOUND`, verification codes, `UPSTREAM_*`,
   *   `STORAGE_*`
   */
  async refresh(
    request: Pick<RefreshRequest, 'address' | 'version'>,
    { accept, offer, onAccepting }: RefreshOptions,
  ): Promise<RefreshResult> {
    const { kinds, sources, view, defaultHost, deadlineMs } = this.#parts
    const item = parseItemAddress(request.address, defaultHost)
    const version = request.version === undefined ? undefined : parseItemVersionOrThrow(item.kind, request.version)
    assertItemOriginServed(view, item)
    if (sources.isSealed(item.address.hostname)) throw sealedMirrorError()
    const address = formatItemAddress(item)
    const operations = dispatchByItemKind(kinds, item)
    const fetchList = () => operations.fetchList(createInternalRequestContext(deadlineMs()))
    operations.clearRejections?.(version)
    if (version !== undefined) {
      await fetchList()
      if (accept && operations.cachedPlatforms !== undefined)
        await onAccepting?.({ id: { ...item, version }, platforms: await operations.cachedPlatforms(version) })
      const parent = sources.parentOf?.(item.address.hostname)?.host
      const refreshed = await operations.refresh(version, { accept, offer }).catch((error: unknown) => {
        throw nameParent(error, parent)
      })
      return { address, version, ...refreshed }
    }
    const known = new Set(getVersionsFromCachedList(await operations.peekList()) ?? (await operations.cachedVersions()))
    const added = sortVersions(
      (await fetchList()).versions.map((each) => each.version).filter((each) => !known.has(each)),
    )
    return { address, version: null, outcome: added.length > 0 ? 'grown' : 'unchanged', added, changes: [] }
  }
}

/** A parent keeps its first copy too, so the operator of the parent knows why its files changed. */
function nameParent(error: unknown, parent: string | undefined): unknown {
  if (parent === undefined || !hasErrorCode(error, 'ACCEPT_REQUIRED')) return error
  return new MirrorError('ACCEPT_REQUIRED', error.message, { ...error.fields, parent })
}

function sealedMirrorError(): MirrorError<'REQUEST_INVALID'> {
  const problem = 'this mirror is sealed: it contacts no origin, so there is nothing to refresh'
  return invalidRequestError(problem)
}
