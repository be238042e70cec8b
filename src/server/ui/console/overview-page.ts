import { html } from 'hono/html'
import { untilAborted } from '../../../base/concurrency/until-aborted.ts'
import { MirrorError } from '../../../base/errors.ts'
import { HOUR_MS, type Hour } from '../../operations/activity/activity-record.ts'
import { choiceButtons } from '../choice.ts'
import type { Markup } from '../code-block.ts'
import { badge, errorNotice, section, table } from '../elements.ts'
import { formatAge, formatCount, formatMoment } from '../format.ts'
import { formatSize } from '../state-line.ts'
import { type Concern, type Findings, findConcerns } from './attention.ts'
import type { ConsolePage, ConsoleVisit } from './console-visit.ts'
import { icon } from './icon.ts'
import { message } from './message.ts'
import { rejectionTable } from './rejections.ts'
import { percentAt, RANGE_CHOICE, trafficPlots } from './traffic-plots.ts'

const WEEK_MS = 7 * 24 * HOUR_MS
const MAX_ALERTS = 8
/** A part that takes longer, such as an unresponsive bucket, is reported as a failure. */
const BUCKET_WAIT_MS = 5_000

/** What needs attention, then why requests were rejected, then traffic, disk and origins. */
export async function overviewPage(visit: ConsoleVisit): Promise<ConsolePage> {
  const { operations, now, report } = visit
  const failures = new Map<string, Markup>()
  const attempt = async <T>(part: string, work: () => T | Promise<T>): Promise<T | undefined> => {
    try {
      return await untilAborted(Promise.resolve(work()), AbortSignal.timeout(BUCKET_WAIT_MS))
    } catch (error) {
      failures.set(part, errorNotice(report(error instanceof DOMException ? tooSlow(part) : error)))
      return undefined
    }
  }
  const [statistics, origins, activity, jobs, fleet] = await Promise.all([
    operations.statistics.read(),
    operations.origins.list(),
    attempt('history', () => operations.activity.read()),
    attempt('jobs', () => operations.jobs.list({ limit: 20 })),
    attempt('bucket', () => operations.fleet?.statistics(visit.signal)),
  ])
  const { hours = [], rejections = [] } = activity ?? {}
  const alerts = await findConcerns(visit, { statistics, origins, rejections, jobs: jobs?.items ?? [] })
  for (const part of failures.keys())
    alerts.unshift({ severity: 'bad', title: `The ${part} could not be read`, text: 'This page is incomplete.' })
  const title =
    alerts.length === 0
      ? 'Nothing needs attention'
      : `${formatCount(alerts.length, 'thing')} need${alerts.length === 1 ? 's' : ''} attention`
  const { packages, modules, repositories } = fleet ?? statistics
  const counts = Object.entries({ package: packages, module: modules, repository: repositories }).flatMap(
    ([noun, total]) => (total === undefined ? [] : total.count === null ? 'counting…' : formatCount(total.count, noun)),
  )
  const recent = rejections.filter(({ lastAt }) => now - lastAt < WEEK_MS)
  const level = alerts.length === 0 ? 'ok' : 'warn'
  const main = html`<div class="head"><div><h1 class="${level}">${icon(level)}${title}</h1>
<p class="soft">${statistics.mode === 'sealed' && 'Sealed. '}Cached: ${[...new Set(counts)].join(', ')}.</p></div><p class="soft">${formatMoment(now, now)}</p></div>
${alerts.length > 0 && renderAlerts(alerts)}${failures.get('jobs')}
${section('Rejected requests', 'The last 7 days', failures.get('history') ?? (recent.length === 0 ? html`<p class="soft">No request was rejected.</p>` : rejectionTable(visit, recent)))}
${activity && section('Traffic', choiceButtons(RANGE_CHOICE), trafficPlots(hours, now))}
${operations.fleet && section('Bucket', 'Shared by all replicas', failures.get('bucket') ?? (fleet && bucket(fleet)))}
${diskSection(visit, statistics, hours)}
${originSection(visit, origins)}`
  return { title, tab: 'Overview', main }
}

