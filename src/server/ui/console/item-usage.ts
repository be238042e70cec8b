import { html } from 'hono/html'
import type { ActivityHistory } from '../../operations/activity/activity-history.ts'
import { queryUsageHistory } from '../../operations/activity/fetch-query.ts'
import { describeCatalogUsageLag } from '../catalog/fleet-lag.ts'
import type { HtmlMarkup } from '../code-block.ts'
import { type ConsoleItem, isAboutItem } from './console-item.ts'
import type { ConsolePageContext } from './console-page.ts'

/** A single mirror forgets the usage of an archive that it deletes. A fleet's bucket keeps it. */
const COUNTED_SINCE_CACHED = 'Downloads are counted while an archive is cached, so a purge or an eviction resets them.'

/** Says what the columns "Last used" and "Downloads" cover. */
export function renderDownloadsNote({ catalog }: ConsolePageContext): HtmlMarkup {
  return html`<p class="note">${describeCatalogUsageLag(catalog) ?? COUNTED_SINCE_CACHED}</p>`
}

/** Who fetched an item, the most recent first, and what the history can lack. */
export function findItemFetches(history: ActivityHistory, subject: ConsoleItem) {
  // A module's version need not be a valid constraint.
  const { items, coverage } = queryUsageHistory(history, { address: subject.address, limit: Number.POSITIVE_INFINITY })
  return { fetches: items.filter((each) => isAboutItem(subject, each)), coverage }
}
