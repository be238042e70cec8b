import type { Log } from '../../base/log.ts'
import type { FailureStreak } from '../../base/runtime/failure-streak.ts'
import type { Config } from '../../config/schema.ts'
import type { SharedBucketConfig } from '../../config/shared-schema.ts'
import { BucketMetrics } from '../metrics/bucket-metrics.ts'
import type { Metrics } from '../metrics/metrics.ts'
import type { BlobStore } from '../store/blob-store.ts'
import type { BucketMetricsObserver } from '../store/bucket/bucket.ts'
import { FleetKeyring } from '../store/bucket/fleet-keys.ts'
import { FleetStore } from '../store/bucket/fleet-store.ts'
import { openBucket } from '../store/bucket/open-bucket.ts'
import { loadBucketSettings } from './bucket-settings.ts'
import type { ServerDiskStorage } from './storage.ts'

/** A proxy may reject archives, and let records and checksums through. This is the default limit of nginx. */
const SMALL_UPLOAD_BYTES = 1_048_576

/**
 * Connects to a fleet's bucket. The caller disposes of the result.
 * @throws MirrorError `CONFIGURATION`, `BUCKET_REFUSED`
 */
export async function openFleetStore(
  shared: SharedBucketConfig,
  parts: Pick<ServerDiskStorage, 'state'> & {
    blobs: BlobStore
    config: Config
    metrics: Metrics
    bucketHealth: FailureStreak
    shutdown: AbortSignal
    log: Log
  },
): Promise<FleetStore> {
  const { config, state, blobs, shutdown, log } = parts
  const observer = observeBucket(parts)
  const connection = await loadBucketSettings(shared, config.upstream, process.env, shutdown)
  await using opened = new AsyncDisposableStack()
  const store = new FleetStore({
    bucket: await openBucket(connection, { observer, log, maxIdleMs: shared.outageTimeout }),
    keys: new FleetKeyring(shared.key),
    timing: shared,
    state: state.records,
    blobs,
    maxBlobBytes: () => config.archives.maxArchiveSize,
    observer,
    shutdown,
    log,
  })
  await opened.use(store).join()
  warnAboutPerReplicaSecrets(config, log)
  opened.move()
  return store
}

function observeBucket({
  metrics,
  bucketHealth,
}: {
  metrics: Metrics
  bucketHealth: FailureStreak
}): BucketMetricsObserver {
  const bucketMetrics = new BucketMetrics(metrics.registry)
  metrics.onRead(() => bucketMetrics.setLastFailure(bucketHealth.lastFailure))
  return {
    requested(operation, result, { uploadSize, error }) {
      bucketMetrics.requested(operation, result)
      const kind = uploadSize > SMALL_UPLOAD_BYTES ? 'large write' : operation
      if (error === undefined) bucketHealth.succeeded(kind)
      else bucketHealth.failed(kind, error)
    },
    rejected: (kind) => bucketMetrics.rejected(kind),
  }
}

/** These defaults are right for sidecars, which share a bucket but no address. */
function warnAboutPerReplicaSecrets({ listen, admin }: Config, log: Log): void {
  if (listen.tls !== 'off' && 'auto' in listen.tls) {
    log.warn(
      'each replica creates its own certificate authority; behind a load balancer, set listen.tls to files or off',
    )
  }
  if (admin !== 'off' && admin.token === undefined && Object.keys(admin.tokens ?? {}).length === 0) {
    log.warn('each replica creates its own admin token; behind a load balancer, set TERRAMIRROR_ADMIN_TOKEN')
  }
}
