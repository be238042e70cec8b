import { isDeepStrictEqual } from 'node:util'
import { z } from 'zod'
import { SerialByKey } from '../../base/concurrency/serial-by-key.ts'
import { isMirrorError, MirrorError } from '../../base/errors.ts'
import type { ModuleAddress } from '../../terraform/protocol/module-address.ts'
import type { Sha256 } from '../../terraform/protocol/package-hash.ts'
import { formatModuleName, type ModuleId, parseItemName } from '../cache/item-name.ts'
import type { CachedModules } from '../mirror/modules/cached-modules.ts'
import { isChanged } from '../mirror/modules/module-change.ts'
import type { ModuleOffer } from '../mirror/modules/module-fleet.ts'
import { ModuleRecord, statesOf } from '../mirror/modules/module-record.ts'
import type { ChangeFollower } from '../store/bucket/change-feed.ts'
import { skipInvalid } from '../store/bucket/signed-records.ts'
import type { RecordKey } from '../store/record-store.ts'
import type { FleetParts, VersionPurge } from './fleet-parts.ts'
import { assertRequestedSincePurge, PurgedAt, SeenPurges } from './purged-at.ts'

/** A module version in the bucket. It is written after its archive. */
export const SharedModule = z.object({
  /** Null after an operator had the version forgotten. */
  record: ModuleRecord.nullable(),
  /** Replicas must remove the archive. If it is fetched again, it must have the same files. */
  purged: z.boolean(),
  /** True once an operator has decided about this version: replicas then give up other copies of it. */
  overrules: z.boolean(),
  purgedAt: PurgedAt,
})
export type SharedModule = z.infer<typeof SharedModule>

const FORGOTTEN_MODULE: SharedModule = { record: null, purged: true, overrules: true }

export interface ModuleSyncParts extends FleetParts {
  readonly cachedModules: CachedModules
}

/**
 * Keeps the modules of this replica and those in the bucket in step, so that all replicas name one digest. Every method makes one
 * try, and throws MirrorError `BUCKET_*` and `STORAGE_*`.
 */
export class ModuleSync implements ChangeFollower {
  readonly #parts: ModuleSyncParts
  /** So that an older state of a record is never applied after a newer one. */
  readonly #serial = new SerialByKey()
  readonly #purges = new SeenPurges()

  constructor(parts: ModuleSyncParts) {
    this.#parts = parts
    parts.store.changes.follow('module', this)
  }

  /** The record in the bucket, in which an unpublished version counts as forgotten. Changes nothing. */
  async read(id: ModuleId): Promise<SharedModule | undefined> {
    const { store, isUnpublished } = this.#parts
    const shared = await store.records.read(keyOf(id), SharedModule)
    const isGone = shared && (shared.record === null || (await isUnpublished(formatModuleName(id))))
    return isGone ? { ...shared, ...FORGOTTEN_MODULE } : shared
  }

  /** Caches the fleet's copy, and also the earlier archive `digest` of a branch. Undefined if there is none to take. */
  pull(id: ModuleId, digest?: Sha256): Promise<ModuleRecord | undefined> {
    return this.#inTurn(id, async () => {
      const shared = await this.read(id)
      if (shared === undefined || !(await this.#follow(id, shared)) || shared.record === null || shared.purged)
        return undefined
      return await this.#copy(id, shared.record, digest)
    })
  }

