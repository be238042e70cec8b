import type { ChaosRun } from './chaos.ts'
import { type ArchiveSizeClass, type ReleaseSigningMode, UNSIGNED_ALLOWED_HOST } from './edition.ts'
import { OriginProviderModel, OriginVersionModel } from './origin-model.ts'
import type { ChaosRequest } from './request.ts'

/** Providers that are published sooner or later. */
const PROVIDERS = [
  'registry.example.test/acme/widget',
  'registry.example.test/acme/gadget',
  'registry.example.test/acme/heavy',
  'registry.example.test/shady/tool',
  'registry.example.test/umbrella/late',
  'other.example.test/acme/widget',
  'other.example.test/solo/gear',
  `${UNSIGNED_ALLOWED_HOST}/acme/widget`,
  `${UNSIGNED_ALLOWED_HOST}/plain/tool`,
  `${UNSIGNED_ALLOWED_HOST}/turning/coat`,
] as const

export const CHAOS_PLATFORMS = ['linux_amd64', 'linux_arm64', 'darwin_arm64', 'windows_amd64', 'freebsd_386'] as const

/** Some requests are for items that were never published. */
export function pickRandomRequest(chaos: ChaosRun, route: ChaosRequest['route']): ChaosRequest {
  const { random } = chaos
  const kind = random.weighted({ published: 88, unpublished: 8, foreign: 4 })
  if (kind === 'foreign') return createUnservedHostRequest(route, random.int(1, 50))
  const provider =
    kind === 'published'
      ? pickPublishedProvider(chaos)
      : new OriginProviderModel(`${host(chaos)}/ghost/g${random.int(1, 30)}`)
  if (route === 'index') return { route, provider, foreign: false, version: undefined, platform: undefined }
  return pickRequestForProvider(chaos, route, provider)
}

export function pickRequestForProvider(
  chaos: ChaosRun,
  route: 'document' | 'archive',
  provider: OriginProviderModel,
): ChaosRequest {
  const { random } = chaos
  const known = [...provider.versions.values()]
  const version =
    known.length > 0 && random.chance(0.92) ? random.pickLate(known) : createUnknownVersion(provider, random.int(1, 20))
  return {
    route,
    provider,
    foreign: false,
    version,
    platform: route === 'archive' ? pickRandomPlatform(chaos, version) : undefined,
  }
}

/** A platform, mostly one that the version has or had. */
export function pickRandomPlatform({ random }: ChaosRun, version: OriginVersionModel): string {
  const { platforms } = version
  return platforms.length > 0 && random.chance(0.93) ? random.pick(platforms) : random.pick(CHAOS_PLATFORMS)
}

/**
 * A provider that was published at some time.
 * @throws Error if there is none yet
 */
export function pickPublishedProvider({ random, world }: ChaosRun): OriginProviderModel {
  return random.pick(world.providers)
}

export function pickProviderToPublish({ random, world }: ChaosRun): OriginProviderModel {
  return world.provider(random.pick(PROVIDERS))
}

/** A version that the provider does not have yet, in one of the spellings that origins use. */
export function createNextVersion({ random }: ChaosRun, provider: OriginProviderModel): OriginVersionModel {
  const number = provider.versions.size + 1
  const kind = random.weighted({ plain: 80, pre: 8, build: 6, short: 6 })
  if (kind === 'pre') return provider.version(`1.${number}.0-beta.${random.int(1, 9)}`)
  if (kind === 'build') return provider.version(`1.${number}.0+build.${random.int(1, 9)}`)
  if (kind === 'short') return provider.version(`1.${number}.0`, `1.${number}`)
  return provider.version(`1.${number}.${random.int(0, 3)}`)
}

/** Some platforms, in a random order; at least one. */
export function pickPlatformSubset({ random }: ChaosRun): string[] {
  const chosen = CHAOS_PLATFORMS.filter(() => random.chance(0.5))
  return chosen.length === 0 ? ['linux_amd64'] : chosen
}

/** The signing of the provider's next edition. */
export function pickSigningMode({ random }: ChaosRun, { host, namespace }: OriginProviderModel): ReleaseSigningMode {
  if (namespace === 'shady') {
    return random.pick(['good', 'unsigned', 'wrong key', 'revoked key', 'two digests', 'one bad shasum'])
  }
  if (namespace === 'plain') return 'unsigned'
  if (host === UNSIGNED_ALLOWED_HOST) return random.weighted({ good: 30, unsigned: 60, 'wrong key': 5, 'other key': 5 })
  return random.weighted({
    good: 82,
    'other key': 6,
    unsigned: 3,
    'wrong key': 3,
    'revoked key': 2,
    'two digests': 2,
    'one bad shasum': 2,
  })
}

export function pickArchiveSize({ random }: ChaosRun, { type }: OriginProviderModel): ArchiveSizeClass {
  if (type === 'heavy') return 'large'
  return random.weighted({ small: 80, large: 10, 'no zip': 10 })
}

function createUnservedHostRequest(route: ChaosRequest['route'], number: number): ChaosRequest {
  const provider = new OriginProviderModel(`foreign${number}.example.test/acme/widget`)
  const version = route === 'index' ? undefined : new OriginVersionModel(provider, '1.0.0', '1.0.0')
  return { route, provider, foreign: true, version, platform: route === 'archive' ? 'linux_amd64' : undefined }
}

function host({ random, world }: ChaosRun): string {
  return random.pick(world.hosts)
}

function createUnknownVersion(provider: OriginProviderModel, number: number): OriginVersionModel {
  return new OriginVersionModel(provider, `9.9.${number}`, `9.9.${number}`)
}
