import { html } from 'hono/html'
import { describeFleetUsageLag } from '../../../admin-api/usage-lag.ts'
import type { Catalog } from '../../operations/catalog/catalog.ts'
import type { HtmlContent } from '../elements.ts'
import { formatAsSentence, formatDuration } from '../format.ts'

/** Says that the catalog's figures are old, while the bucket cannot be read. Call it after reading them. */
export function renderBucketFailureNotice({ fleetLag }: Catalog): HtmlContent {
  if (!fleetLag?.isBucketFailing || fleetLag.indexAgeMs === undefined) return undefined
  return html`<div class="notice"><p><strong>The bucket cannot be read.</strong> What is cached, and how it is used, is shown as it was ${formatDuration(fleetLag.indexAgeMs)} ago.</p></div>`
}

/** A sentence on how late the catalog's usage can be. Undefined outside a fleet. */
export function describeCatalogUsageLag({ fleetLag }: Catalog): string | undefined {
  return fleetLag && formatAsSentence(describeFleetUsageLag(fleetLag.usageMs))
}
