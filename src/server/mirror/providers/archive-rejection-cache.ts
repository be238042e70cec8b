import { LRUCache } from 'lru-cache'
import { MirrorError } from '../../../base/errors.ts'
import { isFresh } from '../../../base/runtime/age.ts'
import type { Sha256 } from '../../../terraform/protocol/package-hash.ts'
import { formatProviderAddress } from '../../../terraform/protocol/provider-address.ts'
import { formatPackageId, formatReleaseId, type PackageId, type ProviderReleaseId } from '../../cache/item-name.ts'

/** The provider, or the one version of it, whose rejections are forgotten. */
export type ArchiveRejectionsToForget = Pick<ProviderReleaseId, 'address'> & Partial<Pick<ProviderReleaseId, 'version'>>

/** How long a rejected archive is not downloaded again. */
const REJECTION_TTL_MINUTES = 5

/**
 * Archives that were rejected because their origin keeps sending the same wrong bytes. Without this cache, each client
 * retry could cost a download of hundreds of megabytes.
 */
export class ArchiveRejectionCache {
  readonly #now: () => number
  readonly #rejections = new LRUCache<string, { at: number; published: Sha256; error: MirrorError }>({ max: 1_000 })

  /** `now` in milliseconds since 1970. */
  constructor(now: () => number) {
    this.#now = now
  }

  /** Remembers why an archive was rejected, as long as its origin publishes this digest. */
  add(id: PackageId, published: Sha256, error: MirrorError): void {
    this.#rejections.set(formatPackageId(id), { at: this.#now(), published, error })
  }

  /** @throws MirrorError with the code and reason of the rejection, if the archive was rejected recently */
  assertNotRejected(id: PackageId, published: Sha256): void {
    const rejection = this.#rejections.get(formatPackageId(id))
    if (rejection?.published !== published) return
    if (!isFresh(this.#now() - rejection.at, REJECTION_TTL_MINUTES * 60_000)) return
    const { code, message, fields, cause } = rejection.error
    const refresh = `"terramirror refresh ${formatReleaseId(id)}"`
    const notice = `this rejection (${code}) is remembered for ${REJECTION_TTL_MINUTES} minutes, or until ${refresh} runs at the mirror that made it`
    // The notice comes first, because OpenTofu shows only the start of a message.
    throw new MirrorError(code, `${notice}: ${message}`, fields, cause)
  }

  /** Forgets the rejected archives of a version; without a version, those of the whole provider. */
  forget({ address, version }: ArchiveRejectionsToForget): void {
    const scope = version === undefined ? formatProviderAddress(address) : formatReleaseId({ address, version })
    const prefix = `${scope} `
    for (const name of [...this.#rejections.keys()]) if (name.startsWith(prefix)) this.#rejections.delete(name)
  }
}
