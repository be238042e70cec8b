import { z } from 'zod'

/** A log that has ever dropped fetches keeps at least this many, in every release. */
const FEWEST_AFTER_DROP = 6_500

/** Milliseconds since 1970, within the range of `Date`. */
const Time = z.number().min(0).max(8.64e15)

/** The traffic of the hour that starts at `at`. */
export const HourlyTraffic = z.object({
  at: Time,
  /** Responses with a cache outcome, and how many of them needed no request of their own to an origin. */
  responses: z.number(),
  hits: z.number(),
  /** See `MirrorStatistics.providerDownloads`. Both are 0 in hours that an older release stored. */
  providerHits: z.number().default(0),
  providerMisses: z.number().default(0),
  /** See `MetricTotals.savedBytes`. */
  savedBytes: z.number(),
  sentBytes: z.number(),
  receivedBytes: z.number(),
  evictedItems: z.number(),
  evictedBytes: z.number(),
})
export type HourlyTraffic = z.infer<typeof HourlyTraffic>

/** The requests of one caller for one item. `item` and `caller` are empty where they are unknown. */
const CallerItemUsageSummary = z.object({
  item: z.string(),
  /** The name of a token or identity, or else an IP address. */
  caller: z.string(),
  /** The project or person in the claims of an OIDC token; else empty. */
  project: z.string(),
  firstAt: Time,
  lastAt: Time,
  count: z.number(),
  /** Only for a version list: what policies left out of the latest response. */
  hidden: z.string().optional(),
})
export type CallerItemUsageSummary = z.infer<typeof CallerItemUsageSummary>

const FetchSummary = CallerItemUsageSummary.extend({
  /**
   * Set if the caller has requested only metadata from `since` to `lastAt`. `previousAt` is its last fetch before that.
   * See `unconfirmed-fetches.ts`.
   */
  unconfirmed: z.object({ since: Time, previousAt: Time.optional() }).optional(),
  /**
   * True until the caller downloads the item, and false if a download would not name the caller. Unlike `unconfirmed`,
   * it does not settle with time.
   */
  isMetadataOnly: z.boolean().optional(),
  /** The last download by `exec` or another mirror. Their clients may list the versions after that download. */
  relayedAt: Time.optional(),
})
export type FetchSummary = z.infer<typeof FetchSummary>

/** Requests that failed with the same code. The message fields come from the latest request. */
const RejectedRequestSummary = CallerItemUsageSummary.extend({
  code: z.string(),
  message: z.string(),
  /** The rule of a policy that hides the item. */
  rule: z.string().optional(),
  /** The version constraint or git ref that `exec` needed. */
  constraint: z.string().optional(),
  platform: z.string().optional(),
  /** Whose token was rejected, and why. Unlike `message`, it names the caller. */
  token: z.string().optional(),
  requestId: z.string(),
  /** The oldest first. */
  earlierIds: z.array(z.string()).optional(),
})
export type RejectedRequestSummary = z.infer<typeof RejectedRequestSummary>

/** How complete the history is, and therefore what a missing fetch proves. */
const StoredUsageHistoryCoverage = z.object({
  /** When the recording began. */
  startedAt: Time.optional(),
  /** A version whose last fetch was at this time or earlier may have no entry. */
  versionsDroppedUntil: Time.optional(),
  /** The same for each caller of a version. */
  callersDroppedUntil: Time.optional(),
})
export type StoredUsageHistoryCoverage = z.infer<typeof StoredUsageHistoryCoverage>

export interface ActivityHistory {
  readonly hours: HourlyTraffic[]
  readonly rejections: RejectedRequestSummary[]
  readonly fetches: FetchSummary[]
  /** The latest downloads that did not complete, each from its start to its end. They withdraw unconfirmed fetches. */
  readonly failedDownloads?: CallerItemUsageSummary[] | undefined
  /** Requests for version lists. Their items have no version, and their counts leave out repeated responses. */
  readonly lists: CallerItemUsageSummary[]
  readonly coverage: StoredUsageHistoryCoverage
}

/** The stored form of an `ActivityHistory`. Older releases did not store the optional fields. */
export const storedActivitySchema = z.object({
  hours: z.array(HourlyTraffic.partial({ savedBytes: true }).extend({ hitBytes: z.number().optional() })),
  rejections: z.array(RejectedRequestSummary),
  fetches: z.array(FetchSummary),
  failedDownloads: z.array(CallerItemUsageSummary).optional(),
  lists: z.array(CallerItemUsageSummary).optional(),
  coverage: StoredUsageHistoryCoverage.optional(),
})

/** Estimates the fields that an older release did not store. The coverage estimate is conservative. */
export function upgradeStoredActivity(stored: z.infer<typeof storedActivitySchema>): ActivityHistory {
  const { hours, rejections, fetches, failedDownloads, lists = [], coverage = inferCoverage(fetches) } = stored
  const complete = hours.map(({ hitBytes, ...hour }) => ({
    ...hour,
    savedBytes: hour.savedBytes ?? hitBytes ?? Math.max(0, hour.sentBytes - hour.receivedBytes),
  }))
  return { hours: complete, rejections, fetches: fetches.map(inferMetadataOnly), failedDownloads, lists, coverage }
}

/** An entry without any confirmed fetch has had no download. Older releases did not store more than that. */
function inferMetadataOnly(fetch: FetchSummary): FetchSummary {
  const isNeverConfirmed = fetch.unconfirmed !== undefined && fetch.unconfirmed.previousAt === undefined
  return isNeverConfirmed ? { ...fetch, isMetadataOnly: fetch.isMetadataOnly ?? true } : fetch
}

/** Removes everything that identifies a caller. */
export function anonymizeActivity({ hours, rejections }: ActivityHistory): ActivityHistory {
  const anonymous = rejections.map(({ token: _, ...each }) => ({ ...each, caller: '', project: '' }))
  return { hours, rejections: anonymous, fetches: [], lists: [], coverage: {} }
}

function inferCoverage(fetches: readonly CallerItemUsageSummary[]): StoredUsageHistoryCoverage {
  const startedAt = fetches.map(({ firstAt }) => firstAt).sort((a, b) => a - b)[0]
  if (fetches.length < FEWEST_AFTER_DROP) return { startedAt }
  const times = fetches.map(({ lastAt }) => lastAt).sort((a, b) => a - b)
  return { startedAt, versionsDroppedUntil: times[0], callersDroppedUntil: times.at(-1) }
}
