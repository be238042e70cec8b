import { hash } from 'node:crypto'
import { LRUCache } from 'lru-cache'
import { SingleFlight } from '../../base/concurrency/single-flight.ts'
import { maxEntries } from '../../base/max-entries.ts'
import type { Sha256 } from '../../terraform/protocol/package-hash.ts'
import { formatModuleVersionId, type ModuleVersionId } from '../cache/item-name.ts'
import { chooseOriginOrBucketError } from '../mirror/fleet-failure.ts'
import type { FleetModuleSync, ModuleOriginFetchSteps, ProposedModuleRecord } from '../mirror/modules/module-fleet.ts'
import type { ModuleRecord } from '../mirror/modules/module-record.ts'
import type { FleetParts } from './fleet-parts.ts'
import type { ModuleBucketSync } from './module-sync.ts'
import { assertNotPurgedDuringFetch } from './purged-at.ts'

/** How long the bucket may take for a record after the origin has failed. Clients wait 10 seconds in all. */
const LAST_CHANCE_MS = 5_000

/** Decides when a module comes from the bucket and when from its origin, and how long a client waits for the bucket. */
export class FleetModuleFetcher implements FleetModuleSync {
  readonly #parts: FleetParts
  readonly #sync: ModuleBucketSync
  readonly #compared: LRUCache<string, true>
  readonly #flights = new SingleFlight<unknown>()

  constructor(parts: FleetParts, sync: ModuleBucketSync) {
    this.#parts = parts
    this.#sync = sync
    this.#compared = new LRUCache({
      ...maxEntries(5_000),
      ttl: Math.ceil(Math.max(parts.freshForMs, parts.store.timing.syncEvery)),
    })
  }

  async fetch(id: ModuleVersionId, origin: ModuleOriginFetchSteps): Promise<ModuleRecord> {
    const { locate, abandoned, onLocated, onDelayed, requestedAt } = origin
    const { store, shutdown } = this.#parts
    const signal = AbortSignal.any([shutdown, abandoned])
    const read = () => this.#sync.read(id)
    const pullIfShared = async (shared: ModuleRecord | null | undefined): Promise<ModuleRecord | undefined> => {
      if (!shared) return undefined
      onLocated?.(shared.state.subfolder)
      return await store.retryPolicy.retryUntilOutageTimeout(() => this.#sync.pull(id), signal)
    }
    this.#compared.set(formatModuleVersionId(id), true)
    const bucketRead = await store.retryPolicy.tryOnce(read)
    const pulled = await pullIfShared(bucketRead?.value?.record)
    if (pulled !== undefined) return pulled
    try {
      // Before the lease: while a replica waits for another one, it can already give its clients a location.
      const fetchFiles = await locate()
      if (bucketRead === undefined) onDelayed?.()
      // Not awaited here, so that `catch` handles only a failure to locate the module.
      return this.#fetchOnce(id, fetchFiles, { signal, requestedAt })
    } catch (error) {
      if (bucketRead !== undefined) throw error
      const shared = await store.retryPolicy.withTimeout(LAST_CHANCE_MS, read).catch((failure: unknown) => {
        throw chooseOriginOrBucketError(error, failure)
      })
      return (await pullIfShared(shared?.record)) ?? Promise.reject(error)
    }
  }

  record(id: ModuleVersionId, offer: ProposedModuleRecord): Promise<ModuleRecord> {
    const requestedAt = performance.now()
    return this.#parts.store.retryPolicy.retryUntilOutageTimeout(() => this.#sync.record(id, offer, requestedAt))
  }

  async find(id: ModuleVersionId): Promise<ModuleRecord | undefined> {
    return (await this.#parts.store.retryPolicy.retryUntilOutageTimeout(() => this.#sync.read(id)))?.record ?? undefined
  }

  async obtain(id: ModuleVersionId, digest: Sha256): Promise<void> {
    const pull = () => this.#parts.store.retryPolicy.retryUntilOutageTimeout(() => this.#sync.pull(id, digest))
    await this.#flights.run(`${formatModuleVersionId(id)} ${digest}`, pull).done
  }

  publish(id: ModuleVersionId): Promise<void> {
    return this.#parts.store.retryPolicy.retryUntilOutageTimeout(() => this.#sync.exchange(id))
  }

  used(id: ModuleVersionId): void {
    const name = formatModuleVersionId(id)
    if (this.#compared.has(name)) return
    this.#compared.set(name, true)
    this.#parts.store.retryPolicy.runInBackground(
      `compare ${name} with the bucket`,
      this.#flights.run(name, () => this.#sync.exchange(id)).done,
    )
  }

  async #fetchOnce(
    id: ModuleVersionId,
    fetchFiles: Awaited<ReturnType<ModuleOriginFetchSteps['locate']>>,
    { signal, requestedAt }: Pick<ModuleOriginFetchSteps, 'requestedAt'> & { signal: AbortSignal },
  ): Promise<ModuleRecord> {
    const { bucket, retryPolicy, leases } = this.#parts.store
    let pulled: ModuleRecord | undefined
    const isDone = async (): Promise<boolean> => {
      pulled = await this.#sync.pull(id)
      return pulled !== undefined
    }
    using _lease = await retryPolicy.retryUntilOutageTimeout(
      () => leases.acquire(hash('sha256', formatModuleVersionId(id)), { isDone, signal }),
      signal,
    )
    if (pulled !== undefined) return pulled
    const { record, purgedAt } = (await retryPolicy.retryUntilOutageTimeout(() => this.#sync.read(id))) ?? {}
    assertNotPurgedDuringFetch(formatModuleVersionId(id), { purgedAt, requestedAt: requestedAt() }, bucket)
    return await fetchFiles(record ?? undefined)
  }
}
