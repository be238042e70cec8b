import { LRUCache } from 'lru-cache'
import type { MirrorError } from '../../../base/errors.ts'
import { isYoung } from '../../../base/runtime/age.ts'
import type { Sha256 } from '../../../terraform/protocol/package-hash.ts'
import { formatProviderAddress } from '../../../terraform/protocol/provider-address.ts'
import { formatPackageName, formatReleaseName, type PackageId, type ReleaseId } from '../../cache/item-name.ts'

/** The provider, or the one version of it, whose rejections are forgotten. */
export type RefusalScope = Pick<ReleaseId, 'address'> & Partial<Pick<ReleaseId, 'version'>>

/** How long a rejected archive is not downloaded again. */
const REFUSED_FOR_MS = 5 * 60_000

/**
 * Archives that were rejected because their origin keeps sending the same wrong bytes. Clients repeat their requests, and each
 * could cost a download of hundreds of megabytes.
 */
export class ArchiveRefusals {
  readonly #now: () => number
  readonly #refusals = new LRUCache<string, { at: number; published: Sha256; error: MirrorError }>({ max: 1_000 })

  /** `now` in milliseconds since 1970. */
  constructor(now: () => number) {
    this.#now = now
  }

  /** Remembers why an archive was rejected, as long as its origin publishes this digest. */
  add(id: PackageId, published: Sha256, error: MirrorError): void {
    this.#refusals.set(formatPackageName(id), { at: this.#now(), published, error })
  }

  /** @throws MirrorError the remembered reason, if the archive was rejected lately */
  assertNone(id: PackageId, published: Sha256): void {
    const refusal = this.#refusals.get(formatPackageName(id))
    if (refusal?.published === published && isYoung(this.#now() - refusal.at, REFUSED_FOR_MS)) throw refusal.error
  }

  /** Forgets the rejected archives of a version; without a version, those of the whole provider. */
  forget({ address, version }: RefusalScope): void {
    const scope = version === undefined ? formatProviderAddress(address) : formatReleaseName({ address, version })
    const prefix = `${scope} `
    for (const name of [...this.#refusals.keys()]) if (name.startsWith(prefix)) this.#refusals.delete(name)
  }
}
