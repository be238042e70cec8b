import { isDeepStrictEqual } from 'node:util'
import { SingleFlight } from '../../base/concurrency/single-flight.ts'
import { hasErrorCode } from '../../base/errors.ts'
import {
  formatRepositoryAddress,
  parseRepositoryFromGitSource,
  type RepositoryAddress,
} from '../../terraform/protocol/repository-address.ts'
import type { RepositoryFetchRequest, RepositorySyncStrategy } from '../mirror/repositories/repository-source.ts'
import type { RepositoryUpdater } from '../mirror/repositories/repository-updater.ts'
import { notCachedError } from '../mirror/upstreams.ts'
import { skipInvalidBucketRecord } from '../store/bucket/signed-records.ts'
import {
  type IncomingGitBundle,
  isDeniedByGitHost,
  type MovedTag,
  type ReleaseTagCommits,
  type RepositoryUpdateOptions,
  type RepositoryUpdateResult,
} from '../upstream/git-repository-store.ts'
import { BucketGitBundleRemover } from './git-bundle-remover.ts'
import { SharedGitBundleStore } from './shared-bundles.ts'
import {
  EMPTY_SHARED_REPOSITORY_RECORD,
  type FleetRepositorySyncStrategyParts,
  fleetRecordHasAllReleaseTags,
  GIT_CHANGE_FEED_TOPIC,
  purgeSharedRepository,
  SharedGitTagStore,
  type SharedRepositoryRecord,
} from './shared-tags.ts'

/** How long a list waits for the bucket when the bucket is optional. */
const OPTIONAL_LIST_TIMEOUT_MS = 1_500
/** A bundle has the whole history, so a busy branch alone replaces it no more often than this. */
const MIN_BUNDLE_INTERVAL_MS = 10 * 60_000

interface Update {
  readonly address: RepositoryAddress
  /** The bucket's record when the update began. */
  readonly seen: SharedRepositoryRecord
  readonly accepted?: string | undefined
  readonly offer?: string | undefined
  readonly wanted?: RepositoryUpdateOptions['wanted']
  readonly signal: AbortSignal
}

/**
 * Fetches git repositories for a replica. Each replica has its own copies, and the bucket has the frozen tags and a
 * bundle of each repository.
 */
export class FleetRepositorySyncStrategy implements RepositorySyncStrategy {
  readonly #parts: FleetRepositorySyncStrategyParts
  readonly #sharedTags: SharedGitTagStore
  readonly #bundles: SharedGitBundleStore
  readonly #bundleRemover: BucketGitBundleRemover
  readonly #listings = new SingleFlight<string[]>()

  constructor(parts: FleetRepositorySyncStrategyParts) {
    this.#parts = parts
    this.#sharedTags = new SharedGitTagStore(parts)
    this.#bundleRemover = new BucketGitBundleRemover(parts.store, parts.shutdown)
    this.#bundles = new SharedGitBundleStore(parts, this.#sharedTags, this.#bundleRemover)
  }

  /**
   * Notifies `updates` of operators' changes at any replica. Every update also reads the record, so no change is
   * missed.
   */
  follow(updates: RepositoryUpdater): void {
    const { store, space } = this.#parts
    const syncAll = async (): Promise<void> => {
      for (const { address } of await space.list()) await updates.sync(address).catch(skipInvalidBucketRecord)
    }
    // In the background, because a running clone must not delay other changes.
    store.changes.follow(GIT_CHANGE_FEED_TOPIC, {
      changed: async (name) =>
        store.retryPolicy.runInBackground(
          `follow a change of ${name}`,
          updates.sync(parseRepositoryFromGitSource(name)),
        ),
      changedAll: async () => store.retryPolicy.runInBackground('follow changes of git repositories', syncAll()),
    })
  }

  async sync(address: RepositoryAddress): Promise<void> {
    await this.#read(address)
  }

  async syncPins(): Promise<void> {
    await this.#parts.store.changes.poll()
  }

