import { mapInBatches } from '../../../base/concurrency/map-in-batches.ts'
import type { ItemVersion } from '../../../terraform/protocol/item-address.ts'
import { tryParsePlatform } from '../../../terraform/protocol/platform.ts'
import { formatProviderAddress, parseProviderAddressIfCanonical } from '../../../terraform/protocol/provider-address.ts'
import { parseVersion } from '../../../terraform/protocol/versions/version.ts'
import type { CachedItem } from '../../cache/inventory/cached-item.ts'
import type {
  CachedFile,
  CachedFilesOfVersion,
  ItemRecordSchemas,
  ItemRecordStore,
  VersionInventoryContents,
} from '../../cache/inventory/item-records.ts'
import {
  formatPackageId,
  formatReleaseId,
  type ProviderReleaseId,
  parseItemName,
  toPackageId,
} from '../../cache/item-name.ts'
import type { RecordKey } from '../../store/record-store.ts'
import type { ProviderStore } from './provider-store.ts'
import {
  getDigestsOfChecksumFiles,
  getVerificationFileDigests,
  PackageHashRecord,
  ProviderArchiveRecord,
  ProviderReleaseRecord,
  ProviderVersionFrozenMarker,
  SignedOnlyTrustRecord,
  toCachedPackageItem,
} from './release-record.ts'

/** The records of packages, and of the releases that they belong to. */
export class ProviderItemRecordStore implements ItemRecordStore, ItemRecordSchemas {
  readonly kind = 'provider'
  readonly schemas = {
    'providers/*/*/*/trust': SignedOnlyTrustRecord,
    'providers/*/*/*/versions/*/release': ProviderReleaseRecord,
    'providers/*/*/*/versions/*/pin': ProviderVersionFrozenMarker,
    'providers/*/*/*/versions/*/archives/PLATFORM': ProviderArchiveRecord,
  }
  readonly derivedSchemas = { hashes: PackageHashRecord }
  readonly #providerStore: ProviderStore

  constructor(providerStore: ProviderStore) {
    this.#providerStore = providerStore
  }

  ownerOf([, hostname = '', namespace = '', type = '', , versionName = '', , platform = '']: RecordKey) {
    const address = parseProviderAddressIfCanonical({ hostname, namespace, type })
    const version = parseVersion(versionName)
    return address && version && ({ kind: this.kind, address, version, platform: tryParsePlatform(platform) } as const)
  }

  async *recorded(): AsyncIterable<VersionInventoryContents> {
    for await (const address of this.#providerStore.records.providers()) {
      const versions = await this.#providerStore.records.versions(address)
      yield* mapInBatches(versions, (version) => this.#readContents({ address, version }))
    }
  }

  async readItem(name: string): Promise<CachedItem | undefined> {
    const id = toPackageId(parseItemName(name))
    const record = id && (await this.#providerStore.records.readArchive(id))
    return record && toCachedPackageItem(name, record)
  }

  lock(id: ItemVersion & ProviderReleaseId) {
    return this.#providerStore.lock(id)
  }

  async *files(prefix: string): AsyncIterable<CachedFilesOfVersion> {
    // A provider's or release's name can be shorter than a prefix that its packages match.
    const mayMatch = (name: string): boolean => name.startsWith(prefix) || prefix.startsWith(name)
    for await (const address of this.#providerStore.records.providers()) {
      if (!mayMatch(formatProviderAddress(address))) continue
      for (const version of await this.#providerStore.records.versions(address)) {
        const name = formatReleaseId({ address, version })
        const files = async (): Promise<CachedFile[]> => {
          const found = await this.#listFiles({ address, version })
          return found.filter(({ use }) => (use.kind === 'item' ? use.item.name : name).startsWith(prefix))
        }
        if (mayMatch(name)) yield { name, files }
      }
    }
  }

  async #readContents(id: ProviderReleaseId): Promise<VersionInventoryContents> {
    const { archives, release } = await this.#providerStore.read(id)
    const items: CachedItem[] = []
    const verificationFiles = new Set(release === undefined ? [] : getVerificationFileDigests(release))
    for (const [platformName, archive] of archives) {
      const platform = tryParsePlatform(platformName)
      if (platform !== undefined) items.push(toCachedPackageItem(formatPackageId({ ...id, platform }), archive))
      for (const digest of Object.values(getDigestsOfChecksumFiles(archive))) verificationFiles.add(digest)
    }
    return { items, verificationFiles }
  }

  async #listFiles({ address, version }: ProviderReleaseId): Promise<CachedFile[]> {
    const { release, archives } = await this.#providerStore.read({ address, version })
    const files: CachedFile[] = []
    for (const [name, archive] of archives) {
      const platform = tryParsePlatform(name)
      if (platform === undefined) continue
      const id = { kind: this.kind, address, version, platform } as const
      const item = toCachedPackageItem(formatPackageId(id), archive)
      files.push({ digest: archive.digest, use: { kind: 'item', item, id }, isRequired: true })
    }
    const outdated = new Set(release?.outdatedChecksums)
    for (const digest of release === undefined ? [] : getVerificationFileDigests(release)) {
      files.push({
        digest,
        use: { kind: 'evidence', id: { kind: this.kind, address, version } },
        isRequired: !outdated.has(digest),
      })
    }
    return files
  }
}
