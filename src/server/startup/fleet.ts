import { hostname } from 'node:os'
import type { PinSet } from '../../admin-api/changes.ts'
import type { DeepReadonly } from '../../admin-api/common.ts'
import { awaitUnlessAborted } from '../../base/concurrency/await-unless-aborted.ts'
import { settledWithin } from '../../base/concurrency/deadline.ts'
import { dispatchByItemKind, type ItemAddress, type ItemVersion } from '../../terraform/protocol/item-address.ts'
import type { CachedItem } from '../cache/inventory/cached-item.ts'
import type { PackageId } from '../cache/item-name.ts'
import type { EvictableItem, OnlyCopyLookup } from '../cache/space/eviction-order.ts'
import { PinnedCopyEvictor } from '../cache/space/pinned-copy-evictor.ts'
import { ProviderArchiveBucketSync } from '../fleet/archive-replicator.ts'
import { BucketCacheRemover } from '../fleet/bucket-cache-remover.ts'
import { BucketCleanup, type BucketEvictionLimits } from '../fleet/bucket-cleanup.ts'
import { BucketIndexCache } from '../fleet/bucket-index-cache.ts'
import { type ExplainAtReplica, explainInFleet } from '../fleet/fleet-explanation.ts'
import { FleetInventory } from '../fleet/fleet-inventory.ts'
import { FleetBackgroundJobService } from '../fleet/fleet-job-service.ts'
import { FleetModuleFetcher } from '../fleet/fleet-module-fetcher.ts'
import type { FleetAdaptersByItemKind, FleetParts } from '../fleet/fleet-parts.ts'
import { countPinnedInFleet, type FleetPinTotalsParts } from '../fleet/fleet-pin-totals.ts'
import { FleetPurger } from '../fleet/fleet-purger.ts'
import { FleetWideItemRefresher } from '../fleet/fleet-refresher.ts'
import { FleetReleaseLookup } from '../fleet/fleet-release-lookup.ts'
import { FleetRepositorySyncStrategy } from '../fleet/fleet-repository-source.ts'
import { createFleetModuleAdapter, createSharedModuleVersionLists } from '../fleet/module-sharing.ts'
import { ModuleBucketSync } from '../fleet/module-sync.ts'
import { createFleetProviderAdapter, createSharedProviderVersionLists } from '../fleet/provider-sharing.ts'
import { ReleaseBucketSync } from '../fleet/release-sync.ts'
import { listItemsRemovedFromBucket } from '../fleet/removed-items.ts'
import { ReplicaOnlyCopyLookup } from '../fleet/replica-only-copies.ts'
import { BUCKET_GIT_RECORD_SUMMARIZER } from '../fleet/repository-sharing.ts'
import { saveItemInBucket } from '../fleet/saved-items.ts'
import { copyAuditLineToBucket, createSharedActivityStore } from '../fleet/shared-activity.ts'
import { createSharedExportStampUpdater, SharedBanStore } from '../fleet/shared-bans.ts'
import { createSharedOnlyCopyStore } from '../fleet/shared-only-copies.ts'
import { SharedPinStore } from '../fleet/shared-pins.ts'
import type { FleetRepositorySyncStrategyParts } from '../fleet/shared-tags.ts'
import { SharedUsageTracker } from '../fleet/shared-usage.ts'
import { SharedVersionDateStore } from '../fleet/shared-version-dates.ts'
import { createSharedWantedListStore } from '../fleet/shared-wanted.ts'
import { FleetSignedProviderTracker } from '../fleet/signed-provider-tracker.ts'
import { InHouseBucketReleaseRemover } from '../in-house/bucket-release-remover.ts'
import type { ProviderReleaseCache } from '../mirror/providers/release-cache.ts'
import type { ImportedBanStore } from '../operations/bans/imported-bans.ts'
import type { OperationsByItemKind } from '../operations/kinds/kind.ts'
import type { CachePurger } from '../operations/purge/purge.ts'
import type { CachedItemRefresher } from '../operations/refresh/refresh.ts'
import type { FleetStore } from '../store/bucket/fleet-store.ts'
import type { MirrorInfrastructure } from './infrastructure.ts'
import { createSharedIssuerKeyStore } from './shared-issuer-keys.ts'

