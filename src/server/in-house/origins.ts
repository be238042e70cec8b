import { hash } from 'node:crypto'
import { LRUCache } from 'lru-cache'
import type { PrivateKey } from 'openpgp'
import { awaitUnlessAborted } from '../../base/concurrency/await-unless-aborted.ts'
import { getErrorMessage } from '../../base/errors.ts'
import { withStorageErrors } from '../../base/files/storage-error.ts'
import type { Log } from '../../base/log.ts'
import type { Config } from '../../config/schema.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import type { ItemVersion } from '../../terraform/protocol/item-address.ts'
import type { MirrorSignedChecksums } from '../../terraform/protocol/unverified-release.ts'
import type { ListInHouseItems } from '../operations/list/in-house-inventory.ts'
import type { FleetStore } from '../store/bucket/fleet-store.ts'
import type { RecordKey, RecordStore } from '../store/record-store.ts'
import type { OriginHealthTracker } from '../upstream/health/origin-health-tracker.ts'
import { trackModuleUpstreamHealth, trackProviderUpstreamHealth } from '../upstream/health/upstream-health-tracking.ts'
import type { ModuleSizeLimits } from '../upstream/module-upstream.ts'
import type { TempWorkspaceFactory } from '../upstream/workspace.ts'
import type { FleetSigningKey } from './fleet-signing-key.ts'
import { type InHouseOrigin, openInHouseOrigin } from './origin.ts'
import { loadOrCreateInHouseSigningKey, signChecksums } from './signing.ts'

/** The caller closes all of these. */
export interface InHouseOriginSetParts {
  /** A reload replaces its sections. */
  readonly config: Config
  /** In `stateDir`. They remember which key files have worked, and which directories were published to. */
  readonly records: RecordStore
  readonly workspaces: TempWorkspaceFactory
  readonly limitsOf: (config: Config) => ModuleSizeLimits
  /** Undefined without other replicas. */
  readonly fleetStore: FleetStore | undefined
  readonly originHealth: OriginHealthTracker
  readonly shutdown: AbortSignal
  readonly log: Log
}

/** The origins with the setting `filesystem`, and the mirror's signing key. */
export class InHouseOriginSet {
  readonly #parts: InHouseOriginSetParts
  readonly #first = Promise.withResolvers<void>()
  readonly #signed = new LRUCache<string, MirrorSignedChecksums>({ max: 200 })
  #background: Promise<void> | undefined
  #origins: ReadonlyMap<Hostname, InHouseOrigin> = new Map()
  #ownKey: Promise<PrivateKey> | undefined
  #fleetKey: Promise<FleetSigningKey> | undefined
  #starting: Promise<unknown> = Promise.resolve()

  constructor(parts: InHouseOriginSetParts) {
    this.#parts = parts
  }

  /** Works even before the configuration is applied. */
  has(host: string): boolean {
    return this.#parts.config.origins[host]?.filesystem !== undefined
  }

  /** Undefined for any other host. */
  find(host: string): InHouseOrigin | undefined {
    return this.#origins.get(host as Hostname)
  }

  all(): ReadonlyMap<Hostname, InHouseOrigin> {
    return this.#origins
  }

