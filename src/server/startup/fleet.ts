import { hostname } from 'node:os'
import { settledWithin } from '../../base/concurrency/deadline.ts'
import { untilAborted } from '../../base/concurrency/until-aborted.ts'
import { forAddress, type ItemAddress, type ItemVersion } from '../../terraform/protocol/item-address.ts'
import type { PackageId } from '../cache/item-name.ts'
import { BucketCleanup, type BucketLimits } from '../fleet/bucket-cleanup.ts'
import type { FleetParts, SharedKinds } from '../fleet/fleet-parts.ts'
import { FleetSource } from '../fleet/fleet-source.ts'
import { FleetStock } from '../fleet/fleet-stock.ts'
import { IndexCache } from '../fleet/index-cache.ts'
import { moduleVersions, shareModules } from '../fleet/module-sharing.ts'
import { ModuleSync } from '../fleet/module-sync.ts'
import { providerVersions, shareProviders } from '../fleet/provider-sharing.ts'
import { ReleaseSync } from '../fleet/release-sync.ts'
import { INDEXED_REPOSITORIES } from '../fleet/repository-sharing.ts'
import { addAuditLine, shareActivity } from '../fleet/shared-activity.ts'
import { SharedArchives } from '../fleet/shared-archives.ts'
import { SharedCopies } from '../fleet/shared-copies.ts'
import { SharedHistory } from '../fleet/shared-history.ts'
import { SharedJobs } from '../fleet/shared-jobs.ts'
import { SharedModules } from '../fleet/shared-modules.ts'
import { SharedPins } from '../fleet/shared-pins.ts'
import { SharedPurge } from '../fleet/shared-purge.ts'
import { SharedRefresh } from '../fleet/shared-refresh.ts'
import { SharedReleases } from '../fleet/shared-releases.ts'
import type { FleetSourceParts } from '../fleet/shared-tags.ts'
import { SharedTrust } from '../fleet/shared-trust.ts'
import { SharedUsage } from '../fleet/shared-usage.ts'
import { shareWanted } from '../fleet/shared-wanted.ts'
import { BucketRemoval } from '../in-house/bucket-removal.ts'
import type { Releases } from '../mirror/providers/releases.ts'
import type { Purge } from '../operations/maintenance/purge.ts'
import type { Refresh } from '../operations/maintenance/refresh.ts'
import type { SharedStore } from '../store/bucket/shared-store.ts'
import type { Foundation } from './foundation.ts'
import { shareIssuerKeys } from './shared-issuer-keys.ts'

/** How long a stopping replica tries to report its latest usage. */
const LAST_REPORT_MS = 2_000
/** How often a sealed replica refreshes the version lists that it caches for a bucket outage. */
const RENEW_LISTS_MS = 3_600_000
const LIST_VERSIONS = 'list the versions in the bucket'

/** Everything that the use cases get from the other replicas. */
export type Fleet = ReturnType<typeof createFleet>

