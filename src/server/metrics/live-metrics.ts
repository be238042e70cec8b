import { statfs } from 'node:fs/promises'
import { setTimeout as delay } from 'node:timers/promises'
import type { OriginState } from '../../admin-api/inventory.ts'
import { ITEM_KINDS, type ItemKind } from '../../terraform/protocol/item-address.ts'
import type { Metrics } from './metrics.ts'

/** Values that are read each time someone requests the metrics. */
export interface LiveMetricSources {
  readonly isReady: () => boolean
  readonly origins: () => readonly OriginState[]
  /** The number of cached packages or modules; undefined until all are counted. */
  readonly countItems: (kind: ItemKind) => number | undefined
  /** The current certificates as PEM; undefined if the mirror has none. */
  readonly certificates: () => { readonly server: string | undefined; readonly authority: string | undefined }
  readonly dataDir: string
}

/** A file system that does not respond must not hold up the metrics. */
const STATFS_MS = 1_000

export function registerLiveMetrics(metrics: Metrics, sources: LiveMetricSources): void {
  const { isReady, origins, countItems, certificates, dataDir } = sources
  metrics.onRead(() => {
    metrics.instance.setReady(isReady())
    metrics.upstream.setOriginStates(origins())
    for (const kind of ITEM_KINDS) metrics.storage.setCachedItems(kind, countItems(kind))
    for (const [name, pem] of Object.entries(certificates())) {
      if (pem !== undefined) metrics.instance.setCertificateExpiry(name as 'server' | 'authority', pem)
    }
  })
  let measuring: Promise<void> | undefined
  metrics.onRead(async () => {
    // One at a time, because a call that hangs blocks a thread.
    measuring ??= measureDisk(metrics, dataDir).finally(() => {
      measuring = undefined
    })
    await Promise.race([measuring, delay(STATFS_MS, undefined, { ref: false })])
  })
}

async function measureDisk(metrics: Metrics, dataDir: string): Promise<void> {
  try {
    const { bavail, blocks, bsize } = await statfs(dataDir)
    metrics.storage.setDiskUsage({ free: bavail * bsize, size: blocks * bsize })
  } catch {
    metrics.storage.setDiskUsage({ free: undefined, size: undefined })
  }
}
