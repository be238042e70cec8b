import type { MirrorStatistics } from '../../admin-api/inventory.ts'
import { isCacheFullOfPins } from '../cache/space/full-of-pins.ts'
import type { AssembledMirror } from './assemble-mirror.ts'
import { getCacheContentParts } from './cache-contents.ts'

/* Failures that can go unnoticed until the next outage. Alerts, the console and `doctor` get the same facts. */

type LastingFailures = Pick<MirrorStatistics, 'failingDownloadHosts' | 'bucketError' | 'failedPinSets' | 'isFullOfPins'>

export async function readLastingFailures(mirror: AssembledMirror): Promise<LastingFailures> {
  const { origins, bucketHealth, pins } = mirror
  const hosts = origins.downloadHosts.list().flatMap(([host, streak]) => {
    const failure = streak.report()
    return failure === undefined ? [] : { host, ...failure }
  })
  return {
    ...(hosts.length > 0 && { failingDownloadHosts: hosts }),
    bucketError: bucketHealth.report(),
    ...(pins.failed.length > 0 && { failedPinSets: pins.failed }),
    ...((await isFullOfPins(mirror)) && { isFullOfPins: true }),
  }
}

/** A fleet registers the metrics of its bucket itself. */
export function registerLastingFailureMetrics(mirror: AssembledMirror): void {
  const { metrics, origins, pins } = mirror
  metrics.onRead(async () => {
    metrics.upstream.setDownloadHosts(origins.downloadHosts.list())
    metrics.storage.failedPinSets.set(pins.failed.length)
    metrics.storage.fullOfPins.set((await isFullOfPins(mirror)) ? 1 : 0)
  })
}

/** A replica can evict whatever the bucket has. */
async function isFullOfPins(mirror: AssembledMirror): Promise<boolean> {
  return mirror.fleet === undefined && (await isCacheFullOfPins(getCacheContentParts(mirror)))
}
