import { html } from 'hono/html'
import { TARGET_WORDS } from '../../operations/audit/audit-target.ts'
import { type HtmlMarkup, renderCodeBlock } from '../code-block.ts'
import {
  paginateRows,
  renderBreakableName,
  renderEmptyState,
  renderHtmlTable,
  renderPageHeading,
  renderPager,
} from '../elements.ts'
import { formatCountWithNoun, formatDayAndTime } from '../format.ts'
import type { ConsoleAction } from './action.ts'
import {
  type ConsolePageContext,
  hasWriteRole,
  type RenderedConsolePage,
  renderCallerLinks,
  renderOrErrorNotice,
  renderPostForm,
} from './console-page.ts'

const MAX_TARGET_LENGTH = 600
const TRANSFER_STEPS = [
  { caption: '1. At this mirror', code: 'terramirror wanted > wanted.txt' },
  {
    caption: '2. At a mirror that can reach the origins, with a --platform for each of your platforms',
    code: 'terramirror warm --from-file wanted.txt --pin wanted\nterramirror export wanted.tar --pins wanted',
  },
  { caption: '3. At this mirror', code: 'terramirror import wanted.tar' },
]

/** What callers needed and the mirror does not have. */
export async function renderWantedListPage(context: ConsolePageContext): Promise<RenderedConsolePage> {
  const { operations, url, signal, now } = context
  const list = await renderOrErrorNotice(context, async () => {
    const items = await operations.wanted.list(signal)
    if (items.length === 0)
      return renderEmptyState(
        'No missing items',
        html`<p class="soft">An item appears here when a sealed mirror rejects a request for it, or when <code>terramirror exec</code> reports that it is missing.</p>`,
      )
    const page = paginateRows(items, url, ({ line }) => line)
    return html`${renderHtmlTable('Wanted items', page.rows, [
      { title: 'Item', cell: ({ line }) => renderBreakableName(line) },
      { title: 'Needed by', cell: ({ callers }) => callers.length > 0 && renderCallerLinks(callers) },
      { title: 'Last', style: 'short', cell: ({ lastRequestedAt }) => formatDayAndTime(lastRequestedAt, now) },
      hasWriteRole(context) && { title: 'Action', style: 'short', cell: ({ line }) => dismissButton(context, line) },
    ])}${renderPager(url, formatCountWithNoun(items.length, 'item'), page)}
<p>To bring these items into an air-gapped network, run these commands:</p>
${TRANSFER_STEPS.map(renderCodeBlock)}`
  })
  const lead = 'What callers needed and this mirror does not have. An entry disappears when its item arrives.'
  return { title: 'Wanted', tab: 'Wanted', main: html`${renderPageHeading('Wanted', lead)}${list}` }
}

/** Needs no confirmation, because an entry that is still needed comes back with the next request. */
export const dismissWantedEntryConsoleAction: ConsoleAction = {
  auditName: 'clearWanted',
  async run({ operations }, form, change) {
    const lines = form.getAll('line')
    change.target = `${TARGET_WORDS.wanted}${lines.join(', ')}`.slice(0, MAX_TARGET_LENGTH)
    await operations.wanted.clear(lines)
    return 'wanted'
  },
}

function dismissButton(context: ConsolePageContext, line: string): HtmlMarkup {
  return renderPostForm(
    context,
    'dismiss',
    html`<button name="line" value="${line}" aria-label="Dismiss ${line}">Dismiss</button>`,
  )
}
