import type { UnfetchedItem, WantedList } from '../../../admin-api/wanted.ts'
import { HOUR_MS } from '../../../base/time-units.ts'
import type { ActivityHistory, CallerItemUsageSummary, FetchSummary } from '../activity/activity-history.ts'
import { sortActivityByLatestRequest } from '../activity/activity-log.ts'
import type { ActivityRecorder } from '../activity/activity-recorder.ts'
import { toCallerAndItemKey } from '../activity/fetch-query.ts'
import { getAddressFromItemName } from '../names/name-query.ts'
import { toWantedAddressKey, type WantedListTracker } from './wanted.ts'

const RECENT_MS = 7 * 24 * HOUR_MS
/** `exec` fetches providers before the client lists their versions. */
const SAME_RUN_MS = 10 * 60_000
/** A request for metadata that is served from memory is recorded only once a minute. */
const METADATA_PRECISION_MS = 60_000
const MAX_CALLERS = 50

/** The cached items and repositories; in a fleet, those of the bucket. */
interface CacheContents {
  readonly items: readonly { readonly name: string; readonly cachedAt: number }[]
  readonly copies: readonly { readonly name: string; readonly changedAt: number }[]
}

interface WantedReportParts {
  readonly listContents: (signal: AbortSignal) => Promise<CacheContents>
  readonly wanted: Pick<WantedListTracker, 'list'>
  readonly activity: Pick<ActivityRecorder, 'read'>
  readonly isSealed: boolean
  readonly now: () => number
}

/**
 * The wanted list. A plain `init` that finds no suitable version in a list never says which it needed, so a sealed
 * mirror adds what its history suggests.
 * @throws MirrorError `STORAGE_*`, `BUCKET_*`
 */
export async function readWantedReport(
  { wanted, activity, listContents, isSealed, now }: WantedReportParts,
  signal: AbortSignal,
): Promise<WantedList> {
  const items = await wanted.list(signal)
  if (!isSealed) return { items }
  const [history, contents] = await Promise.all([activity.read(), listContents(signal)])
  return { items, listedWithoutFetch: findListedWithoutFetch(history, contents, now()) }
}

/** The items whose latest version list led to no fetch by its caller, and of which nothing has arrived since. */
export function findListedWithoutFetch(
  { lists, fetches }: Pick<ActivityHistory, 'lists' | 'fetches'>,
  contents: CacheContents,
  now: number,
): UnfetchedItem[] {
  const fetchesByKey = Map.groupBy(fetches, toCallerAndItemKey)
  const hasFetch = (list: CallerItemUsageSummary) =>
    fetchesByKey.get(toCallerAndItemKey(list))?.some((fetch) => explainsListsUntil(fetch) >= list.lastAt)
  const arrivals = findLastArrivals(contents)
  const hasArrived = ({ item, lastAt }: CallerItemUsageSummary) =>
    (arrivals.get(toWantedAddressKey(item)) ?? 0) > lastAt
  const unfetched = sortActivityByLatestRequest(lists).filter(
    (list) => now - list.lastAt < RECENT_MS && !hasFetch(list) && !hasArrived(list),
  )
  return Array.from(
    Map.groupBy(unfetched, ({ item }) => item),
    ([address, entries]) => ({
      address,
      callers: [...new Set(entries.map(({ caller, project }) => project || caller))].slice(0, MAX_CALLERS),
      lastRequestedAt: new Date(Math.max(...entries.map(({ lastAt }) => lastAt))).toISOString(),
    }),
  )
}

/** A plain `init` lists first, so its fetch does not explain a later list. That run may have another constraint. */
function explainsListsUntil({ lastAt, unconfirmed, relayedAt }: FetchSummary): number {
  const fetchedUntil = unconfirmed === undefined ? lastAt : lastAt + METADATA_PRECISION_MS
  return relayedAt === undefined ? fetchedUntil : Math.max(fetchedUntil, relayedAt + SAME_RUN_MS)
}

/** When each address last got a new archive, or new refs. */
function findLastArrivals({ items, copies }: CacheContents): Map<string, number> {
  const arrivals = new Map(copies.map(({ name, changedAt }) => [toWantedAddressKey(name), changedAt]))
  for (const { name, cachedAt } of items) {
    const address = getAddressFromItemName(name)
    arrivals.set(address, Math.max(cachedAt, arrivals.get(address) ?? 0))
  }
  return arrivals
}
