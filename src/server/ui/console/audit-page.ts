import { html } from 'hono/html'
import {
  AUDIT_RESULTS,
  type AuditLogLine,
  AuditQuery,
  listAuditLogCaveats,
  truncateAuditVersions,
} from '../../../admin-api/audit.ts'
import { searchAuditLog } from '../../admin/audit-search.ts'
import { zodIssuesToRequestError } from '../../admin/request-problems.ts'
import { CATALOG_PAGE_SIZE } from '../../operations/catalog/catalog.ts'
import type { HtmlMarkup } from '../code-block.ts'
import {
  readPageCursor,
  renderBreakableName,
  renderEmptyState,
  renderForwardOnlyPager,
  renderHtmlTable,
  renderPageHeading,
  renderStatusBadge,
} from '../elements.ts'
import { formatAsSentence, formatCountWithNoun, formatDate, formatTimeOfDay } from '../format.ts'
import { type ConsolePageContext, type RenderedConsolePage, renderOrErrorNotice } from './console-page.ts'

const Filters = AuditQuery.omit({ cursor: true, limit: true })
const RESULTS = {
  done: { state: 'good', word: 'Done' },
  refused: { state: 'warning', word: 'Refused' },
  failed: { state: 'bad', word: 'Failed' },
} as const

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
${items.length === 0 ? renderEmptyState('No entry matches', false) : entryTable(items)}${renderForwardOnlyPager(url, next)}`
  })
  const field = (label: string, name: string, type: 'search' | 'date', placeholder?: string) =>
    html`<label>${label}<input type="${type}" name="${name}" value="${getParam(name)}"${placeholder && html` placeholder="${placeholder}"`}></label>`
  const main = html`${renderPageHeading('Audit log', 'Every change and every export, including denied and failed ones.')}
<form class="search filters" role="search" aria-label="Filter the audit log">
${field('Who', 'who', 'search', 'Name or IP')}${field('Action', 'action', 'search', 'purge')}${field('Target', 'target', 'search', 'hashicorp/aws')}
<label>Result<select name="result"><option value="">Any</option>${AUDIT_RESULTS.map((value) => html`<option value="${value}"${value === getParam('result') && html` selected`}>${RESULTS[value].word}</option>`)}</select></label>
${field('From', 'since', 'date')}${field('Through', 'until', 'date')}
<button class="primary">Filter</button></form>
${list}`
  return { title: 'Audit log', tab: 'Audit', main }
}

function entryTable(lines: readonly AuditLogLine[]): HtmlMarkup {
  return renderHtmlTable('Entries of the audit log, the most recent first', lines, [
    { title: 'When', style: 'short', cell: ({ at }) => `${formatDate(at)} ${at.slice(11, 19)}` },
    {
      title: 'Who',
      style: 'signer',
      cell: ({ who, identity, subject, client }) =>
        html`${who ?? 'Unknown'} ${identity && html`<small>identity ${identity}, subject ${subject}</small>`} <small>from ${client}</small>`,
    },
    { title: 'Action', style: 'short', cell: ({ action }) => action },
    { title: 'Target', cell: (line) => (line.target || line.signer) && targetCell(line) },
    {
      title: 'Result',
      style: 'short',
      cell: ({ result, code, attempts = 1 }) =>
        html`${renderStatusBadge(RESULTS[result].state, RESULTS[result].word)} ${code && html`<small><code>${code}</code></small>`} ${attempts > 1 && html`<small>${formatCountWithNoun(attempts, 'attempt')}</small>`}`,
    },
    { title: 'Request ID', style: 'signer', cell: ({ requestId }) => html`<small><code>${requestId}</code></small>` },
  ])
}

function targetCell(line: AuditLogLine): HtmlMarkup {
  const { target, signer, versionCount = 0 } = line
  const versions = truncateAuditVersions(line).map(
    (name) => html`<div><small>${renderBreakableName(name)}</small></div>`,
  )
  return html`${renderBreakableName(target)} ${signer && html`<small>signed by ${signer}</small>`}
${versionCount > 0 && html`<details><summary>${formatCountWithNoun(versionCount, 'version')}</summary>${versions}</details>`}`
}
