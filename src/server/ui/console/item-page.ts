import { html } from 'hono/html'
import prettyBytes from 'pretty-bytes'
import { sortVersions } from '../../../terraform/protocol/versions/version.ts'
import type { ActivityHistory } from '../../operations/activity/activity-history.ts'
import {
  type CatalogItem,
  getCatalogItemPlatform,
  getVersionOfCatalogItem,
} from '../../operations/catalog/catalog-entry.ts'
import { renderBucketFailureNotice } from '../catalog/fleet-lag.ts'
import { formatLastUse } from '../catalog/last-use.ts'
import type { HtmlMarkup } from '../code-block.ts'
import {
  type HtmlContent,
  paginateRows,
  renderBreakableName,
  renderHtmlTable,
  renderPager,
  renderSection,
  renderStatusBadge,
} from '../elements.ts'
import { formatCountWithNoun } from '../format.ts'
import { type ConsoleItem, isAboutItem, readConsoleItemFromForm } from './console-item.ts'
import {
  buildConsoleUrl,
  type ConsolePageContext,
  hasWriteRole,
  type RenderedConsolePage,
  readConsoleActivityOrEmpty,
  renderOrErrorNotice,
  stripDefaultOrigin,
} from './console-page.ts'
import { getWorstExplainFindingSeverity, renderExplanationSteps } from './explanation-steps.ts'
import { renderItemActionList } from './item-action-list.ts'
import { findItemFetches, renderDownloadsNote } from './item-usage.ts'
import { renderLogMessageAsHtml } from './message.ts'
import { renderPolicyEditSection } from './policy-edit-section.ts'
import { addRecordedVerificationFailure } from './recorded-failure.ts'
import { renderRejectedRequestsTable } from './rejections.ts'
import { listPolicyRemedies } from './remedies.ts'
import { CALLERS_NOT_RECORDED_NOTICE, renderUsageCaveats, renderUsageHistoryTable } from './usage-page.ts'

const MAX_CALLERS = 20
const STATES = { bad: 'bad', warn: 'warning', ok: 'good', off: 'open' } as const
const REPOSITORY_FETCHES_NOTE = html`<p class="note">These callers fetched the repository. Git clones all of it, so the mirror does not know which ref a caller used, or whether its <code>init</code> then failed.</p>`

/** Shows whether and why clients can use an item, who requested it, and what operators can do with it. */
export async function renderItemPage(context: ConsolePageContext): Promise<RenderedConsolePage> {
  const { operations, url } = context
  const subject = await readConsoleItemFromForm(context, url.searchParams)
  const { address, nameWithRef: name, cached } = subject
  const version = subject.version ?? subject.ref
  const explanation = await operations.explain.explain(address, version, url.searchParams.get('policy') || undefined)
  const { history, failure } = await readConsoleActivityOrEmpty(context)
  const { summary, findings } = addRecordedVerificationFailure(explanation, subject, history)
  // The page of an address also lists the rules that hide only some of its versions. Those need no remedy.
  const remedies = listPolicyRemedies(findings.filter(({ isPartial }) => version !== undefined || !isPartial))
  const severity = getWorstExplainFindingSeverity(findings)
  const isHiddenFromSome = remedies.length > 0 && severity !== 'bad'
  const state = isHiddenFromSome ? 'warning' : STATES[severity]
  const title = [cached.path, version].join(' ').trim()
  const up =
    version === undefined ? cached.origin : html`<a href="${buildConsoleUrl('item', { q: address })}">${address}</a>`
  const where =
    operations.replica === undefined
      ? ''
      : '. What is cached covers the fleet. The other checks are those of this replica.'
  const main = html`<div class="head"><div><p class="up">${up}</p><h1>${renderBreakableName(title)}</h1>
<p>${renderStatusBadge(cached.items.length === 0 && state === 'good' ? 'open' : state, renderLogMessageAsHtml(summary.replace(name, 'It')))}</p></div></div>
${renderBucketFailureNotice(context.catalog)}
${renderSection('Why', `In the order that the mirror checks them${where}`, renderExplanationSteps(findings))}
${
  remedies.length > 0 &&
  renderSection(
    'What to do',
    '',
    remedies.map((remedy) => html`<p>${remedy}</p>`),
  )
}
${cached.items.length > 0 && renderSection('Cached', `${formatCountWithNoun(cached.items.length, 'archive')}, ${prettyBytes(cached.size)}`, archives(context, subject))}
${failure ?? (await callers(context, subject, history))}
${await renderOrErrorNotice(context, () => renderPolicyEditSection(context, subject))}
${hasWriteRole(context) && renderSection('Actions', 'Each action shows a preview first.', renderItemActionList(context, subject))}`
  return { title: stripDefaultOrigin(context, name), tab: 'Items', main }
}

