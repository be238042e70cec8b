import { createDeadline } from '../../../base/concurrency/deadline.ts'
import { isMirrorError, isNotFound } from '../../../base/errors.ts'
import { isJsonObject, type JsonObject } from '../../../base/json.ts'
import { isYoung } from '../../../base/runtime/age.ts'
import { formatReleaseName, type ReleaseId } from '../../cache/item-name.ts'
import type { CacheResult, Call } from '../call.ts'
import type { OriginListsParts } from '../origin-lists.ts'
import { waitFor } from '../patience.ts'
import { SingleFlight } from '../single-flight.ts'
import { notCached, type UpstreamFor } from '../upstreams.ts'
import type { ProviderLists } from './provider-lists.ts'

export interface VersionDetailsParts extends OriginListsParts {
  readonly lists: Pick<ProviderLists, 'getVersion'>
  readonly upstreamFor: UpstreamFor
}

interface Cached {
  /** Milliseconds since 1970. */
  readonly at: number
  readonly details: JsonObject
}

/**
 * What origins tell people and tools about a version, as they give it. Installing needs none of it, so it is only cached like a
 * list: used while fresh, then fetched again, and served stale while the origin is down.
 */
export class VersionDetails {
  readonly #parts: VersionDetailsParts
  readonly #flights: SingleFlight<JsonObject>

  constructor(parts: VersionDetailsParts) {
    this.#parts = parts
    this.#flights = new SingleFlight({ clientWork: parts.clientWork })
  }

  /** @throws MirrorError `VERSION_NOT_FOUND`, `PROVIDER_NOT_FOUND`, `NO_PROVIDER_SERVICE`, `NOT_CACHED`, `UPSTREAM_*` */
  async get(id: ReleaseId, call: Call): Promise<CacheResult<JsonObject>> {
    const { upstreamFor, freshness, now } = this.#parts
    const { hostname } = id.address
    const name = formatReleaseName(id)
    const cached = await this.#find(id)
    const isSealed = upstreamFor(hostname) === undefined
    if (cached !== undefined && (isSealed || isYoung(now() - cached.at, freshness().freshForMs))) {
      return { value: cached.details, outcome: 'hit' }
    }
    const { done, joined } = this.#flights.run(
      name,
      (_, abandoned) => this.#fetch(id, call.hops, abandoned),
      call.leaving,
    )
    try {
      return {
        value: await waitFor(done, call.deadline.signal, { name, hostname }),
        outcome: joined ? 'coalesced' : 'miss',
      }
    } catch (error) {
      if (cached === undefined || !isMirrorError(error) || isNotFound(error)) throw error
      return { value: cached.details, outcome: 'stale', reason: error, staleForMs: Math.max(0, now() - cached.at) }
    }
  }

  /** Waits until no origin is being queried. */
  idle(): Promise<void> {
    return this.#flights.idle()
  }

  async #fetch(id: ReleaseId, hops: readonly string[], abandoned: AbortSignal): Promise<JsonObject> {
    const { upstreamFor, lists, freshness, shutdown, cache, now } = this.#parts
    const upstream = upstreamFor(id.address.hostname)
    if (upstream === undefined) throw notCached(`the description of ${formatReleaseName(id)}`)
    const deadline = createDeadline(freshness().refreshForMs)
    const { spelling } = await lists.getVersion(id, { deadline, hops, leaving: abandoned })
    const signal = AbortSignal.any([deadline.signal, shutdown, abandoned])
    using memory = new DisposableStack()
    const details = await upstream.details(id.address, spelling, { signal, hops, memory })
    await cache.set(keyOf(id), { at: now(), details } satisfies Cached)
    return details
  }

  async #find(id: ReleaseId): Promise<Cached | undefined> {
    const stored = (await this.#parts.cache.get(keyOf(id))) as Partial<Cached> | undefined
    const { at, details } = stored ?? {}
    return typeof at === 'number' && isJsonObject(details) ? { at, details } : undefined
  }
}

function keyOf(id: ReleaseId): string {
  return `details ${formatReleaseName(id)}`
}
