import { isIP } from 'node:net'
import { HOUR_MS } from '../../../base/time-units.ts'
import {
  type ActivityHistory,
  type CallerItemUsageSummary,
  type FetchSummary,
  HourlyTraffic,
  type RejectedRequestSummary,
  type StoredUsageHistoryCoverage,
} from './activity-history.ts'
import { mergeFailedDownloads, mergeUnconfirmed, withdrawUnconfirmed } from './unconfirmed-fetches.ts'

const MAX_HOURS = 31 * 24 + 100
const MAX_REJECTIONS = 500
const MAX_FAILED_DOWNLOADS = 500
const MAX_LISTS = 2_000
const MAX_EARLIER_IDS = 2_000
const MAX_IDS_PER_REJECTION = 200
/** Version lists and request IDs also count toward this, because replicas rewrite the whole log every minute. */
const MAX_FETCHES = 10_000
/** This many request IDs count as one fetch. */
const IDS_PER_FETCH = 4
/** A tenth is dropped at a time, so that a full log is rarely sorted. */
const KEPT_FRACTION = 0.9
/** How many entries each caller gets per round when entries are ranked. */
const ENTRIES_PER_ROUND = 10
const WEEK_MS = 7 * 24 * HOUR_MS

/** Recent traffic, rejections, fetches and version list requests. Logs can be merged in any order. */
export class ActivityLog {
  readonly #hours = new Map<number, HourlyTraffic>()
  readonly #rejections = new Map<string, RejectedRequestSummary>()
  readonly #fetches = new Map<string, FetchSummary>()
  readonly #failedDownloads = new Map<string, CallerItemUsageSummary>()
  readonly #lists = new Map<string, CallerItemUsageSummary>()
  readonly #coverage: StoredUsageHistoryCoverage = {}
  #idCount = 0

