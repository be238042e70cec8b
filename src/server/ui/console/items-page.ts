import { html } from 'hono/html'
import { type CatalogQuery, OPERATOR } from '../../operations/catalog/catalog.ts'
import { CATALOG_KINDS, SECTIONS } from '../catalog/catalog-visit.ts'
import { COUNTING, INCOMPLETE, NEWEST, originSelect, readQuery } from '../catalog/list-page.ts'
import { breakable, emptyState, heading, pager, table, withQuery } from '../elements.ts'
import { formatAge, formatCount } from '../format.ts'
import { formatSize } from '../state-line.ts'
import { type ConsolePage, type ConsoleVisit, consoleLink } from './console-visit.ts'

const ORDERS: Record<CatalogQuery['order'], string> = {
  size: 'Largest first',
  used: 'Last used first',
  unused: 'Least recently used first',
}

/** Everything that is cached or in-house, by size or last use. */
export async function itemsPage({ catalog, url, now }: ConsoleVisit): Promise<ConsolePage> {
  const kind = CATALOG_KINDS.find((each) => each === url.searchParams.get('kind')) ?? 'provider'
  const order = (['used', 'unused'] as const).find((each) => each === url.searchParams.get('order')) ?? 'size'
  const query = readQuery(url)
  const page = await catalog.list(OPERATOR, { ...query, kind, order })
  if (page === 'counting') return { title: 'Items', tab: 'Items', main: html`${heading('Items')}${COUNTING}` }
  const list = table(`${SECTIONS[kind].title}: ${ORDERS[order]}`, page.rows, [
    {
      title: 'Name',
      cell: ({ address, path, origin }) =>
        html`<a href="${consoleLink('item', { q: address })}">${breakable(path)}</a> <small>${origin}</small>`,
    },
    kind !== 'repository' && NEWEST,
    { title: 'Last used', style: 'short', cell: ({ lastUsedAt }) => formatAge(lastUsedAt, now) },
    { title: 'Downloads', style: 'number', cell: ({ hits }) => hits.toLocaleString('en') },
    { title: 'Size', style: 'number', cell: ({ size }) => formatSize(size) },
  ])
  const empty = emptyState(
    `No cached ${kind} matches`,
    html`<p class="soft">Items appear here when a client or a job fetches them.</p>`,
  )
  const main = html`${heading('Items', 'What is cached or published in-house, by size and last use.')}${page.isIncomplete && INCOMPLETE}
<nav class="filter" aria-label="Kinds">${CATALOG_KINDS.map((each) => html`<a href="${withQuery(url, { kind: each, origin: '' })}"${each === kind && html` aria-current="true"`}>${SECTIONS[each].title}</a>`)}</nav>
<form class="search" role="search" aria-label="Search items"><input type="hidden" name="kind" value="${kind}">
<input type="search" name="q" value="${query.q}" aria-label="Search items" placeholder="Name, version or platform">
${originSelect(page, query.origin)}
<select name="order" aria-label="Order">${Object.entries(ORDERS).map(([value, label]) => html`<option value="${value}"${value === order && html` selected`}>${label}</option>`)}</select>
<button class="primary">Show</button></form>
${page.rows.length === 0 ? empty : html`${list}${pager(url, formatCount(page.total ?? 0, kind), page)}`}`
  return { title: 'Items', tab: 'Items', main }
}
