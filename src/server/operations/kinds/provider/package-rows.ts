import type { CachedPackage } from '../../../../admin-api/stock.ts'
import { inBatches } from '../../../../base/concurrency/in-batches.ts'
import { zipHash } from '../../../../terraform/protocol/package-hash.ts'
import { formatPlatform } from '../../../../terraform/protocol/platform.ts'
import type { CachedItem } from '../../../cache/inventory/cached-item.ts'
import {
  asPackage,
  formatPackageName,
  formatReleaseName,
  type PackageId,
  parseItemName,
} from '../../../cache/item-name.ts'
import type { CachedProviders } from '../../../mirror/providers/cached-providers.ts'
import type { PackageHashes } from '../../../mirror/providers/package-hashes.ts'
import type { ArchiveRecord, Release } from '../../../mirror/providers/release-record.ts'
import { showAuthentication } from '../../../mirror/providers/shown-authentication.ts'
import type { UsageOf } from '../kind.ts'

/** Implements `ItemKindOperations.describe`. Reads the record of each release once. */
export async function describePackages(
  { providerStore, hashes }: { providerStore: CachedProviders; hashes: Pick<PackageHashes, 'find'> },
  items: readonly CachedItem[],
  usageOf: UsageOf,
): Promise<CachedPackage[]> {
  const releases = new Map<string, Promise<Release | undefined>>()
  const rows = inBatches(items, async ({ name }): Promise<CachedPackage | undefined> => {
    const id = asPackage(parseItemName(name))
    if (id === undefined) return undefined
    const reading = releases.get(formatReleaseName(id)) ?? providerStore.records.readRelease(id)
    releases.set(formatReleaseName(id), reading)
    const [record, release] = await Promise.all([providerStore.records.readArchive(id), reading])
    if (record === undefined) return undefined
    const row = packageRow(id, record, release)
    return { ...row, hashes: [...row.hashes, ...((await hashes.find(record.digest)) ?? [])], ...usageOf(name) }
  })
  return (await Array.fromAsync(rows)).filter((row) => row !== undefined)
}

/** The fields of a listing row that come from the records. */
export function packageRow(
  id: PackageId,
  archive: Pick<ArchiveRecord, 'digest' | 'size' | 'filename' | 'archiveUrl' | 'authentication' | 'cachedAt'>,
  release: Release | undefined,
) {
  const { digest, size, filename, archiveUrl, cachedAt } = archive
  return {
    item: formatPackageName(id),
    origin: id.address.hostname,
    namespace: id.address.namespace,
    type: id.address.type,
    version: id.version,
    platform: formatPlatform(id.platform),
    filename,
    size,
    digest,
    hashes: [zipHash(digest)],
    authentication: showAuthentication(archive.authentication),
    archiveUrl,
    firstSeenAt: release?.firstSeenAt ?? cachedAt,
    cachedAt,
  }
}
