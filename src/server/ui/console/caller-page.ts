import { html } from 'hono/html'
import { isRepositoryName } from '../../../terraform/protocol/repository-address.ts'
import { newestFirst } from '../../operations/activity/activity-log.ts'
import type { ActivityRecord, Requests } from '../../operations/activity/activity-record.ts'
import { callerAndAddress } from '../../operations/activity/fetch-query.ts'
import { type Content, emptyState, heading, section, table } from '../elements.ts'
import { formatMoment } from '../format.ts'
import { type ConsolePage, type ConsoleVisit, callerLink, consoleLink, itemLink } from './console-visit.ts'
import { rejectionTable } from './rejections.ts'
import { NOT_RECORDED } from './usage-page.ts'

const MAX_ROWS = 50
/** The time of a request that is served from memory is recorded to the minute. */
const PRECISION_MS = 60_000

/** The recent requests of one project, person, token, identity or IP address. */
export async function callerPage(visit: ConsoleVisit): Promise<ConsolePage> {
  const { activity } = visit.operations
  const name = visit.url.searchParams.get('name') ?? ''
  const history = await activity.read()
  const rejections = history.rejections.filter(isBy(name))
  const requests = recentRequests(visit, history, name)
  const why = activity.recordsCallers ? 'Its requests may have been dropped from the history.' : NOT_RECORDED
  const main = html`${heading(name, 'The latest request of this caller for each item.')}
${rejections.length > 0 && section('Rejected requests', '', rejectionTable(visit, rejections, { isDetailed: true }))}
${requests || (rejections.length === 0 && emptyState('No request is recorded', html`<p class="soft">${why}</p>`))}`
  return { title: name, tab: 'Usage', main }
}

/** A section with the version lists and versions that a caller got. False if there are none. */
export function recentRequests(visit: ConsoleVisit, history: ActivityRecord, name: string): Content {
  const [fetches, lists] = [history.fetches.filter(isBy(name)), new Set(history.lists.filter(isBy(name)))]
  const rows = newestFirst([...fetches, ...lists])
  if (rows.length === 0) return false
  const fetchesOf = Map.groupBy(fetches, callerAndAddress)
  const isUnused = (row: Requests) =>
    lists.has(row) && !fetchesOf.get(callerAndAddress(row))?.some(({ lastAt }) => lastAt >= row.lastAt - PRECISION_MS)
  const shown = rows.slice(0, MAX_ROWS)
  const list = table('Served requests, the most recent first', shown, [
    { title: 'Item', cell: ({ item }) => itemLink(visit, item) },
    {
      title: 'Request',
      cell: (row) =>
        lists.has(row)
          ? html`${isRepositoryName(row.item) ? 'List of refs' : 'Version list'} ${isUnused(row) && html`<small>No fetch followed.</small>`}`
          : 'Fetch',
    },
    { title: 'Caller', cell: ({ caller, project }) => callerLink(project === name ? caller : project || caller) },
    { title: 'When', style: 'short', cell: ({ lastAt }) => formatMoment(lastAt, visit.now) },
  ])
  const content = html`${list}
${shown.some(isUnused) && html`<p class="note">If no fetch followed a version list, the client either had the version already, or did not find it in the list. Search for the address and the version that the job needs, to see whether a policy hides that version or the mirror lacks it. For a caller with a named policy, use <code>terramirror explain --policy</code>.</p>`}
${rows.length > shown.length && html`<div class="pager"><a href="${consoleLink('usage', { caller: name })}">Show all fetches</a></div>`}`
  return section('Served requests', name, content)
}

function isBy(name: string): (requests: Requests) => boolean {
  return ({ caller, project }) => name !== '' && (caller === name || project === name)
}
