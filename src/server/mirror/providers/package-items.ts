import { inBatches } from '../../../base/concurrency/in-batches.ts'
import type { ItemVersion } from '../../../terraform/protocol/item-address.ts'
import { parsePlatformName } from '../../../terraform/protocol/platform.ts'
import { findProviderAddress, formatProviderAddress } from '../../../terraform/protocol/provider-address.ts'
import { parseVersion } from '../../../terraform/protocol/versions/version.ts'
import type { CachedItem } from '../../cache/inventory/cached-item.ts'
import type { CachedFile, FileGroup, ItemRecords, Recorded, RecordSchemas } from '../../cache/inventory/item-records.ts'
import {
  asPackage,
  formatPackageName,
  formatReleaseName,
  parseItemName,
  type ReleaseId,
} from '../../cache/item-name.ts'
import type { RecordKey } from '../../store/record-store.ts'
import type { CachedProviders } from './cached-providers.ts'
import {
  ArchiveRecord,
  checksumsOf,
  evidenceOf,
  FreezeRecord,
  HashRecord,
  packageItem,
  Release,
  TrustRecord,
} from './release-record.ts'

/** The records of packages, and of the releases that they belong to. */
export class PackageItems implements ItemRecords, RecordSchemas {
  readonly kind = 'provider'
  readonly schemas = {
    'providers/*/*/*/trust': TrustRecord,
    'providers/*/*/*/versions/*/release': Release,
    'providers/*/*/*/versions/*/pin': FreezeRecord,
    'providers/*/*/*/versions/*/archives/*': ArchiveRecord,
  }
  readonly derivedSchemas = { hashes: HashRecord }
  readonly #cachedProviders: CachedProviders

  constructor(cachedProviders: CachedProviders) {
    this.#cachedProviders = cachedProviders
  }

  ownerOf([, hostname = '', namespace = '', type = '', , versionName = '', , platform = '']: RecordKey) {
    const address = findProviderAddress({ hostname, namespace, type })
    const version = parseVersion(versionName)
    return address && version && ({ kind: this.kind, address, version, platform: parsePlatformName(platform) } as const)
  }

  async *recorded(): AsyncIterable<Recorded> {
    for await (const address of this.#cachedProviders.records.providers()) {
      const versions = await this.#cachedProviders.records.versions(address)
      yield* inBatches(versions, (version) => this.#readContents({ address, version }))
    }
  }

  async readItem(name: string): Promise<CachedItem | undefined> {
    const id = asPackage(parseItemName(name))
    const record = id && (await this.#cachedProviders.records.readArchive(id))
    return record && packageItem(name, record)
  }

  lock(id: ItemVersion & ReleaseId) {
    return this.#cachedProviders.lock(id)
  }

  async *files(prefix: string): AsyncIterable<FileGroup> {
    // A provider's or release's name can be shorter than a prefix that its packages match.
    const mayMatch = (name: string): boolean => name.startsWith(prefix) || prefix.startsWith(name)
    for await (const address of this.#cachedProviders.records.providers()) {
      if (!mayMatch(formatProviderAddress(address))) continue
      for (const version of await this.#cachedProviders.records.versions(address)) {
        const name = formatReleaseName({ address, version })
        const files = async (): Promise<CachedFile[]> => {
          const found = await this.#listFiles({ address, version })
          return found.filter(({ use }) => (use.kind === 'item' ? use.item.name : name).startsWith(prefix))
        }
        if (mayMatch(name)) yield { name, files }
      }
    }
  }

  async #readContents(id: ReleaseId): Promise<Recorded> {
    const { archives, release } = await this.#cachedProviders.read(id)
    const items: CachedItem[] = []
    const evidence = new Set(release === undefined ? [] : evidenceOf(release))
    for (const [platformName, archive] of archives) {
      const platform = parsePlatformName(platformName)
      if (platform !== undefined) items.push(packageItem(formatPackageName({ ...id, platform }), archive))
      for (const digest of Object.values(checksumsOf(archive))) evidence.add(digest)
    }
    return { items, evidence }
  }

  async #listFiles({ address, version }: ReleaseId): Promise<CachedFile[]> {
    const { release, archives } = await this.#cachedProviders.read({ address, version })
    const files: CachedFile[] = []
    for (const [name, archive] of archives) {
      const platform = parsePlatformName(name)
      if (platform === undefined) continue
      const id = { kind: this.kind, address, version, platform } as const
      const item = packageItem(formatPackageName(id), archive)
      files.push({ digest: archive.digest, use: { kind: 'item', item, id }, isRequired: true })
    }
    const outdated = new Set(release?.outdatedChecksums)
    for (const digest of release === undefined ? [] : evidenceOf(release)) {
      files.push({
        digest,
        use: { kind: 'evidence', id: { kind: this.kind, address, version } },
        isRequired: !outdated.has(digest),
      })
    }
    return files
  }
}
