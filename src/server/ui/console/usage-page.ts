import { html } from 'hono/html'
import type { Fetch, UsageCoverage } from '../../../admin-api/usage.ts'
import { describeCoverage } from '../../../admin-api/usage-caveats.ts'
import { PAGE_SIZE } from '../../operations/catalog/catalog.ts'
import type { Markup } from '../code-block.ts'
import { emptyState, heading, pager, table, withQuery } from '../elements.ts'
import { formatClock, formatDate, formatMoment, formatSentence } from '../format.ts'
import { type ConsolePage, type ConsoleVisit, callerLink, itemLink, orNotice } from './console-visit.ts'

export const NOT_RECORDED = html`Callers are not recorded, because <code>history.callers</code> is off.`

/** Which callers fetched which versions. */
export async function usagePage(visit: ConsoleVisit): Promise<ConsolePage> {
  const { url, operations } = visit
  const [address, version, caller, after] = ['address', 'version', 'caller', 'cursor'].map(
    (name) => url.searchParams.get(name)?.trimStart().slice(0, 1_500) || undefined,
  )
  const list = await orNotice(visit, async () => {
    if (!operations.activity.recordsCallers) return emptyState('Nothing is recorded', html`<p>${NOT_RECORDED}</p>`)
    const { items, next, coverage } = await operations.activity.listFetches({
      address: address?.trim(),
      version,
      caller,
      after,
      limit: PAGE_SIZE,
    })
    if (items.length === 0)
      return emptyState(
        'No recorded fetch matches',
        html`${caveats(coverage)}<p class="note">Name an item as <code>hashicorp/aws</code> or <code>vpc</code>, and versions as <code>5.71.0</code>, <code>4.x</code> or <code>&lt; 5</code>.</p>`,
      )
    const first =
      after === undefined ? 'Most recent first' : html`<a href="${withQuery(url, {})}">Back to the most recent</a>`
    return html`${fetchTable(visit, items)}${pager(url, first, { next })}${caveats(coverage)}`
  })
  const main = html`${heading('Who uses what', 'Who last fetched each version. Clients with a warm plugin cache fetch nothing, so a caller can use a version for longer than is shown here.')}
<form class="search" role="search" aria-label="Search fetches">
<input type="search" name="address" value="${address}" aria-label="Provider, module or repository" placeholder="hashicorp/aws">
<input type="search" name="version" value="${version}" aria-label="Versions" placeholder="Versions, such as 4.x">
<input type="search" name="caller" value="${caller}" aria-label="Caller or project" placeholder="Caller or project">
<button class="primary">Search</button></form>
${list}`
  return { title: 'Who uses what', tab: 'Usage', main }
}

/** What a list of fetches may lack. */
export function caveats(coverage: UsageCoverage): Markup {
  const lines = describeCoverage(coverage, (time) => `${formatDate(time)} ${formatClock(time)}`)
  return html`<p class="note">${lines.map(formatSentence).join(' ')}</p>`
}

export function fetchTable(visit: ConsoleVisit, fetches: readonly Fetch[]): Markup {
  return table('Fetches, the most recent first', fetches, [
    { title: 'Item', cell: ({ item }) => itemLink(visit, item) },
    {
      title: 'Last fetched by',
      cell: ({ caller, project }) =>
        html`${callerLink(project ?? caller)} ${project !== null && html`<small>${caller}</small>`}`,
    },
    { title: 'First', style: 'short', cell: ({ firstFetchedAt }) => formatMoment(firstFetchedAt, visit.now) },
    { title: 'Last', style: 'short', cell: ({ lastFetchedAt }) => formatMoment(lastFetchedAt, visit.now) },
  ])
}
