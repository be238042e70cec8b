import type { DeepReadonly } from '../../../admin-api/common.ts'
import type { MirrorStatistics, OriginState } from '../../../admin-api/inventory.ts'
import type { Job } from '../../../admin-api/jobs.ts'
import { listProblems, type OperatorProblem } from '../../../admin-api/problems.ts'
import { HOUR_MS } from '../../../base/time-units.ts'
import type { RejectedRequestSummary } from '../../operations/activity/activity-history.ts'
import { formatAsSentence, formatCountWithNoun } from '../format.ts'
import type { ConsoleAlert } from './console-alert.ts'
import { buildConsoleUrl, type ConsolePageContext } from './console-page.ts'
import { findItemAlerts } from './item-alerts.ts'
import { countJobFailures } from './job-pages.ts'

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
  const { accessWarnings = [] } = statistics
  const recent = rejections.filter(({ lastAt }) => context.now - lastAt < RECENT_MS)
  const alerts = [
    ...listProblems(statistics).map((problem) => toProblemAlert(context, problem)),
    ...origins.flatMap(checkOriginHealth),
    ...origins.flatMap(checkSigningKey),
    ...checkUnreadableParts(unreadable),
    ...(await findItemAlerts(context, recent)),
    ...checkLatestJobs(jobs, context.now),
    ...accessWarnings.map(toAccessRuleAlert),
  ]
  return alerts.sort((a, b) => Number(b.severity === 'bad') - Number(a.severity === 'bad'))
}

function toProblemAlert(context: ConsolePageContext, problem: OperatorProblem): ConsoleAlert {
  const { severity, title, cause, remedy } = problem
  const text = cause === undefined ? remedy : `${formatAsSentence(cause)} ${remedy}`
  const link = findProblemLink(context, problem)
  return { severity, title: title.replace(/^./, (letter) => letter.toUpperCase()), text, ...(link && { link }) }
}

function findProblemLink(
  { mirrorUrl }: ConsolePageContext,
  { source, job, runbook }: OperatorProblem,
): ConsoleAlert['link'] {
  if (job !== undefined) return { label: 'See job', href: buildConsoleUrl('job', { id: job }) }
  if (source === 'isFullOfPins') return { label: 'See pin sets', href: 'pins' }
  return runbook === undefined ? undefined : { label: 'What to do', href: `${mirrorUrl}docs/monitoring.md#${runbook}` }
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

function checkUnreadableParts(parts: readonly string[]): ConsoleAlert[] {
  if (parts.length === 0) return []
  const title = `The ${new Intl.ListFormat('en').format(parts)} could not be read`
  return [{ severity: 'bad', title, text: 'This page is incomplete.' }]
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
