import type { DeepReadonly } from '../../../admin-api/common.ts'
import type { MirrorStatistics } from '../../../admin-api/inventory.ts'
import { formatAsSentence } from '../format.ts'
import type { ConsoleAlert } from './console-alert.ts'
import { buildConsoleUrl, type ConsolePageContext } from './console-page.ts'

/** The failures that leave cached items working, and so can go unnoticed until the next outage. */
export function listLastingFailures(
  { mirrorUrl }: ConsolePageContext,
  { bucketError, failingDownloadHosts = [], isFullOfPins, failedPinSets = [] }: DeepReadonly<MirrorStatistics>,
): ConsoleAlert[] {
  const runbook = (alert: string) => ({ label: 'What to do', href: `${mirrorUrl}docs/monitoring.md#${alert}` })
  const alerts: ConsoleAlert[] = []
  if (bucketError !== undefined) {
    const text = `Clients may get only what is on this replica's disk. ${formatAsSentence(bucketError.error)}`
    alerts.push({ severity: 'bad', title: 'The bucket is failing', text, link: runbook('terramirrorbucketfailing') })
  }
  for (const { host, error } of failingDownloadHosts) {
    alerts.push({
      severity: 'bad',
      title: `Downloads from ${host} are failing`,
      text: `Its items install only if they are cached. The last error: ${error}`,
      link: runbook('terramirrordownloadhostfailing'),
    })
  }
  if (isFullOfPins) {
    alerts.push({
      severity: 'bad',
      title: 'Pinned items and only copies fill the cache',
      text: 'Other items are evicted at once, or fail to download. Delete a pin set, or give the cache more space. Only copies are items that cannot be fetched again. To remove old ones, run "terramirror purge --unpinned --unused-for 90d".',
      link: { label: 'See pin sets', href: 'pins' },
    })
  }
  for (const { name, job } of failedPinSets) {
    alerts.push({
      severity: 'warn',
      title: `The last warm of the pin set ${name} failed`,
      text: 'The set may lack items that you need in an outage. Fix the cause and warm it again, or delete the set.',
      link: { label: 'See job', href: buildConsoleUrl('job', { id: job }) },
    })
  }
  return alerts
}
