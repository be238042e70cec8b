import type { CachedRepository, FleetUsageOfPage } from '../admin-api/inventory.ts'
import { describeFleetUsageLag } from '../admin-api/usage-lag.ts'
import { pluralize } from '../base/plural.ts'
import { printNotice } from '../command-line/terminal/output.ts'
import { formatTimeAgo } from '../command-line/terminal/time-format.ts'
import type { AdminListPage } from './api/client.ts'

/** Gives the rows of one replica the usage at all replicas. Not for `--json`, whose rows stay those of the replica. */
export function applyFleetUsage<Row extends { readonly item: string }>({
  items,
  fleetUsage,
}: FleetUsageOfPage & { readonly items: readonly Row[] }): Row[] {
  return items.map((row) => {
    const usage = fleetUsage?.[row.item]
    // A client at another replica may have used the item since this replica warmed it.
    return usage === undefined ? row : { ...row, lastUsedBy: undefined, ...usage }
  })
}

/** Says which replicas the printed usage covers. Prints nothing outside a fleet. */
export function printUsageScope(
  { replica, usageLagSeconds }: Pick<AdminListPage<unknown>, 'replica' | 'usageLagSeconds'>,
  { json }: { readonly json: boolean },
): void {
  const ownUsage = `usage covers only the replica ${replica}`
  if (replica !== undefined && json) printNotice(`${ownUsage}; --fleet counts all replicas`)
  else if (usageLagSeconds !== undefined) printNotice(describeFleetUsageLag(usageLagSeconds * 1_000))
  else if (replica !== undefined) printNotice(`${ownUsage}, because the usage in the bucket could not be read`)
}

type UsageRow = Pick<CachedRepository, 'hits' | 'lastUsedAt'>

/** Says how all replicas have used what a purge would delete. `page` is undefined if the bucket could not be listed. */
export function printFleetDownloads(
  page: (FleetUsageOfPage & { readonly items: readonly UsageRow[] }) | undefined,
): void {
  if (page === undefined) {
    printNotice('the bucket could not be listed, so it is unknown whether clients use this item')
    return
  }
  const hits = page.items.reduce((sum, item) => sum + item.hits, 0)
  const times = page.items.flatMap(({ lastUsedAt }) => lastUsedAt ?? []).sort()
  const lastUsed = formatTimeAgo(times.at(-1) ?? null)
  if (hits > 0) printNotice(`clients downloaded it ${pluralize(hits, 'time')}; it was last used ${lastUsed}`)
  printUsageScope(page, { json: false })
}

/** Prepares the pages of a list of items for printing. */
export async function* withFleetUsage<Row extends { readonly item: string }>(
  pages: AsyncIterable<AdminListPage<Row>>,
  options: { readonly json: boolean },
): AsyncGenerator<AdminListPage<Row>> {
  let hadUsage: boolean | undefined
  for await (const page of pages) {
    // The bucket can fail between two pages.
    const hasUsage = page.usageLagSeconds !== undefined
    if (page.items.length > 0 && hasUsage !== hadUsage) {
      printUsageScope(page, options)
      hadUsage = hasUsage
    }
    yield options.json ? page : { ...page, items: applyFleetUsage(page) }
  }
}
