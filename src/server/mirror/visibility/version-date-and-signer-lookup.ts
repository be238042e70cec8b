import { settledWithin } from '../../../base/concurrency/deadline.ts'
import {
  dispatchByItemKind,
  formatItemAddress,
  type ItemAddress,
  type ItemVersion,
} from '../../../terraform/protocol/item-address.ts'
import { BACKFILLED_AT } from '../../../terraform/protocol/version-list.ts'
import type { Version } from '../../../terraform/protocol/versions/version.ts'
import type { VersionDateAndSigners } from '../../policy/policy.ts'
import { awaitOriginOrTimeout, toAwaitedItem } from '../origin-wait.ts'
import type { ProviderReleaseRecord } from '../providers/release-record.ts'
import type { RequestContext } from '../request-context.ts'
import type { OriginVersionList } from '../version-list-cache.ts'
import { formatAddressAndVersion } from './not-found-errors.ts'
import { datesEveryVersion, isDatedRegistry } from './public-registry-dates.ts'
import { ReleaseDateFetcher, type ReleaseDateParts } from './release-date-fetcher.ts'

/** How long a request for something cached waits for its date. */
const GRACE_MS = 1_500
/** How long a request for an uncached version waits for its date, if there is a fallback date. */
const MAX_WAIT_MS = 3_000
/** The `releasedAt` of a version that has no date. */
const UNKNOWN_DATE = 0
/** The `releasedAt` of a version that is only known to be old. Unlike `UNKNOWN_DATE`, it counts as a date. */
const EARLIEST_DATE = 1

/** Which facts the policies look at. */
export interface VersionFactsNeededByPolicy {
  /** The longest minimum age, in milliseconds. 0 for none. */
  readonly age: number
  readonly firstSeen: boolean
  readonly signers: boolean
  /** A recorded release that may still change is checked with its origin. */
  readonly current?: boolean
}

/** Finds out when versions were released and who signed them. */
export class VersionDateAndSignerLookup {
  readonly #parts: ReleaseDateParts
  readonly #dateFetcher: ReleaseDateFetcher
  /** The dates in each list. Jobs look up thousands of versions in the same list. */
  readonly #listedDates = new WeakMap<OriginVersionList['versions'], Map<Version, number | undefined>>()

  constructor(parts: ReleaseDateParts) {
    this.#parts = parts
    this.#dateFetcher = new ReleaseDateFetcher(parts)
  }

