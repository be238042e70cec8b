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
  renderHtmlTable,
  renderPageHeading,
  renderPager,
  renderStatusBadge,
  updateQueryString,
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
    const { items, next, previous, coverage } = await searchAuditLog({ audit, replica: operations.replica }, query)
    const lines = listAuditLogCaveats(coverage, (time) => `${formatDate(time)} ${formatTimeOfDay(time)}`)
    const note = html`<p class="note">${lines.map(formatAsSentence).join(' ')}</p>`
    const none = coverage.replica === undefined ? 'No entry matches' : 'No entry of this replica matches'
    const table = items.length === 0 ? renderEmptyState(none, false) : entryTable(context, items)
    if (next === undefined && previous === undefined) return html`${note}${table}`
    const newest = previous !== undefined && html`<a href="${updateQueryString(url, {})}">Back to the first page</a>`
    return html`${note}${table}${renderPager(url, newest, { next, previous })}`
  })
  const field = (label: string, name: string, type: 'search' | 'date', placeholder?: string) =>
    html`<label>${label}<input type="${type}" name="${name}" value="${getParam(name)}"${placeholder && html` placeholder="${placeholder}"`}></label>`
  const resultOptions = AUDIT_RESULTS.map((value) => {
    const selected = value === getParam('result') && html` selected`
    return html`<option value="${value}"${selected}>${RESULTS[value].word}</option>`
  })
  const main = html`${renderPageHeading('Audit log', 'What operators changed and exported, including denied and failed attempts, and changes of settings and seeds.')}
<form class="search filters" role="search" aria-label="Filter the audit log">
${field('Who', 'who', 'search', 'Name or IP')}${field('Action', 'action', 'search', 'purge')}${field('Target', 'target', 'search', 'hashicorp/aws')}
<label>Result<select name="result"><option value="">Any</option>${resultOptions}</select></label>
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
    { title: 'Result', style: 'short', cell: resultCell },
  ])
}

function whoCell({ who, identity, subject, client }: AuditLogLine): HtmlContent {
  if (client === LOCAL_AUDIT_CLIENT) return 'The mirror'
  return html`<span class="short">${renderBreakableName(who ?? 'Unknown')}</span> ${identity && html`<small>identity ${identity}, subject ${subject}</small>`} <small>from ${client}</small>`
}

function whatCell(context: ConsolePageContext, line: AuditLogLine): HtmlMarkup {
  const { action, requestId, part, signer, sha256, bans, kept, versions, versionCount = versions?.length } = line
  const effect = line.effect && (EFFECTS[line.effect] ?? line.effect)
  const signature = signer && html`<small>signed by ${signer}</small>`
  const checksum = sha256 && html`<small>SHA-256 <code>${sha256}</code></small>`
  const accepted = [line.options?.accepted ?? []].flat().map((change) => `accepted ${change}`)
  const notes = [...(bans ?? []), ...accepted]
  return html`${renderAuditSentence(context, line)}${part && ', continued'} ${signature} ${checksum}
${notes.map((note) => html`<div><small>${note}</small></div>`)}
${versionCount && versionList(context, { versions, versionCount, effect })}
${kept && versionList(context, { versions: kept, versionCount: kept.length, effect: EFFECTS.kept })}
<small>action ${action}, request <code>${requestId}</code></small>`
}

function versionList(
  context: ConsolePageContext,
  list: Pick<AuditLogLine, 'versions' | 'effect'> & { versionCount: number },
): HtmlMarkup {
  const { versions = [], versionCount, effect } = list
  const names = truncateAuditVersions(list).map(
    (name) => html`<div><small>${renderItemLink(context, name)}</small></div>`,
  )
  const hasWholeAddress = versions.some((name) => !name.includes(' '))
  const open = versionCount <= SHOWN_VERSIONS && html` open`
  const summary = [formatCountWithNoun(versionCount, hasWholeAddress ? 'item' : 'version'), effect].join(' ').trim()
  return html`<details${open}><summary>${summary}</summary>${names}</details>`
}

function resultCell({ result, code, failures, attempts = 1 }: AuditLogLine): HtmlMarkup {
  const { state, word } = RESULTS[result]
  const isPartlyDone = failures && result === 'done'
  const badge = renderStatusBadge(isPartlyDone ? 'warning' : state, word)
  const errorCode = code && html`<small><code>${code}</code></small>`
  const failureCount = failures && html`<small>${formatCountWithNoun(failures, 'item')} failed</small>`
  const attemptCount = attempts > 1 && html`<small>${formatCountWithNoun(attempts, 'attempt')}</small>`
  return html`${badge} ${errorCode} ${failureCount} ${attemptCount}`
}
