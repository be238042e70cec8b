import { silentLog } from '../../../../src/base/log.ts'
import type { CachedItem } from '../../../../src/server/cache/inventory/cached-item.ts'
import { Inventory } from '../../../../src/server/cache/inventory/inventory.ts'
import type { ItemRecords } from '../../../../src/server/cache/inventory/item-records.ts'
import { CachedModules } from '../../../../src/server/mirror/modules/cached-modules.ts'
import type { ModuleCallsReader } from '../../../../src/server/mirror/modules/module-calls-reader.ts'
import { ModuleItems } from '../../../../src/server/mirror/modules/module-items.ts'
import type { ModuleRecord, ModuleState } from '../../../../src/server/mirror/modules/module-record.ts'
import { CachedProviders } from '../../../../src/server/mirror/providers/cached-providers.ts'
import { PackageItems } from '../../../../src/server/mirror/providers/package-items.ts'
import type { ArchiveRecord, Release } from '../../../../src/server/mirror/providers/release-record.ts'
import { describeModules } from '../../../../src/server/operations/kinds/module/module-rows.ts'
import { describePackages } from '../../../../src/server/operations/kinds/provider/package-rows.ts'
import type { StockParts } from '../../../../src/server/operations/stock.ts'
import { BlobHolds } from '../../../../src/server/store/blob-holds.ts'
import type { BlobStore } from '../../../../src/server/store/blob-store.ts'
import { sha256 } from '../../../../src/server/store/digest.ts'
import type { Journal } from '../../../../src/server/store/journal.ts'
import type { RecordStore } from '../../../../src/server/store/record-store.ts'
import { findKind } from '../../../../src/terraform/protocol/item-address.ts'
import { parseModuleAddressText } from '../../../../src/terraform/protocol/module-address.ts'
import { assertSha256, type Sha256 } from '../../../../src/terraform/protocol/package-hash.ts'
import { formatPlatform, parsePlatform } from '../../../../src/terraform/protocol/platform.ts'
import { formatProviderAddress, parseProviderAddressText } from '../../../../src/terraform/protocol/provider-address.ts'
import { assertVersion } from '../../../../src/terraform/protocol/versions/version.ts'
import { withLock, writeTo } from '../../mirror/locked-writes.ts'
import { MemoryBlobStore } from '../../store/memory/memory-blob-store.ts'
import { MemoryRecordStore } from '../../store/memory/memory-record-store.ts'

export const AT = '2026-11-30T12:00:00.000Z'
export const never = new AbortController().signal

export function digestOf(text: string): Sha256 {
  return assertSha256(sha256(Buffer.from(text)))
}

/** An item of this name whose blob is `content`. */
export function itemOf(name: string, content = name): CachedItem {
  return {
    name,
    kind: findKind(name) ?? 'provider',
    digest: digestOf(content),
    size: content.length,
    cachedAt: Date.parse(AT),
  }
}

/** `acme/widget 1.0.0 linux_amd64` as parsed values. */
export function packageId(text: string) {
  const [address = '', version = '', platform = ''] = text.split(' ')
  return {
    address: parseProviderAddressText(`registry.example.test/${address}`),
    version: assertVersion(version),
    platform: parsePlatform(platform),
  }
}

/** The record of a package whose blob is `content`. */
export function archiveRecord(text: string, content = text): ArchiveRecord {
  const { address, version, platform } = packageId(text)
  const digest = digestOf(content)
  return {
    ...{ format: 1, address: formatProviderAddress(address), version, platform: formatPlatform(platform) },
    ...{ filename: `${address.type}.zip`, digest, size: content.length, generation: 1, cachedAt: AT },
    authentication: { rule: 'stated-checksum', digest },
    archiveUrl: 'https://files.example.test/x.zip',
  }
}

