import { isDeepStrictEqual } from 'node:util'
import { LRUCache } from 'lru-cache'
import { KeyedMutex } from '../../base/concurrency/keyed-mutex.ts'
import { maxEntries } from '../../base/max-entries.ts'
import type { Sha256 } from '../../terraform/protocol/package-hash.ts'
import { formatPlatform, parsePlatform } from '../../terraform/protocol/platform.ts'
import { parseProviderAddressText } from '../../terraform/protocol/provider-address.ts'
import { parseVersionOrThrow } from '../../terraform/protocol/versions/version.ts'
import { formatPackageId, formatReleaseId, type PackageId, type ProviderReleaseId } from '../cache/item-name.ts'
import type { ProviderVersionRecords } from '../mirror/providers/provider-records.ts'
import type { ProviderStore } from '../mirror/providers/provider-store.ts'
import type { ProviderReleaseCache } from '../mirror/providers/release-cache.ts'
import { releaseChangedError } from '../mirror/providers/release-merge.ts'
import { getVerificationFileDigests, isFromLockFile, toCachedPackageItem } from '../mirror/providers/release-record.ts'
import type { ChangeFeedFollower } from '../store/bucket/change-feed.ts'
import { skipInvalidBucketRecord } from '../store/bucket/signed-records.ts'
import type { FleetParts, FleetVersionPurgeOptions } from './fleet-parts.ts'
import { assertNotPurgedDuringFetch, FleetPurgeTracker } from './purged-at.ts'
import {
  FORGOTTEN_RELEASE_RECORD,
  findDigestConflictWithFleet,
  fleetProviderReleaseKey,
  getPlatformsInBucket,
  isPackagePurgedInFleet,
  isReleaseReplacedOrForgotten,
  mergeSharedRelease,
  planFleetReleaseAdoption,
  SharedReleaseRecord,
} from './shared-release.ts'
import type { FleetSignedProviderTracker } from './signed-provider-tracker.ts'

export interface ReleaseBucketSyncParts extends FleetParts {
  readonly providerStore: ProviderStore
  readonly trust: FleetSignedProviderTracker
  /** Uploads a cached archive in the background. */
  readonly resumeUpload: (id: PackageId) => void
  /** A function, because `ProviderReleaseCache` in turn depends on the fleet. */
  readonly releases: () => Pick<ProviderReleaseCache, 'adopt'>
}

type Change = (
  shared: SharedReleaseRecord | undefined,
  cached: ProviderVersionRecords,
) => Promise<SharedReleaseRecord | undefined>

/**
 * Synchronizes this replica's releases with the bucket. The first replica with a verified archive creates the record,
 * and the others adopt it. Every method makes one attempt, and throws MirrorError `BUCKET_*` and `STORAGE_*`.
 */
export class ReleaseBucketSync implements ChangeFeedFollower {
  readonly #parts: ReleaseBucketSyncParts
  /** So that an older state of a record is never applied after a newer one. */
  readonly #serial = new KeyedMutex()
  readonly #purges = new FleetPurgeTracker()
  readonly #stored = new LRUCache<string, readonly string[]>(maxEntries(5_000))

  constructor(parts: ReleaseBucketSyncParts) {
    this.#parts = parts
    parts.store.changes.follow('release', this)
  }

  /** The platforms whose archive was in the bucket at the last read. */
  storedPlatforms(id: ProviderReleaseId): readonly string[] {
    return this.#stored.get(formatReleaseId(id)) ?? []
  }

  /** True if an operator has purged a package, and no replica has fetched it since. */
  async isPurged(id: PackageId): Promise<boolean> {
    const shared = await this.#parts.store.records.read(fleetProviderReleaseKey(id), SharedReleaseRecord)
    return isPackagePurgedInFleet(shared, id)
  }

