import type { ExpectedCacheModel } from './cache-model.ts'
import type { ChaosResponse } from './client.ts'
import type { MirrorFaultConditions } from './mirror-history.ts'
import { NEGATIVE_CACHE_TTL_MS } from './origin-fault-tracker.ts'
import type { OriginIncident, OriginRequestScope } from './origin-faults.ts'
import { type ChaosRequest, hasValidZipArchives, toOriginRequestScope } from './request.ts'
import type { TimeSpan } from './timeline.ts'
import type { ChaosOriginModel } from './world.ts'

/** How long a version list stays fresh by default. */
const LIST_MS = 300_000
/** Stale data is served after this wait for the origin: 1.5 s, minus a margin for early timers. */
const GRACE_MS = 1_400
/** Two refreshes because of an unknown version are at least this far apart. */
const FORCED_MS = 5_000
/** A request to an origin ends after this long, whatever it does. */
const FLIGHT_MS = 9_000

/** Decides which errors and stale responses the origin's history and faults can explain for a request. */
export class AllowedResponseRules {
  readonly #world: ChaosOriginModel
  readonly #cacheModel: ExpectedCacheModel

  constructor(world: ChaosOriginModel, cacheModel: ExpectedCacheModel) {
    this.#world = world
    this.#cacheModel = cacheModel
  }

