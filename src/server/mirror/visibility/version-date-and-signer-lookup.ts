import { LRUCache } from 'lru-cache'
import { createDeadline, settledWithin } from '../../../base/concurrency/deadline.ts'
import { SingleFlight } from '../../../base/concurrency/single-flight.ts'
import { isMirrorError, isNotFoundAtOriginError, type MirrorError } from '../../../base/errors.ts'
import type { JsonObject } from '../../../base/json.ts'
import { isFresh } from '../../../base/runtime/age.ts'
import {
  dispatchByItemKind,
  formatItemAddress,
  type HandlersByItemKind,
  type ItemAddress,
  type ItemVersion,
} from '../../../terraform/protocol/item-address.ts'
import { readPublishedAt } from '../../../terraform/protocol/version-list.ts'
import type { Version } from '../../../terraform/protocol/versions/version.ts'
import type { VersionDateAndSigners } from '../../policy/policy.ts'
import type { UpstreamRequestContext } from '../../upstream/provider-upstream.ts'
import { awaitOriginOrTimeout } from '../origin-wait.ts'
import type { ProviderReleaseRecord } from '../providers/release-record.ts'
import type { RequestContext } from '../request-context.ts'
import type { AllowedUpstreamSources } from '../upstreams.ts'
import type { CachedVersionListState, OriginVersionList } from '../version-list-cache.ts'
import { formatAddressAndVersion } from './not-found-errors.ts'
import type { VersionDateStore } from './version-date-store.ts'

/** How long a request for something cached waits for its date. */
const GRACE_MS = 1_500
const FETCH_TIMEOUT_MS = 30_000
/** How long a request for an uncached version waits for its date, if there is a fallback date. */
const MAX_WAIT_MS = 3_000
/** The pause after a registry failed to give a date. */
const BACK_OFF_MS = 10_000

/** What the origin and the cache know about the versions of one address. Policies do not apply here. */
export interface VersionMetadataSource {
  peekList(): Promise<CachedVersionListState<OriginVersionList>>
  /** See `VersionListCache.getVersion`. */
  getListed(version: Version, context: RequestContext): Promise<{ readonly spelling: string }>
  /** True if the files of this version can no longer change, because a copy was cached. */
  isCached(version: Version): Promise<boolean>
  /** The registry's description of a version; undefined if the origin is sealed. */
  fetchDetails(spelling: string, request: UpstreamRequestContext): Promise<JsonObject> | undefined
  /** Only for signed kinds: the recorded releases among these versions. */
  findReleases?(versions: readonly Version[]): Promise<Map<Version, ProviderReleaseRecord | undefined>>
  /** Only for signed kinds. See `ProviderReleaseCache.get`. */
  getRelease?(version: Version, context: RequestContext): Promise<ProviderReleaseRecord>
}

export interface VersionDateAndSignerLookupParts {
  readonly history: VersionDateStore
  readonly kinds: HandlersByItemKind<VersionMetadataSource>
  readonly sources: AllowedUpstreamSources
  readonly shutdown: AbortSignal
  readonly now: () => number
}

/** Which facts the policies look at. */
export interface VersionFactsNeededByPolicy {
  readonly age: boolean
  readonly signers: boolean
  /** A recorded release that may still change is checked with its origin. */
  readonly current?: boolean
}

/** Finds out when versions were released and who signed them. */
export class VersionDateAndSignerLookup {
  readonly #parts: VersionDateAndSignerLookupParts
  readonly #flights = new SingleFlight<MirrorError | undefined>()
  readonly #failures = new LRUCache<string, { at: number; error: MirrorError }>({ max: 5_000 })
  /** The dates in each list. Jobs look up thousands of versions in the same list. */
  readonly #listedDates = new WeakMap<OriginVersionList['versions'], Map<Version, number | undefined>>()

  constructor(parts: VersionDateAndSignerLookupParts) {
    this.#parts = parts
  }