  /** True if the record says that this archive was uploaded. */
  async isStored(id: PackageId, digest: Sha256): Promise<boolean> {
    return (await this.#findState(id, digest)) === 'stored'
  }

  /** See `FleetArchiveSync.wasFetched`. */
  async wasFetched(id: PackageId, digest: Sha256): Promise<boolean> {
    const state = await this.#findState(id, digest)
    return state !== undefined && state !== 'purged'
  }

  /** Applies the bucket's record to this replica. Returns true if the bucket has the release. */
  async pull(id: ProviderReleaseId): Promise<boolean> {
    const shared = await this.#update(id, async () => undefined)
    // Whether a sidecar gets a signature for a version from a lock file depends on the provider's other versions.
    const needsTrust = !shared?.release || Object.values(shared.release.platforms).some(isFromLockFile)
    if (needsTrust) await this.#parts.trust.pull(id.address)
    return Boolean(shared?.release)
  }

  /** Adds this replica's frozen release to the bucket's record, then applies and returns that record. */
  exchange(id: ProviderReleaseId): Promise<SharedReleaseRecord | undefined> {
    return this.#update(id, async (shared, cached) => {
      if (cached.frozen === undefined) return undefined
      const restored = shared && (await this.#restorePinned(id, shared, cached))
      return (await this.#mergeLocalRelease(id, restored ?? shared, cached)) ?? restored
    })
  }

  /** Like `exchange`, but also starts the uploads that are pending after a crash or an emptied bucket. */
  async repair(id: ProviderReleaseId): Promise<void> {
    for (const [name, { state }] of Object.entries((await this.exchange(id))?.archives ?? {})) {
      if (state === 'fetched') this.#parts.resumeUpload({ ...id, platform: parsePlatform(name) })
    }
  }

  /**
   * Freezes the release for the whole fleet, and records the archive as fetched.
   * @throws also MirrorError `SIGNATURE_REQUIRED` and `ITEM_PURGED`
   */
  async freeze(id: PackageId, digest: Sha256, requestedAt: number): Promise<void> {
    const { trust, blobs, store } = this.#parts
    const platform = formatPlatform(id.platform)
    await this.#update(id, async (shared, cached) => {
      const purgedAt = isPackagePurgedInFleet(shared, id) ? shared?.purgedAt : undefined
      assertNotPurgedDuringFetch(formatPackageId(id), { purgedAt, requestedAt }, store.bucket)
      if (cached.release?.platforms[platform]?.digest !== digest) return undefined
      if (!shared?.release && cached.frozen === undefined) await trust.assertAcceptable(id.address, cached.release)
      const merged = await this.#mergeLocalRelease(id, shared, cached)
      const next = merged ?? shared
      const state = next?.archives[platform]?.state ?? 'purged'
      if (next?.release?.platforms[platform]?.digest !== digest || state !== 'purged') return merged
      const size = (await blobs.stat(digest))?.size ?? 0
      return { ...next, archives: { ...next.archives, [platform]: { state: 'fetched', size } } }
    })
  }

  /** Records that an archive was uploaded. False if it was purged or replaced meanwhile. */
  async markStored(id: PackageId, digest: Sha256): Promise<boolean> {
    const platform = formatPlatform(id.platform)
    const after = await this.#update(id, async (shared) => {
      const archive = shared?.archives[platform]
      if (shared?.release?.platforms[platform]?.digest !== digest || archive?.state !== 'fetched') return undefined
      const stored = { ...archive, state: 'stored', storedAt: this.#parts.store.bucket.now() } as const
      return { ...shared, archives: { ...shared.archives, [platform]: stored } }
    })
    return after?.release?.platforms[platform]?.digest === digest && !isPackagePurgedInFleet(after, id)
  }

  /** Runs an operator's `refresh --accept`, and makes all replicas use its result. Also replaces an invalid record. */
  accept<T>(id: ProviderReleaseId, refresh: () => Promise<T>): Promise<T> {
    const { store, providerStore } = this.#parts
    const key = fleetProviderReleaseKey(id)
    return this.#serial.run(formatReleaseId(id), async () => {
      const before = await store.records.read(key, SharedReleaseRecord).catch(skipInvalidBucketRecord)
      await this.#apply(id, before)
      const result = await refresh()
      const cached = await providerStore.find(id)
      if (cached.frozen === undefined && (await store.records.etag(key)) === undefined) return result
      const own = await this.#toSharedRecord(cached)
      const replace = (shared: SharedReleaseRecord | undefined): SharedReleaseRecord | undefined => {
        // The version was forgotten or unpublished meanwhile.
        if (shared?.release === null && !isDeepStrictEqual(shared, before)) return undefined
        const unchanged = Object.entries(shared?.archives ?? {}).filter(
          ([name]) => shared?.release?.platforms[name]?.digest === own.release?.platforms[name]?.digest,
        )
        return { ...own, archives: { ...own.archives, ...Object.fromEntries(unchanged) }, overrules: true }
      }
      await this.#apply(
        id,
        await store.retryPolicy.retryUntilOutageTimeout(() =>
          store.records.update(key, SharedReleaseRecord, replace, { repair: true }),
        ),
      )
      return result
    })
  }

  /**
   * Purges archives from the bucket and this replica. With `forget`, it also replaces an invalid record. Returns false
   * if the version is unknown.
   */
  async purge(
    id: ProviderReleaseId,
    { forget, overrulesPins, selectItem }: FleetVersionPurgeOptions,
  ): Promise<boolean> {
    const { store, providerStore } = this.#parts
    const isKnown = (await store.records.etag(fleetProviderReleaseKey(id))) ?? (await providerStore.find(id)).frozen
    if (!isKnown && !overrulesPins) return false
    const change: Change = async (current, cached) => {
      if (overrulesPins) return { ...FORGOTTEN_RELEASE_RECORD, overrulesPins, purgedAt: store.bucket.now() }
      if (current?.release === null) return undefined
      const shared = current ?? (await this.#toSharedRecord(cached))
      const archives = { ...shared.archives }
      for (const [platform, { state, size }] of Object.entries(archives)) {
        const digest = shared.release?.platforms[platform]?.digest
        if (state === 'purged' || digest === undefined) continue
        if (selectItem({ name: `${formatReleaseId(id)} ${platform}`, digest, size }))
          archives[platform] = { state: 'purged', size }
      }
      const isEmpty = Object.values(archives).every(({ state }) => state === 'purged')
      const purgedAt = isDeepStrictEqual(archives, shared.archives) ? shared.purgedAt : store.bucket.now()
      return {
        ...(forget && isEmpty ? FORGOTTEN_RELEASE_RECORD : { ...shared, archives }),
        ...(purgedAt && { purgedAt }),
      }
    }
    await this.#update(id, change, { repair: forget })
    return true
  }

  async changed(name: string): Promise<void> {
    const [address = '', version = ''] = name.split(' ')
    const id = { address: parseProviderAddressText(address), version: parseVersionOrThrow(version) }
    const { release, frozen } = await this.#parts.providerStore.read(id)
    if (release !== undefined || frozen !== undefined) await this.repair(id)
  }

  async changedAll(): Promise<void> {
    const { records } = this.#parts.providerStore
    for await (const address of records.providers()) {
      for (const version of await records.versions(address))
        await this.repair({ address, version }).catch(skipInvalidBucketRecord)
    }
  }

  /** Undefined unless the record has this archive for the package. */
  async #findState(id: PackageId, digest: Sha256) {
    const shared = await this.#parts.store.records.read(fleetProviderReleaseKey(id), SharedReleaseRecord)
    const platform = formatPlatform(id.platform)
    return shared?.release?.platforms[platform]?.digest === digest ? shared.archives[platform]?.state : undefined
  }

  #update(
    id: ProviderReleaseId,
    change: Change,
    options = { repair: false },
  ): Promise<SharedReleaseRecord | undefined> {
    const { store, providerStore } = this.#parts
    return this.#serial.run(formatReleaseId(id), async () => {
      const next = async (current: SharedReleaseRecord | undefined) => {
        // A copy that was fetched before the version was forgotten must not go back into the bucket.
        if (current?.release === null) await this.#apply(id, current)
        return await change(current, await providerStore.find(id))
      }
      const shared = await store.records.update(fleetProviderReleaseKey(id), SharedReleaseRecord, next, options)
      await this.#apply(id, shared)
      return shared
    })
  }

  /** Undoes the record's purge of archives that are pinned and cached here. Undefined if there are none. */
  async #restorePinned(
    id: ProviderReleaseId,
    shared: SharedReleaseRecord,
    cached: ProviderVersionRecords,
  ): Promise<SharedReleaseRecord | undefined> {
    const archives = { ...shared.archives }
    for (const [platform, { digest, size }] of cached.archives) {
      if (archives[platform]?.state !== 'purged' || shared.release?.platforms[platform]?.digest !== digest) continue
      if (await this.#parts.sharedPins.isStillPinned(`${formatReleaseId(id)} ${platform}`))
        archives[platform] = { state: 'fetched', size }
    }
    return isDeepStrictEqual(archives, shared.archives) ? undefined : { ...shared, archives }
  }

  /** Merges this replica's release into the record. Undefined if it adds nothing or conflicts. */
  async #mergeLocalRelease(
    id: ProviderReleaseId,
    shared: SharedReleaseRecord | undefined,
    cached: ProviderVersionRecords,
  ): Promise<SharedReleaseRecord | undefined> {
    if (cached.release === undefined) return undefined
    if (
      shared !== undefined &&
      (isReleaseReplacedOrForgotten(cached, shared) || findDigestConflictWithFleet(cached, shared))
    )
      return undefined
    if (!shared?.release) await this.#parts.trust.push(id.address, cached.release)
    const own = await this.#toSharedRecord(cached)
    return shared === undefined ? own : mergeSharedRelease(shared, own)
  }

  async #toSharedRecord({ release, archives }: ProviderVersionRecords): Promise<SharedReleaseRecord> {
    const own: SharedReleaseRecord = { release: release ?? null, evidence: {}, archives: {}, overrules: false }
    for (const [platform, { size }] of archives) own.archives[platform] = { state: 'fetched', size }
    for (const digest of release === undefined ? [] : getVerificationFileDigests(release)) {
      const bytes = await this.#parts.blobs.read(digest)
      if (bytes !== undefined) own.evidence[digest] = bytes.toString('base64')
    }
    return own
  }

  /** Applies a record to this replica's cache. A missing record or an unpublished release changes nothing. */
  async #apply(id: ProviderReleaseId, shared: SharedReleaseRecord | undefined): Promise<void> {
    const { providerStore, releases, removal, observer, log } = this.#parts
    const name = formatReleaseId(id)
    this.#stored.set(name, shared === undefined ? [] : getPlatformsInBucket(shared))
    if (shared === undefined || (shared.release && (await this.#parts.isUnpublished(name)))) return
    using version = await providerStore.lock(id)
    const adoption = planFleetReleaseAdoption(version.cached, shared)
    if (adoption !== undefined) await releases().adopt(version, adoption)
    const { cached } = version
    const isForgotten =
      shared.release === null &&
      (this.#purges.isNew(name, shared.purgedAt) || isReleaseReplacedOrForgotten(cached, shared))
    const reason = isForgotten && shared.overrulesPins ? 'invalid' : 'purged'
    for (const [platform, archive] of cached.archives) {
      if (isForgotten || shared.archives[platform]?.state === 'purged')
        await removal.removeFrom(version, toCachedPackageItem(`${name} ${platform}`, archive), reason)
    }
    if (isForgotten && version.items.length === 0) await version.clear({ forget: true })
    const conflict = findDigestConflictWithFleet(cached, shared)
    if (conflict === undefined) return
    observer.releaseChanged(name)
    log.error(
      { release: name, err: releaseChangedError(id, conflict) },
      'the bucket has different files than this replica; "terramirror refresh --accept" at an online replica resolves this for all replicas',
    )
  }
}
