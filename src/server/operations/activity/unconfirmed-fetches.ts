import type { CallerItemUsageSummary, FetchSummary } from './activity-history.ts'

/**
 * A client with its own copy of a version requests only the metadata, so that request counts as a fetch. It is
 * unconfirmed, and is withdrawn if the download that follows it fails. The two may reach different replicas, whose
 * histories are merged in any order.
 */

/** How long before a download its metadata may be recorded. A cached response is recorded only once a minute. */
const LEAD_MS = 2 * 60_000
/** After this time, the download that followed a request has ended, and every replica has saved its result. */
const SETTLED_MS = 20 * 60_000

/** What is unconfirmed once two entries of the same caller and item are merged. */
export function mergeUnconfirmed(a: FetchSummary, b: FetchSummary): FetchSummary['unconfirmed'] {
  const settledUntil = Math.max(a.lastAt, b.lastAt) - SETTLED_MS
  const requests = [a, b].flatMap(({ unconfirmed, lastAt }) => (unconfirmed ? [unconfirmed.since, lastAt] : []))
  const confirmed = [a, b].flatMap(({ unconfirmed, lastAt }) => (unconfirmed ? (unconfirmed.previousAt ?? []) : lastAt))
  const previousAt = Math.max(...confirmed, ...requests.filter((at) => at < settledUntil))
  const open = requests.filter((at) => at > previousAt)
  if (open.length === 0) return undefined
  return { since: Math.min(...open), ...(Number.isFinite(previousAt) && { previousAt }) }
}

/** Removes from `fetch` the requests that led to `failure`. Undefined if the caller has no other fetch of the item. */
export function withdrawUnconfirmed(
  fetch: FetchSummary,
  failure: CallerItemUsageSummary | undefined,
): FetchSummary | undefined {
  if (fetch.unconfirmed === undefined || failure === undefined) return fetch
  const ledToFailure = (at: number) => at >= failure.firstAt - LEAD_MS && at <= failure.lastAt
  if (!ledToFailure(fetch.lastAt)) return fetch
  const { unconfirmed, ...confirmed } = fetch
  const lastAt = ledToFailure(unconfirmed.since) ? unconfirmed.previousAt : unconfirmed.since
  return lastAt === undefined ? undefined : { ...confirmed, lastAt }
}

/** Joins the periods of failures that follow each other closely. Otherwise, only the later failure still matters. */
export function mergeFailedDownloads(a: CallerItemUsageSummary, b: CallerItemUsageSummary): CallerItemUsageSummary {
  const [earlier, later] = a.lastAt > b.lastAt ? [b, a] : [a, b]
  if (later.firstAt - earlier.lastAt > LEAD_MS) return later
  return { ...later, firstAt: Math.min(a.firstAt, b.firstAt), count: a.count + b.count }
}
