import type { UnfetchedItem, WantedList } from '../../../admin-api/wanted.ts'
import { HOUR_MS } from '../../../base/time-units.ts'
import type { ActivityHistory, CallerItemUsageSummary } from '../activity/activity-history.ts'
import { sortActivityByLatestRequest } from '../activity/activity-log.ts'
import type { ActivityRecorder } from '../activity/activity-recorder.ts'
import { toCallerAndItemKey } from '../activity/fetch-query.ts'
import type { WantedListTracker } from './wanted.ts'

const RECENT_MS = 7 * 24 * HOUR_MS
/** `exec` fetches providers before the client lists their versions. */
const SAME_RUN_MS = 10 * 60_000
const MAX_ITEMS = 50
const MAX_CALLERS = 50

interface WantedReportParts {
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
  { wanted, activity, isSealed, now }: WantedReportParts,
  signal: AbortSignal,
): Promise<WantedList> {
  const items = await wanted.list(signal)
  if (!isSealed) return { items }
  return { items, listedWithoutFetch: findListedWithoutFetch(await activity.read(), now()) }
}

/** A fetch in an earlier run does not count, because the caller may have raised its constraint since. */
export function findListedWithoutFetch(
  { lists, fetches }: Pick<ActivityHistory, 'lists' | 'fetches'>,
  now: number,
): UnfetchedItem[] {
  const fetchesByKey = Map.groupBy(fetches, toCallerAndItemKey)
  const hasFetch = (list: CallerItemUsageSummary) =>
    fetchesByKey.get(toCallerAndItemKey(list))?.some(({ lastAt }) => lastAt >= list.lastAt - SAME_RUN_MS)
  const unfetched = sortActivityByLatestRequest(lists).filter(
    (list) => now - list.lastAt < RECENT_MS && !hasFetch(list),
  )
  const newest = [...Map.groupBy(unfetched, ({ item }) => item)].slice(0, MAX_ITEMS)
  return newest.map(([address, entries]) => ({
    address,
    callers: [...new Set(entries.map(({ caller, project }) => project || caller))].slice(0, MAX_CALLERS),
    lastRequestedAt: new Date(Math.max(...entries.map(({ lastAt }) => lastAt))).toISOString(),
  }))
}
