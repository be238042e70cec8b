import { redactUrl } from '../../base/redaction.ts'
import { parsePlatform } from '../../terraform/protocol/platform.ts'
import { parseProviderAddressText } from '../../terraform/protocol/provider-address.ts'
import { storedVersionEntrySchema } from '../mirror/providers/provider-version-lister.ts'
import { toPackageListingRow } from '../operations/kinds/provider/package-rows.ts'
import type { ProviderArchiveBucketSync } from './archive-replicator.ts'
import type { FleetItemKindAdapter, FleetParts } from './fleet-parts.ts'
import { type BucketRecordSummary, EMPTY_BUCKET_RECORD_SUMMARY } from './record-summary.ts'
import type { ReleaseBucketSync } from './release-sync.ts'
import { fleetProviderReleaseKeyPrefix, getPlatformsInBucket, SharedReleaseRecord } from './shared-release.ts'
import { SharedVersionLists } from './shared-versions.ts'
import type { FleetSignedProviderTracker } from './signed-provider-tracker.ts'

/** Providers in the bucket: one record for each release. */
export function createFleetProviderAdapter(
  sync: ReleaseBucketSync,
  { archives, trust }: { archives: ProviderArchiveBucketSync; trust: FleetSignedProviderTracker },
): FleetItemKindAdapter<'provider'> {
  return {
    topic: 'release',
    root: 'releases',
    summarize: summarizeRelease,
    at: (address) => ({
      key: fleetProviderReleaseKeyPrefix(address),
      pull: (version) => sync.pull({ address, version }),
      exchange: (version) => sync.exchange({ address, version }),
      accept: (version, refresh) => sync.accept({ address, version }, refresh),
      purge: (version, purge) => sync.purge({ address, version }, purge),
      forget: () => trust.forget(address),
      publish: async ({ version, platform }) => platform && (await archives.publish({ address, version, platform })),
      isRecorded: async ({ version, platform }, digest) =>
        platform !== undefined && (await sync.isStored({ address, version, platform }, digest)),
      isPurged: async ({ version, platform }) =>
        platform !== undefined && (await sync.isPurged({ address, version, platform })),
    }),
  }
}

function summarizeRelease(
  content: unknown,
  { writtenAt }: { writtenAt: number },
): BucketRecordSummary<'provider'> | undefined {
  const shared = SharedReleaseRecord.safeParse(content).data
  if (shared === undefined) return undefined
  const { release, archives } = shared
  if (release === null) return EMPTY_BUCKET_RECORD_SUMMARY
  const id = { address: parseProviderAddressText(release.address), version: release.version }
  const summary: BucketRecordSummary<'provider'> = { rows: [], otherBlobs: [] }
  for (const [platform, { state, size, storedAt = writtenAt }] of Object.entries(archives)) {
    const published = release.platforms[platform]
    if (published === undefined || state === 'purged') continue
    const cachedAt = new Date(storedAt).toISOString()
    const archive = { ...published, size, cachedAt, archiveUrl: redactUrl(published.archiveUrl) }
    if (state === 'fetched') summary.otherBlobs.push(published.digest)
    else summary.rows.push(toPackageListingRow({ ...id, platform: parsePlatform(platform) }, archive, release))
  }
  return summary
}

export function createSharedProviderVersionLists(parts: FleetParts) {
  return new SharedVersionLists(parts, {
    keyOf: fleetProviderReleaseKeyPrefix,
    schema: storedVersionEntrySchema,
    async describe(key) {
      const shared = await parts.store.records.read(key, SharedReleaseRecord)
      const names = shared === undefined ? [] : getPlatformsInBucket(shared)
      if (!shared?.release || names.length === 0) return undefined
      const { version, platforms } = shared.release
      return { version, protocols: Object.values(platforms)[0]?.protocols ?? [], platforms: names.map(parsePlatform) }
    },
  })
}
