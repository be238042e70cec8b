import { findUnsafety } from '../../terraform/verify/package-safety.ts'
import { Archives } from '../mirror/providers/archives.ts'
import type { CachedProviders } from '../mirror/providers/cached-providers.ts'
import { DownloadDocuments } from '../mirror/providers/download-documents.ts'
import type { PackageHashes } from '../mirror/providers/package-hashes.ts'
import { ProviderLists } from '../mirror/providers/provider-lists.ts'
import { Providers } from '../mirror/providers/providers.ts'
import { ReleaseReplacement } from '../mirror/providers/release-replacement.ts'
import { Releases } from '../mirror/providers/releases.ts'
import { VersionDetails } from '../mirror/providers/version-details.ts'
import type { Fleet } from './fleet.ts'
import { findOriginConfig } from './origin-upstreams.ts'
import type { KindParts } from './use-case-parts.ts'

/** `Providers`, and the parts that operators use too. */
export interface ProviderUseCases {
  readonly providers: Providers
  readonly providerLists: ProviderLists
  readonly releases: Releases
  readonly replacement: ReleaseReplacement
  readonly archives: Archives
}

/** Creates `Providers` and its parts. */
export function createProviders(
  shared: KindParts,
  {
    cachedProviders,
    hashes,
    fleet,
  }: { cachedProviders: CachedProviders; hashes: PackageHashes; fleet: Fleet | undefined },
): ProviderUseCases {
  const { config, folder, blobs, space, sources, metrics, shutdown, now, log } = shared
  const { inventory, removal, usage, clientWork, lists } = shared
  const { pending } = inventory
  const observer = metrics.verification
  const upstreamFor = sources.providers
  const providerLists = new ProviderLists({ ...lists, cachedProviders, upstreamFor, fleet: fleet?.providerVersions })
  const replacement = new ReleaseReplacement({ cachedProviders, records: folder.records, removal, log })
  const releases = new Releases({
    cachedProviders,
    lists: providerLists,
    upstreamFor,
    rulesFor: (hostname) => findOriginConfig(config.origins, hostname)?.verification ?? config.verification,
    replacement,
    fleet: fleet?.releases,
    pending,
    blobs,
    freshness: lists.freshness,
    observer,
    clientWork,
    shutdown,
    now,
    log,
  })
  const archives = new Archives({
    cachedProviders,
    releases,
    hashes,
    upstreamFor,
    fleet: fleet?.archives,
    findUnsafety,
    delivery: config.archives.delivery,
    pending,
    blobs,
    leases: space.leases,
    observer,
    clientWork,
    shutdown,
    now,
    log,
  })
  const downloads = new DownloadDocuments({
    cachedProviders,
    releases,
    hashes,
    upstreamFor,
    signerFor: sources.signer,
    fleet: fleet?.releases,
    log,
  })
  const providers = new Providers({
    cachedProviders,
    lists: providerLists,
    releases,
    archives,
    hashes,
    downloads,
    details: new VersionDetails({ ...lists, lists: providerLists, upstreamFor }),
    usage,
    upstreamFor,
  })
  return { providers, providerLists, releases, replacement, archives }
}