  /** An origin that fails or hangs does not affect the others. */
  readonly listPublished: ListInHouseItems = async ({ waitMs, isCurrent }) => {
    const lists = Array.from(this.#origins, async ([host, { index }]) => {
      if (isCurrent) index.invalidate()
      const signal = AbortSignal.timeout(waitMs)
      return await awaitUnlessAborted(index.recent(), signal).catch((error: unknown) => {
        const reason = signal.aborted ? 'it took too long' : getErrorMessage(error)
        const warning = `only the cached items of ${host} are included, because its files could not be listed: ${reason}`
        return { items: [], warnings: [warning] }
      })
    })
    const all = await Promise.all(lists)
    return { items: all.flatMap(({ items }) => items), warnings: all.flatMap(({ warnings }) => warnings) }
  }

  /** @throws MirrorError `VERSION_EXISTS` if the version was unpublished; `STORAGE_FAILED`, `BUCKET_*` */
  async assertImportable(item: ItemVersion): Promise<void> {
    const { hostname } = item.address
    await withStorageErrors('read', hostname, async () => await this.find(hostname)?.tombstones.assertUnused(item))
  }

  /** Takes the name of a version or package, and uses the tombstones as last read. */
  async isUnpublished(name: string): Promise<boolean> {
    const [address = '', version] = name.split(' ')
    const tombstones = await this.find(address.slice(0, address.indexOf('/')) as Hostname)?.tombstones.recent()
    return tombstones?.has(`${address.toLowerCase()} ${version}`) === true
  }

  /** Signs digests, by file name, with the mirror's own key. Signatures are deterministic, so they are cached. */
  readonly sign = async (digests: ReadonlyMap<string, string>): Promise<MirrorSignedChecksums> => {
    const key = await this.#openOwnKey()
    // A fleet's key can change while the mirror runs.
    const id = hash('sha256', JSON.stringify([key.getFingerprint(), ...digests]))
    const signed = this.#signed.get(id) ?? (await signChecksums(digests, key))
    this.#signed.set(id, signed)
    return signed
  }

  /**
   * Reads a configuration's key files, and returns the function that applies it.
   * @throws MirrorError `CONFIGURATION`
   */
  async prepare(config: Config): Promise<() => void> {
    const opened = new Map<Hostname, InHouseOrigin>()
    for (const [host, { filesystem }] of Object.entries(config.origins)) {
      if (filesystem !== undefined) opened.set(host as Hostname, await this.#open(host as Hostname, config))
    }
    return () => {
      for (const [host, origin] of opened) {
        const healthRecorder = this.#parts.originHealth.getRecorder(host)
        const { providers, modules } = origin
        opened.set(host, {
          ...origin,
          providers: trackProviderUpstreamHealth(providers, healthRecorder),
          modules: trackModuleUpstreamHealth(modules, healthRecorder),
        })
        this.#starting = this.#starting.then(() =>
          Promise.all([origin.start(), this.#recordWorkingKeyFile(host, config)]),
        )
      }
      this.#origins = opened
      if (opened.size > 0) this.#first.resolve()
      if (Object.values(config.origins).some(signsOnRequest)) {
        // Creating the key takes too long for a request.
        const opening = this.#openOwnKey().catch((err: unknown) => {
          this.#parts.log.warn(
            { err },
            'the mirror cannot use its signing key, so the providers that it signs will fail',
          )
        })
        this.#starting = Promise.allSettled([this.#starting, opening])
      }
    }
  }

  /**
   * Starts `work` once an in-house origin exists, possibly after a reload. It must end at shutdown and never reject.
   */
  runInBackground(work: () => Promise<void>): void {
    void this.#first.promise.then(() => {
      this.#background = work()
    })
  }

  /** Waits for the work that applying a configuration started. */
  async idle(): Promise<void> {
    await Promise.all([this.#starting, this.#background])
  }

  async #open(hostname: Hostname, config: Config): Promise<InHouseOrigin> {
    const { fleetStore, records, limitsOf, ...shared } = this.#parts
    const hasWorked = async (file: string) => (await records.get(keyFileRecordKey(file))) !== undefined
    const parts = { ...shared, config, records, hasWorked, limits: limitsOf(config), ownKey: () => this.#openOwnKey() }
    // Only a fleet loads the code for buckets.
    const bucket =
      fleetStore && new (await import('./bucket-release-store.ts')).InHouseBucketReleaseStore(fleetStore, parts)
    return await openInHouseOrigin(hostname, { ...parts, bucket })
  }

  /** Never rejects. */
  async #recordWorkingKeyFile(host: Hostname, { origins }: Config): Promise<void> {
    const { records, log } = this.#parts
    const file = origins[host]?.keys ?? origins[host]?.signingKeyFile
    if (file === undefined) return
    await records.put(keyFileRecordKey(file), { file }).catch((err: unknown) => {
      log.warn({ origin: host, err }, 'could not record that a key file works')
    })
  }

  /** After a failure, such as a full disk, the next call tries again. */
  async #openOwnKey(): Promise<PrivateKey> {
    const { config, fleetStore, records, log } = this.#parts
    if (fleetStore !== undefined) {
      this.#fleetKey ??= import('./fleet-signing-key.ts').then(
        ({ FleetSigningKey }) => new FleetSigningKey({ fleetStore, records, log }),
      )
      return await (await this.#fleetKey).get()
    }
    this.#ownKey ??= loadOrCreateInHouseSigningKey(config.stateDir).catch((error: unknown) => {
      this.#ownKey = undefined
      throw error
    })
    return await this.#ownKey
  }
}

function signsOnRequest({ networkMirror, verification }: Config['origins'][string]): boolean {
  return networkMirror !== undefined || verification.signatures === 'addIfMissing'
}

/** This record exists once a key file has worked. */
export function keyFileRecordKey(keyFile: string): RecordKey {
  return ['key-files', hash('sha256', keyFile)]
}
