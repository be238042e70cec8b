import { isIP } from 'node:net'
import { type ActivityRecord, type Coverage, HOUR_MS, Hour, type Rejection, type Requests } from './activity-record.ts'

const MAX_HOURS = 31 * 24 + 100
const MAX_REJECTIONS = 500
const MAX_LISTS = 2_000
const MAX_EARLIER_IDS = 2_000
const MAX_IDS_PER_REJECTION = 200
/** Version lists and request IDs count toward this limit, because a fleet's replicas rewrite the whole log every minute. */
const MAX_FETCHES = 10_000
/** So many request IDs take the space of a fetch. */
const IDS_PER_FETCH = 4
/** A tenth is dropped at once, so that a full log is seldom sorted. */
const KEPT_PART = 0.9
/** So many entries of a caller are worth as much as the latest of another. */
const SHARE = 10
const WEEK_MS = 7 * 24 * HOUR_MS

/** Recent traffic, rejections, fetches and version lists. Logs can be added up in any order. */
export class ActivityLog {
  readonly #hours = new Map<number, Hour>()
  readonly #rejections = new Map<string, Rejection>()
  readonly #fetches = new Map<string, Requests>()
  readonly #lists = new Map<string, Requests>()
  readonly #coverage: Coverage = {}
  #idCount = 0

  get isEmpty(): boolean {
    return this.#hours.size + this.#rejections.size + this.#fetches.size + this.#lists.size === 0
  }