/** A release with one platform that is authenticated by these sums. */
export function releaseRecord(text: string, sums: string): Release {
  const { address, version, platform } = packageId(text)
  const digest = digestOf(text)
  return {
    ...{ format: 1, address: formatProviderAddress(address), version, spelling: version, generation: 1 },
    ...{ firstSeenAt: AT, recordedAt: AT, files: [], complete: true },
    platforms: {
      [formatPlatform(platform)]: {
        ...{
          filename: `${address.type}.zip`,
          digest,
          archiveUrl: 'https://files.example.test/x.zip',
          protocols: ['5.0'],
        },
        ...{ statedHashes: [], document: {}, documentUrl: 'https://registry.example.test/download' },
        authentication: { rule: 'unsigned-checksums', digest, sums: digestOf(sums) },
      },
    },
  }
}

/** `acme/vpc/aws 1.0.0` as parsed values. */
export function moduleId(text: string) {
  const [address = '', version = ''] = text.split(' ')
  return { address: parseModuleAddressText(`registry.example.test/${address}`), version: assertVersion(version) }
}

/** The record of a module's version whose blob is `content`, and whose blobs before were `earlier`. */
export function moduleRecord(text: string, content = text, earlier: readonly string[] = []): ModuleRecord {
  const { version } = moduleId(text)
  const state = (bytes: string): ModuleState => ({
    ...{ digest: digestOf(bytes), size: bytes.length, tarDigest: digestOf(`tar ${bytes}`), unpackedBytes: 1, files: 1 },
    ...{ source: 'git::https://git.example.test/vpc at main', subfolder: '', cachedAt: AT },
    revision: { kind: 'commit', commit: 'a'.repeat(40), moving: true },
  })
  const address = `registry.example.test/${text.split(' ')[0]}`
  return { format: 1, address, version, spelling: version, state: state(content), earlier: earlier.map(state) }
}

/** Holds that keep the blobs which `inventory` needs. */
export function createHolds(
  inventory: Inventory,
  blobs: BlobStore,
  onDeleted = async (_digest: string) => {},
): BlobHolds {
  const isReferenced = (digest: string): boolean => inventory.isReferenced(assertSha256(digest))
  return new BlobHolds({ blobs, isReferenced, onDeleted, log: silentLog() })
}

export const NO_PINS = { unlessPinned: <T>(_item: string, remove: () => Promise<T>) => remove() }

/** An inventory with its providers and modules, over these records. */
export function openStock({
  records = new MemoryRecordStore(),
  journal,
}: {
  records?: RecordStore
  journal?: Journal
} = {}) {
  const log = silentLog()
  const removed: string[] = []
  const onRemoved = (name: string): void => void removed.push(name)
  const inventory = new Inventory({ log, onRemoved, ...(journal === undefined ? {} : { journal }) })
  const providerStore = new CachedProviders(records, inventory, log)
  const blobs = new MemoryBlobStore()
  const holds = createHolds(inventory, blobs)
  const modules = new CachedModules({ records, inventory, holds, log })
  const itemRecords: ItemRecords[] = [new PackageItems(providerStore), new ModuleItems(modules)]
  const save = (text: string, content?: string): Promise<void> => {
    return writeTo(providerStore).saveArchive(packageId(text), archiveRecord(text, content))
  }
  const remove = (text: string): Promise<void> => {
    return writeTo(providerStore).deleteArchive(packageId(text))
  }
  const saveModule = (text: string, content?: string, earlier?: readonly string[]): Promise<void> =>
    withLock(modules, moduleId(text), (version) => version.save(moduleRecord(text, content, earlier)))
  return { records, blobs, holds, inventory, providerStore, modules, itemRecords, removed, save, remove, saveModule }
}

export async function recordedItems(itemRecords: readonly ItemRecords[]): Promise<CachedItem[]> {
  const items: CachedItem[] = []
  for (const records of itemRecords) for await (const part of records.recorded()) items.push(...part.items)
  return items.sort((a, b) => (a.name < b.name ? -1 : 1))
}

/** The part of the table of kinds that listings need. */
export function describingKinds(
  parts: Parameters<typeof describePackages>[0] & { modules: CachedModules } & Pick<ModuleCallsReader, 'read'>,
): StockParts['kinds'] {
  return {
    provider: { describe: describePackages.bind(undefined, parts) },
    module: { describe: describeModules.bind(undefined, { moduleStore: parts.modules, calls: parts }) },
  }
}