  /**
   * What is known without querying the origin, in the order of `versions`.
   * @throws MirrorError `STORAGE_FAILED`
   */
  async find(item: ItemAddress, versions: readonly Version[]): Promise<VersionDateAndSigners[]> {
    const dates = await this.#findDates(item)
    const releases = await dispatchByItemKind(this.#parts.kinds, item).findReleases?.(versions)
    return versions.map((version) => toProvenance(version, dates, releases?.get(version)))
  }

  /**
   * The date that the registry gave, if it is known.
   * @throws MirrorError `STORAGE_FAILED`
   */
  async findPublished(item: ItemVersion): Promise<number | undefined> {
    return (await this.#findDates(item)).publishedAt(item.version) ?? undefined
  }

  /**
   * The facts of one version. The origin is queried for those that are needed and not known yet.
   * @throws the same errors as `ProviderReleaseCache.get` and `VersionListCache.getVersion`; only `STORAGE_FAILED` if
   *   the version is cached
   */
  async get(
    item: ItemVersion,
    required: VersionFactsNeededByPolicy,
    context: RequestContext,
  ): Promise<VersionDateAndSigners> {
    const source = dispatchByItemKind(this.#parts.kinds, item)
    const isCached = await source.isCached(item.version)
    let release = (await source.findReleases?.([item.version]))?.get(item.version)
    const isSealed = this.#parts.sources.isSealed(item.address.hostname)
    const dateFetch = required.age && !isSealed ? await this.#startDateFetch(item, context, isCached) : undefined
    if (dateFetch !== undefined)
      await settledWithin(dateFetch.done, (isCached ? GRACE_MS : MAX_WAIT_MS) - dateFetch.ageMs)
    const dates = await this.#findDates(item)
    const needsSignature = required.signers || typeof dates.publishedAt(item.version) !== 'number'
    if (needsSignature && (release === undefined || (required.current && !isCached))) {
      release = await source.getRelease?.(item.version, context)
    }
    const facts = toProvenance(item.version, dates, release)
    if (dateFetch === undefined || isCached || facts.releasedAt !== 0) return facts
    // A version without any date counts as old, and an outage must not cause that.
    const failure = await awaitOriginOrTimeout(dateFetch.done, context.deadline.signal, {
      name: formatAddressAndVersion(item),
      hostname: item.address.hostname,
    })
    if (failure !== undefined) throw failure
    return toProvenance(item.version, await this.#findDates(item), release)
  }

  /** A function that is true until another date is learned. */
  whileUnchanged(): () => boolean {
    const { history } = this.#parts
    const { revision } = history
    return () => history.revision === revision
  }

  /** Waits until no origin is being queried. */
  idle(): Promise<void> {
    return this.#flights.idle()
  }

  /** Undefined if the registry has responded before. `done` gives the reason if it fails to respond. */
  async #startDateFetch(item: ItemVersion, context: RequestContext, isCached: boolean) {
    const { kinds, now } = this.#parts
    // A version that the last list did not have gets the time of its appearance here.
    if (!isCached) await dispatchByItemKind(kinds, item).getListed(item.version, context)
    if ((await this.#findDates(item)).publishedAt(item.version) !== undefined) return undefined
    const name = formatAddressAndVersion(item)
    return this.#flights.run(name, async () => {
      const failure = this.#failures.get(name)
      if (failure !== undefined && isFresh(now() - failure.at, BACK_OFF_MS)) return failure.error
      try {
        await this.#fetchDate(item, context)
        return undefined
      } catch (error) {
        if (!isMirrorError(error)) throw error
        this.#failures.set(name, { at: now(), error })
        return error
      }
    })
  }

  async #fetchDate(item: ItemVersion, { hops }: RequestContext): Promise<void> {
    const { history, kinds, shutdown } = this.#parts
    const source = dispatchByItemKind(kinds, item)
    const deadline = createDeadline(FETCH_TIMEOUT_MS)
    const { spelling } = await source.getListed(item.version, { deadline, hops })
    const request = { signal: AbortSignal.any([deadline.signal, shutdown]), hops }
    const details = await source.fetchDetails(spelling, request)?.catch((error: unknown) => {
      if (!hasNoDetails(error)) throw error
    })
    await history.setPublished(formatItemAddress(item), item.version, readPublishedAt(details ?? {}) ?? null)
  }

  async #findDates(item: ItemAddress): Promise<Dates> {
    const { history, kinds } = this.#parts
    const { found } = await dispatchByItemKind(kinds, item).peekList()
    const listed = found !== undefined && 'list' in found ? found.list.versions : []
    const listedDates =
      this.#listedDates.get(listed) ?? new Map(listed.map(({ version, publishedAt }) => [version, publishedAt]))
    this.#listedDates.set(listed, listedDates)
    const { appeared = {}, published } = await history.get(formatItemAddress(item))
    const publishedAt = (version: Version) => {
      const [current, first] = [listedDates.get(version), published[version]]
      return current === undefined ? first : Math.min(current, first ?? current)
    }
    return { appeared, publishedAt }
  }
}

/** Details are optional in the protocols. Registries without them return 404, another 4xx, 501 or a web page. */
function hasNoDetails(error: unknown): boolean {
  if (!isMirrorError(error)) return false
  if (error.code === 'UPSTREAM_INVALID') return true
  if (!error.is('UPSTREAM_STATUS')) return isNotFoundAtOriginError(error)
  return [400, 401, 403, 405, 410, 501].includes(error.fields.upstreamStatus)
}

interface Dates {
  readonly appeared: Readonly<Record<string, number>>
  /** Null if the registry gives no date; undefined if it has not responded yet. */
  readonly publishedAt: (version: Version) => number | null | undefined
}

/** If the registry has no date, the later of signing and first appearance is used, because signers can backdate. */
function toProvenance(
  version: Version,
  { appeared, publishedAt }: Dates,
  release: ProviderReleaseRecord | undefined,
): VersionDateAndSigners {
  const signers = Object.values(release?.platforms ?? {}).map(({ authentication }) =>
    authentication.rule === 'signed-checksums' ? authentication.signer : undefined,
  )
  const signedAt = signers.map((signer) => (signer === undefined ? 0 : Date.parse(signer.signedAt)))
  return { version, signers, releasedAt: publishedAt(version) ?? Math.max(appeared[version] ?? 0, ...signedAt) }
}
