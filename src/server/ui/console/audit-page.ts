import { html } from 'hono/html'
import {
  AUDIT_RESULTS,
  type AuditLogLine,
  AuditQuery,
  LOCAL_AUDIT_CLIENT,
  listAuditLogCaveats,
  truncateAuditVersions,
} from '../../../admin-api/audit.ts'
import { searchAuditLog } from '../../admin/audit-search.ts'
import { zodIssuesToRequestError } from '../../admin/request-problems.ts'
import { CATALOG_PAGE_SIZE } from '../../operations/catalog/catalog.ts'
import type { HtmlMarkup } from '../code-block.ts'
import {
  type HtmlContent,
  readPageCursor,
  renderBreakableName,
  renderEmptyState,
  renderForwardOnlyPager,
  renderHtmlTable,
  renderPageHeading,
  renderStatusBadge,
} from '../elements.ts'
import { formatAsSentence, formatCountWithNoun, formatDate, formatTimeOfDay } from '../format.ts'
import { renderAuditSentence } from './audit-sentence.ts'
import {
  type ConsolePageContext,
  type RenderedConsolePage,
  renderItemLink,
  renderOrErrorNotice,
} from './console-page.ts'

const Filters = AuditQuery.omit({ cursor: true, limit: true })
const RESULTS = {
  done: { state: 'good', word: 'Done' },
  refused: { state: 'warning', word: 'Refused' },
  failed: { state: 'bad', word: 'Failed' },
} as const
const EFFECTS: Readonly<Record<string, string>> = {
  forgotten: 'removed with checksums',
  kept: 'kept by a pin',
  unfinished: 'left unfinished',
}
/** A longer list starts closed. */
const SHOWN_VERSIONS = 3

/** Who changed or exported what. */
export async function renderAuditPage(context: ConsolePageContext): Promise<RenderedConsolePage> {
  const { url, audit, operations } = context
  const getParam = (name: string) => url.searchParams.get(name)?.trim() || undefined
  const list = await renderOrErrorNotice(context, async () => {
    const filters = Filters.safeParse(
      Object.fromEntries(Object.keys(Filters.shape).map((name) => [name, getParam(name)])),
    )
    if (!filters.success) throw zodIssuesToRequestError('query', filters.error.issues)
    const query = { ...filters.data, ...readPageCursor(url), limit: CATALOG_PAGE_SIZE }
    const { items, next, coverage } = await searchAuditLog({ audit, replica: operations.replica }, query)
    const lines = listAuditLogCaveats(coverage, (time) => `${formatDate(time)} ${formatTimeOfDay(time)}`)
    return html`<p class="note">${lines.map(formatAsSentence).join(' ')}</p>
${items.length === 0 ? renderEmptyState('No entry matches', false) : entryTable(context, items)}${renderForwardOnlyPager(url, next)}`
  })
  const field = (label: string, name: string, type: 'search' | 'date', placeholder?: string) =>
    html`<label>${label}<input type="${type}" name="${name}" value="${getParam(name)}"${placeholder && html` placeholder="${placeholder}"`}></label>`
  const main = html`${renderPageHeading('Audit log', 'What operators changed and exported, including denied and failed attempts, and changes of settings and seeds.')}
<form class="search filters" role="search" aria-label="Filter the audit log">
${field('Who', 'who', 'search', 'Name or IP')}${field('Action', 'action', 'search', 'purge')}${field('Target', 'target', 'search', 'hashicorp/aws')}
<label>Result<select name="result"><option value="">Any</option>${AUDIT_RESULTS.map((value) => html`<option value="${value}"${value === getParam('result') && html` selected`}>${RESULTS[value].word}</option>`)}</select></label>
${field('From', 'since', 'date')}${field('Through', 'until', 'date')}
<button class="primary">Filter</button></form>
${list}`
  return { title: 'Audit log', tab: 'Audit', main }
}

function entryTable(context: ConsolePageContext, lines: readonly AuditLogLine[]): HtmlMarkup {
  return renderHtmlTable('Entries of the audit log, the most recent first', lines, [
    { title: 'When', style: 'short', cell: ({ at }) => `${formatDate(at)} ${at.slice(11, 19)}` },
    { title: 'Who', cell: whoCell },
    { title: 'What', cell: (line) => whatCell(context, line) },
    {
      title: 'Result',
      style: 'short',
      cell: ({ result, code, failures, attempts = 1 }) =>
        html`${renderStatusBadge(failures && result === 'done' ? 'warning' : RESULTS[result].state, RESULTS[result].word)} ${code && html`<small><code>${code}</code></small>`} ${failures && html`<small>${formatCountWithNoun(failures, 'item')} failed</small>`} ${attempts > 1 && html`<small>${formatCountWithNoun(attempts, 'attempt')}</small>`}`,
    },
  ])
}

function whoCell({ who, identity, subject, client }: AuditLogLine): HtmlContent {
  if (client === LOCAL_AUDIT_CLIENT) return 'The mirror'
  return html`<span class="short">${renderBreakableName(who ?? 'Unknown')}</span> ${identity && html`<small>identity ${identity}, subject ${subject}</small>`} <small>from ${client}</small>`
}

function whatCell(context: ConsolePageContext, line: AuditLogLine): HtmlMarkup {
  const { action, requestId, part, signer, sha256, versions, versionCount = versions?.length } = line
  const names = truncateAuditVersions(line).map(
    (name) => html`<div><small>${renderItemLink(context, name)}</small></div>`,
  )
  const effect = line.effect && (EFFECTS[line.effect] ?? line.effect)
  return html`${renderAuditSentence(context, line)}${part && ', continued'} ${signer && html`<small>signed by ${signer}</small>`} ${sha256 && html`<small>SHA-256 <code>${sha256}</code></small>`}
${versionCount && html`<details${versionCount <= SHOWN_VERSIONS && html` open`}><summary>${[formatCountWithNoun(versionCount, 'version'), effect].join(' ').trim()}</summary>${names}</details>`}
<small>action ${action}, request <code>${requestId}</code></small>`
}
