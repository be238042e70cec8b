import { html } from 'hono/html'
import type { UnfetchedItem, WantedItem } from '../../../admin-api/wanted.ts'
import { TARGET_WORDS } from '../../operations/audit/audit-target.ts'
import { type HtmlMarkup, renderCodeBlock } from '../code-block.ts'
import {
  type HtmlContent,
  paginateRows,
  renderBreakableName,
  renderEmptyState,
  renderHtmlTable,
  renderPageHeading,
  renderPager,
  renderSection,
} from '../elements.ts'
import { formatCountWithNoun, formatDayAndTime } from '../format.ts'
import type { ConsoleAction } from './action.ts'
import {
  buildConsoleUrl,
  type ConsolePageContext,
  hasWriteRole,
  type RenderedConsolePage,
  renderCallerLinks,
  renderItemLink,
  renderOrErrorNotice,
  renderPostForm,
} from './console-page.ts'

const MAX_TARGET_LENGTH = 600
const TRANSFER_STEPS = [
  { caption: '1. At this mirror', code: 'terramirror wanted > wanted.txt' },
  {
    caption: '2. At a mirror that can reach the origins',
    code: [
      'terramirror warm --from-file wanted.txt --for terraform --pin wanted --platform linux_amd64',
      'terramirror export wanted.tar --pins wanted',
      'terramirror pin delete wanted',
    ].join('\n'),
  },
  { caption: '3. At this mirror', code: 'terramirror import wanted.tar' },
]
const SEALED_LIMITS = html`<p>This list can be incomplete. If this mirror has an item, but not the version or git tag that a plain <code>init</code> needs, the client never says which it needed. <code>terramirror exec -- terraform init</code> reports it.</p>
<p>Jobs that share a token or an IP address are one caller. If one of them fails and another then fetches a version of the same item, the failure is not shown here. A fetch through <code>exec</code> or a sidecar also hides the failures of the next 10 minutes.</p>`

/** What callers needed and the mirror does not have. */
export async function renderWantedListPage(context: ConsolePageContext): Promise<RenderedConsolePage> {
  const content = await renderOrErrorNotice(context, async () => {
    const { items, listedWithoutFetch } = await context.operations.reportWanted(context.signal)
    const list = items.length === 0 ? renderNoItems() : renderItems(context, items)
    if (listedWithoutFetch === undefined) return list
    return html`${list}${renderSection('Possibly missing', '', [SEALED_LIMITS, renderUnfetched(context, listedWithoutFetch)])}`
  })
  const lead = 'What callers needed and this mirror does not have. An entry disappears when its item arrives.'
  return { title: 'Wanted', tab: 'Wanted', main: html`${renderPageHeading('Wanted', lead)}${content}` }
}

/** Needs no confirmation, because an entry that is still needed comes back with the next request. */
export const dismissWantedEntryConsoleAction: ConsoleAction = {
  auditName: 'clearWanted',
  async run({ operations }, form, change) {
    const lines = form.getAll('line')
    change.target = `${TARGET_WORDS.wanted}${lines.join(', ')}`.slice(0, MAX_TARGET_LENGTH)
    await operations.wanted.clear(lines)
    const cursor = form.get('cursor')?.slice(0, MAX_TARGET_LENGTH)
    return cursor ? buildConsoleUrl('wanted', { cursor }) : 'wanted'
  },
}

function renderNoItems(): HtmlMarkup {
  return renderEmptyState(
    'No item is known to be missing',
    html`<p class="soft">An item appears here when a sealed mirror rejects a request for it, or when <code>terramirror exec</code> reports that it is missing.</p>`,
  )
}

function renderItems(context: ConsolePageContext, items: readonly WantedItem[]): HtmlMarkup {
  const { url, now } = context
  const page = paginateRows(items, url, ({ line }) => line)
  const renderDismissButton = ({ line }: WantedItem) => {
    // A cursor is the first line of its page, so it must be a line that stays.
    const firstToStay = page.rows.find((row) => row.line !== line)?.line ?? page.previous
    const cursor = page.previous !== undefined && html`<input type="hidden" name="cursor" value="${firstToStay}">`
    const button = html`<button name="line" value="${line}" aria-label="Dismiss ${line}">Dismiss</button>`
    return renderPostForm(context, 'dismiss', [cursor, button])
  }
  const table = renderHtmlTable('Wanted items', page.rows, [
    { title: 'Item', cell: renderLine },
    { title: 'Needed by', cell: ({ callers }) => callers.length > 0 && renderCallerLinks(callers) },
    { title: 'Last', style: 'short', cell: ({ lastRequestedAt }) => formatDayAndTime(lastRequestedAt, now) },
    hasWriteRole(context) && { title: 'Action', style: 'short', cell: renderDismissButton },
  ])
  return html`${table}${renderPager(url, formatCountWithNoun(items.length, 'item'), page)}
<p>To bring these items into an air-gapped network, run these commands. Repeat <code>--platform</code> for each platform of your clients. For OpenTofu, use <code>--for tofu</code>.</p>
${TRANSFER_STEPS.map(renderCodeBlock)}`
}

function renderLine({ line, isGuess }: WantedItem): HtmlMarkup {
  const guess = isGuess && html` <small>The version is a guess, because the client did not say which it needs.</small>`
  return html`${renderBreakableName(line)}${guess}`
}

function renderUnfetched(context: ConsolePageContext, items: readonly UnfetchedItem[]): HtmlContent {
  if (items.length === 0) return false
  // Both lists of this page share one cursor, so these keys must differ from every line.
  const page = paginateRows(items, context.url, ({ address }) => `listed ${address}`)
  const pager = renderPager(context.url, formatCountWithNoun(items.length, 'item'), page, '#possibly-missing')
  const table = renderHtmlTable('Version lists that led to no fetch', page.rows, [
    { title: 'Item', cell: ({ address }) => renderItemLink(context, address) },
    { title: 'Listed by', cell: ({ callers }) => renderCallerLinks(callers) },
    { title: 'Last', style: 'short', cell: ({ lastRequestedAt }) => formatDayAndTime(lastRequestedAt, context.now) },
  ])
  return html`<p>In the last 7 days, these callers listed an item’s versions and then fetched none. Ask them whether they need another version. A row disappears when an import adds to its item.</p>${table}${pager}`
}