  /** As `FleetModules.keep`. `requestedAt` is when the first try began, as `performance.now()`. */
  keep(id: ModuleId, { record, before, assertWanted }: ModuleOffer, requestedAt: number): Promise<ModuleRecord> {
    const { store, releaseBlob } = this.#parts
    const name = formatModuleName(id)
    const change = async (current: SharedModule | undefined) => {
      assertRequestedSincePurge(name, { purgedAt: current?.purgedAt, requestedAt }, store.bucket)
      if (current?.record === null) await this.#follow(id, current)
      assertWanted()
      return succeed(current, record, before)
    }
    return this.#inTurn(id, async () => {
      await store.blobs.upload(record.state.digest, { renew: true })
      const shared = await store.records.update(keyOf(id), SharedModule, change).catch((error: unknown) => {
        if (isMirrorError(error) && error.is('ITEM_PURGED')) releaseBlob(record.state.digest)
        throw error
      })
      const winner = shared?.record && (await this.#follow(id, shared)) ? shared.record : record
      const kept = await this.#copy(id, winner)
      if (kept === undefined || !(await this.#secure(id, kept))) {
        throw new MirrorError('BUCKET_UNAVAILABLE', `the archive of ${name} vanished from the bucket; try again`, {
          operation: 'read',
        })
      }
      if (before !== undefined && before.state.digest !== kept.state.digest)
        await store.changes.announce('module', [name])
      return kept
    })
  }

  /** Makes sure that the bucket has a cached version, or removes it here if the fleet has replaced or purged it. */
  exchange(id: ModuleId): Promise<void> {
    const { store, cachedModules } = this.#parts
    return this.#inTurn(id, async () => {
      const offer = async (current: SharedModule | undefined) => {
        if (current === undefined) return await this.#describe(id)
        if (!current.purged || !current.record || !(await this.#parts.sharedPins.isStillPinned(formatModuleName(id))))
          return undefined
        const own = (await this.#describe(id))?.record
        return own ? succeed(current, own, undefined) : undefined
      }
      const shared = await store.records.update(keyOf(id), SharedModule, offer)
      const own = shared && (await this.#follow(id, shared)) && (await cachedModules.find(id))
      if (own) await this.#secure(id, own)
    })
  }

  /** Runs an operator's `refresh --accept`, and makes its result the copy of all replicas. Replaces an invalid record too. */
  async accept<T>(id: ModuleId, refresh: () => Promise<T>): Promise<T> {
    const { records, waits } = this.#parts.store
    const overrule = () =>
      this.#inTurn(id, async () => {
        const own = await this.#describe(id)
        // A version that was forgotten or unpublished meanwhile stays so.
        const change = (current?: SharedModule) =>
          own && current?.record !== null ? { ...own, overrules: true } : undefined
        await waits.patiently(() => records.update(keyOf(id), SharedModule, change, { repair: true }))
        if (own?.record) await this.#secure(id, own.record)
      })
    await this.pull(id).catch((error: unknown) => skipInvalid(error) ?? overrule())
    const result = await refresh()
    await overrule()
    return result
  }