  /**
   * What is known without querying the origin, in the order of `versions`.
   * @throws MirrorError `STORAGE_FAILED`
   */
  async find(
    item: ItemAddress,
    versions: readonly Version[],
    { firstSeen = false } = {},
  ): Promise<VersionDateAndSigners[]> {
    const dates = await this.#findDates(item)
    const { kinds, sources, now } = this.#parts
    const read = async (wanted: readonly Version[]) => {
      const releases = await dispatchByItemKind(kinds, item).findReleases?.(wanted)
      return await Array.fromAsync(wanted, (version) =>
        this.#toFacts({ ...item, version }, dates, releases?.get(version), firstSeen),
      )
    }
    const found = await read(versions)
    const isUnknown = ({ releasedAt, firstSeenAt }: VersionDateAndSigners) => !releasedAt && !firstSeenAt
    if (!firstSeen || !found.some(isUnknown) || sources.isSealed(item.address.hostname)) return found
    const others = (Object.keys(dates.seen) as Version[]).filter((version) => !versions.includes(version))
    const all = [...found, ...(await read(others))]
    const hasDates = all.some(({ version, signers }) => dates.publishedAt(version) || signers?.some(Boolean))
    if (hasDates || !all.some(({ firstSeenAt }) => firstSeenAt)) return found
    // No lookup has found a date, so the other versions have none either. A client could not install them.
    return found.map((each) => (isUnknown(each) ? { ...each, firstSeenAt: dates.seen[each.version] ?? now() } : each))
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
   * @throws the same errors as `ProviderReleaseCache.get` and `VersionListCache.getVersion`; for a cached version,
   *   only if its age is in doubt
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
    const dateFetch = required.age > 0 && !isSealed ? await this.#startDateFetch(item, context, isCached) : undefined
    const graceMs = this.#parts.sources.parentOf?.(item.address.hostname)?.isHanging ? 0 : GRACE_MS
    const waitMs = (isCached ? graceMs : MAX_WAIT_MS) - (dateFetch?.ageMs ?? 0)
    if (dateFetch !== undefined) await settledWithin(dateFetch.done, Math.min(waitMs, context.deadline.remainingMs()))
    const dates = await this.#findDates(item)
    const needsSignature = required.signers || typeof dates.publishedAt(item.version) !== 'number'
    if (needsSignature && (release === undefined || (required.current && !isCached))) {
      release = await source.getRelease?.(item.version, context)
    }
    const facts = await this.#toFacts(item, dates, release, required.firstSeen)
    if (dateFetch === undefined) return facts
    if (!(await this.#needsDate(item, required.age, { facts, dates, release, isCached }))) return facts
    const failure = await awaitOriginOrTimeout(
      dateFetch.done,
      context.deadline.signal,
      toAwaitedItem(formatAddressAndVersion(item), item.address, this.#parts),
    )
    if (failure !== undefined) throw failure
    return await this.#toFacts(item, await this.#findDates(item), release, required.firstSeen)
  }

  /** A function that is true until a date or its absence is learned, or may have to be requested again. */
  whileUnchanged(): () => boolean {
    const { history, now } = this.#parts
    const getRevision = () => history.revision + this.#dateFetcher.revision
    const revision = getRevision()
    const endsAt = this.#dateFetcher.mayRetrySoon ? now() + 1_000 : Infinity
    return () => getRevision() === revision && now() < endsAt
  }

  /** Waits until no origin is being queried. */
  idle(): Promise<void> {
    return this.#dateFetcher.idle()
  }

  /**
   * A version without any date counts as old, and an outage must not cause that. At a registry that has dates, a
   * signature cannot stand in for one either, because its publisher can backdate it.
   */
  async #needsDate(item: ItemVersion, age: number, { facts, dates, release, isCached }: KnownAge): Promise<boolean> {
    const { kinds, sources, now } = this.#parts
    if (!isDatedRegistry(item.address.hostname, sources)) return !isCached && facts.releasedAt === UNKNOWN_DATE
    const isOldEnough = (at: number) => at + age <= now()
    if (typeof dates.publishedAt(item.version) === 'number') return false
    const listedAt = dates.seen[item.version] ?? now()
    if (isOldEnough(listedAt) || !isOldEnough(facts.releasedAt ?? UNKNOWN_DATE)) return false
    if (!isCached) return true
    // Lists are dated only while a policy has a minimum age. What clients had before that must survive an outage.
    const cachedAt = release?.firstSeenAt ?? (await dispatchByItemKind(kinds, item).findFirstCachedAt?.(item.version))
    return cachedAt !== undefined && Date.parse(cachedAt) >= listedAt
  }

  /** Undefined if the registry has responded before. `done` gives the reason if it fails to respond. */
  async #startDateFetch(item: ItemVersion, context: RequestContext, isCached: boolean) {
    const { kinds, sources } = this.#parts
    // A version that the last list did not have gets the time of its appearance here.
    if (!isCached) await dispatchByItemKind(kinds, item).getListed(item.version, context)
    const known = (await this.#findDates(item)).publishedAt(item.version)
    const isDateExpected = known === null && !isCached && datesEveryVersion(item.address.hostname, sources)
    return known === undefined || isDateExpected ? this.#dateFetcher.start(item, context) : undefined
  }

  /**
   * A version's date and signers. With `needsFirstSeen`, a version without a date gets `firstSeenAt`, but only once it
   * was looked up. Most versions of a list never are, and may have dates.
   */
  async #toFacts(
    item: ItemVersion,
    dates: Dates,
    release: ProviderReleaseRecord | undefined,
    needsFirstSeen: boolean,
  ): Promise<VersionDateAndSigners> {
    const { kinds, now } = this.#parts
    const facts = toProvenance(item.version, dates, release)
    if (!needsFirstSeen || facts.releasedAt !== UNKNOWN_DATE) return facts
    const source = dispatchByItemKind(kinds, item)
    const recordedAt = release?.firstSeenAt ?? (await source.findFirstCachedAt?.(item.version))
    const listedAt = dates.seen[item.version] ?? now()
    if (recordedAt !== undefined) return { ...facts, firstSeenAt: Math.min(listedAt, Date.parse(recordedAt)) }
    const lacksDate = dates.publishedAt(item.version) === null || this.#dateFetcher.foundNoDate(item)
    // A release that is not recorded may have a dated signature.
    return lacksDate && source.getRelease === undefined ? { ...facts, firstSeenAt: listedAt } : facts
  }

  async #findDates(item: ItemAddress): Promise<Dates> {
    const { history, kinds } = this.#parts
    const { found } = await dispatchByItemKind(kinds, item).peekList()
    const listed = found !== undefined && 'list' in found ? found.list.versions : []
    const listedDates =
      this.#listedDates.get(listed) ?? new Map(listed.map(({ version, publishedAt }) => [version, publishedAt]))
    this.#listedDates.set(listed, listedDates)
    const { appeared = {}, seen = {}, published, undated } = await history.get(formatItemAddress(item))
    const isBackfilled = (version: Version) => listedDates.get(version) === BACKFILLED_AT
    const publishedAt = (version: Version) => {
      if (isBackfilled(version)) return null
      const dates = [listedDates.get(version), published[version]].filter((date) => date !== undefined)
      if (dates.length > 0) return Math.min(...dates)
      return undated?.[version] ? null : undefined
    }
    return { appeared, seen, isBackfilled, publishedAt }
  }
}

interface KnownAge {
  readonly facts: VersionDateAndSigners
  readonly dates: Dates
  readonly release: ProviderReleaseRecord | undefined
  readonly isCached: boolean
}

interface Dates {
  readonly appeared: Readonly<Record<string, number>>
  readonly seen: Readonly<Record<string, number>>
  /** True if the registry says only that the version is older than `BACKFILLED_AT`. */
  readonly isBackfilled: (version: Version) => boolean
  /** Null if the registry gives no date; undefined if it has not responded yet. */
  readonly publishedAt: (version: Version) => number | null | undefined
}

/**
 * A version's signers and release date. If the registry has no date, the later of signing and first appearance is used,
 * because signers can backdate.
 */
function toProvenance(
  version: Version,
  { appeared, isBackfilled, publishedAt }: Dates,
  release: ProviderReleaseRecord | undefined,
): VersionDateAndSigners {
  const signers = Object.values(release?.platforms ?? {}).map(({ authentication }) =>
    authentication.rule === 'signed-checksums' ? authentication.signer : undefined,
  )
  const signedAt = signers.map((signer) => (signer === undefined ? UNKNOWN_DATE : Date.parse(signer.signedAt)))
  const releasedAt = publishedAt(version) ?? Math.max(appeared[version] ?? UNKNOWN_DATE, ...signedAt)
  if (!isBackfilled(version)) return { version, signers, releasedAt }
  const hasDate = releasedAt > UNKNOWN_DATE
  return { version, signers, releasedAt: hasDate ? Math.min(releasedAt, BACKFILLED_AT) : EARLIEST_DATE }
}
