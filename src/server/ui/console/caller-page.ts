import { html } from 'hono/html'
import { hasGitSourcePrefix } from '../../../terraform/protocol/repository-address.ts'
import type {
  ActivityHistory,
  CallerItemUsageSummary,
  FetchSummary,
} from '../../operations/activity/activity-history.ts'
import { sortActivityByLatestRequest } from '../../operations/activity/activity-log.ts'
import { toCallerAndItemKey } from '../../operations/activity/fetch-query.ts'
import type { HtmlMarkup } from '../code-block.ts'
import { type HtmlContent, renderEmptyState, renderHtmlTable, renderPageHeading, renderSection } from '../elements.ts'
import { formatDayAndTime } from '../format.ts'
import {
  awaitPagePart,
  buildConsoleUrl,
  type ConsolePageContext,
  type RenderedConsolePage,
  renderCallerLink,
  renderItemLink,
} from './console-page.ts'
import { renderRejectedRequestsTable } from './rejections.ts'
import { CALLERS_NOT_RECORDED_NOTICE, METADATA_ONLY_NOTE } from './usage-page.ts'

const MAX_ROWS = 50
/** The time of a request that is served from memory is recorded to the minute. */
const PRECISION_MS = 60_000

/** The recent requests of one project, person, token, identity or IP address. */
export async function renderCallerPage(context: ConsolePageContext): Promise<RenderedConsolePage> {
  const { activity } = context.operations
  const name = context.url.searchParams.get('name') ?? ''
  const history = await awaitPagePart('history', activity.read())
  const rejections = history.rejections.filter(isBy(name))
  const requests = renderRecentRequests(context, history, name)
  const why = activity.recordsCallers
    ? 'Its requests may have been dropped from the history.'
    : CALLERS_NOT_RECORDED_NOTICE
  const main = html`${renderPageHeading(name, 'The latest request of this caller for each item.')}
${rejections.length > 0 && renderSection('Rejected requests', '', await renderRejectedRequestsTable(context, history, rejections, { isDetailed: true }))}
${requests || (rejections.length === 0 && renderEmptyState('No request is recorded', html`<p class="soft">${why}</p>`))}`
  return { title: name, tab: 'Usage', main }
}

/** A section with the version lists and versions that a caller got. False if there are none. */
export function renderRecentRequests(context: ConsolePageContext, history: ActivityHistory, name: string): HtmlContent {
  const [fetches, lists] = [history.fetches.filter(isBy(name)), new Set(history.lists.filter(isBy(name)))]
  const rows = sortActivityByLatestRequest<FetchSummary>([...fetches, ...lists])
  if (rows.length === 0) return false
  const attemptsOf = Map.groupBy([...fetches, ...(history.failedDownloads ?? [])], toCallerAndItemKey)
  const isUnused = (row: CallerItemUsageSummary) =>
    lists.has(row) &&
    !attemptsOf.get(toCallerAndItemKey(row))?.some(({ lastAt }) => lastAt >= row.lastAt - PRECISION_MS)
  const shown = rows.slice(0, MAX_ROWS)
  const list = renderHtmlTable('Served requests, the most recent first', shown, [
    { title: 'Item', cell: ({ item }) => renderItemLink(context, item) },
    {
      title: 'Request',
      cell: (row) => (lists.has(row) ? listRequest(row, { isUnused: isUnused(row) }) : fetchRequest(row)),
    },
    { title: 'Caller', cell: ({ caller, project }) => renderCallerLink(project === name ? caller : project || caller) },
    { title: 'When', style: 'short', cell: ({ lastAt }) => formatDayAndTime(lastAt, context.now) },
  ])
  const content = html`${list}
${shown.some(({ isMetadataOnly }) => isMetadataOnly) && METADATA_ONLY_NOTE}
${shown.some(isUnused) && unusedListNote()}
${rows.length > shown.length && html`<div class="pager"><a href="${buildConsoleUrl('usage', { caller: name })}">Show all fetches</a></div>`}`
  return renderSection('Served requests', name, content)
}

function fetchRequest({ isMetadataOnly }: FetchSummary): string {
  return isMetadataOnly ? 'Metadata only' : 'Fetch'
}

function listRequest({ item, hidden }: CallerItemUsageSummary, { isUnused }: { isUnused: boolean }): HtmlMarkup {
  const kind = hasGitSourcePrefix(item) ? 'List of refs' : 'Version list'
  const unusedNote = isUnused && html`<small>No fetch followed.</small>`
  const hiddenNote = hidden && html`<small>Hidden from this caller: ${hidden}.</small>`
  return html`${kind} ${unusedNote} ${hiddenNote}`
}

function unusedListNote(): HtmlMarkup {
  const causes =
    'If no fetch followed a version list, the client either had the version already, or did not find it in the list.'
  const advice =
    'If the job needs a version that was not hidden, search for its address and version, to see whether the mirror lacks it.'
  return html`<p class="note">${causes} ${advice}</p>`
}

function isBy(name: string): (requests: CallerItemUsageSummary) => boolean {
  return ({ caller, project }) => name !== '' && (caller === name || project === name)
}
