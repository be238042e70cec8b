import { LRUCache } from 'lru-cache'
import type { JsonValue } from '../../../base/json.ts'
import type { Log } from '../../../base/log.ts'
import { maxEntries } from '../../../base/max-entries.ts'
import { formatPlatform } from '../../../terraform/protocol/platform.ts'
import { findPackagesFieldProblem, type KnownArchiveHashes } from '../../../terraform/verify/packages-field.ts'
import { formatReleaseId, type PackageId, type ProviderReleaseId } from '../../cache/item-name.ts'
import type { AllowedUpstreamSources } from '../upstreams.ts'
import type { PackageHashCache } from './package-hash-cache.ts'
import type { ProviderStore } from './provider-store.ts'
import type { ProviderReleaseRecord } from './release-record.ts'

export interface PackagesFieldFilterParts {
  readonly providerStore: ProviderStore
  readonly hashes: PackageHashCache
  readonly sources: AllowedUpstreamSources
  readonly log: Log
}

export interface FilteredPackagesField {
  /** Unmodified, or undefined if it must not be passed on. */
  readonly packages: JsonValue | undefined
  /** The `h1:` of a cached archive is still being computed, and may confirm or contradict the field. */
  readonly lacksHashes: boolean
}

/** Compares the unsigned `packages` field of an origin's download metadata with what the mirror has verified. */
export class PackagesFieldFilter {
  readonly #parts: PackagesFieldFilterParts
  readonly #reported = new LRUCache<string, string>(maxEntries(5_000))

  constructor(parts: PackagesFieldFilterParts) {
    this.#parts = parts
  }

  /** Logs each release's reason for omitting the field once. */
  async filter(id: PackageId, packages: JsonValue, release: ProviderReleaseRecord): Promise<FilteredPackagesField> {
    const known = await this.#knownPackages(id, release)
    const lacksHashes = [...known.values()].some(({ size, h1 }) => size !== undefined && h1 === undefined)
    const fault = findPackagesFieldProblem(packages, {
      platform: formatPlatform(id.platform),
      known,
      files: new Set(release.files.map(({ digest }) => digest)),
      unproven: this.#parts.sources.isSealed(id.address.hostname) ? 'refuse' : 'pass',
    })
    if (fault === undefined) return { packages, lacksHashes }
    const name = formatReleaseId(id)
    if (this.#reported.get(name) !== fault) {
      this.#reported.set(name, fault)
      this.#parts.log.warn(
        { release: name, reason: fault },
        'omitted the "packages" field of an origin from a download response',
      )
    }
    return { packages: undefined, lacksHashes }
  }

  async #knownPackages(
    id: ProviderReleaseId,
    release: ProviderReleaseRecord,
  ): Promise<Map<string, KnownArchiveHashes>> {
    const { providerStore, hashes } = this.#parts
    const { archives } = await providerStore.find(id)
    const known = new Map<string, KnownArchiveHashes>()
    for (const [name, { digest, statedHashes }] of Object.entries(release.platforms)) {
      const archive = archives.get(name)
      const isCached = archive?.digest === digest
      const h1 = isCached ? await hashes.find(digest) : undefined
      if (isCached && h1 === undefined) hashes.ensure(digest, statedHashes, `${formatReleaseId(id)} ${name}`)
      known.set(name, { digest, size: isCached ? archive.size : undefined, h1 })
    }
    return known
  }
}
