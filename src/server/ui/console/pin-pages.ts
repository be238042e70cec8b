import { html } from 'hono/html'
import prettyBytes from 'pretty-bytes'
import { CATALOG_PAGE_SIZE } from '../../operations/catalog/catalog.ts'
import { renderBucketFailureNotice } from '../catalog/fleet-lag.ts'
import type { HtmlMarkup } from '../code-block.ts'
import {
  paginateRows,
  readPageCursor,
  renderBreakableName,
  renderEmptyState,
  renderForwardOnlyPager,
  renderHtmlTable,
  renderPageHeading,
  renderPager,
  renderSection,
  renderStatusBadge,
} from '../elements.ts'
import { formatAsSentence, formatCountWithNoun, formatDayAndTime } from '../format.ts'
import {
  buildConsoleUrl,
  type ConsolePageContext,
  hasWriteRole,
  type RenderedConsolePage,
  renderItemLink,
} from './console-page.ts'

const REPLICA_ONLY = ' The bucket could not be listed, so archives and sizes are only those at this replica.'

/** All pin sets, by name. */
export async function renderPinSetListPage(context: ConsolePageContext): Promise<RenderedConsolePage> {
  const { operations, catalog, url, now } = context
  const { items, next } = await operations.pins.list({ ...readPageCursor(url), limit: CATALOG_PAGE_SIZE })
  const list = renderHtmlTable('Pin sets', items, [
    {
      title: 'Name',
      cell: ({ name, incomplete }) =>
        html`<a href="${buildConsoleUrl('pin-set', { name })}">${name}</a> ${incomplete && html`<small>${renderStatusBadge('warning', 'Incomplete')}</small>`}`,
    },
    { title: 'Changed', style: 'short', cell: ({ updatedAt }) => formatDayAndTime(updatedAt, now) },
    { title: 'Entries', style: 'number', cell: ({ items }) => items.length.toLocaleString('en') },
    { title: 'Cached archives', style: 'number', cell: ({ held }) => held.toLocaleString('en') },
    { title: 'Size', style: 'number', cell: ({ bytes }) => prettyBytes(bytes) },
  ])
  const empty = renderEmptyState(
    'No pin sets',
    html`<p class="soft">Pin an item on its page, or with <code>terramirror pin</code>.</p>`,
  )
  const where = items.some(({ replica }) => replica !== undefined) ? REPLICA_ONLY : ''
  const main = html`${renderPageHeading('Pin sets', `Pinned items are protected from eviction and purge.${where}`)}${renderBucketFailureNotice(catalog)}
${items.length === 0 ? empty : list}${renderForwardOnlyPager(url, next)}`
  return { title: 'Pin sets', tab: 'Pins', main }
}

/** The entries of one pin set. */
export async function renderPinSetPage(context: ConsolePageContext): Promise<RenderedConsolePage> {
  const { operations, url, now } = context
  const set = await operations.pins.get(url.searchParams.get('name')?.slice(0, 100) ?? '')
  const { name, items, refs = [], incomplete, held, bytes, updatedAt, replica } = set
  const page = paginateRows(items, url, (item) => item)
  const entries = renderHtmlTable('Entries of this pin set', page.rows, [
    { title: 'Item', cell: (item) => renderItemLink(context, item) },
    { title: 'Covers', cell: describeScope },
    hasWriteRole(context) && { title: 'Action', style: 'short', cell: renderUnpinLink },
  ])
  const commits = renderHtmlTable('Git refs of this pin set', refs, [
    { title: 'Repository', cell: ({ repository }) => renderItemLink(context, repository) },
    { title: 'Ref', cell: ({ ref }) => renderBreakableName(ref) },
    { title: 'Commit', cell: ({ commit }) => html`<code>${commit}</code>` },
  ])
  const main = html`<div class="head"><div><p class="up"><a href="pins">Pin sets</a></p><h1>${name}</h1>
<p class="soft">Protects ${formatCountWithNoun(held, 'cached archive')} (${prettyBytes(bytes)}). Changed: ${formatDayAndTime(updatedAt, now)}.${replica !== undefined && REPLICA_ONLY}</p></div></div>${renderBucketFailureNotice(context.catalog)}
${incomplete && html`<div class="notice"><p><strong>This set is incomplete.</strong> ${formatAsSentence(incomplete)}</p></div>`}
${renderSection('Entries', formatCountWithNoun(items.length, 'entry'), html`${entries}${items.length > page.rows.length && renderPager(url, '', page)}`)}
${refs.length > 0 && renderSection('Git refs', 'The commits that an export delivers', commits)}`
  return { title: `Pin set ${name}`, tab: 'Pins', main }
}

function renderUnpinLink(item: string): HtmlMarkup {
  return html`<a href="${buildConsoleUrl('unpin', { q: item })}" aria-label="Unpin ${item}">Unpin…</a>`
}

function describeScope(item: string): string {
  const [, version, platform] = item.split(' ')
  return platform ?? (version === undefined ? 'All versions' : 'The whole version')
}
