import type { Fixed } from '../../../admin-api/common.ts'
import type { Job } from '../../../admin-api/jobs.ts'
import type { OriginState, Statistics } from '../../../admin-api/stock.ts'
import { REFUSALS } from '../../../base/errors.ts'
import { HOUR_MS, type Rejection } from '../../operations/activity/activity-record.ts'
import { isCached } from '../../operations/catalog/cached-address.ts'
import { formatCount } from '../format.ts'
import { type ConsoleVisit, consoleLink, shortName } from './console-visit.ts'
import { countFailures } from './job-pages.ts'
import { readSubject } from './subject.ts'

const RECENT_MS = 24 * HOUR_MS

/** Something that an operator should look at. */
export interface Concern {
  readonly severity: 'bad' | 'warn'
  readonly title: string
  readonly text: string
  readonly link?: { readonly label: string; readonly href: string }
}

export type Findings = Fixed<{ statistics: Statistics; origins: OriginState[]; rejections: Rejection[]; jobs: Job[] }>

/** Lists what needs attention, failures first. A full cache is normal, unless it makes downloads fail. */
export async function findConcerns(
  visit: ConsoleVisit,
  { statistics, origins, rejections, jobs }: Findings,
): Promise<Concern[]> {
  const { reload, accessWarnings = [] } = statistics
  const recent = rejections.filter(({ lastAt }) => visit.now - lastAt < RECENT_MS)
  const alerts = [
    ...checkRejectedReload(reload),
    ...origins.flatMap(checkOriginHealth),
    ...origins.flatMap(checkSigningKey),
    ...checkStorage(recent),
    ...checkPendingRestart(reload),
    ...(await checkVerificationFailures(visit, recent)),
    ...checkLatestJobs(jobs, visit.now),
    ...accessWarnings.map(toAccessRuleAlert),
  ]
  return alerts.sort((a, b) => Number(b.severity === 'bad') - Number(a.severity === 'bad'))
}

function checkRejectedReload(reload: Fixed<Statistics['reload']>): Concern[] {
  if (!reload?.error) return []
  const title = 'The last configuration change was rejected, so the previous tokens and policies still apply'
  return [{ severity: 'bad', title, text: reload.error }]
}

function checkOriginHealth({ host, health, lastError }: Fixed<OriginState>): Concern[] {
  if (health !== 'failing' && health !== 'backingOff') return []
  const title = `${host} is ${health === 'failing' ? 'failing' : 'limiting requests'}`
  return [{ severity: 'bad', title, text: lastError?.error ?? '', link: { label: 'See origins', href: '#origins' } }]
}

function checkSigningKey({ host, key }: Fixed<OriginState>): Concern[] {
  if (!key?.warning) return []
  const text = `${key.warning}. Renew or replace the key, then send SIGHUP to the mirror.`
  return key.isUsable
    ? [{ severity: 'warn', title: `The signing key of ${host} expires soon`, text }]
    : [{ severity: 'bad', title: `${host} cannot serve new provider versions`, text }]
}

function checkStorage(rejections: Fixed<Rejection[]>): Concern[] {
  const failure = rejections.findLast(({ code }) => /^(?:STORAGE|BUCKET)_/.test(code))
  if (failure === undefined) return []
  return [{ severity: 'bad', title: 'Storage failed in the last 24 hours', text: failure.message }]
}

function checkPendingRestart(reload: Fixed<Statistics['reload']>): Concern[] {
  if (!reload?.needsRestart.length) return []
  return [{ severity: 'warn', title: 'Changed settings need a restart', text: reload.needsRestart.join(', ') }]
}

async function checkVerificationFailures(visit: ConsoleVisit, rejections: Fixed<Rejection[]>): Promise<Concern[]> {
  const failures = rejections.filter(({ code }) => (REFUSALS as readonly string[]).includes(code))
  const latestByItem = new Map(failures.sort((a, b) => a.lastAt - b.lastAt).map((each) => [each.item, each]))
  const alerts: Concern[] = []
  for (const [item, { code, lastAt }] of latestByItem) {
    const isChanged = code === 'RELEASE_CHANGED'
    if (isChanged && (await isReplaced(visit, item, lastAt))) continue
    alerts.push({
      severity: isChanged ? 'warn' : 'bad',
      title: `${shortName(visit, item)} ${isChanged ? 'was republished with different content' : 'failed verification'}`,
      text: isChanged
        ? 'Clients still get the first copy. Ask the publisher why it changed.'
        : 'Clients did not get it. Ask the publisher to fix the release.',
      link: { label: 'See why', href: consoleLink('item', { q: item }) },
    })
  }
  return alerts
}

/** Only the latest finished job of each kind counts. `jobs` must be sorted newest first. */
function checkLatestJobs(jobs: Fixed<Job[]>, now: number): Concern[] {
  const finished = jobs.filter(({ finishedAt }) => finishedAt)
  const alerts: Concern[] = []
  for (const [job] of Map.groupBy(finished, ({ kind }) => kind).values()) {
    if (job === undefined || now - Date.parse(job.finishedAt ?? '') > RECENT_MS) continue
    if (job.state !== 'failed' && countFailures(job) === 0) continue
    alerts.push({
      severity: 'warn',
      title: `The last ${job.kind} job had failures`,
      text: job.reason ?? `${formatCount(countFailures(job), 'item')} of ${job.progress.total} failed`,
      link: { label: 'See job', href: consoleLink('job', { id: job.id }) },
    })
  }
  return alerts
}

function toAccessRuleAlert(text: string): Concern {
  return { severity: 'warn', title: 'An access rule may not work as intended', text }
}

/** True if an operator has purged the first copy or accepted the new files since the change was noticed. */
async function isReplaced(visit: ConsoleVisit, item: string, noticedAt: number): Promise<boolean> {
  const subject = await readSubject(visit, new URLSearchParams({ q: item })).catch(() => undefined)
  return (
    subject?.kind !== 'repository' &&
    subject?.cached.items.filter(isCached).every(({ cachedAt }) => cachedAt >= noticedAt) === true
  )
}
