import type { DeepReadonly } from '../../../admin-api/common.ts'
import type { MirrorStatistics, OriginState } from '../../../admin-api/inventory.ts'
import type { Job } from '../../../admin-api/jobs.ts'
import { HOUR_MS } from '../../../base/time-units.ts'
import type { RejectedRequestSummary } from '../../operations/activity/activity-history.ts'
import { formatAsSentence, formatCountWithNoun } from '../format.ts'
import type { ConsoleAlert } from './console-alert.ts'
import { buildConsoleUrl, type ConsolePageContext } from './console-page.ts'
import { findItemAlerts } from './item-alerts.ts'
import { countJobFailures } from './job-pages.ts'
import { listLastingFailures } from './lasting-failures.ts'

const RECENT_MS = 24 * HOUR_MS

export type OverviewPageData = DeepReadonly<{
  statistics: MirrorStatistics
  origins: OriginState[]
  jobs: Job[]
  /** The parts of the page that could not be read, such as `jobs`. */
  unreadable: string[]
}> & { readonly rejections: readonly RejectedRequestSummary[] }

/** Lists what needs attention, failures first. A full cache is normal, unless it makes downloads fail. */
export async function findConsoleAlerts(
  context: ConsolePageContext,
  { statistics, origins, rejections, jobs, unreadable }: OverviewPageData,
): Promise<ConsoleAlert[]> {
  const { reload, accessWarnings = [], damagedPinSets = [] } = statistics
  const recent = rejections.filter(({ lastAt }) => context.now - lastAt < RECENT_MS)
  const alerts = [
    ...checkRejectedReload(reload),
    ...origins.flatMap(checkOriginHealth),
    ...origins.flatMap(checkSigningKey),
    ...damagedPinSets.map(toDamagedPinSetAlert),
    ...listLastingFailures(context, statistics),
    ...checkUnreadableParts(unreadable),
    ...checkPendingRestart(reload),
    ...(await findItemAlerts(context, recent)),
    ...checkLatestJobs(jobs, context.now),
    ...accessWarnings.map(toAccessRuleAlert),
  ]
  return alerts.sort((a, b) => Number(b.severity === 'bad') - Number(a.severity === 'bad'))
}

function checkRejectedReload(reload: DeepReadonly<MirrorStatistics['reload']>): ConsoleAlert[] {
  if (!reload?.error) return []
  const title = 'The last configuration change was rejected, so the previous tokens and policies still apply'
  return [{ severity: 'bad', title, text: reload.error }]
}

/** Spells out the prefixes of `OriginState.host`. */
export function formatOriginName(host: string): string {
  return host
    .replace(/^git::/, 'Git host ')
    .replace(/^programs::/, 'Release site of ')
    .replace(/^parent::/, 'Parent ')
}

function checkOriginHealth({
  host,
  health,
  lastError,
  failingRepositories,
}: DeepReadonly<OriginState>): ConsoleAlert[] {
  if (health !== 'failing' && health !== 'backingOff') return []
  const { count = 0, items: [latest] = [] } = failingRepositories ?? {}
  const title = latest
    ? `${latest.name}${count > 1 ? ` and ${formatCountWithNoun(count - 1, 'other repository')}` : ''} cannot be updated`
    : `${formatOriginName(host)} is ${health === 'failing' ? 'failing' : 'limiting requests'}`
  return [{ severity: 'bad', title, text: lastError?.error ?? '', link: { label: 'See origins', href: '#origins' } }]
}

function checkSigningKey({ host, key }: DeepReadonly<OriginState>): ConsoleAlert[] {
  if (!key?.warning) return []
  const text = `${key.warning}. Renew or replace the key.`
  return key.isUsable
    ? [{ severity: 'warn', title: `The signing key of ${host} expires soon`, text }]
    : [{ severity: 'bad', title: `${host} cannot serve new provider versions`, text }]
}

function toDamagedPinSetAlert(name: string): ConsoleAlert {
  const text = 'Nothing is evicted until you create the set again, or delete it with "terramirror pin delete".'
  return { severity: 'bad', title: `The pin set ${name} is damaged`, text }
}

function checkUnreadableParts(parts: readonly string[]): ConsoleAlert[] {
  if (parts.length === 0) return []
  const title = `The ${new Intl.ListFormat('en').format(parts)} could not be read`
  return [{ severity: 'bad', title, text: 'This page is incomplete.' }]
}

function checkPendingRestart(reload: DeepReadonly<MirrorStatistics['reload']>): ConsoleAlert[] {
  if (!reload?.needsRestart.length) return []
  return [{ severity: 'warn', title: 'Changed settings need a restart', text: reload.needsRestart.join(', ') }]
}

/** Only the latest job of each kind that has a result counts. `jobs` must be sorted newest first. */
function checkLatestJobs(jobs: DeepReadonly<Job[]>, now: number): ConsoleAlert[] {
  const finished = jobs.filter((job) => job.finishedAt && (job.state !== 'cancelled' || countJobFailures(job) > 0))
  const alerts: ConsoleAlert[] = []
  for (const [job] of Map.groupBy(finished, ({ kind }) => kind).values()) {
    if (job === undefined || now - Date.parse(job.finishedAt ?? '') > RECENT_MS) continue
    const failures = countJobFailures(job)
    if (failures === 0 && job.succeeded) continue
    const cause = failures > 0 ? `${formatCountWithNoun(failures, 'item')} of ${job.progress.total} failed` : undefined
    alerts.push({
      severity: 'warn',
      title: `The last ${job.kind} job had failures`,
      text: `${formatAsSentence(job.reason ?? cause ?? 'not everything is covered')} Fix the cause, and run it again.`,
      link: { label: 'See job', href: buildConsoleUrl('job', { id: job.id }) },
    })
  }
  return alerts
}

function toAccessRuleAlert(text: string): ConsoleAlert {
  return { severity: 'warn', title: 'An access rule may not work as intended', text }
}
