import type { CachedPackage } from '../../../../admin-api/inventory.ts'
import { mapInBatches } from '../../../../base/concurrency/map-in-batches.ts'
import { toZhHash } from '../../../../terraform/protocol/package-hash.ts'
import { formatPlatform } from '../../../../terraform/protocol/platform.ts'
import type { CachedItem } from '../../../cache/inventory/cached-item.ts'
import {
  formatPackageId,
  formatReleaseId,
  type PackageId,
  parseItemName,
  toPackageId,
} from '../../../cache/item-name.ts'
import type { PackageHashCache } from '../../../mirror/providers/package-hash-cache.ts'
import type { ProviderStore } from '../../../mirror/providers/provider-store.ts'
import type { ProviderArchiveRecord, ProviderReleaseRecord } from '../../../mirror/providers/release-record.ts'
import { summarizePackageVerification } from '../../../mirror/providers/verification-summary.ts'
import type { ItemHitsAndPinsLookup } from '../kind.ts'

/** Implements `ItemKindOperations.describe`. Reads the record of each release once. */
export async function readPackageListingRows(
  { providerStore, hashes }: { providerStore: ProviderStore; hashes: Pick<PackageHashCache, 'find'> },
  items: readonly CachedItem[],
  usageOf: ItemHitsAndPinsLookup,
): Promise<CachedPackage[]> {
  const releases = new Map<string, Promise<ProviderReleaseRecord | undefined>>()
  const rows = mapInBatches(items, async ({ name }): Promise<CachedPackage | undefined> => {
    const id = toPackageId(parseItemName(name))
    if (id === undefined) return undefined
    const reading = releases.get(formatReleaseId(id)) ?? providerStore.records.readRelease(id)
    releases.set(formatReleaseId(id), reading)
    const [record, release] = await Promise.all([providerStore.records.readArchive(id), reading])
    if (record === undefined) return undefined
    const row = toPackageListingRow(id, record, release)
    return { ...row, hashes: [...row.hashes, ...((await hashes.find(record.digest)) ?? [])], ...usageOf(name) }
  })
  return (await Array.fromAsync(rows)).filter((row) => row !== undefined)
}

/** The fields of a listing row that come from the records. */
export function toPackageListingRow(
  id: PackageId,
  archive: Pick<ProviderArchiveRecord, 'digest' | 'size' | 'filename' | 'archiveUrl' | 'authentication' | 'cachedAt'>,
  release: ProviderReleaseRecord | undefined,
) {
  const { digest, size, filename, archiveUrl, cachedAt } = archive
  return {
    item: formatPackageId(id),
    origin: id.address.hostname,
    namespace: id.address.namespace,
    type: id.address.type,
    version: id.version,
    platform: formatPlatform(id.platform),
    filename,
    size,
    digest,
    hashes: [toZhHash(digest)],
    authentication: summarizePackageVerification(archive.authentication),
    archiveUrl,
    firstSeenAt: release?.firstSeenAt ?? cachedAt,
    cachedAt,
  }
}
