import { html } from 'hono/html'
import prettyBytes from 'pretty-bytes'
import { HOUR_MS } from '../../../base/time-units.ts'
import type { ActivityHistory, HourlyTraffic } from '../../operations/activity/activity-history.ts'
import { renderBucketFailureNotice } from '../catalog/fleet-lag.ts'
import type { HtmlMarkup } from '../code-block.ts'
import { renderErrorNotice, renderHtmlTable, renderSection, renderStatusBadge } from '../elements.ts'
import { formatCountWithNoun, formatDayAndTime, formatRelativeTime } from '../format.ts'
import { renderRadioGroup } from '../radio-group.ts'
import { findConsoleAlerts, formatOriginName, type OverviewPageData } from './alerts.ts'
import type { ConsoleAlert } from './console-alert.ts'
import { awaitPagePart, buildConsoleUrl, type ConsolePageContext, type RenderedConsolePage } from './console-page.ts'
import { renderStatusIcon } from './icon.ts'
import { renderLogMessageAsHtml } from './message.ts'
import { renderRejectedRequestsTable } from './rejections.ts'
import { formatSvgPercent, renderTrafficPlots, TIME_RANGE_RADIO_GROUP } from './traffic-plots.ts'

const WEEK_MS = 7 * 24 * HOUR_MS
const MAX_ALERTS = 8
const MAX_REPOSITORIES = 10
const ALERT_SCOPE = ' Alerts about origins, the disk and the configuration cover only this replica.'
const HISTORY_SCOPE = html`<p class="note">This covers all replicas, but can lack the last minute.</p>`

/** What needs attention, then why requests were rejected, then traffic, disk and origins. */
export async function renderOverviewPage(context: ConsolePageContext): Promise<RenderedConsolePage> {
  const { operations, now, report } = context
  const failures = new Map<string, HtmlMarkup>()
  const attempt = async <T>(part: string, work: () => T | Promise<T>): Promise<T | undefined> => {
    try {
      return await awaitPagePart(part, Promise.resolve(work()))
    } catch (error) {
      failures.set(part, renderErrorNotice(report(error)))
      return undefined
    }
  }
  const [statistics, origins, activity, jobs, fleet] = await Promise.all([
    operations.statistics.read(),
    operations.origins.list(),
    attempt('history', () => operations.activity.read()),
    attempt('jobs', () => operations.jobs.list({ limit: 20 })),
    attempt('bucket', () => operations.fleet?.statistics(context.signal)),
  ])
  const { hours = [], rejections = [] } = activity ?? {}
  const unreadable = [...failures.keys()].sort()
  const data = { statistics, origins, rejections, jobs: jobs?.items ?? [], unreadable }
  const alerts = await findConsoleAlerts(context, data)
  const title =
    alerts.length === 0
      ? 'Nothing needs attention'
      : `${formatCountWithNoun(alerts.length, 'thing')} need${alerts.length === 1 ? 's' : ''} attention`
  const { packages, modules, repositories } = fleet ?? statistics
  const counts = Object.entries({ package: packages, module: modules, repository: repositories }).flatMap(
    ([noun, total]) => {
      if (total === undefined) return []
      return total.count === null ? 'counting…' : formatCountWithNoun(total.count, noun)
    },
  )
  const level = alerts.length === 0 ? 'ok' : 'warn'
  const isFleet = operations.replica !== undefined
  const countScope = isFleet && fleet === undefined && ' at this replica'
  const summary = html`${statistics.mode === 'sealed' && 'Sealed. '}Cached${countScope}: ${[...new Set(counts)].join(', ')}.${isFleet && ALERT_SCOPE}`
  const historyScope = isFleet && HISTORY_SCOPE
  const rejectedRequests =
    failures.get('history') ?? (activity && html`${await recentRejections(context, activity)}${historyScope}`)
  const traffic =
    activity &&
    renderSection(
      'Traffic',
      renderRadioGroup(TIME_RANGE_RADIO_GROUP),
      html`${renderTrafficPlots(hours, now)}${historyScope}`,
    )
  const bucketUsage =
    failures.get('bucket') ?? (fleet && html`${renderBucketFailureNotice(context.catalog)}${bucket(fleet)}`)
  const main = html`<div class="head"><div><h1 class="${level}">${renderStatusIcon(level)}${title}</h1>
<p class="soft">${summary}</p></div><p class="soft">${formatDayAndTime(now, now)}</p></div>
${alerts.length > 0 && renderAlerts(alerts)}${failures.get('jobs')}
${renderSection('Rejected requests', 'The last 7 days', rejectedRequests)}
${traffic}
${operations.fleet && renderSection('Bucket', 'Shared by all replicas', bucketUsage)}
${diskSection(context, statistics, activity?.hours)}
${originSection(context, origins)}`
  return { title, tab: 'Overview', main }
}

function renderAlerts(alerts: readonly ConsoleAlert[]): HtmlMarkup {
  const shown = alerts.slice(0, MAX_ALERTS).map(renderAlert)
  const more = alerts.length - MAX_ALERTS
  return html`<ul class="concerns">${shown}${more > 0 && html`<li>And ${more} more.</li>`}</ul>`
}

