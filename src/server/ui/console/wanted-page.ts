import { html } from 'hono/html'
import { codeBlock, type Markup } from '../code-block.ts'
import { breakable, emptyState, heading, pageOf, pager, table } from '../elements.ts'
import { formatCount, formatMoment } from '../format.ts'
import type { Action } from './action.ts'
import { type ConsolePage, type ConsoleVisit, callerLinks, mayChange, orNotice, postForm } from './console-visit.ts'

const MAX_TARGET_LENGTH = 600
const COMMANDS = `terramirror wanted > wanted.txt                       # at this mirror
terramirror warm --from-file wanted.txt --pin wanted  # at a mirror that can reach the origins
terramirror export wanted.tar --pins wanted           # there too
terramirror import wanted.tar                         # at this mirror`

/** What callers needed and the mirror does not have. */
export async function wantedPage(visit: ConsoleVisit): Promise<ConsolePage> {
  const { operations, url, signal, now } = visit
  const list = await orNotice(visit, async () => {
    const items = await operations.wanted.list(signal)
    if (items.length === 0)
      return emptyState(
        'No missing items',
        html`<p class="soft">An item appears here when a sealed mirror rejects a request for it, or when <code>terramirror exec</code> reports that it is missing.</p>`,
      )
    const page = pageOf(items, url, ({ line }) => line)
    return html`${table('Wanted items', page.rows, [
      { title: 'Item', cell: ({ line }) => breakable(line) },
      { title: 'Needed by', cell: ({ callers }) => callers.length > 0 && callerLinks(callers) },
      { title: 'Last', style: 'short', cell: ({ lastRequestedAt }) => formatMoment(lastRequestedAt, now) },
      mayChange(visit) && { title: 'Action', style: 'short', cell: ({ line }) => dismissButton(visit, line) },
    ])}${pager(url, formatCount(items.length, 'item'), page)}
${codeBlock({ caption: 'Bring these items into an air-gapped network', code: COMMANDS })}`
  })
  const lead = 'What callers needed and this mirror does not have. An entry disappears when its item arrives.'
  return { title: 'Wanted', tab: 'Wanted', main: html`${heading('Wanted', lead)}${list}` }
}

/** Needs no confirmation, because an entry that is still needed comes back with the next request. */
export const dismissWanted: Action = {
  auditName: 'clearWanted',
  async run({ operations }, form, change) {
    const lines = form.getAll('line')
    change.target = `wanted: ${lines.join(', ')}`.slice(0, MAX_TARGET_LENGTH)
    await operations.wanted.clear(lines)
    return 'wanted'
  },
}

function dismissButton(visit: ConsoleVisit, line: string): Markup {
  return postForm(
    visit,
    'dismiss',
    html`<button name="line" value="${line}" aria-label="Dismiss ${line}">Dismiss</button>`,
  )
}
