import { isMirrorError } from '../../base/errors.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import type { Version } from '../../terraform/protocol/versions/version.ts'
import { type ItemCacheValidityEpochTracker, limitToEpoch } from './epochs.ts'
import { chooseOriginOrBucketError } from './fleet-failure.ts'
import type { FleetVersionSource } from './fleet-versions.ts'
import { addResponseCacheDeadline, type RequestContext, type ValueWithCacheOutcome } from './request-context.ts'
import { type AllowedUpstreamSources, notCachedError } from './upstreams.ts'
import type { OriginVersionList, VersionListCache } from './version-list-cache.ts'

/** The versions that each source has. They may overlap. */
export interface VersionsBySource<List, FleetEntry> {
  /** Undefined while there is no list of the origin. */
  readonly origin: List | undefined
  /** What the bucket of a fleet adds. */
  readonly shared: readonly FleetEntry[]
  /** Empty in a sidecar, whose parent decides what it lists. */
  readonly cached: readonly Version[]
  /** See `LostItemIndex`. */
  readonly lost: readonly Version[]
}

export interface VersionListJoinerParts<
  Address extends { readonly hostname: Hostname },
  List extends OriginVersionList,
  FleetEntry,
> {
  readonly lists: VersionListCache<Address, List>
  readonly fleet: FleetVersionSource<Address, FleetEntry>
  readonly sources: AllowedUpstreamSources
  /** By formatted address. Every change of the origin's list, or of the cached or lost versions, must end the epoch. */
  readonly epochs: ItemCacheValidityEpochTracker
  readonly formatAddress: (address: Address) => string
  readonly listCached: (address: Address) => Promise<readonly Version[]>
  readonly listLost: (address: Address) => readonly { readonly version: Version }[]
}

/** Collects the versions of a provider or module from all sources, and determines how long the result is current. */
export class VersionListJoiner<
  Address extends { readonly hostname: Hostname },
  List extends OriginVersionList,
  FleetEntry,
> {
  readonly #parts: VersionListJoinerParts<Address, List, FleetEntry>

  constructor(parts: VersionListJoinerParts<Address, List, FleetEntry>) {
    this.#parts = parts
  }

  /**
   * While the origin is down, has dropped the address or is sealed, the other sources are enough.
   * @throws MirrorError if none of them has a version: `NOT_CACHED`, `BUCKET_*`, or any error from
   *   `VersionListCache.get`
   */
  async join(
    address: Address,
    context: RequestContext,
  ): Promise<ValueWithCacheOutcome<VersionsBySource<List, FleetEntry>>> {
    const { epochs, formatAddress } = this.#parts
    const epoch = epochs.of(formatAddress(address))
    return limitToEpoch(epoch, await this.#collect(address, context))
  }

  async #collect(
    address: Address,
    context: RequestContext,
  ): Promise<ValueWithCacheOutcome<VersionsBySource<List, FleetEntry>>> {
    const { lists, fleet, sources, formatAddress, listCached, listLost } = this.#parts
    const cached = sources.parentOf?.(address.hostname) ? [] : await listCached(address)
    const lost = listLost(address).map(({ version }) => version)
    const withoutOrigin = async () => {
      const { entries: shared, failure } = await fleet.all(address, { context, hasOwn: cached.length > 0 })
      const isEmpty = shared.length + cached.length + lost.length === 0
      return { value: { origin: undefined, shared, cached, lost }, isEmpty, failure }
    }
    if (sources.isSealed(address.hostname)) {
      const { value, isEmpty, failure } = await withoutOrigin()
      if (isEmpty) throw failure ?? notCachedError(formatAddress(address))
      if (failure !== undefined) return { value, outcome: 'stale', reason: failure, bucketFailure: failure }
      return { value, outcome: 'hit', ...(!sources.canFetch(address.hostname) && { isCurrent: always }) }
    }
    try {
      const hasCachedVersions = async () => !(await withoutOrigin()).isEmpty
      const result = await lists.get(address, context, hasCachedVersions)
      const origin = result.value
      const { entries: shared, failure: bucketFailure } = await fleet.unlisted(address, origin.versions, context)
      const value = { origin, shared, cached, lost }
      return addResponseCacheDeadline(fleet.freshUntil(address), { ...result, value, bucketFailure })
    } catch (error) {
      if (!isMirrorError(error)) throw error
      const { value, isEmpty, failure } = await withoutOrigin()
      if (isEmpty) throw chooseOriginOrBucketError(error, failure)
      return { value, outcome: 'stale', reason: error, bucketFailure: failure }
    }
  }
}

/** A sealed mirror responds from its records alone, and their changes end the epoch. */
function always(): true {
  return true
}