/** How long a stopping replica tries to report its latest usage. */
const LAST_REPORT_MS = 2_000
/** How often a sealed replica refreshes the version lists that it caches for a bucket outage. */
const RENEW_LISTS_MS = 3_600_000
const LIST_VERSIONS = 'list the versions in the bucket'

/** Everything that the use cases get from the other replicas. */
export type FleetServices = ReturnType<typeof createFleetServices>

/** Puts the shared parts together. The functions are not called before the use cases are complete. */
export function createFleetServices(
  store: FleetStore,
  infrastructure: MirrorInfrastructure,
  releases: () => ProviderReleaseCache,
  onlyCopies: () => OnlyCopyLookup<EvictableItem>,
) {
  const { config, dataDirectory, blobs, holds, pins, removal, providerStore, moduleStore } = infrastructure
  const { sources, clientWork, metrics, shutdown, log } = infrastructure
  const releaseBlob = (digest: string): void =>
    store.retryPolicy.runInBackground('delete a purged archive from the bucket', cleanup.deleteBlobs([digest]))
  const cacheList = (item: ItemAddress): Promise<void> =>
    item.kind === 'provider' ? versions.provider.cacheList(item.address) : versions.module.cacheList(item.address)
  const cacheVersionList = (item: ItemAddress): void =>
    store.retryPolicy.runInBackground(LIST_VERSIONS, cacheList(item))
  const sharedPins = new SharedPinStore(store, pins)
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
  const versions = { provider: createSharedProviderVersionLists(parts), module: createSharedModuleVersionLists(parts) }
  const resumeUpload = (id: PackageId): void => archives.resume(id)
  const providerParts = {
    ...parts,
    resumeUpload,
    providerStore,
    releases,
    trust: new FleetSignedProviderTracker(store, providerStore),
  }
  const releaseSync = new ReleaseBucketSync(providerParts)
  const moduleSync = new ModuleBucketSync({ ...parts, moduleStore })
  const archives: ProviderArchiveBucketSync = new ProviderArchiveBucketSync(providerParts, releaseSync)
  const kinds: FleetAdaptersByItemKind = {
    provider: createFleetProviderAdapter(releaseSync, { ...providerParts, archives }),
    module: createFleetModuleAdapter(moduleSync, parts),
  }
  const usage = new SharedUsageTracker(store, infrastructure.usage)
  const indexCache = new BucketIndexCache(parts, { ...kinds, repository: BUCKET_GIT_RECORD_SUMMARIZER }, usage)
  const limits = findLimits(infrastructure)
  const cleanup = new BucketCleanup({ ...parts, kinds, indexCache, usage, limits, onlyCopies })
  const operatorParts = { ...parts, kinds, cleanup, defaultHost: config.defaultOrigin }
  const pinnedCopies = new PinnedCopyEvictor({ log })
  const saveInBucket = (item: CachedItem) => saveItemInBucket(item, { store, kinds })
  pinnedCopies.addSource(() => infrastructure.evictor.listPinnedCopies(saveInBucket))
  infrastructure.space.ledger.setPinnedCopyEvictor(pinnedCopies)
  const inventory = new FleetInventory({ ...parts, indexCache, usage, pins, maxSize: limits?.maxSize })
  const replica = hostname()
  return {
    /** The name of this replica: that of its pod or machine. */
    replica,
    store,
    releases: new FleetReleaseLookup(providerParts, releaseSync),
    archives,
    providerVersions: versions.provider,
    modules: new FleetModuleFetcher(parts, moduleSync),
    moduleVersions: versions.module,
    history: new SharedVersionDateStore(parts),
    onlyCopyStore: createSharedOnlyCopyStore(store, kinds),
    saveInBucket,
    unlessInBucket: <T extends EvictableItem>(local: OnlyCopyLookup<T>, save: (item: T) => Promise<boolean>) =>
      new ReplicaOnlyCopyLookup({ local, saveInBucket: save, log }),
    issuerKeys: createSharedIssuerKeyStore(store),
    linkKeys: store.keys.derive('links'),
    sessionKeys: store.keys.derive('console sessions'),
    shareActivity: (recordsCallers: boolean) => createSharedActivityStore(store, recordsCallers),
    wanted: createSharedWantedListStore(store),
    /** The clock of the bucket. */
    now: () => store.bucket.now(),
    pins: sharedPins,
    pinnedCopies,
    usage,
    inventory,
    explain: (local: OperationsByItemKind, explain: ExplainAtReplica) =>
      explainInFleet({ inventory, kinds: local }, explain),
    countPinned: (sets: readonly DeepReadonly<PinSet>[], listLocal: FleetPinTotalsParts['listLocal']) =>
      countPinnedInFleet({ inventory, listLocal, pins }, sets),
    jobs: new FleetBackgroundJobService(store, { clientWork, observer: metrics.jobs, log }),
    copies: new BucketCacheRemover(operatorParts),
    shareRepositories: (local: Omit<FleetRepositorySyncStrategyParts, 'store' | 'records' | 'pins' | 'shutdown'>) =>
      new FleetRepositorySyncStrategy({ ...local, store, records: dataDirectory.records, pins, shutdown }),
    shareBans: (local: ImportedBanStore) => new SharedBanStore(store, local, log),
    updateExportStamp: createSharedExportStampUpdater(store),
    sharePurge: (local: Pick<CachePurger, 'purge'>) => new FleetPurger(operatorParts, local),
    shareRefresh: (local: Pick<CachedItemRefresher, 'refresh'>) => new FleetWideItemRefresher(operatorParts, local),
    publish: (id: ItemVersion) => dispatchByItemKind(kinds, id).publish(id),
    exchange: (id: ItemVersion) =>
      store.retryPolicy.retryUntilOutageTimeout(() => dispatchByItemKind(kinds, id).exchange(id.version)),
    isPurged: (id: ItemVersion) => dispatchByItemKind(kinds, id).isPurged(id),
    listRemoved: (names: readonly string[], signal: AbortSignal) =>
      listItemsRemovedFromBucket(names, { store, pins, kinds, usage, inventory: infrastructure.inventory }, signal),
    async maintain(signal: AbortSignal) {
      await store.signAgain(signal)
      await awaitUnlessAborted(cleanup.run(), signal)
      const files = await awaitUnlessAborted(new InHouseBucketReleaseRemover(store).deleteOrphans(), signal)
      if (files > 0) log.info({ files }, 'deleted published files without a version from the bucket')
    },
    audit: (line: object) => copyAuditLineToBucket(store, { ...line, replica }),
    /** From now on, follows what operators do at the other replicas. */
    follow() {
      store.repeat('read changes from the bucket', store.timing.syncEvery, () => store.changes.poll())
      store.repeat('compare pins with the bucket', store.scanEveryMs, () => sharedPins.changedAll())
      store.repeat('report usage to the bucket', usage.reportEveryMs, () => usage.flush())
      store.repeat('report first uses to the bucket', store.timing.syncEvery, () => usage.flushUrgent())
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
      Promise.all([
        settledWithin(usage.flush(), LAST_REPORT_MS),
        settledWithin(store.retryPolicy.idle(), Math.max(0, ms)),
      ]),
  }
}

function findLimits({ config: { shared, mode }, log }: MirrorInfrastructure): BucketEvictionLimits | undefined {
  if (shared?.maxSize === undefined && shared?.maxAge === undefined) return undefined
  if (mode !== 'sealed') return shared
  log.warn('a sealed replica ignores shared.maxSize and shared.maxAge, because it could not fetch an item again')
  return undefined
}
