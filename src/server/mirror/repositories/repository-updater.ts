import { LRUCache } from 'lru-cache'
import { ConcurrencyLimit } from '../../../base/concurrency/concurrency-limit.ts'
import { KeyedConcurrencyLimit } from '../../../base/concurrency/keyed-concurrency-limit.ts'
import { KeyedMutex } from '../../../base/concurrency/keyed-mutex.ts'
import { SingleFlight, type SingleFlightHandle } from '../../../base/concurrency/single-flight.ts'
import { isMirrorError, MirrorError } from '../../../base/errors.ts'
import type { Log } from '../../../base/log.ts'
import { formatRepositoryAddress, type RepositoryAddress } from '../../../terraform/protocol/repository-address.ts'
import type { DownloadAndVerificationObserver } from '../../cache/observer.ts'
import type { MetadataCache } from '../../store/metadata-cache.ts'
import {
  type IncomingGitBundle,
  isDeniedByGitHost,
  type RepositoryHealthRecorder,
  type RepositoryUpdateResult,
} from '../../upstream/git-repository-store.ts'
import type { OnlyCopyTracker } from '../only-copies.ts'
import { repositoryNotServedError } from '../view.ts'
import { type LastRepositoryUpdate, LastUpdateTracker } from './last-update-tracker.ts'
import type {
  RepositoryFetchRequest,
  RepositorySyncStrategy,
  RepositorySyncStrategyParts,
} from './repository-source.ts'

/** How long fetching a repository may take. */
const FETCH_MS = 15 * 60_000
/** How long fetches may continue when the process stops. */
const DRAIN_MS = 3_000
/** Concurrent first clones, and concurrent updates. The limits are per host, so one that hangs delays no others. */
const MAX_CLONES_PER_HOST = 8
const MAX_UPDATES_PER_HOST = 8
/** Concurrent restores from a fleet's bucket. They need no git host, so they do not wait for clones. */
const MAX_RESTORES = 8
const MAX_REPACKS = 2
/** Commits on no branch that one update fetches. */
const MAX_WANTED = 64

export interface RepositoryUpdaterParts extends RepositorySyncStrategyParts {
  readonly source: RepositorySyncStrategy
  readonly metadata: MetadataCache
  /** Whether the configuration includes a repository. */
  readonly isAllowed: (address: RepositoryAddress) => boolean
  readonly health: RepositoryHealthRecorder
  readonly onlyCopies: Pick<OnlyCopyTracker, 'observeRepository'>
  readonly observer: Pick<DownloadAndVerificationObserver, 'releaseChanged'>
  readonly shutdown: AbortSignal
  readonly now: () => number
  readonly log: Log
}

/** Everything that changes cached repositories. The changes of one repository run one after another. */
export class RepositoryUpdater {
  readonly #parts: RepositoryUpdaterParts
  readonly #serial = new KeyedMutex()
  readonly #running = new Set<Promise<unknown>>()
  readonly #flights = new SingleFlight<RepositoryUpdateResult>()
  readonly #restoring = new SingleFlight<void>()
  readonly #repacks = new SingleFlight<void>()
  readonly #cloneLimit = new KeyedConcurrencyLimit(MAX_CLONES_PER_HOST)
  readonly #updateLimit = new KeyedConcurrencyLimit(MAX_UPDATES_PER_HOST)
  readonly #restoreLimit = new ConcurrencyLimit(MAX_RESTORES)
  readonly #repackLimit = new ConcurrencyLimit(MAX_REPACKS)
  /** What clients want the next update of a repository to fetch. */
  readonly #wanted = new LRUCache<string, readonly string[]>({ max: 1_000 })
  readonly #last: LastUpdateTracker
  readonly #drained = new AbortController()
  readonly #stop: AbortSignal

  constructor(parts: RepositoryUpdaterParts) {
    this.#parts = parts
    this.#last = new LastUpdateTracker(parts.metadata)
    this.#stop = AbortSignal.any([parts.shutdown, this.#drained.signal])
  }

  /** The last update in this process. */
  last(address: RepositoryAddress): LastRepositoryUpdate | undefined {
    return this.#last.peek(formatRepositoryAddress(address))
  }

  /** Like `last`, but also knows what outlives a restart. Never rejects. */
  readLast(address: RepositoryAddress): Promise<LastRepositoryUpdate> {
    return this.#last.read(formatRepositoryAddress(address))
  }

