import { html } from 'hono/html'
import type { Fixed } from '../../../admin-api/common.ts'
import type { Explanation } from '../../../admin-api/explain.ts'
import { sortVersions } from '../../../terraform/protocol/versions/version.ts'
import { newestFirst } from '../../operations/activity/activity-log.ts'
import type { ActivityRecord } from '../../operations/activity/activity-record.ts'
import { selectFetches } from '../../operations/activity/fetch-query.ts'
import { type CatalogItem, platformOf, versionOf } from '../../operations/catalog/cached-address.ts'
import type { Markup } from '../code-block.ts'
import { badge, breakable, type Content, pageOf, pager, section, table } from '../elements.ts'
import { formatAge, formatCount } from '../format.ts'
import { formatSize } from '../state-line.ts'
import {
  type ConsolePage,
  type ConsoleVisit,
  consoleLink,
  mayChange,
  orNotice,
  readHistory,
  shortName,
} from './console-visit.ts'
import { failedVerification, severityOf, steps } from './explanation-steps.ts'
import { message } from './message.ts'
import { policyLines } from './policy-lines.ts'
import { rejectionTable } from './rejections.ts'
import { readSubject, type Subject } from './subject.ts'
import { caveats, fetchTable, NOT_RECORDED } from './usage-page.ts'

const MAX_CALLERS = 20

/** Shows whether and why clients can use an item, who requested it, and what operators can do with it. */
export async function itemPage(visit: ConsoleVisit): Promise<ConsolePage> {
  const { operations, url } = visit
  const subject = await readSubject(visit, url.searchParams)
  const { address, version, name, cached } = subject
  const explanation = await operations.explain.explain(address, version, url.searchParams.get('policy') || undefined)
  const { history, failure } = await readHistory(visit)
  const { summary, findings } = addRecordedVerificationFailure(explanation, subject, history)
  const state = ({ bad: 'bad', warn: 'warning', ok: 'good', off: 'open' } as const)[severityOf(findings)]
  const title = [cached.path, version].join(' ').trim()
  const up =
    version === undefined ? cached.origin : html`<a href="${consoleLink('item', { q: address })}">${address}</a>`
  const where = operations.replica === undefined ? '' : ', as this replica sees it'
  const main = html`<div class="head"><div><p class="up">${up}</p><h1>${breakable(title)}</h1>
<p>${badge(cached.items.length === 0 && state === 'good' ? 'open' : state, message(summary.replace(name, 'It')))}</p></div></div>
${section('Why', `In the order that the mirror checks them${where}`, steps(findings))}
${cached.items.length > 0 && section('Cached', `${formatCount(cached.items.length, 'archive')}, ${formatSize(cached.size)}`, archives(visit, subject))}
${failure ?? callers(visit, subject, history)}
${await orNotice(visit, () => policyLines(visit, subject))}
${mayChange(visit) && section('Actions', 'Each action shows a preview first.', actions(visit, subject))}`
  return { title: shortName(visit, name), tab: 'Items', main }
}

/** An explanation forgets a failed verification soon, and the item would then look as if nobody had requested it. */
function addRecordedVerificationFailure(
  explanation: Fixed<Explanation>,
  subject: Subject,
  { rejections, fetches }: ActivityRecord,
): Fixed<Explanation> {
  const { findings } = explanation
  if (subject.cached.items.length > 0 || severityOf(findings) === 'bad') return explanation
  const failures = rejections.filter((each) => isAbout(subject, each) && failedVerification(each))
  const [last] = newestFirst(failures)
  if (last === undefined || fetches.some((each) => isAbout(subject, each) && each.lastAt > last.lastAt))
    return explanation
  const fact = { about: 'release', verdict: 'refused', text: last.message, code: last.code } as const
  const summary = `${last.item} failed verification when it was last requested (${last.code}).`
  return { ...explanation, summary, findings: [...findings, fact] }
}

function isAbout({ name }: Subject, { item }: { item: string }): boolean {
  return `${item} `.toLowerCase().startsWith(`${name} `.toLowerCase())
}

function callers(visit: ConsoleVisit, subject: Subject, history: ActivityRecord): Markup {
  const { activity } = visit.operations
  const { address, version } = subject
  const rejections = history.rejections.filter((each) => isAbout(subject, each))
  // A module's version need not be a valid constraint.
  const all = selectFetches(history, { address, limit: Number.POSITIVE_INFINITY })
  const fetches = all.items.filter((each) => isAbout(subject, each))
  const more =
    fetches.length > MAX_CALLERS &&
    html`<div class="pager"><a href="${consoleLink('usage', { address, version: version ?? '' })}">Show all ${fetches.length}</a></div>`
  const none = html`<p class="soft">${activity.recordsCallers ? 'No fetch is recorded.' : NOT_RECORDED}</p>`
  return html`${rejections.length > 0 && section('Rejected requests', '', rejectionTable(visit, rejections, { isDetailed: true }))}
${section('Last fetched by', '', html`${fetches.length === 0 ? none : fetchTable(visit, fetches.slice(0, MAX_CALLERS))}${more}${activity.recordsCallers && caveats(visit, all.coverage)}`)}`
}

function actions({ catalog }: ConsoleVisit, { name, cached }: Subject): Markup {
  const pinned = cached.items.filter((item) => catalog.isPinned(item)).length
  const offer = (label: string, text: string) =>
    html`<li><a class="button" href="${consoleLink(label.toLowerCase(), { q: name })}">${label}…</a> <span>${text}</span></li>`
  return html`<ul class="acts">
${cached.items.length > 0 && offer('Verify', 'Compares the cached files with their checksums.')}
${offer('Refresh', 'Queries the origin again. Keeps the cached files unless you choose otherwise.')}
${pinned < cached.items.length && offer('Pin', 'Protects it from eviction and purge.')}
${pinned > 0 && offer('Unpin', 'Allows it to be evicted and purged again.')}
${pinned < cached.items.length && offer('Purge', 'Deletes what is not pinned.')}
</ul>`
}

/** The platforms of a version, or the versions of an address. */
function archives({ catalog, url, now }: ConsoleVisit, { kind, address, version, cached }: Subject): Content {
  const listsVersions = version === undefined && kind !== 'repository'
  const labelOf = (item: CatalogItem): string =>
    listsVersions ? versionOf(item) : platformOf(item) || (version ?? cached.path)
  const groups = Map.groupBy(cached.items, labelOf)
  const labels: string[] = listsVersions
    ? sortVersions(new Set(cached.items.map(versionOf))).reverse()
    : [...groups.keys()]
  const page = pageOf(labels, url, (label) => label)
  const rows = page.rows.map((label) => ({ label, ...catalog.buildEntry(address, groups.get(label) ?? []) }))
  const list = table('Cached archives', rows, [
    {
      title: listsVersions ? 'Version' : 'Archive',
      cell: ({ label }) =>
        listsVersions ? html`<a href="${consoleLink('item', { q: `${address} ${label}` })}">${label}</a>` : label,
    },
    { title: 'Pinned', cell: ({ items }) => items.some((item) => catalog.isPinned(item)) && 'Pinned' },
    { title: 'Last used', style: 'short', cell: ({ lastUsedAt }) => formatAge(lastUsedAt, now) },
    { title: 'Downloads', style: 'number', cell: ({ hits }) => hits.toLocaleString('en') },
    { title: 'Size', style: 'number', cell: ({ size }) => formatSize(size) },
  ])
  return html`${list}${labels.length > rows.length && pager(url, '', page)}`
}
