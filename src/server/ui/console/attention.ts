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
  const concerns: Concern[] = []
  for (const { host, health, lastError } of origins) {
    if (health !== 'failing' && health !== 'backingOff') continue
    const title = `${host} is ${health === 'failing' ? 'failing' : 'limiting requests'}`
    concerns.push({
      severity: 'bad',
      title,
      text: lastError?.error ?? '',
      link: { label: 'See origins', href: '#origins' },
    })
  }
  for (const { host, key } of origins) {
    if (!key?.warning) continue
    concerns.push({
      severity: key.isUsable ? 'warn' : 'bad',
      title: key.isUsable ? `The signing key of ${host} expires soon` : `${host} cannot serve new provider versions`,
      text: `${key.warning}. Renew or replace the key, then send SIGHUP to the mirror.`,
    })
  }
  const recent = rejections.filter(({ lastAt }) => visit.now - lastAt < RECENT_MS)
  const storage = recent.findLast(({ code }) => /^(?:STORAGE|BUCKET)_/.test(code))
  if (storage !== undefined)
    concerns.push({
      severity: 'bad',
      title: 'Storage failed in the last 24 hours',
      text: storage.message,
    })
  const { reload, accessWarnings = [] } = statistics
  if (reload?.error)
    concerns.unshift({
      severity: 'bad',
      title: 'The last configuration change was rejected, so the previous tokens and policies still apply',
      text: reload.error,
    })
  if (reload?.needsRestart.length)
    concerns.push({ severity: 'warn', title: 'Changed settings need a restart', text: reload.needsRestart.join(', ') })
  const unverified = recent.filter(({ code }) => (REFUSALS as readonly string[]).includes(code))
  for (const [item, { code, lastAt }] of new Map(
    unverified.sort((a, b) => a.lastAt - b.lastAt).map((each) => [each.item, each]),
  )) {
    const isChanged = code === 'RELEASE_CHANGED'
    if (isChanged && (await isReplaced(visit, item, lastAt))) continue
    concerns.push({
      severity: isChanged ? 'warn' : 'bad',
      title: `${shortName(visit, item)} ${isChanged ? 'was republished with different content' : 'failed verification'}`,
      text: isChanged
        ? 'Clients still get the first copy. Ask the publisher why it changed.'
        : 'Clients did not get it. Ask the publisher to fix the release.',
      link: { label: 'See why', href: consoleLink('item', { q: item }) },
    })
  }
  // Only the latest finished job of each kind counts.
  for (const [job] of Map.groupBy(
    jobs.filter(({ finishedAt }) => finishedAt),
    ({ kind }) => kind,
  ).values()) {
    if (job === undefined || visit.now - Date.parse(job.finishedAt ?? '') > RECENT_MS) continue
    if (job.state !== 'failed' && countFailures(job) === 0) continue
    const text = job.reason ?? `${formatCount(countFailures(job), 'item')} of ${job.progress.total} failed`
    concerns.push({
      severity: 'warn',
      title: `The last ${job.kind} job had failures`,
      text,
      link: { label: 'See job', href: consoleLink('job', { id: job.id }) },
    })
  }
  for (const text of accessWarnings)
    concerns.push({ severity: 'warn', title: 'An access rule may not work as intended', text })
  return concerns.sort((a, b) => Number(b.severity === 'bad') - Number(a.severity === 'bad'))
}

/** True if an operator has purged the first copy or accepted the new files since the change was noticed. */
async function isReplaced(visit: ConsoleVisit, item: string, noticedAt: number): Promise<boolean> {
  const subject = await readSubject(visit, new URLSearchParams({ q: item })).catch(() => undefined)
  return (
    subject?.kind !== 'repository' &&
    subject?.cached.items.filter(isCached).every(({ cachedAt }) => cachedAt >= noticedAt) === true
  )
}