  /** Starts a `fetch`, or joins the one that an earlier call started. In that case, the next one fetches `wanted`. */
  join(address: RepositoryAddress, wanted: readonly string[] = []): SingleFlightHandle<RepositoryUpdateResult> {
    const name = formatRepositoryAddress(address)
    const all = [...new Set([...(this.#wanted.get(name) ?? []), ...wanted])].slice(0, MAX_WANTED)
    const flight = this.#flights.run(name, () => this.fetch(address, { by: 'client', wanted: all }))
    if (flight.joined) this.#wanted.set(name, all)
    else this.#wanted.delete(name)
    return flight
  }

  /**
   * Clones or updates a repository.
   * @throws MirrorError `ORIGIN_NOT_ALLOWED`, `NOT_CACHED`, `UPSTREAM_*`, `STORAGE_*`, `BUCKET_*`, `SHUTTING_DOWN`
   */
  async fetch(address: RepositoryAddress, request: RepositoryFetchRequest): Promise<RepositoryUpdateResult> {
    const { gitStore, source, sources, health, onlyCopies } = this.#parts
    const name = formatRepositoryAddress(address)
    return await this.#update(address, async () => {
      const update = (): Promise<RepositoryUpdateResult> => source.fetch(address, request, this.#createTimeoutSignal())
      try {
        // Looking for changes is quick, and does not wait for clones of other repositories.
        const limit = (await gitStore.has(address)) ? this.#updateLimit : this.#cloneLimit
        const updated = await limit.run(address.host, update, () => !this.#hasClient(address))
        health.repositoryFetched(address)
        // A sealed replica is updated from the bucket, and another mirror's stale copy says nothing about the host.
        const isConfirmed = !sources.isSealed(address.host) && !updated.isStale
        if (isConfirmed) await onlyCopies.observeRepository(name, updated.hasChangedRelease ? 'changed' : 'complete')
        return updated
      } catch (error) {
        const isCached = await gitStore.has(address)
        health.repositoryFailed(address, error, isCached)
        if (isCached && isDeniedByGitHost(error)) await onlyCopies.observeRepository(name, 'denied')
        throw error
      }
    })
  }

  /**
   * Creates or updates a copy without querying the origin. False if there is still none.
   * @throws the same errors as `fetch`
   */
  async restore(address: RepositoryAddress): Promise<boolean> {
    const { gitStore, space, source } = this.#parts
    if (source.restore === undefined) return false
    const restore = async (): Promise<void> => {
      await this.#restoreLimit.run(async () => source.restore?.(address, this.#createTimeoutSignal()))
      await space.measure(address)
    }
    await this.#restoring.run(formatRepositoryAddress(address), () => this.#runExclusive(address, restore)).done
    return await gitStore.has(address)
  }

  /**
   * Deletes a damaged copy, and creates it again.
   * @throws the same errors as `fetch`
   */
  async repair(address: RepositoryAddress): Promise<void> {
    await this.#runExclusive(address, () => this.#parts.gitStore.delete(address))
    if (!(await this.restore(address))) await this.fetch(address, { by: 'operator' })
  }

  /**
   * Adds what a bundle has.
   * @throws MirrorError `ORIGIN_NOT_ALLOWED`, `BUCKET_*`; any error from `GitRepositoryStore.import`
   */
  async import(address: RepositoryAddress, bundle: IncomingGitBundle): Promise<RepositoryUpdateResult> {
    return await this.#update(address, async () => {
      const updated = await this.#parts.source.import(address, bundle, this.#createTimeoutSignal())
      // A bundle can lack a tag that the origin has.
      return { ...updated, deleted: [] }
    })
  }

  /** See `GitRepositoryStore.repeatImport`. Always false in a fleet, where an import must reach the bucket too. */
  async repeatImport(address: RepositoryAddress, bundle: IncomingGitBundle): Promise<boolean> {
    const { gitStore, space, source, isAllowed } = this.#parts
    if (!isAllowed(address) || source.publish !== undefined) return false
    return await this.#runExclusive(address, async () => {
      const isRepeated = await gitStore.repeatImport(address, bundle, this.#createTimeoutSignal())
      if (isRepeated) await space.measure(address)
      return isRepeated
    })
  }

  /** See `RepositorySyncStrategy.purge`. */
  async purge(address: RepositoryAddress, options: { readonly forget: boolean }): Promise<number> {
    return await this.#runExclusive(address, async () => {
      await this.#last.forget(formatRepositoryAddress(address), { keepsMoved: !options.forget })
      return await this.#parts.source.purge(address, options)
    })
  }

  /** See `RepositorySyncStrategy.publish`. */
  async publish(address: RepositoryAddress): Promise<void> {
    await this.#runExclusive(address, async () => this.#parts.source.publish?.(address, this.#createTimeoutSignal()))
  }

  /** Catches up with what an operator did at another replica. The next client causes an update. */
  async sync(address: RepositoryAddress): Promise<void> {
    await this.#runExclusive(address, async () => {
      await this.#last.forget(formatRepositoryAddress(address), { keepsMoved: false })
      await this.#parts.source.sync?.(address)
    })
  }

  /**
   * Aborts all fetches shortly, because the process is stopping. Waiting longer would not help: git clients need
   * further requests, which this process no longer accepts.
   */
  drain(): void {
    const reason = new MirrorError('SHUTTING_DOWN', 'this mirror is stopping; try again', {})
    setTimeout(() => this.#drained.abort(reason), DRAIN_MS).unref()
  }

  /** Waits until nothing is being changed. */
  async idle(): Promise<void> {
    while (this.#running.size > 0) await Promise.allSettled(this.#running)
    await this.#repacks.idle()
  }

  /** A client also waits for a job's fetch of its repository, because their changes run one after another. */
  #hasClient(address: RepositoryAddress): boolean {
    const name = formatRepositoryAddress(address)
    return this.#flights.hasClient(name) || this.#restoring.hasClient(name)
  }

  async #runExclusive<T>(address: RepositoryAddress, change: () => Promise<T>): Promise<T> {
    const done = this.#parts.space.use(address, () => this.#serial.run(formatRepositoryAddress(address), change))
    this.#running.add(done)
    return await done.finally(() => this.#running.delete(done))
  }

  async #update(
    address: RepositoryAddress,
    run: () => Promise<RepositoryUpdateResult>,
  ): Promise<RepositoryUpdateResult> {
    const { gitStore, space, isAllowed, now, log } = this.#parts
    if (!isAllowed(address)) throw repositoryNotServedError(address)
    const name = formatRepositoryAddress(address)
    return await this.#runExclusive(address, async () => {
      const before = this.last(address) ?? { at: 0, moved: [], deleted: [], overruled: [] }
      try {
        const updated = await run().finally(() => space.measure(address))
        await this.#last.succeeded(name, updated, now())
        this.#report(name, updated, before)
        this.#repack(address)
        return updated
      } catch (error) {
        const failure = isMirrorError(error) ? error : undefined
        await this.#last.failed(name, { failure, isCached: await gitStore.has(address) }, now())
        if (!this.#stop.aborted && !failure?.is('NOT_CACHED'))
          log.warn({ repository: name, err: error }, 'could not update a git repository')
        throw error
      }
    })
  }

  #repack(address: RepositoryAddress): void {
    const { gitStore, space, log } = this.#parts
    const repository = formatRepositoryAddress(address)
    this.#repacks.run(repository, async () => {
      try {
        await space.use(address, () =>
          this.#repackLimit.run(() => gitStore.runMaintenance(address, this.#createTimeoutSignal())),
        )
      } catch (error) {
        if (!this.#stop.aborted) log.warn({ repository, err: error }, 'could not repack a git repository')
      }
    })
  }

  #createTimeoutSignal(): AbortSignal {
    return AbortSignal.any([this.#stop, AbortSignal.timeout(FETCH_MS)])
  }

  #report(
    repository: string,
    { moved, overruled, followed }: RepositoryUpdateResult,
    before: LastRepositoryUpdate,
  ): void {
    const { observer, log } = this.#parts
    for (const { tag, cached, offered } of followed)
      log.info({ repository, tag, from: cached, to: offered }, 'a tag was moved; clients get its new commit')
    for (const ref of overruled.filter((each) => !before.overruled.includes(each)))
      log.warn(
        { repository, ref },
        'a ref is not updated from its origin, because its name conflicts with a release tag',
      )
    const reported = new Set(before.moved.map(({ tag, offered }) => `${tag} ${offered}`))
    for (const { tag, cached, offered } of moved) {
      if (reported.has(`${tag} ${offered}`)) continue
      observer.releaseChanged(repository)
      const message =
        cached === undefined
          ? 'a release tag was moved at its origin, which no longer has the original commit; the tag is not served'
          : 'a release tag was moved at its origin; the original commit is still served'
      log.error({ repository, tag, held: cached, offered, code: 'RELEASE_CHANGED' }, message)
    }
  }
}