function tooSlow(part: string): MirrorError {
  return new MirrorError('OVERLOADED', `reading the ${part} is taking a long time; reload the page in a moment`, {
    limit: part,
  })
}

function renderAlerts(alerts: readonly Concern[]): Markup {
  const more = alerts.length - MAX_ALERTS
  return html`<ul class="concerns">${alerts
    .slice(0, MAX_ALERTS)
    .map(
      ({ severity, title, text, link }) =>
        html`<li><span class="${severity} square"></span><div><strong>${title}</strong><p>${message(text)}</p></div>${link && html`<a class="button" href="${link.href}">${link.label}</a>`}</li>`,
    )}${more > 0 && html`<li>And ${more} more.</li>`}</ul>`
}

function bucket({ packages, modules, repositories, maxSize }: NonNullable<Findings['statistics']['fleet']>): Markup {
  const used = packages.bytes + modules.bytes + repositories.bytes
  return maxSize === null ? html`<p>${formatSize(used)} used. The bucket has no size limit.</p>` : meter(used, maxSize)
}

function diskSection(
  { operations, now }: ConsoleVisit,
  { disk, quarantine }: Findings['statistics'],
  hours: readonly Hour[],
): Markup {
  const { used, maxSize, free, minFree } = disk
  const week = hours.filter(({ at }) => now - at < WEEK_MS)
  const evicted = (key: 'evictedItems' | 'evictedBytes') => week.reduce((sum, hour) => sum + hour[key], 0)
  const capacity = Math.min(maxSize ?? Number.POSITIVE_INFINITY, (used ?? 0) + Math.max(0, free - (minFree ?? 0)))
  const where = operations.replica === undefined ? '' : ' from the disks of all replicas'
  const eviction =
    evicted('evictedItems') === 0
      ? `Nothing was evicted${where} in the last 7 days.`
      : `Evicted${where} in the last 7 days: ${formatCount(evicted('evictedItems'), 'item')}, ${formatSize(evicted('evictedBytes'))}.`
  return section(
    'Disk',
    `${used === null ? 'Counting…' : `${formatSize(used)} of ${formatSize(capacity)} used`}${operations.replica === undefined ? '' : ' at this replica'}`,
    html`${used !== null && meter(used, capacity)}<p>${eviction}${quarantine.files > 0 && ` The quarantine contains ${formatCount(quarantine.files, 'damaged file')}.`} <a href="items">See what is using the space.</a></p>`,
  )
}

function meter(used: number, capacity: number): Markup {
  return html`<svg class="disk" width="100%" height="16" role="img" aria-label="${formatSize(used)} of ${formatSize(capacity)} used"><rect class="free" width="100%" height="16"/><rect width="${percentAt(used, Math.max(used, capacity, 1))}" height="16"/></svg>
<ul class="legend"><li><span class="swatch">Used</span> ${formatSize(used)}</li><li><span class="swatch free">Free</span> ${formatSize(Math.max(0, capacity - used))}</li></ul>`
}

function originSection({ operations, now }: ConsoleVisit, origins: Findings['origins']): Markup {
  const states = {
    well: badge('good', 'Healthy'),
    unknown: badge('open', 'Not contacted yet'),
    failing: badge('bad', 'Failing'),
    backingOff: badge('warning', 'Rate-limited'),
  }
  const list = table('Origins', origins, [
    { title: 'Origin', cell: ({ host }) => host },
    {
      title: 'State',
      cell: ({ health, lastError }) =>
        html`${states[health]} ${health !== 'well' && lastError && html`<small>${formatMoment(lastError.at, now)}: ${message(lastError.error)}</small>`}`,
    },
    {
      title: 'Last response',
      style: 'short',
      cell: ({ lastAnswerAt }) => lastAnswerAt !== null && formatAge(lastAnswerAt, now),
    },
    { title: 'Packages', style: 'number', cell: ({ packages }) => packages.toLocaleString('en') },
    { title: 'Modules', style: 'number', cell: ({ modules }) => modules.toLocaleString('en') },
  ])
  return section('Origins', operations.replica === undefined ? '' : 'As this replica sees them', list)
}
