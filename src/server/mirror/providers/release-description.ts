import type { MirrorError } from '../../../base/errors.ts'
import { parseJsonObject } from '../../../base/json.ts'
import { parseDeclaredHashes } from '../../../terraform/protocol/download-metadata.ts'
import { type PackageHash, type Sha256, toZhHash } from '../../../terraform/protocol/package-hash.ts'
import { type Platform, parsePlatform } from '../../../terraform/protocol/platform.ts'
import { findMirroredProgramByHost } from '../../../terraform/protocol/programs.ts'
import { dropContradictingHashes } from '../../../terraform/verify/authenticate-release.ts'
import { formatReleaseId, type ProviderReleaseId } from '../../cache/item-name.ts'
import type { AllowedUpstreamSources } from '../upstreams.ts'
import type { PackageHashCache } from './package-hash-cache.ts'
import type { ProviderStore } from './provider-store.ts'
import type { ProviderReleaseCache } from './release-cache.ts'
import type { ReleaseWithPlatformStatus } from './release-platform-status.ts'
import type { ReleasePackage } from './release-record.ts'

/** One installable package of a version, as clients see it. */
export interface ServedProviderPackage {
  readonly platform: Platform
  readonly digest: Sha256
  /** Always `zh:` first; then `h1:` where it is known. */
  readonly hashes: readonly PackageHash[]
  /** Set until the origin has confirmed this platform. */
  readonly derived?: true | undefined
}

export interface ServedProviderRelease {
  readonly packages: readonly ServedProviderPackage[]
  /** For every platform, cached or not: its `zh:`, and each `h1:` that the origin states and no archive contradicts. */
  readonly originHashes: readonly PackageHash[]
  /** Why other platforms are not in `packages`, by `OS_ARCH`. Empty after a restart, until the origin responds. */
  readonly leftOut: readonly (readonly [string, MirrorError])[]
  readonly isComplete: boolean
}

/** A platform whose metadata the origin has published. */
interface KnownPlatform {
  /** `OS_ARCH`. */
  readonly name: string
  readonly published: ReleasePackage
  readonly isCached: boolean
  /** The `h1:` hashes of its cached archive, once they are computed. */
  readonly computed: readonly PackageHash[] | undefined
}

export interface ReleaseDescriptionParts {
  readonly providerStore: ProviderStore
  readonly releases: ProviderReleaseCache
  readonly hashes: PackageHashCache
  readonly sources: AllowedUpstreamSources
}

export async function findComputedHashes(
  id: ProviderReleaseId,
  { release }: ReleaseWithPlatformStatus,
  parts: ReleaseDescriptionParts,
): Promise<KnownPlatform[]> {
  const { providerStore, hashes } = parts
  const { archives } = await providerStore.find(id)
  const platforms: KnownPlatform[] = []
  for (const [name, published] of Object.entries(release.platforms)) {
    const isCached = archives.has(name)
    const computed = isCached ? await hashes.find(published.digest) : undefined
    platforms.push({ name, published, isCached, computed })
  }
  return platforms
}

/** Starts hashing the cached archives that have no `h1:` yet. Returns whether there are any. */
export function startMissingHashes(
  id: ProviderReleaseId,
  platforms: readonly KnownPlatform[],
  parts: ReleaseDescriptionParts,
): boolean {
  if (findMirroredProgramByHost(id.address.hostname)) return false
  const missing = platforms.filter(({ isCached, computed }) => isCached && computed === undefined)
  for (const { name, published } of missing)
    parts.hashes.ensure(published.digest, published.statedHashes, `${formatReleaseId(id)} ${name}`)
  return missing.length > 0
}

/** A sealed mirror lists only what it has. */
export function listServedPackages(
  id: ProviderReleaseId,
  platforms: readonly KnownPlatform[],
  { inferred }: ReleaseWithPlatformStatus,
  parts: ReleaseDescriptionParts,
): ServedProviderPackage[] {
  const { sources, releases } = parts
  if (!sources.isSealed(id.address.hostname))
    return [...platforms.map(toServedPackage), ...Array.from(inferred, toInferredPackage)]
  return platforms.filter(({ name, isCached }) => isCached || releases.isInBucket(id, name)).map(toServedPackage)
}

/** Also covers the platforms that a sealed mirror omits. */
export async function collectOriginHashes(
  id: ProviderReleaseId,
  platforms: readonly KnownPlatform[],
  status: ReleaseWithPlatformStatus,
  parts: ReleaseDescriptionParts,
): Promise<PackageHash[]> {
  const known = platforms.flatMap(({ published, computed }) => listOriginHashes(published, computed))
  return [...(await readHashesOfInferred(id, status, parts)), ...known]
}

/** The metadata of these platforms has not arrived, but the `packages` field of any other platform covers them. */
async function readHashesOfInferred(
  id: ProviderReleaseId,
  { release, inferred }: ReleaseWithPlatformStatus,
  parts: ReleaseDescriptionParts,
): Promise<PackageHash[]> {
  const field = inferred.size > 0 && Object.values(release.platforms)[0]?.packages
  const bytes = field && (await parts.releases.readVerificationFile(id, field))
  const packages = bytes instanceof Uint8Array ? parseJsonObject(Buffer.from(bytes)) : undefined
  return [...inferred].flatMap(([name, { digest }]) => [
    toZhHash(digest),
    ...dropContradictingHashes(digest, parseDeclaredHashes(packages, parsePlatform(name))),
  ])
}

function toServedPackage({ name, published, computed }: KnownPlatform): ServedProviderPackage {
  const { digest, derived } = published
  return { platform: parsePlatform(name), digest, derived, hashes: listHashes(published, computed) }
}

function toInferredPackage([name, { digest }]: readonly [string, { digest: Sha256 }]): ServedProviderPackage {
  return { platform: parsePlatform(name), digest, hashes: [toZhHash(digest)] }
}

/** Computed hashes if there are any, otherwise those that the origin states. */
function listHashes({ digest, statedHashes }: ReleasePackage, computed: readonly PackageHash[] | undefined) {
  return [toZhHash(digest), ...(computed ?? statedHashes.filter((hash) => hash.startsWith('h1:')))]
}

function listOriginHashes({ digest, statedHashes }: ReleasePackage, computed: readonly PackageHash[] = []) {
  return [toZhHash(digest), ...statedHashes.filter((hash) => computed.length === 0 || computed.includes(hash))]
}
