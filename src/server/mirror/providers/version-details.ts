import { createDeadline } from '../../../base/concurrency/deadline.ts'
import { Revalidator } from '../../../base/concurrency/revalidator.ts'
import { isNotFoundAtOriginError } from '../../../base/errors.ts'
import { isJsonObject, type JsonObject } from '../../../base/json.ts'
import { formatReleaseId, type ProviderReleaseId } from '../../cache/item-name.ts'
import { withGraceForAge } from '../freshness.ts'
import { createDeadlineBoundRevalidation, toAwaitedItem } from '../origin-wait.ts'
import type { RequestContext, ValueWithCacheOutcome } from '../request-context.ts'
import { type AllowedUpstreamSources, notCachedError, type ProviderUpstreamByHost } from '../upstreams.ts'
import type { VersionListCacheParts } from '../version-list-cache.ts'
import type { ProviderVersionLister } from './provider-version-lister.ts'

export interface ProviderVersionDescriptionCacheParts extends VersionListCacheParts {
  readonly lists: Pick<ProviderVersionLister, 'getVersion'>
  readonly sources: AllowedUpstreamSources
  readonly upstreamFor: ProviderUpstreamByHost
}

interface Cached {
  /** Milliseconds since 1970. */
  readonly at: number
  readonly details: JsonObject
}

/**
 * Caches the origin's descriptive details of a version, unmodified. Installation does not need them, so they are cached
 * like a version list: refreshed when they expire, and served stale while the origin is down.
 */
export class ProviderVersionDescriptionCache {
  readonly #parts: ProviderVersionDescriptionCacheParts
  readonly #revalidator: Revalidator<JsonObject>

  constructor(parts: ProviderVersionDescriptionCacheParts) {
    this.#parts = parts
    this.#revalidator = new Revalidator(parts)
  }

  /**
   * @throws MirrorError `VERSION_NOT_FOUND`, `PROVIDER_NOT_FOUND`, `NO_PROVIDER_SERVICE`, `NOT_CACHED`, `UPSTREAM_*`
   */
  async get(id: ProviderReleaseId, context: RequestContext): Promise<ValueWithCacheOutcome<JsonObject>> {
    const { sources, freshness, now } = this.#parts
    const { hostname } = id.address
    const name = formatReleaseId(id)
    const cached = await this.#find(id)
    if (cached !== undefined && sources.isSealed(hostname)) return { value: cached.value, outcome: 'hit' }
    const refresh = createDeadlineBoundRevalidation(
      context,
      toAwaitedItem(name, id.address, this.#parts),
      (abandoned) => this.#fetch(id, context.hops, abandoned),
    )
    const times = withGraceForAge(freshness(hostname), now() - (cached?.at ?? 0))
    const result = await this.#revalidator.get(name, cached, times, refresh)
    if (isNotFoundAtOriginError(result.reason)) throw result.reason
    return result
  }

  /** Waits until no origin is being queried. */
  idle(): Promise<void> {
    return this.#revalidator.idle()
  }

  async #fetch(id: ProviderReleaseId, hops: readonly string[], abandoned: AbortSignal): Promise<JsonObject> {
    const { upstreamFor, lists, freshness, shutdown, cache, now } = this.#parts
    const upstream = upstreamFor(id.address.hostname)
    if (upstream === undefined) throw notCachedError(`the description of ${formatReleaseId(id)}`)
    const deadline = createDeadline(freshness().refreshForMs)
    const { spelling } = await lists.getVersion(id, { deadline, hops, cancelSignal: abandoned })
    const signal = AbortSignal.any([deadline.signal, shutdown, abandoned])
    using memory = new DisposableStack()
    const details = await upstream.details(id.address, spelling, { signal, hops, memory })
    await cache.set(toCacheKey(id), { at: now(), details } satisfies Cached)
    return details
  }

  async #find(id: ProviderReleaseId): Promise<{ at: number; value: JsonObject } | undefined> {
    const stored = (await this.#parts.cache.get(toCacheKey(id))) as Partial<Cached> | undefined
    const { at, details } = stored ?? {}
    return typeof at === 'number' && isJsonObject(details) ? { at, value: details } : undefined
  }
}

function toCacheKey(id: ProviderReleaseId): string {
  return `details ${formatReleaseId(id)}`
}