  get isEmpty(): boolean {
    const all = [this.#hours, this.#rejections, this.#fetches, this.#failedDownloads, this.#lists]
    return all.every(({ size }) => size === 0)
  }

  add(history: Partial<ActivityHistory>): this {
    const { hours = [], rejections = [], fetches = [], failedDownloads = [], lists = [], coverage } = history
    for (const hour of hours) {
      const sum = { ...hour }
      const before = this.#hours.get(hour.at)
      for (const key of HourlyTraffic.keyof().options) if (key !== 'at') sum[key] += before?.[key] ?? 0
      this.#hours.set(hour.at, sum)
    }
    for (const each of rejections) this.#addRejection(each)
    for (const each of failedDownloads) this.#addFailedDownload(each)
    for (const each of fetches) this.#addFetch(each)
    for (const each of lists) merge(this.#lists, keyOf(each), each)
    if (coverage !== undefined) this.#mergeCoverage(coverage)
    trim(this.#hours, MAX_HOURS, (all) => all.sort((a, b) => b.at - a.at))
    trim(this.#failedDownloads, MAX_FAILED_DOWNLOADS, sortActivityByLatestRequest)
    trim(this.#lists, MAX_LISTS, rankFairlyByCaller)
    if (rejections.length > 0) this.#trimRejections()
    this.#trimFetches()
    return this
  }

  toHistory(): ActivityHistory {
    return {
      hours: [...this.#hours.values()],
      rejections: [...this.#rejections.values()],
      fetches: [...this.#fetches.values()],
      failedDownloads: [...this.#failedDownloads.values()],
      lists: [...this.#lists.values()],
      coverage: { ...this.#coverage },
    }
  }

  #addFetch(reported: FetchSummary): void {
    const key = keyOf(reported)
    const fetch = withdrawUnconfirmed(reported, this.#failedDownloads.get(key))
    if (fetch === undefined) return
    const before = this.#fetches.get(key)
    const merged = merge(this.#fetches, key, fetch)
    if (before === undefined) return
    merged.unconfirmed = mergeUnconfirmed(before, fetch)
    merged.isMetadataOnly = before.isMetadataOnly && fetch.isMetadataOnly
    merged.relayedAt = Math.max(before.relayedAt ?? 0, fetch.relayedAt ?? 0) || undefined
  }

  #addFailedDownload(reported: CallerItemUsageSummary): void {
    const key = keyOf(reported)
    const before = this.#failedDownloads.get(key)
    const failure = before ? mergeFailedDownloads(before, reported) : reported
    this.#failedDownloads.set(key, failure)
    const fetch = this.#fetches.get(key)
    const remaining = fetch && withdrawUnconfirmed(fetch, failure)
    if (remaining === undefined) this.#fetches.delete(key)
    else this.#fetches.set(key, remaining)
  }

  #addRejection(rejection: RejectedRequestSummary): void {
    const key = `${keyOf(rejection)}\n${rejection.code}`
    const before = this.#rejections.get(key)
    const merged = merge(this.#rejections, key, rejection)
    if (before === undefined) return
    const [older, newer] = before.lastAt > rejection.lastAt ? [rejection, before] : [before, rejection]
    const ids = [...(older.earlierIds ?? []), older.requestId, ...(newer.earlierIds ?? [])].filter(Boolean)
    merged.earlierIds = ids.slice(-MAX_IDS_PER_REJECTION)
  }

  #trimRejections(): void {
    trim(this.#rejections, MAX_REJECTIONS, rankFairlyByCaller)
    const countIds = (limit: number): number =>
      [...this.#rejections.values()].reduce((sum, { earlierIds }) => sum + Math.min(limit, earlierIds?.length ?? 0), 0)
    let limit = MAX_IDS_PER_REJECTION
    this.#idCount = countIds(limit)
    if (this.#idCount <= MAX_EARLIER_IDS) return
    while (countIds(limit) > MAX_EARLIER_IDS * KEPT_FRACTION) limit = Math.floor(limit * KEPT_FRACTION)
    this.#idCount = countIds(limit)
    for (const each of this.#rejections.values())
      if (each.earlierIds && each.earlierIds.length > limit) each.earlierIds = each.earlierIds.slice(-limit)
  }

  /** The last fetch of every version stays longest. Anonymous callers do not push out those with a name. */
  #trimFetches(): void {
    const room = MAX_FETCHES - this.#lists.size - Math.ceil(this.#idCount / IDS_PER_FETCH)
    const dropped = trim(this.#fetches, room, (all) =>
      interleaveGroups(sortActivityByLatestRequest(all), 1, ({ item, caller }) => `${item} ${isIP(caller) > 0}`),
    )
    if (dropped.length === 0) return
    const kept = new Set(Array.from(this.#fetches.values(), ({ item }) => item))
    for (const { item, lastAt } of dropped)
      this.#mergeCoverage({ callersDroppedUntil: lastAt, ...(!kept.has(item) && { versionsDroppedUntil: lastAt }) })
  }

  #mergeCoverage(coverage: StoredUsageHistoryCoverage): void {
    for (const key of ['startedAt', 'versionsDroppedUntil', 'callersDroppedUntil'] as const) {
      const time = coverage[key]
      if (time !== undefined)
        this.#coverage[key] = (key === 'startedAt' ? Math.min : Math.max)(time, this.#coverage[key] ?? time)
    }
  }
}

function keyOf({ item, caller, project }: CallerItemUsageSummary): string {
  return `${item}\n${caller}\n${project}`
}

function merge<Entry extends CallerItemUsageSummary>(entries: Map<string, Entry>, key: string, entry: Entry): Entry {
  const before = entries.get(key) ?? { ...entry, count: 0 }
  const latest = before.lastAt > entry.lastAt ? before : entry
  const merged = { ...latest, firstAt: Math.min(before.firstAt, entry.firstAt), count: before.count + entry.count }
  entries.set(key, merged)
  return merged
}

/** Beyond `max`, drops the entries that `rank` puts last, and returns them. */
function trim<Key, Entry>(entries: Map<Key, Entry>, max: number, rank: (all: Entry[]) => Entry[]): Entry[] {
  if (entries.size <= max) return []
  const dropped = new Set(rank([...entries.values()]).slice(Math.ceil(max * KEPT_FRACTION)))
  for (const [key, entry] of entries) if (dropped.has(entry)) entries.delete(key)
  return [...dropped]
}

export function sortActivityByLatestRequest<Entry extends CallerItemUsageSummary>(entries: readonly Entry[]): Entry[] {
  return entries.toSorted((a, b) => b.lastAt - a.lastAt)
}

/** Reorders entries round-robin, with `share` entries per group in each round. Otherwise keeps the order. */
function interleaveGroups<Entry>(entries: readonly Entry[], share: number, groupOf: (entry: Entry) => string): Entry[] {
  const counts = new Map<string, number>()
  const rounds: Entry[][] = []
  for (const entry of entries) {
    const group = groupOf(entry)
    const count = counts.get(group) ?? 0
    counts.set(group, count + 1)
    const round = rounds[Math.floor(count / share)]
    if (round === undefined) rounds.push([entry])
    else round.push(entry)
  }
  return rounds.flat()
}

/**
 * Ranks the last week's entries first, round-robin by caller, so that a noisy caller evicts only its own entries.
 * Anyone can have many addresses or projects, so accounts are interleaved too, and all anonymous callers count as one.
 */
function rankFairlyByCaller<Entry extends CallerItemUsageSummary & { code?: string }>(
  entries: readonly Entry[],
): Entry[] {
  const accountOf = ({ caller, project }: CallerItemUsageSummary) => {
    if (isIP(caller) === 0) return caller
    return project === '' ? '(anonymous)' : '(rejected token)'
  }
  const all = sortActivityByLatestRequest(entries)
  const recent = all.filter(({ lastAt }) => (all[0]?.lastAt ?? 0) - lastAt < WEEK_MS)
  // If callers are not recorded, interleave by error code instead.
  const fair = interleaveGroups(
    recent,
    ENTRIES_PER_ROUND,
    ({ caller, project, code = '' }) => project || caller || code,
  )
  return [...interleaveGroups(fair, ENTRIES_PER_ROUND, accountOf), ...all.slice(recent.length)]
}