  async publish(address: RepositoryAddress, signal: AbortSignal): Promise<void> {
    const update = { address, seen: await this.#read(address, signal), signal }
    await this.#freeze(update, await this.#parts.tags.read(address))
    const isOutdated = (await this.#bundles.compareAge(address, update.seen, signal)) === 'older'
    await this.#bundles.publish(address, { ...update, maxAgeMs: isOutdated ? 0 : Infinity })
  }

  /** See `PinnedCopy.isInBucket`. */
  async isInBucket(address: RepositoryAddress): Promise<boolean> {
    const { store, shutdown } = this.#parts
    const check = () => this.#bundles.canRestore(address, shutdown).catch(skipInvalidBucketRecord)
    return (await store.retryPolicy.retryUntilOutageTimeout(check)) === true
  }

  async isShared(address: RepositoryAddress): Promise<boolean> {
    return (await this.#sharedTags.read(address).catch(skipInvalidBucketRecord)) !== EMPTY_SHARED_REPOSITORY_RECORD
  }

  async listShared(host: string, { isRequired }: { readonly isRequired: boolean }): Promise<string[]> {
    const { retryPolicy } = this.#parts.store
    const list = (): Promise<string[]> => this.#sharedTags.list(host)
    if (isRequired) return await this.#listings.run(host, () => retryPolicy.retryUntilOutageTimeout(list)).done
    try {
      return await retryPolicy.withTimeout(OPTIONAL_LIST_TIMEOUT_MS, list)
    } catch (error) {
      if (hasErrorCode(error, 'BUCKET_UNAVAILABLE', 'BUCKET_REFUSED')) return []
      throw error
    }
  }

  async listSharedMoves(address: RepositoryAddress): Promise<MovedTag[]> {
    return (await this.#readOptional(() => this.#sharedTags.readMoves(address))) ?? []
  }

  async readSharedReleases(address: RepositoryAddress): Promise<ReleaseTagCommits> {
    const record = await this.#readOptional(() => this.#sharedTags.read(address))
    return await this.#sharedTags.merge(address, record ?? EMPTY_SHARED_REPOSITORY_RECORD)
  }

  /** Undefined if the bucket does not respond soon, or if its record is invalid. */
  async #readOptional<T>(read: () => Promise<T>): Promise<T | undefined> {
    try {
      return await this.#parts.store.retryPolicy.withTimeout(OPTIONAL_LIST_TIMEOUT_MS, read)
    } catch (error) {
      if (hasErrorCode(error, 'BUCKET_UNAVAILABLE', 'BUCKET_REFUSED', 'BUCKET_RECORD_INVALID')) return undefined
      throw error
    }
  }

  async restore(address: RepositoryAddress, signal: AbortSignal): Promise<void> {
    await this.#importBundle({ address, seen: await this.#read(address, signal), signal })
  }

  async fetch(
    address: RepositoryAddress,
    request: RepositoryFetchRequest,
    signal: AbortSignal,
  ): Promise<RepositoryUpdateResult> {
    const { store, sources } = this.#parts
    const update = { ...request, address, seen: await this.#readForRequest(address, request, signal), signal }
    // The next bundle must keep the commits that were just pinned at another replica.
    if (request.by === 'operator') await store.retryPolicy.retryUntilOutageTimeout(() => this.syncPins(), signal)
    const updated = await (sources.isSealed(address.host) ? this.#fetchSealed(update) : this.#fetchOnline(update))
    const moves = [...updated.moved, ...(updated.deleted ?? [])]
    if (!sources.isSealed(address.host) && !isDeepStrictEqual(moves, update.seen.moved ?? []))
      store.retryPolicy.runInBackground('share moved tags', this.#sharedTags.writeMoves(address, moves))
    if (request.by === 'operator') await this.#share(update)
    else
      store.retryPolicy.runInBackground(
        'upload a git bundle',
        this.#bundles.publish(address, { ...update, maxAgeMs: MIN_BUNDLE_INTERVAL_MS }),
      )
    return updated
  }

  async import(
    address: RepositoryAddress,
    bundle: IncomingGitBundle,
    signal: AbortSignal,
  ): Promise<RepositoryUpdateResult> {
    const update = { address, seen: await this.#read(address, signal), signal }
    // The new bundle must also have what was imported at other replicas.
    await this.#importBundle(update)
    const updated = await this.#parts.gitStore.import(address, bundle, await this.#options(update))
    await this.#share(update)
    return updated
  }

  async purge(address: RepositoryAddress, { forget }: { readonly forget: boolean }): Promise<number> {
    const { record, bundles } = await purgeSharedRepository(this.#parts.store, address, forget)
    await this.#bundleRemover.delete(bundles.keys())
    const cloneBytes = await this.#applyPurge(address, record)
    // Listings of the fleet show the size of the bundle, so every replica reports that.
    return [...bundles.values()].at(-1) ?? cloneBytes
  }

  async #read(address: RepositoryAddress, signal?: AbortSignal): Promise<SharedRepositoryRecord> {
    const seen = await this.#parts.store.retryPolicy.retryUntilOutageTimeout(
      () => this.#sharedTags.read(address),
      signal,
    )
    await this.#apply(address, seen)
    return seen
  }

  /**
   * Clients of a cached repository wait only seconds for the bucket. After that, the update fails and they get the
   * existing copy.
   */
  async #readForRequest(
    address: RepositoryAddress,
    request: RepositoryFetchRequest,
    signal: AbortSignal,
  ): Promise<SharedRepositoryRecord> {
    const { store, gitStore } = this.#parts
    if (request.accepted !== undefined)
      return (await this.#read(address, signal).catch(skipInvalidBucketRecord)) ?? EMPTY_SHARED_REPOSITORY_RECORD
    if (request.by === 'operator' || !(await gitStore.has(address))) return await this.#read(address, signal)
    const seen = await store.retryPolicy.retryWithin(() => this.#sharedTags.read(address))
    await this.#apply(address, seen)
    return seen
  }

  async #fetchOnline(update: Update): Promise<RepositoryUpdateResult> {
    const { gitStore, store } = this.#parts
    const { address, signal } = update
    const fetchFromOrigin = async (): Promise<RepositoryUpdateResult> =>
      await gitStore.update(address, await this.#options(update))
    const isRestored = !(await gitStore.has(address)) && (await this.#importBundle(update))
    const updated = await fetchFromOrigin().catch(async (error: unknown) => {
      if (!signal.aborted) await this.#importBundle(update)
      // The bundle can lack the latest commits, and no successful update may follow that would upload them.
      if (isDeniedByGitHost(error) && (await gitStore.has(address)))
        store.retryPolicy.runInBackground(
          'upload a git bundle',
          this.#bundles.publish(address, { ...update, maxAgeMs: 0 }),
        )
      throw error
    })
    // Another replica may have saved a release or a pinned commit that the origin has lost since.
    const lacksCommit = updated.lacksPinned || updated.moved.some(({ cached }) => cached === undefined)
    if (lacksCommit && (await this.#importBundle(update))) return { ...(await fetchFromOrigin()), isChanged: true }
    return { ...updated, isChanged: updated.isChanged || isRestored }
  }

  async #fetchSealed(update: Update): Promise<RepositoryUpdateResult> {
    const { gitStore, tags } = this.#parts
    const { address } = update
    const isChanged = await this.#importBundle(update)
    if (!(await gitStore.has(address))) throw notCachedError(formatRepositoryAddress(address))
    const releases = await this.#freeze(update, await tags.read(address))
    return { isChanged, releases, moved: [], overruled: [], followed: [] }
  }

  async #importBundle({ address, seen, signal }: Update): Promise<boolean> {
    return await this.#bundles.importBundle(address, seen, await this.#options({ address, seen, signal }))
  }

  async #options(update: Update): Promise<RepositoryUpdateOptions> {
    const { address, seen, accepted, offer, wanted, signal } = update
    return {
      releases: await this.#sharedTags.merge(address, seen),
      accepted,
      offer,
      wanted,
      signal,
      freeze: (proposed) => this.#freeze(update, proposed),
      onListed: (renamedTo) => this.#recordRename(update, renamedTo),
    }
  }

  async #recordRename({ address, seen, signal }: Update, to: RepositoryAddress | undefined): Promise<void> {
    const { store, renames } = this.#parts
    await renames.write(address, to)
    if (!isDeepStrictEqual(to, seen.renamedTo))
      await store.retryPolicy.retryUntilOutageTimeout(() => this.#sharedTags.rename(address, to), signal)
  }

  /** Applies what other replicas have recorded. */
  async #apply(address: RepositoryAddress, seen: SharedRepositoryRecord): Promise<void> {
    await this.#applyPurge(address, seen)
    if (seen !== EMPTY_SHARED_REPOSITORY_RECORD) await this.#parts.renames.write(address, seen.renamedTo)
  }

  /** Returns the freed bytes. A pinned copy stays, and goes back into the bucket. */
  async #applyPurge(address: RepositoryAddress, seen: SharedRepositoryRecord): Promise<number> {
    const { store, shutdown: signal } = this.#parts
    const result = await this.#sharedTags.applyPurge(address, seen)
    if (result !== 'kept') return result
    store.retryPolicy.runInBackground('put a pinned git repository back', this.#share({ address, seen, signal }))
    return 0
  }

  async #freeze({ address, seen, accepted, signal }: Update, proposed: ReleaseTagCommits): Promise<ReleaseTagCommits> {
    const { store, tags } = this.#parts
    const add = (): Promise<SharedRepositoryRecord> => this.#sharedTags.add(address, proposed, { seen, accepted })
    const record =
      accepted === undefined && fleetRecordHasAllReleaseTags(seen, proposed)
        ? seen
        : await store.retryPolicy.retryUntilOutageTimeout(add, signal)
    const releases = new Map([...proposed, ...(await this.#sharedTags.merge(address, record))])
    await tags.write(address, releases)
    return releases
  }

  /** Makes an operator's change available to all replicas. */
  async #share({ address, seen, accepted, signal }: Update): Promise<void> {
    const { retryPolicy, changes } = this.#parts.store
    const isNew = await retryPolicy.retryUntilOutageTimeout(
      () => this.#bundles.publish(address, { seen, maxAgeMs: 0, signal }),
      signal,
    )
    if (isNew || accepted !== undefined)
      await changes.announce(GIT_CHANGE_FEED_TOPIC, [formatRepositoryAddress(address)])
  }
}