  /** Purges a version in the bucket and here. With `forget`, it replaces an invalid record too. False if the version is unknown. */
  purge(id: ModuleId, { forget, overrulesPins, claim }: VersionPurge): Promise<boolean> {
    const { store, cachedModules } = this.#parts
    return this.#inTurn(id, async () => {
      const own = (await cachedModules.find(id)) ?? null
      if (own === null && !overrulesPins && (await store.records.etag(keyOf(id))) === undefined) return false
      const change = (current: SharedModule | undefined) => {
        // In every release, a pin protects a copy from `purged`, but not from `overrules`.
        if (overrulesPins) return { ...FORGOTTEN_MODULE, purged: false, purgedAt: store.bucket.now() }
        if (current?.record === null) return undefined
        const shared = current ?? { record: own, purged: false, overrules: false }
        const states = shared.purged ? [] : statesOf(shared.record ?? undefined)
        if (!states.every((state) => claim({ name: formatModuleName(id), ...state }))) return undefined
        const purgedAt = shared.purged ? shared.purgedAt : store.bucket.now()
        return { ...(forget ? FORGOTTEN_MODULE : shared), purged: true, purgedAt }
      }
      const shared = await store.records.update(keyOf(id), SharedModule, change, { repair: forget })
      if (shared !== undefined) await this.#follow(id, shared)
      return true
    })
  }

  async changed(name: string): Promise<void> {
    const id = parseItemName(name)
    if (id?.kind === 'module' && (await this.#parts.cachedModules.recall(id)) !== undefined) await this.exchange(id)
  }

  async changedAll(): Promise<void> {
    const { cachedModules } = this.#parts
    for await (const address of cachedModules.modules()) {
      for (const version of await cachedModules.cachedVersions(address))
        await this.exchange({ address, version }).catch(skipInvalid)
    }
  }

  #inTurn<T>(id: ModuleId, work: () => Promise<T>): Promise<T> {
    return this.#serial.run(formatModuleName(id), work)
  }

  /** The copy of this replica, after uploading its archive. */
  async #describe(id: ModuleId): Promise<SharedModule | undefined> {
    const { store, cachedModules } = this.#parts
    const record = await cachedModules.find(id)
    return record && (await store.blobs.upload(record.state.digest, { renew: true })) !== 'lost'
      ? { record, purged: false, overrules: false }
      : undefined
  }

  /** Call it after the record was written or read. False if neither the bucket nor this replica has the archive. */
  async #secure(id: ModuleId, { state: { digest } }: ModuleRecord): Promise<boolean> {
    const { store, releaseBlob } = this.#parts
    const result = await store.blobs.secure(digest)
    if (result === 'uploaded' && (await this.read(id))?.purged) releaseBlob(digest)
    return result !== 'lost'
  }

  async #copy(id: ModuleId, record: ModuleRecord, also?: Sha256): Promise<ModuleRecord | undefined> {
    const { store, cachedModules, holds, rememberVersions } = this.#parts
    const digests = statesOf(record).map(({ digest }) => digest)
    await using held = new AsyncDisposableStack()
    for (const digest of digests) held.use(await holds.hold(digest, 'recording'))
    if (!(await store.blobs.download(record.state.digest))) return undefined
    if (also !== undefined && digests.includes(also)) await store.blobs.download(also)
    using version = await cachedModules.lock(id)
    if (version.items.length === 0 || !isDeepStrictEqual(version.recalled, record)) await version.save(record)
    rememberVersions({ kind: 'module', address: id.address })
    return record
  }

  /** Gives up what the fleet has purged or replaced. False if this replica has other files, which stay. */
  async #follow(id: ModuleId, { record, purged, overrules, purgedAt }: SharedModule): Promise<boolean> {
    const { cachedModules, removal, observer, log } = this.#parts
    const name = formatModuleName(id)
    const item = { kind: 'module', ...id } as const
    // Even without a copy, so that a running fetch starts over.
    if (record === null && this.#purges.isNew(name, purgedAt))
      await removal.removeVersion(item, 'purged', { forget: true })
    const own = await cachedModules.recall(id)
    if (own === undefined) return true
    if (purged && (await removal.removeVersion(item, 'purged', { forget: false })).pinned.length > 0) return true
    if (record !== null && !isChanged(own.state, record.state)) {
      // A branch has moved, or the same files were packed differently.
      if (!purged && own.state.digest !== record.state.digest) await this.#copy(id, record)
      return true
    }
    if (overrules) {
      await removal.removeVersion(item, 'invalid', { forget: true })
      return true
    }
    observer.releaseChanged(name)
    const facts = { module: name, held: own.state.digest, offered: record?.state.digest }
    log.error(
      facts,
      'the bucket has different files than this replica; "terramirror refresh --accept" resolves this for all replicas',
    )
    return false
  }
}

/** The next record in the bucket; undefined if the current one stays. Only a replica that started from it may replace it. */
function succeed(
  current: SharedModule | undefined,
  record: ModuleRecord,
  before: ModuleRecord | undefined,
): SharedModule | undefined {
  if (!current?.record) return { record, purged: false, overrules: current?.overrules ?? false }
  const { state } = current.record
  if (state.digest !== before?.state.digest && !(current.purged && state.digest === record.state.digest))
    return undefined
  // Other files get this far only if an operator accepted them.
  return { record, purged: false, overrules: current.overrules || isChanged(state, record.state) }
}

/** Where the versions of a module are in the bucket. */
export function modulesKey({ hostname, namespace, name, targetSystem }: ModuleAddress): RecordKey {
  return ['modules', hostname, namespace, name, targetSystem]
}

function keyOf({ address, version }: ModuleId): RecordKey {
  return [...modulesKey(address), version]
}
