import { html } from 'hono/html'
import type { ActivityHistory, RejectedRequestSummary } from '../../operations/activity/activity-history.ts'
import { sortActivityByLatestRequest } from '../../operations/activity/activity-log.ts'
import { findHidingRule } from '../../operations/explain/explain-request.ts'
import type { HtmlMarkup } from '../code-block.ts'
import { paginateRows, renderHtmlTable, renderPager } from '../elements.ts'
import { formatCountWithNoun, formatDayAndTime } from '../format.ts'
import { type ConsolePageContext, renderCallerLinks, renderItemLink } from './console-page.ts'
import { renderLogMessageAsHtml } from './message.ts'
import { getRemedy } from './remedies.ts'
import { findResolution } from './resolution.ts'

const ROWS = 10
const DETAILED_ROWS = 50

/**
 * Shows rejections with their callers, cause and remedy: one row per item and cause, most recent first. `isDetailed`
 * adds request IDs, and shows more rows.
 */
export async function renderRejectedRequestsTable(
  context: ConsolePageContext,
  history: ActivityHistory,
  rejections: readonly RejectedRequestSummary[],
  { isDetailed = false } = {},
): Promise<HtmlMarkup> {
  const size = isDetailed ? DETAILED_ROWS : ROWS
  const groups = Map.groupBy(sortActivityByLatestRequest(rejections), keyOf)
  const rows = Array.from(groups.values(), summarizeGroup)
  const page = paginateRows(rows, context.url, keyOf, size)
  const shown = page.rows.map(async (row) => ({ ...row, resolution: await findResolution(context, row, history) }))
  const list = renderHtmlTable('Rejected requests, the most recent first', await Promise.all(shown), [
    {
      title: 'What',
      style: 'what',
      cell: ({ item, callers }) =>
        html`${item === '' ? 'Access' : renderItemLink(context, item)} <small>${callers.length > 0 && html`for ${renderCallerLinks(callers)}`}</small>`,
    },
    {
      title: 'When',
      style: 'when',
      cell: ({ lastAt, count }) =>
        html`${formatDayAndTime(lastAt, context.now)} <small>${count === 0 ? 'noticed by the mirror' : formatCountWithNoun(count, 'time')}</small>`,
    },
    {
      title: 'Why',
      cell: ({ message: text, token, code, requestId, resolution }) =>
        html`${renderLogMessageAsHtml(resolution ? text.replace(/^it is hidden/, 'it was hidden') : text)} ${token && renderLogMessageAsHtml(token)} <small><code>${code}</code>${isDetailed && requestId && html`, request <code>${requestId}</code>`}</small>`,
    },
    { title: 'What to do', style: 'what', cell: (row) => row.resolution ?? findRemedy(context, row) },
  ])
  return html`${list}${rows.length > size && renderPager(context.url, formatCountWithNoun(rows.length, 'cause'), page)}`
}

/** Each rejected token, and each rule that hides an item, is a cause of its own. */
function keyOf(rejection: RejectedRequestSummary): string {
  const { item, code, token, constraint } = rejection
  return [item, code, token, constraint, findHidingRule(rejection)].filter(Boolean).join(' ')
}

/** The mirror also records a change that it notices itself. That is no request, and has fewer details. */
function summarizeGroup(group: readonly RejectedRequestSummary[]) {
  const requests = group.filter(({ requestId }) => requestId !== '')
  const entries = requests.length > 0 ? requests : group
  return {
    ...(entries[0] as RejectedRequestSummary),
    count: requests.reduce((sum, { count }) => sum + count, 0),
    callers: [...new Set(requests.map(({ caller, project }) => project || caller))].filter(Boolean),
  }
}

/** What an operator can do at this mirror, which may be sealed or a sidecar. */
export function findRemedy({ catalog, operations }: ConsolePageContext, rejection: RejectedRequestSummary): string {
  const [address = ''] = rejection.item.split(' ')
  const entry = catalog.buildEntry(address, [])
  return getRemedy(rejection, { isSealed: catalog.isSealed(entry), hasParent: operations.hasParent(entry.origin) })
}