  /** The error statuses that have a known cause, for an item that is not cached. */
  getAllowedErrorStatuses(request: ChaosRequest, span: TimeSpan, conditions: MirrorFaultConditions): Set<number> {
    const { route, version } = request
    const allowed = new Set(this.#findIncidents(request, span).flatMap(({ statuses }) => statuses))
    if (span.to - span.from > GRACE_MS) allowed.add(504)
    if (route === 'index' || version === undefined) return allowed
    if (route === 'archive' && conditions.unwritable) for (const status of [500, 507]) allowed.add(status)
    for (const edition of version.during(
      this.#getCacheWindows({ from: span.from - FLIGHT_MS, to: span.to }, LIST_MS),
    )) {
      const rejected = edition.verdict === 'refused' || edition.refusedPlatforms.includes(request.platform ?? '')
      const untrusted =
        edition.verdict === 'unsigned' && (!hasValidZipArchives(edition) || version.provider.mayBeTrusted(span.to))
      if (rejected || untrusted) allowed.add(502)
    }
    // What the mirror knows of the release need not be what the origin has now.
    const changed = version.editions.length > 1 || (version.editions.length === 1 && version.current === undefined)
    if (changed && (route === 'archive' || this.#cacheModel.mayLackRelease(version))) allowed.add(502)
    return allowed
  }

  /** True if the origin may have reported the item as missing, recently enough for that to be cached. */
  mayBeAbsent(request: ChaosRequest, span: TimeSpan): boolean {
    const { route, provider, version, platform } = request
    if (this.#findIncidents(request, span).some(({ looksLikeNotFound, garbles }) => looksLikeNotFound || garbles))
      return true
    if (provider.mayBeUnknown(this.#getAvailableWindows(request, span, NEGATIVE_CACHE_TTL_MS))) return true
    if (route === 'index') return false
    const scope: OriginRequestScope = { ...toOriginRequestScope(request), kinds: ['discovery', 'versions'] }
    const refreshed = this.#world.faults.findAffecting(scope, span).length === 0
    if (version === undefined) return true
    if (version.mayBeUnlisted(this.#getAvailableWindows(request, span, refreshed ? FORCED_MS : LIST_MS))) return true
    // While the list is unavailable, a 404 for every platform shows that a version was withdrawn.
    if (version.mayBeGone(this.#getAvailableWindows(request, span, NEGATIVE_CACHE_TTL_MS, 'download'))) return true
    return platform !== undefined && version.editions.some(({ platforms }) => !platforms.includes(platform))
  }

  /** True if the mirror has no version list, or if the origin may have reported the provider as gone since then. */
  mayLackList(request: ChaosRequest, span: TimeSpan): boolean {
    const { provider } = request
    const since = this.#cacheModel.listedSince(provider)
    if (since >= span.from) return true
    const all = { from: since, to: span.to }
    return (
      provider.mayBeUnknown([all]) ||
      this.#findIncidents(request, all).some(({ looksLikeNotFound }) => looksLikeNotFound)
    )
  }

  /** True if the mirror may have had to respond without confirmation from the origin. */
  mayBeStale(request: ChaosRequest, span: TimeSpan): boolean {
    if (span.to - span.from > GRACE_MS) return true
    const { version, route } = request
    // A frozen release is checked in the background, so each response reflects the previous check, however old.
    const always = route === 'document' ? { from: 0, to: span.to } : undefined
    if (this.#findIncidents({ ...request, platform: undefined }, always ?? span).length > 0) return true
    if (request.provider.mayBeUnknown(always ? [always] : this.#getCacheWindows(span, NEGATIVE_CACHE_TTL_MS)))
      return true
    if (version === undefined) return false
    const windows = always ? [always] : this.#getCacheWindows(span, LIST_MS + NEGATIVE_CACHE_TTL_MS)
    return version.mayBeUnlisted(windows) || version.during(windows).some(({ verdict }) => verdict !== 'accepted')
  }

  /** When the list behind an index may have been fetched. */
  getListFetchSpans(request: ChaosRequest, { headers, span }: ChaosResponse): TimeSpan[] {
    switch (headers['terramirror-cache']) {
      case 'miss':
        return [span]
      case 'coalesced':
        return [{ from: span.from - FLIGHT_MS, to: span.to }]
      case 'hit':
        return this.#getCacheWindows(span, LIST_MS).map(({ from, to }) => ({
          from,
          to: Math.min(span.to, to + FLIGHT_MS),
        }))
      default:
        return [
          { from: this.mayLackList(request, span) ? 0 : this.#cacheModel.listedSince(request.provider), to: span.to },
        ]
    }
  }

  /** True if entries of the list may have been unreadable. */
  mayBeGarbled(request: ChaosRequest, span: TimeSpan): boolean {
    return this.#findIncidents(request, span).some(({ garbles }) => garbles)
  }

  /** The platforms that VERSION.json must list, because no fault applies and the release never changed. */
  getRequiredPlatforms(request: ChaosRequest, span: TimeSpan): string[] {
    const { version } = request
    if (version === undefined) return []
    const [edition, ...others] = version.editions
    if (edition === undefined || others.length > 0 || edition.verdict !== 'accepted') return []
    if (version.current !== edition || edition.period.certainFrom > span.from - FLIGHT_MS) return []
    if (version.mayBeUnlisted(this.#getCacheWindows(span, 2 * LIST_MS))) return []
    if (this.#findIncidents({ ...request, platform: undefined }, span).length > 0) return []
    return edition.platforms.filter((platform) => !edition.refusedPlatforms.includes(platform))
  }

  /** The times at which the origin was available, and whose responses may still be cached. */
  #getAvailableWindows(
    request: ChaosRequest,
    span: TimeSpan,
    limitMs: number,
    kind: 'versions' | 'download' = 'versions',
  ): TimeSpan[] {
    const windows = this.#getCacheWindows(span, limitMs).map(({ from, to }) => ({ from: from - FLIGHT_MS, to }))
    return this.#world.faults.getAvailableSpans({ ...toOriginRequestScope(request), kinds: [kind] }, windows)
  }

  #getCacheWindows(span: TimeSpan, limitMs: number): TimeSpan[] {
    return this.#world.timeline.getCacheWindows(span, limitMs)
  }

  #findIncidents(request: ChaosRequest, span: TimeSpan): OriginIncident[] {
    return this.#world.faults.findAffecting(toOriginRequestScope(request), span)
  }
}
