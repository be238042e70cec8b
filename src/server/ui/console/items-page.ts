import { html } from 'hono/html'
import prettyBytes from 'pretty-bytes'
import { type CatalogQuery, OPERATOR_CATALOG_PERMISSIONS } from '../../operations/catalog/catalog.ts'
import type { CatalogEntry } from '../../operations/catalog/catalog-entry.ts'
import { CATALOG_KINDS, CATALOG_SECTIONS } from '../catalog/catalog-page-context.ts'
import { renderBucketFailureNotice } from '../catalog/fleet-lag.ts'
import { formatLastUse } from '../catalog/last-use.ts'
import {
  CACHE_LOADING_NOTICE,
  CATALOG_INCOMPLETE_NOTICE,
  CATALOG_NEWEST_VERSION_COLUMN,
  readCatalogQuery,
  renderOriginSelect,
} from '../catalog/list-page.ts'
import {
  renderBreakableName,
  renderEmptyState,
  renderHtmlTable,
  renderPageHeading,
  renderPager,
  updateQueryString,
} from '../elements.ts'
import { formatCountWithNoun } from '../format.ts'
import { buildConsoleUrl, type ConsolePageContext, type RenderedConsolePage } from './console-page.ts'
import { renderDownloadsNote } from './item-usage.ts'

const ORDERS: Record<CatalogQuery['order'], string> = {
  size: 'Largest first',
  used: 'Last used first',
  unused: 'Least recently used first',
}

/** Everything that is cached or in-house, by size or last use. */
export async function renderItemListPage(context: ConsolePageContext): Promise<RenderedConsolePage> {
  const { catalog, operations, url, now } = context
  const kind = CATALOG_KINDS.find((each) => each === url.searchParams.get('kind')) ?? 'provider'
  const order = (['used', 'unused'] as const).find((each) => each === url.searchParams.get('order')) ?? 'size'
  const query = readCatalogQuery(url)
  const page = await catalog.list(OPERATOR_CATALOG_PERMISSIONS, { ...query, kind, order })
  if (page === 'counting')
    return { title: 'Items', tab: 'Items', main: html`${renderPageHeading('Items')}${CACHE_LOADING_NOTICE}` }
  const list = renderHtmlTable(`${CATALOG_SECTIONS[kind].title}: ${ORDERS[order]}`, page.rows, [
    {
      title: 'Name',
      cell: ({ address, path, origin }) =>
        html`<a href="${buildConsoleUrl('item', { q: address })}">${renderBreakableName(path)}</a> <small>${origin}</small>`,
    },
    kind !== 'repository' && CATALOG_NEWEST_VERSION_COLUMN,
    { title: 'Pinned', style: 'short', cell: (row) => describePins(context, row) },
    { title: 'Last used', style: 'short', cell: (row) => formatLastUse(row, now) },
    { title: 'Downloads', style: 'number', cell: ({ hits }) => hits.toLocaleString('en') },
    { title: 'Size', style: 'number', cell: ({ size }) => prettyBytes(size) },
  ])
  const empty = renderEmptyState(
    `No cached ${kind} matches`,
    html`<p class="soft">Items appear here when a client or a job fetches them.</p>`,
  )
  const kindLinks = CATALOG_KINDS.map((each) => {
    const current = each === kind && html` aria-current="true"`
    return html`<a href="${updateQueryString(url, { kind: each, origin: '' })}"${current}>${CATALOG_SECTIONS[each].title}</a>`
  })
  const orderOptions = Object.entries(ORDERS).map(
    ([value, label]) => html`<option value="${value}"${value === order && html` selected`}>${label}</option>`,
  )
  const where = operations.replica === undefined ? '' : ' in the bucket'
  const main = html`${renderPageHeading('Items', `What is cached${where} or published in-house, by size and last use.`)}${renderBucketFailureNotice(catalog)}${page.isIncomplete && CATALOG_INCOMPLETE_NOTICE}
<nav class="filter" aria-label="Kinds">${kindLinks}</nav>
<form class="search" role="search" aria-label="Search items"><input type="hidden" name="kind" value="${kind}">
<input type="search" name="q" value="${query.q}" aria-label="Search items" placeholder="Name, version or platform">
${renderOriginSelect(page, query.origin)}
<select name="order" aria-label="Order">${orderOptions}</select>
<button class="primary">Show</button></form>
${page.rows.length === 0 ? empty : html`${list}${renderPager(url, formatCountWithNoun(page.total ?? 0, kind), page)}${renderDownloadsNote(context)}`}`
  return { title: 'Items', tab: 'Items', main }
}

function describePins({ catalog }: ConsolePageContext, { items }: CatalogEntry): string | undefined {
  const pinned = items.filter((item) => catalog.isPinned(item)).length
  if (pinned === 0) return undefined
  return pinned === items.length ? 'Pinned' : 'Partly pinned'
}