function renderAlert({ severity, title, text, link }: ConsoleAlert): HtmlMarkup {
  const button = link && html`<a class="button" href="${link.href}">${link.label}</a>`
  return html`<li><span class="${severity} square"></span><div><strong>${title}</strong><p>${renderLogMessageAsHtml(text)}</p></div>${button}</li>`
}

async function recentRejections(context: ConsolePageContext, history: ActivityHistory): Promise<HtmlMarkup> {
  const recent = history.rejections.filter(({ lastAt }) => context.now - lastAt < WEEK_MS)
  if (recent.length === 0) return html`<p class="soft">No request was rejected.</p>`
  return await renderRejectedRequestsTable(context, history, recent)
}

function bucket({
  packages,
  modules,
  repositories,
  maxSize,
}: NonNullable<OverviewPageData['statistics']['fleet']>): HtmlMarkup {
  const used = packages.bytes + modules.bytes + repositories.bytes
  return maxSize === null ? html`<p>${prettyBytes(used)} used. The bucket has no size limit.</p>` : meter(used, maxSize)
}

function diskSection(
  { operations, now }: ConsolePageContext,
  { disk, quarantine }: OverviewPageData['statistics'],
  hours: readonly HourlyTraffic[] | undefined,
): HtmlMarkup {
  const { used, maxSize, free, minFree } = disk
  const week = hours?.filter(({ at }) => now - at < WEEK_MS) ?? []
  const evicted = (key: 'evictedItems' | 'evictedBytes') => week.reduce((sum, hour) => sum + hour[key], 0)
  const capacity = Math.min(maxSize ?? Number.POSITIVE_INFINITY, (used ?? 0) + Math.max(0, free - (minFree ?? 0)))
  const where = operations.replica === undefined ? '' : ' from the disks of all replicas'
  const eviction =
    evicted('evictedItems') === 0
      ? `Nothing was evicted${where} in the last 7 days.`
      : `Evicted${where} in the last 7 days: ${formatCountWithNoun(evicted('evictedItems'), 'item')}, ${prettyBytes(evicted('evictedBytes'))}.`
  const usage = used === null ? 'Counting…' : formatUsage(used, capacity)
  const scope = operations.replica === undefined ? '' : ' at this replica'
  const damage =
    quarantine.files > 0 && ` The quarantine${scope} contains ${formatCountWithNoun(quarantine.files, 'damaged file')}.`
  const link = operations.replica === undefined ? 'See what is using the space.' : 'See what the bucket has.'
  const details = html`<p>${hours && eviction}${damage} <a href="items">${link}</a></p>`
  return renderSection('Disk', `${usage}${scope}`, html`${used !== null && meter(used, capacity)}${details}`)
}

function formatUsage(used: number, capacity: number): string {
  return `${prettyBytes(used)} of ${prettyBytes(capacity)} used`
}

function meter(used: number, capacity: number): HtmlMarkup {
  const usedWidth = formatSvgPercent(used, Math.max(used, capacity, 1))
  const bars = html`<rect class="free" width="100%" height="16"/><rect width="${usedWidth}" height="16"/>`
  const free = Math.max(0, capacity - used)
  return html`<svg class="disk" width="100%" height="16" role="img" aria-label="${formatUsage(used, capacity)}">${bars}</svg>
<ul class="legend"><li><span class="swatch">Used</span> ${prettyBytes(used)}</li><li><span class="swatch free">Free</span> ${prettyBytes(free)}</li></ul>`
}

function originSection({ operations, now }: ConsolePageContext, origins: OverviewPageData['origins']): HtmlMarkup {
  const states = {
    well: renderStatusBadge('good', 'Healthy'),
    unknown: renderStatusBadge('open', 'Not contacted yet'),
    failing: renderStatusBadge('bad', 'Failing'),
    backingOff: renderStatusBadge('warning', 'Rate-limited'),
  }
  const list = renderHtmlTable('Origins', origins, [
    { title: 'Origin', style: 'short', cell: ({ host }) => formatOriginName(host) },
    { title: 'State', cell: (origin) => html`${states[origin.health]} ${renderOriginFailures(origin, now)}` },
    {
      title: 'Last response',
      style: 'short',
      cell: ({ lastAnswerAt }) => lastAnswerAt !== null && formatRelativeTime(lastAnswerAt, now),
    },
    {
      title: 'Packages',
      style: 'number',
      cell: ({ packages, isCounting }) => (isCounting ? '…' : packages.toLocaleString('en')),
    },
    {
      title: 'Modules',
      style: 'number',
      cell: ({ modules, isCounting }) => (isCounting ? '…' : modules.toLocaleString('en')),
    },
  ])
  return renderSection('Origins', operations.replica === undefined ? '' : 'As this replica sees them', list)
}

function renderOriginFailures(
  { health, lastError, failingRepositories }: OverviewPageData['origins'][number],
  now: number,
) {
  const render = ({ at, error, name }: { at: string; error: string; name?: string }) =>
    html`<small>${name && html`<a href="${buildConsoleUrl('item', { q: name })}">${name}</a>, `}${formatDayAndTime(at, now)}: ${renderLogMessageAsHtml(error)}</small>`
  if (!failingRepositories?.count) return health !== 'well' && lastError && render(lastError)
  const more = failingRepositories.count - MAX_REPOSITORIES
  return html`${failingRepositories.items.slice(0, MAX_REPOSITORIES).map(render)}${more > 0 && html`<small>And ${more} more.</small>`}`
}
