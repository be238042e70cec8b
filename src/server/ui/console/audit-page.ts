import { html } from 'hono/html'
import {
  AUDIT_RESULTS,
  type AuditLine,
  AuditQuery,
  abridgeVersions,
  describeAuditCoverage,
} from '../../../admin-api/audit.ts'
import { searchAudit } from '../../admin/audit-search.ts'
import { invalidRequest } from '../../admin/request-problems.ts'
import { PAGE_SIZE } from '../../operations/catalog/catalog.ts'
import type { Markup } from '../code-block.ts'
import { badge, breakable, emptyState, forwardPager, heading, positionIn, table } from '../elements.ts'
import { formatClock, formatCount, formatDate, formatSentence } from '../format.ts'
import { type ConsolePage, type ConsoleVisit, orNotice } from './console-visit.ts'

const Filters = AuditQuery.omit({ cursor: true, limit: true })
const RESULTS = {
  done: { state: 'good', word: 'Done' },
  refused: { state: 'warning', word: 'Refused' },
  failed: { state: 'bad', word: 'Failed' },
} as const

/** Who changed or exported what. */
export async function auditPage(visit: ConsoleVisit): Promise<ConsolePage> {
  const { url, audit, operations } = visit
  const getParam = (name: string) => url.searchParams.get(name)?.trim() || undefined
  const list = await orNotice(visit, async () => {
    const filters = Filters.safeParse(
      Object.fromEntries(Object.keys(Filters.shape).map((name) => [name, getParam(name)])),
    )
    if (!filters.success) throw invalidRequest('query', filters.error.issues)
    const query = { ...filters.data, ...positionIn(url), limit: PAGE_SIZE }
    const { items, next, coverage } = await searchAudit({ audit, replica: operations.replica }, query)
    const lines = describeAuditCoverage(coverage, (time) => `${formatDate(time)} ${formatClock(time)}`)
    return html`<p class="note">${lines.map(formatSentence).join(' ')}</p>
${items.length === 0 ? emptyState('No entry matches', false) : entryTable(items)}${forwardPager(url, next)}`
  })
  const field = (label: string, name: string, type: 'search' | 'date', placeholder?: string) =>
    html`<label>${label}<input type="${type}" name="${name}" value="${getParam(name)}"${placeholder && html` placeholder="${placeholder}"`}></label>`
  const main = html`${heading('Audit log', 'Every change and every export, including denied and failed ones.')}
<form class="search filters" role="search" aria-label="Filter the audit log">
${field('Who', 'who', 'search', 'Name or IP')}${field('Action', 'action', 'search', 'purge')}${field('Target', 'target', 'search', 'hashicorp/aws')}
<label>Result<select name="result"><option value="">Any</option>${AUDIT_RESULTS.map((value) => html`<option value="${value}"${value === getParam('result') && html` selected`}>${RESULTS[value].word}</option>`)}</select></label>
${field('From', 'since', 'date')}${field('Through', 'until', 'date')}
<button class="primary">Filter</button></form>
${list}`
  return { title: 'Audit log', tab: 'Audit', main }
}

function entryTable(lines: readonly AuditLine[]): Markup {
  return table('Entries of the audit log, the most recent first', lines, [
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
        html`${badge(RESULTS[result].state, RESULTS[result].word)} ${code && html`<small><code>${code}</code></small>`} ${attempts > 1 && html`<small>${formatCount(attempts, 'attempt')}</small>`}`,
    },
    { title: 'Request ID', style: 'signer', cell: ({ requestId }) => html`<small><code>${requestId}</code></small>` },
  ])
}

function targetCell(line: AuditLine): Markup {
  const { target, signer, versionCount = 0 } = line
  const versions = abridgeVersions(line).map((name) => html`<div><small>${breakable(name)}</small></div>`)
  return html`${breakable(target)} ${signer && html`<small>signed by ${signer}</small>`}
${versionCount > 0 && html`<details><summary>${formatCount(versionCount, 'version')}</summary>${versions}</details>`}`
}
