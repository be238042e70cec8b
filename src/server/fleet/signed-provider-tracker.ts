import { MirrorError } from '../../base/errors.ts'
import {
  formatProviderAddress,
  type ProviderAddress,
  parseProviderAddressText,
} from '../../terraform/protocol/provider-address.ts'
import type { ProviderStore } from '../mirror/providers/provider-store.ts'
import { type ProviderReleaseRecord, SignedOnlyTrustRecord } from '../mirror/providers/release-record.ts'
import type { ChangeFeedFollower } from '../store/bucket/change-feed.ts'
import type { FleetStore } from '../store/bucket/fleet-store.ts'
import { skipInvalidBucketRecord } from '../store/bucket/signed-records.ts'
import type { RecordKey } from '../store/record-store.ts'

/** Null once an operator has made the fleet forget the provider. */
const SharedTrustSchema = SignedOnlyTrustRecord.nullable()

/**
 * Records which providers any replica has cached with a signature. No replica accepts an unsigned release of such a
 * provider. Every method throws MirrorError `BUCKET_*` and `STORAGE_*`.
 */
export class FleetSignedProviderTracker implements ChangeFeedFollower {
  readonly #store: FleetStore
  readonly #providerStore: ProviderStore

  constructor(store: FleetStore, providerStore: ProviderStore) {
    this.#store = store
    this.#providerStore = providerStore
    store.changes.follow('trust', this)
  }

  /** Copies the fleet's record, if this replica has none. */
  async pull(address: ProviderAddress): Promise<void> {
    if ((await this.#providerStore.findTrust(address)) !== undefined) return
    const shared = await this.#store.records.read(keyOf(address), SharedTrustSchema)
    if (shared) await this.#providerStore.saveTrust(address, shared)
  }

  /**
   * Call it before a release enters the bucket. A trust record can only make replicas stricter, so an invalid record is
   * replaced.
   */
  async push(address: ProviderAddress, release: ProviderReleaseRecord): Promise<void> {
    if (isUnsigned(release)) return
    const own = await this.#providerStore.findTrust(address)
    await this.#store.records.update(keyOf(address), SharedTrustSchema, (shared) => (shared ? undefined : own), {
      repair: true,
    })
  }

  /**
   * For a release that may have been accepted while the bucket was down.
   * @throws MirrorError `SIGNATURE_REQUIRED`
   */
  async assertAcceptable(address: ProviderAddress, release: ProviderReleaseRecord): Promise<void> {
    if (!isUnsigned(release) || !(await this.#store.records.read(keyOf(address), SharedTrustSchema))) return
    const reason = 'it is not signed, but a replica has cached a signed version of this provider'
    throw new MirrorError('SIGNATURE_REQUIRED', `${release.address} ${release.version}: ${reason}; rejected`, {
      reason,
    })
  }

  /** Lets all replicas accept unsigned releases again. False if the bucket has no record. */
  async forget(address: ProviderAddress): Promise<boolean> {
    const { records, changes } = this.#store
    if ((await records.etag(keyOf(address))) === undefined) return false
    const write = () => records.update(keyOf(address), SharedTrustSchema, () => null, { repair: true })
    await changes.withAnnouncement('trust', [formatProviderAddress(address)], write)
    return true
  }

  async changed(name: string): Promise<void> {
    const address = parseProviderAddressText(name)
    if ((await this.#store.records.read(keyOf(address), SharedTrustSchema)) === null)
      await this.#providerStore.deleteTrust(address)
  }

  async changedAll(): Promise<void> {
    for await (const address of this.#providerStore.records.providers())
      await this.changed(formatProviderAddress(address)).catch(skipInvalidBucketRecord)
  }
}

/** Packages that an operator imported with a lock file need no signature. */
function isUnsigned({ platforms }: ProviderReleaseRecord): boolean {
  return Object.values(platforms).every(
    ({ authentication }) => authentication.rule !== 'signed-checksums' && !('lockFile' in authentication),
  )
}

function keyOf({ hostname, namespace, type }: ProviderAddress): RecordKey {
  return ['trust', hostname, namespace, type]
}
