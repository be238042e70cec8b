import { html } from 'hono/html'
import type { Fetch, UsageCoverage } from '../../../admin-api/usage.ts'
import { describeCoverage } from '../../../admin-api/usage-caveats.ts'
import { compareVersions, type Version } from '../../../terraform/protocol/versions/version.ts'
import { requestInvalid } from '../../admin/request-problems.ts'
import { addressOf } from '../../operations/activity/name-query.ts'
import { PAGE_SIZE } from '../../operations/catalog/catalog.ts'
import type { Markup } from '../code-block.ts'
import { formatCsv } from '../csv.ts'
import { emptyState, heading, pageOf, pager, positionIn, table, withQuery } from '../elements.ts'
import { formatClock, formatCount, formatDate, formatMoment, formatSentence } from '../format.ts'
import {
  type ConsolePage,
  type ConsoleVisit,
  callerLink,
  callerLinks,
  consoleLink,
  itemLink,
  orNotice,
} from './console-visit.ts'

export const NOT_RECORDED = html`Callers are not recorded, because <code>history.callers</code> is off.`
const ALL = { limit: Number.POSITIVE_INFINITY }
const GROUPINGS = { '': 'By caller', version: 'By version' }

/** Which callers fetched which versions. */
export async function usagePage(visit: ConsoleVisit): Promise<ConsolePage> {
  const { url, operations } = visit
  const filters = readFilters(url)
  const group = url.searchParams.get('group') === 'version' ? 'version' : ''
  const list = await orNotice(visit, async () => {
    if (!operations.activity.recordsCallers) return emptyState('Nothing is recorded', html`<p>${NOT_RECORDED}</p>`)
    const part = group === 'version' ? ALL : { ...positionIn(url), limit: PAGE_SIZE }
    const { items, next, coverage } = await operations.activity.listFetches({ ...filters, ...part })
    if (items.length === 0)
      return emptyState(
        'No recorded fetch matches',
        html`${caveats(visit, coverage)}<p class="note">Name an item as <code>hashicorp/aws</code> or <code>vpc</code>, and versions as <code>5.71.0</code>, <code>4.x</code> or <code>&lt; 5</code>.</p>`,
      )
    if (group === 'version') return html`${versionTable(visit, items)}${caveats(visit, coverage)}`
    const first =
      'after' in part ? html`<a href="${withQuery(url, {})}">Back to the most recent</a>` : 'Most recent first'
    return html`${fetchTable(visit, items)}${pager(url, first, { next })}${caveats(visit, coverage)}`
  })
  const download =
    operations.activity.recordsCallers &&
    html`<a class="button" href="${consoleLink('usage-csv', filters)}">Download as CSV</a>`
  const main = html`${heading('Who uses what', 'Who last fetched each version. Clients with a warm plugin cache fetch nothing, so a caller can use a version for longer than is shown here.', download)}
<nav class="filter" aria-label="Grouping">${Object.entries(GROUPINGS).map(([value, label]) => html`<a href="usage${withQuery(url, { group: value })}"${value === group && html` aria-current="true"`}>${label}</a>`)}</nav>
<form class="search" role="search" aria-label="Search fetches">${group && html`<input type="hidden" name="group" value="${group}">`}
<input type="search" name="address" value="${filters.address}" aria-label="Provider, module or repository" placeholder="hashicorp/aws">
<input type="search" name="version" value="${filters.version}" aria-label="Versions" placeholder="Versions, such as 4.x">
<input type="search" name="caller" value="${filters.caller}" aria-label="Caller or project" placeholder="Caller or project">
<button class="primary">Search</button></form>
${list}`
  return { title: 'Who uses what', tab: 'Usage', main }
}

/**
 * Lists all fetches that match the filters of the usage page.
 * @throws MirrorError `REQUEST_INVALID`, or the same errors as `listFetches`
 */
export async function usageCsv({ url, operations: { activity } }: ConsoleVisit): Promise<string> {
  if (!activity.recordsCallers) throw requestInvalid(['callers are not recorded, because history.callers is off'])
  const { items } = await activity.listFetches({ ...readFilters(url), ...ALL })
  return formatCsv([
    ['address', 'version', 'caller', 'project', 'firstFetchedAt', 'lastFetchedAt'],
    ...items.map(({ item, caller, project, firstFetchedAt, lastFetchedAt }) => [
      addressOf(item),
      versionOf(item),
      caller,
      project ?? '',
      firstFetchedAt,
      lastFetchedAt,
    ]),
  ])
}

/** What a list of fetches may lack. */
export function caveats({ operations }: ConsoleVisit, coverage: UsageCoverage): Markup {
  const isFleet = operations.replica !== undefined
  const lines = describeCoverage({ ...coverage, isFleet }, (time) => `${formatDate(time)} ${formatClock(time)}`)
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

/** One row for each version, by address, the newest version first. `fetches` are the most recent first. */
function versionTable(visit: ConsoleVisit, fetches: readonly Fetch[]): Markup {
  const versions = Array.from(
    Map.groupBy(fetches, ({ item }) => item),
    ([item, group]) => ({
      item,
      address: addressOf(item),
      version: versionOf(item),
      callers: [...new Set(group.map(({ caller, project }) => project ?? caller))],
      lastFetchedAt: (group[0] as Fetch).lastFetchedAt,
    }),
  ).sort((a, b) => a.address.localeCompare(b.address, 'en') || compareVersions(b.version, a.version))
  const page = pageOf(versions, visit.url, ({ item }) => item)
  const list = table('Fetched versions, by address', page.rows, [
    { title: 'Item', cell: ({ item }) => itemLink(visit, item) },
    {
      title: 'Callers',
      style: 'short',
      cell: ({ address, version, callers }) =>
        html`<a href="${consoleLink('usage', { ...readFilters(visit.url), address, version })}">${formatCount(callers.length, 'caller')}</a>`,
    },
    { title: 'Most recent', cell: ({ callers }) => callerLinks(callers) },
    { title: 'Last fetched', style: 'short', cell: ({ lastFetchedAt }) => formatMoment(lastFetchedAt, visit.now) },
  ])
  return html`${list}${pager(visit.url, formatCount(versions.length, 'version'), page)}`
}

/** Empty for a repository. */
function versionOf(item: string): Version {
  return (item.split(' ')[1] ?? '') as Version
}

function readFilters({ searchParams }: URL): Record<'address' | 'version' | 'caller', string> {
  const read = (name: string) => searchParams.get(name)?.trim().slice(0, 1_500) ?? ''
  return { address: read('address'), version: read('version'), caller: read('caller') }
}