/** Puts the shared parts together. `releases` is not called before the use cases are complete. */
export function createFleet(store: SharedStore, infrastructure: Foundation, releases: () => Releases) {
  const { config, dataDirectory, blobs, holds, pins, removal, providerStore, moduleStore } = infrastructure
  const { sources, clientWork, metrics, shutdown, log } = infrastructure
  const releaseBlob = (digest: string): void =>
    store.waits.runInBackground('delete a purged archive from the bucket', cleanup.deleteBlobs([digest]))
  const cacheList = (item: ItemAddress): Promise<void> =>
    item.kind === 'provider' ? versions.provider.cacheList(item.address) : versions.module.cacheList(item.address)
  const cacheVersionList = (item: ItemAddress): void => store.waits.runInBackground(LIST_VERSIONS, cacheList(item))
  const sharedPins = new SharedPins(store, pins)
  const parts: FleetParts = {
    store,
    sources,
    freshForMs: config.freshness.versions,
    blobs,
    holds,
    pins,
    sharedPins,
    isUnpublished: (name) => infrastructure.inHouse.isUnpublished(name),
    removal,
    releaseBlob,
    cacheVersionList,
    metadata: dataDirectory.metadata,
    observer: metrics.verification,
    shutdown,
    log,
  }
  const versions = { provider: providerVersions(parts), module: moduleVersions(parts) }
  const resumeUpload = (id: PackageId): void => archives.resume(id)
  const providerParts = {
    ...parts,
    resumeUpload,
    providerStore,
    releases,
    trust: new SharedTrust(store, providerStore),
  }
  const releaseSync = new ReleaseSync(providerParts)
  const moduleSync = new ModuleSync({ ...parts, moduleStore })
  const archives: SharedArchives = new SharedArchives(providerParts, releaseSync)
  const kinds: SharedKinds = {
    provider: shareProviders(releaseSync, { ...providerParts, archives }),
    module: shareModules(moduleSync, parts),
  }
  const usage = new SharedUsage(store, infrastructure.usage)
  const indexCache = new IndexCache(parts, { ...kinds, repository: INDEXED_REPOSITORIES }, usage)
  const limits = findLimits(infrastructure)
  const cleanup = new BucketCleanup({ ...parts, kinds, indexCache, usage, limits })
  const operatorParts = { ...parts, kinds, cleanup, defaultHost: config.defaultOrigin }
  const replica = hostname()
  return {
    /** The name of this replica: that of its pod or machine. */
    replica,
    store,
    releases: new SharedReleases(providerParts, releaseSync),
    archives,
    providerVersions: versions.provider,
    modules: new SharedModules(parts, moduleSync),
    moduleVersions: versions.module,
    history: new SharedHistory(parts),
    issuerKeys: shareIssuerKeys(store),
    linkKeys: store.keys.derive('links'),
    sessionKeys: store.keys.derive('console sessions'),
    shareActivity: (recordsCallers: boolean) => shareActivity(store, recordsCallers),
    wanted: shareWanted(store),
    /** The clock of the bucket. */
    now: () => store.bucket.now(),
    pins: sharedPins,
    usage,
    inventory: new FleetStock({ ...parts, indexCache, usage, pins, maxSize: limits?.maxSize }),
    jobs: new SharedJobs(store, { clientWork, observer: metrics.jobs, log }),
    copies: new SharedCopies(operatorParts),
    shareRepositories: (local: Omit<FleetSourceParts, 'store' | 'records' | 'pins' | 'shutdown'>) =>
      new FleetSource({ ...local, store, records: dataDirectory.records, pins, shutdown }),
    sharePurge: (local: Pick<Purge, 'purge'>) => new SharedPurge(operatorParts, local),
    shareRefresh: (local: Pick<Refresh, 'refresh'>) => new SharedRefresh(operatorParts, local),
    publish: (id: ItemVersion) => forAddress(kinds, id).publish(id),
    exchange: (id: ItemVersion) =>
      store.waits.retryUntilOutageTimeout(() => forAddress(kinds, id).exchange(id.version)),
    isPurged: (id: ItemVersion) => forAddress(kinds, id).isPurged(id),
    async maintain(signal: AbortSignal) {
      await store.signAgain(signal)
      await untilAborted(cleanup.run(), signal)
      const files = await untilAborted(new BucketRemoval(store).deleteOrphans(), signal)
      if (files > 0) log.info({ files }, 'deleted published files without a version from the bucket')
    },
    audit: (line: object) => addAuditLine(store, { ...line, replica }),
    /** From now on, follows what operators do at the other replicas. */
    follow() {
      store.repeat('read changes from the bucket', store.timing.syncEvery, () => store.changes.poll())
      store.repeat('compare pins with the bucket', store.scanEveryMs, () => sharedPins.changedAll())
      store.repeat('report usage to the bucket', store.scanEveryMs / 2, () => usage.flush())
      store.repeat('update the index of the bucket', store.scanEveryMs, () => indexCache.maintain())
      if (config.mode === 'sealed') {
        store.repeat(LIST_VERSIONS, RENEW_LISTS_MS, async () => {
          for await (const address of providerStore.records.providers())
            await versions.provider.cacheList(address, { renew: true })
          for await (const address of moduleStore.modules()) await versions.module.cacheList(address, { renew: true })
        })
      }
      if (limits !== undefined)
        store.repeat('apply the limits of the bucket', store.scanEveryMs, () => cleanup.runIfDue())
    },
    /** Reports the latest usage, and gives running uploads up to `ms`. */
    drain: (ms: number) =>
      Promise.all([settledWithin(usage.flush(), LAST_REPORT_MS), settledWithin(store.waits.idle(), Math.max(0, ms))]),
  }
}

function findLimits({ config: { shared, mode }, log }: Foundation): BucketLimits | undefined {
  if (shared?.maxSize === undefined && shared?.maxAge === undefined) return undefined
  if (mode !== 'sealed') return shared
  log.warn('a sealed replica ignores shared.maxSize and shared.maxAge, because it could not fetch an item again')
  return undefined
}
