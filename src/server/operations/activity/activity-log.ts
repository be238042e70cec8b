import { z } from 'zod'

export const HOUR_MS = 3_600_000
const TRAFFIC_HOURS = 31 * 24
const MAX_REJECTIONS = 500
const MAX_FETCHES = 10_000

/** Milliseconds since 1970, within the range of `Date`. */
const Time = z.number().min(0).max(8.64e15)

/** The traffic of the hour that starts at `at`. */
const Hour = z.object({
  at: Time,
  /** Responses with a cache outcome, and how many of them needed no request of their own to an origin. */
  responses: z.number(),
  hits: z.number(),
  sentBytes: z.number(),
  receivedBytes: z.number(),
  evictedItems: z.number(),
  evictedBytes: z.number(),
})
export type Hour = z.infer<typeof Hour>

/** The requests of one caller for one item. `item` and `caller` are empty where they are unknown. */
const Requests = z.object({
  item: z.string(),
  /** The name of a token or identity, or else an IP address. */
  caller: z.string(),
  /** From the claims of an OIDC token; else empty. */
  project: z.string(),
  firstAt: Time,
  lastAt: Time,
  count: z.number(),
})
export type Requests = z.infer<typeof Requests>

const Rejection = Requests.extend({
  code: z.string(),
  message: z.string(),
  /** The rule of a policy that hides the item. */
  rule: z.string().optional(),
  requestId: z.string(),
})
export type Rejection = z.infer<typeof Rejection>

/** An `ActivityLog` as it is stored. */
export const ActivityRecord = z.object({
  hours: z.array(Hour),
  rejections: z.array(Rejection),
  fetches: z.array(Requests),
})
export type ActivityRecord = z.infer<typeof ActivityRecord>

/** Recent traffic, rejections and fetches. Logs can be added up in any order. Beyond the limits, the oldest entries are dropped. */
export class ActivityLog {
  readonly #hours = new Map<number, Hour>()
  readonly #rejections = new Map<string, Rejection>()
  readonly #fetches = new Map<string, Requests>()

  get isEmpty(): boolean {
    return this.#hours.size + this.#rejections.size + this.#fetches.size === 0
  }

  add({ hours = [], rejections = [], fetches = [] }: Partial<ActivityRecord>): this {
    for (const hour of hours) {
      const sum = { ...hour }
      const before = this.#hours.get(hour.at)
      for (const key of Hour.keyof().options) if (key !== 'at') sum[key] += before?.[key] ?? 0
      this.#hours.set(hour.at, sum)
    }
    for (const each of rejections) merge(this.#rejections, each, each.code)
    for (const each of fetches) merge(this.#fetches, each, '')
    trim(this.#hours, TRAFFIC_HOURS + 100, ({ at }) => at)
    trim(this.#rejections, MAX_REJECTIONS, ({ lastAt }) => lastAt)
    trim(this.#fetches, MAX_FETCHES, ({ lastAt }) => lastAt)
    return this
  }

  toRecord(): ActivityRecord {
    return {
      hours: [...this.#hours.values()],
      rejections: [...this.#rejections.values()],
      fetches: [...this.#fetches.values()],
    }
  }
}

/** A record that no longer says who requested anything. */
export function withoutCallers({ hours, rejections }: ActivityRecord): ActivityRecord {
  return { hours, rejections: rejections.map((each) => ({ ...each, caller: '', project: '' })), fetches: [] }
}

function merge<Entry extends Requests>(entries: Map<string, Entry>, entry: Entry, code: string): void {
  const key = `${entry.item}\n${entry.caller}\n${entry.project}\n${code}`
  const before = entries.get(key) ?? { ...entry, count: 0 }
  const latest = before.lastAt > entry.lastAt ? before : entry
  entries.set(key, { ...latest, firstAt: Math.min(before.firstAt, entry.firstAt), count: before.count + entry.count })
}

/** Drops a tenth at once, so that a full log is seldom sorted. */
function trim<Key, Entry>(entries: Map<Key, Entry>, max: number, timeOf: (entry: Entry) => number): void {
  if (entries.size <= max) return
  const newestFirst = [...entries].sort(([, a], [, b]) => timeOf(b) - timeOf(a))
  for (const [key] of newestFirst.slice(Math.ceil(max * 0.9))) entries.delete(key)
}