async function callers(
  context: ConsolePageContext,
  subject: ConsoleItem,
  history: ActivityHistory,
): Promise<HtmlMarkup> {
  const { activity } = context.operations
  const { address, version } = subject
  const rejections = history.rejections.filter((each) => isAboutItem(subject, each))
  const { fetches, coverage } = findItemFetches(history, subject)
  const more =
    fetches.length > MAX_CALLERS &&
    html`<div class="pager"><a href="${buildConsoleUrl('usage', { address, version: version ?? '' })}">Show all ${fetches.length}</a></div>`
  const none = html`<p class="soft">${activity.recordsCallers ? 'No fetch is recorded.' : CALLERS_NOT_RECORDED_NOTICE}</p>`
  const fetchList = fetches.length === 0 ? none : renderUsageHistoryTable(context, fetches.slice(0, MAX_CALLERS))
  const scope = subject.kind === 'repository' && fetches.length > 0 && REPOSITORY_FETCHES_NOTE
  const caveats = activity.recordsCallers && renderUsageCaveats(context, coverage)
  return html`${rejections.length > 0 && renderSection('Rejected requests', '', await renderRejectedRequestsTable(context, history, rejections, { isDetailed: true }))}
${renderSection('Last fetched by', '', html`${fetchList}${more}${scope}${caveats}`)}`
}

/** The platforms of a version, or the versions of an address. */
function archives(context: ConsolePageContext, { kind, address, version, cached }: ConsoleItem): HtmlContent {
  const { catalog, url, now } = context
  const listsVersions = version === undefined && kind !== 'repository'
  const labelOf = (item: CatalogItem): string =>
    listsVersions ? getVersionOfCatalogItem(item) : getCatalogItemPlatform(item) || (version ?? cached.path)
  const groups = Map.groupBy(cached.items, labelOf)
  const labels: string[] = listsVersions
    ? sortVersions(new Set(cached.items.map(getVersionOfCatalogItem))).reverse()
    : [...groups.keys()]
  const page = paginateRows(labels, url, (label) => label)
  const rows = page.rows.map((label) => ({ label, ...catalog.buildEntry(address, groups.get(label) ?? []) }))
  const list = renderHtmlTable('Cached archives', rows, [
    {
      title: listsVersions ? 'Version' : 'Archive',
      cell: ({ label }) =>
        listsVersions ? html`<a href="${buildConsoleUrl('item', { q: `${address} ${label}` })}">${label}</a>` : label,
    },
    { title: 'Pinned', cell: ({ items }) => items.some((item) => catalog.isPinned(item)) && 'Pinned' },
    { title: 'Last used', style: 'short', cell: (row) => formatLastUse(row, now) },
    { title: 'Downloads', style: 'number', cell: ({ hits }) => hits.toLocaleString('en') },
    { title: 'Size', style: 'number', cell: ({ size }) => prettyBytes(size) },
  ])
  return html`${list}${labels.length > rows.length && renderPager(url, '', page)}${renderDownloadsNote(context)}`
}