  add({ hours = [], rejections = [], fetches = [], lists = [], coverage }: Partial<ActivityRecord>): this {
    for (const hour of hours) {
      const sum = { ...hour }
      const before = this.#hours.get(hour.at)
      for (const key of Hour.keyof().options) if (key !== 'at') sum[key] += before?.[key] ?? 0
      this.#hours.set(hour.at, sum)
    }
    for (const each of rejections) this.#addRejection(each)
    for (const each of fetches) merge(this.#fetches, keyOf(each), each)
    for (const each of lists) merge(this.#lists, keyOf(each), each)
    if (coverage !== undefined) this.#cover(coverage)
    trim(this.#hours, MAX_HOURS, (all) => all.sort((a, b) => b.at - a.at))
    trim(this.#lists, MAX_LISTS, byCaller)
    if (rejections.length > 0) this.#trimRejections()
    this.#trimFetches()
    return this
  }

  toRecord(): ActivityRecord {
    return {
      hours: [...this.#hours.values()],
      rejections: [...this.#rejections.values()],
      fetches: [...this.#fetches.values()],
      lists: [...this.#lists.values()],
      coverage: { ...this.#coverage },
    }
  }

  #addRejection(rejection: Rejection): void {
    const key = `${keyOf(rejection)}\n${rejection.code}`
    const before = this.#rejections.get(key)
    const merged = merge(this.#rejections, key, rejection)
    if (before === undefined) return
    const [older, newer] = before.lastAt > rejection.lastAt ? [rejection, before] : [before, rejection]
    const ids = [...(older.earlierIds ?? []), older.requestId, ...(newer.earlierIds ?? [])].filter(Boolean)
    merged.earlierIds = ids.slice(-MAX_IDS_PER_REJECTION)
  }

  #trimRejections(): void {
    trim(this.#rejections, MAX_REJECTIONS, byCaller)
    const countIds = (limit: number): number =>
      [...this.#rejections.values()].reduce((sum, { earlierIds }) => sum + Math.min(limit, earlierIds?.length ?? 0), 0)
    let limit = MAX_IDS_PER_REJECTION
    this.#idCount = countIds(limit)
    if (this.#idCount <= MAX_EARLIER_IDS) return
    while (countIds(limit) > MAX_EARLIER_IDS * KEPT_PART) limit = Math.floor(limit * KEPT_PART)
    this.#idCount = countIds(limit)
    for (const each of this.#rejections.values())
      if (each.earlierIds && each.earlierIds.length > limit) each.earlierIds = each.earlierIds.slice(-limit)
  }

  /** The last fetch of every version stays longest. Anonymous callers do not push out those with a name. */
  #trimFetches(): void {
    const room = MAX_FETCHES - this.#lists.size - Math.ceil(this.#idCount / IDS_PER_FETCH)
    const dropped = trim(this.#fetches, room, (all) =>
      takeTurns(newestFirst(all), 1, ({ item, caller }) => `${item} ${isIP(caller) > 0}`),
    )
    if (dropped.length === 0) return
    const kept = new Set(Array.from(this.#fetches.values(), ({ item }) => item))
    for (const { item, lastAt } of dropped)
      this.#cover({ callersDroppedUntil: lastAt, ...(!kept.has(item) && { versionsDroppedUntil: lastAt }) })
  }

  #cover(coverage: Coverage): void {
    for (const key of ['startedAt', 'versionsDroppedUntil', 'callersDroppedUntil'] as const) {
      const time = coverage[key]
      if (time !== undefined)
        this.#coverage[key] = (key === 'startedAt' ? Math.min : Math.max)(time, this.#coverage[key] ?? time)
    }
  }
}

function keyOf({ item, caller, project }: Requests): string {
  return `${item}\n${caller}\n${project}`
}

function merge<Entry extends Requests>(entries: Map<string, Entry>, key: string, entry: Entry): Entry {
  const before = entries.get(key) ?? { ...entry, count: 0 }
  const latest = before.lastAt > entry.lastAt ? before : entry
  const merged = { ...latest, firstAt: Math.min(before.firstAt, entry.firstAt), count: before.count + entry.count }
  entries.set(key, merged)
  return merged
}

/** Beyond `max`, drops the entries that `rank` puts last, and returns them. */
function trim<Key, Entry>(entries: Map<Key, Entry>, max: number, rank: (all: Entry[]) => Entry[]): Entry[] {
  if (entries.size <= max) return []
  const dropped = new Set(rank([...entries.values()]).slice(Math.ceil(max * KEPT_PART)))
  for (const [key, entry] of entries) if (dropped.has(entry)) entries.delete(key)
  return [...dropped]
}

export function newestFirst<Entry extends Requests>(entries: readonly Entry[]): Entry[] {
  return entries.toSorted((a, b) => b.lastAt - a.lastAt)
}

/** Reorders entries so that each group gets `share` places before any group gets more. Otherwise the order stays. */
function takeTurns<Entry>(entries: readonly Entry[], share: number, groupOf: (entry: Entry) => string): Entry[] {
  const counts = new Map<string, number>()
  const turns: Entry[][] = []
  for (const entry of entries) {
    const group = groupOf(entry)
    const count = counts.get(group) ?? 0
    counts.set(group, count + 1)
    const turn = turns[Math.floor(count / share)]
    if (turn === undefined) turns.push([entry])
    else turn.push(entry)
  }
  return turns.flat()
}

/**
 * Ranks the entries of the last week first, and among them lets callers take turns, so that a noisy one pushes out only its
 * own. Anyone can have many addresses or projects, so accounts take turns too, and all strangers count as one.
 */
function byCaller<Entry extends Requests & { code?: string }>(entries: readonly Entry[]): Entry[] {
  const accountOf = ({ caller, project }: Requests) =>
    isIP(caller) === 0 ? caller : project === '' ? '(anonymous)' : '(rejected token)'
  const all = newestFirst(entries)
  const recent = all.filter(({ lastAt }) => (all[0]?.lastAt ?? 0) - lastAt < WEEK_MS)
  // Where callers are not recorded, error codes take turns instead.
  const fair = takeTurns(recent, SHARE, ({ caller, project, code = '' }) => project || caller || code)
  return [...takeTurns(fair, SHARE, accountOf), ...all.slice(recent.length)]
}
