import { redactUrl } from '../../base/redaction.ts'
import { parsePlatform } from '../../terraform/protocol/platform.ts'
import { parseProviderAddressText } from '../../terraform/protocol/provider-address.ts'
import { StoredVersionEntry } from '../mirror/providers/provider-lists.ts'
import { packageRow } from '../operations/kinds/provider/package-rows.ts'
import type { FleetParts, SharedKind } from './fleet-parts.ts'
import { NOTHING_STORED, type RecordSummary } from './record-summary.ts'
import type { ReleaseSync } from './release-sync.ts'
import type { SharedArchives } from './shared-archives.ts'
import { releasesKey, SharedRelease, storedPlatforms } from './shared-release.ts'
import type { SharedTrust } from './shared-trust.ts'
import { SharedVersions } from './shared-versions.ts'

/** Providers in the bucket: one record for each release. */
export function shareProviders(
  sync: ReleaseSync,
  { archives, trust }: { archives: SharedArchives; trust: SharedTrust },
): SharedKind<'provider'> {
  return {
    topic: 'release',
    root: 'releases',
    summarize: summarizeRelease,
    at: (address) => ({
      key: releasesKey(address),
      pull: (version) => sync.pull({ address, version }),
      exchange: (version) => sync.exchange({ address, version }),
      accept: (version, refresh) => sync.accept({ address, version }, refresh),
      purge: (version, purge) => sync.purge({ address, version }, purge),
      forget: () => trust.forget(address),
      publish: async ({ version, platform }) => platform && (await archives.publish({ address, version, platform })),
      isPurged: async ({ version, platform }) =>
        platform !== undefined && (await sync.isPurged({ address, version, platform })),
    }),
  }
}

function summarizeRelease(
  content: unknown,
  { writtenAt }: { writtenAt: number },
): RecordSummary<'provider'> | undefined {
  const shared = SharedRelease.safeParse(content).data
  if (shared === undefined) return undefined
  const { release, archives } = shared
  if (release === null) return NOTHING_STORED
  const id = { address: parseProviderAddressText(release.address), version: release.version }
  const summary: RecordSummary<'provider'> = { rows: [], otherBlobs: [] }
  for (const [platform, { state, size, storedAt = writtenAt }] of Object.entries(archives)) {
    const published = release.platforms[platform]
    if (published === undefined || state === 'purged') continue
    const cachedAt = new Date(storedAt).toISOString()
    const archive = { ...published, size, cachedAt, archiveUrl: redactUrl(published.archiveUrl) }
    if (state === 'fetched') summary.otherBlobs.push(published.digest)
    else summary.rows.push(packageRow({ ...id, platform: parsePlatform(platform) }, archive, release))
  }
  return summary
}

export function providerVersions(parts: FleetParts) {
  return new SharedVersions(parts, {
    keyOf: releasesKey,
    schema: StoredVersionEntry,
    async describe(key) {
      const shared = await parts.store.records.read(key, SharedRelease)
      const names = shared === undefined ? [] : storedPlatforms(shared)
      if (!shared?.release || names.length === 0) return undefined
      const { version, platforms } = shared.release
      return { version, protocols: Object.values(platforms)[0]?.protocols ?? [], platforms: names.map(parsePlatform) }
    },
  })
}
