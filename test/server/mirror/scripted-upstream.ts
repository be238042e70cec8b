import { createHash } from 'node:crypto'
import { MirrorError } from '../../../src/base/errors.ts'
import type { JsonObject } from '../../../src/base/json.ts'
import type {
  ArchiveDownloadChunk,
  ArchiveDownloadStream,
  ProviderUpstream,
  UpstreamProviderReleaseQuery,
  UpstreamRequestContext,
} from '../../../src/server/upstream/provider-upstream.ts'
import { type PackageHash, parseSha256OrThrow, type Sha256 } from '../../../src/terraform/protocol/package-hash.ts'
import { formatPlatform, parsePlatform } from '../../../src/terraform/protocol/platform.ts'
import type { ProviderAddress } from '../../../src/terraform/protocol/provider-address.ts'
import type { ProviderVersionList } from '../../../src/terraform/protocol/provider-versions.ts'
import type {
  OriginPlatformMetadata,
  OriginPlatformMetadataResult,
  UnverifiedChecksums,
  UnverifiedRelease,
} from '../../../src/terraform/protocol/unverified-release.ts'
import { parseVersionOrThrow } from '../../../src/terraform/protocol/versions/version.ts'
import type { OriginSigningKey } from '../../fixtures/origin/origin-key.ts'

/** The time of all signatures. It is before the start time of `ManualClock`, whatever the real time is. */
const SIGNED_AT = new Date('2026-11-01T00:00:00Z')
export const SIGNING_KEY_CREATED_AT = new Date('2026-01-01T00:00:00Z')

export const DEFAULT_TEST_PLATFORMS = ['linux_amd64', 'linux_arm64', 'darwin_arm64'] as const

/** What a scripted upstream publishes under one version. */
export interface ScriptedReleaseOptions {
  /** Default `DEFAULT_TEST_PLATFORMS`. */
  readonly platforms?: readonly string[]
  /** Platforms that the version list names; default all of `platforms`. */
  readonly listed?: readonly string[]
  /** The first part of each file name. Default `widget`. */
  readonly name?: string
  /** Another number gives other bytes. */
  readonly generation?: number
  /** The key that signs the release and is listed in its metadata. By default, the release is unsigned. */
  readonly key?: OriginSigningKey
  /** If false, there is no SHA256SUMS, and only the metadata has the digests. */
  readonly sums?: boolean
  /** The bytes of a platform's archive, instead of some that differ by version, platform and generation. */
  readonly bytes?: (platform: string) => Buffer
  readonly statedHashes?: readonly PackageHash[]
  /** Appended to every archive URL, as the secret part of a signed link. */
  readonly link?: string
}

interface Published {
  readonly publication: ScriptedReleaseOptions
  readonly files: ReadonlyMap<string, { filename: string; bytes: Buffer; digest: Sha256 }>
  readonly checksums: UnverifiedChecksums | undefined
}

/** An in-memory upstream that returns releases like a registry, with hooks for tests. */
export class ScriptedProviderUpstream implements ProviderUpstream {
  /** All requests so far: `versions`, `release linux_amd64 darwin_arm64`, `archive URL`. */
  readonly requests: string[] = []
  /** Platforms whose metadata request returns a 404 or an error. */
  readonly platformFaults = new Map<string, 'absent' | MirrorError>()
  /** Each hook runs before the response. It may throw, wait, or change what is published. */
  beforeVersions: (signal: AbortSignal) => void | Promise<void> = () => undefined
  beforeRelease: (query: UpstreamProviderReleaseQuery, signal: AbortSignal) => void | Promise<void> = () => undefined
  beforeArchive: (url: URL, signal: AbortSignal) => void | Promise<void> = () => undefined
  /** Changes what an archive delivers. */
  toChunks: (bytes: Buffer, url: URL) => Iterable<ArchiveDownloadChunk> = halves
  /** Changes a release before it is returned. */
  transformRelease: (release: UnverifiedRelease, query: UpstreamProviderReleaseQuery) => UnverifiedRelease = (
    release,
  ) => release
  /** The number of archive streams that are still open. */
  openArchives = 0
  readonly #published = new Map<string, Published>()

  async publish(version: string, publication: ScriptedReleaseOptions = {}): Promise<void> {
    const { platforms = DEFAULT_TEST_PLATFORMS, name = 'widget', generation = 1, key, sums = true } = publication
    const files = new Map(
      platforms.map((platform) => {
        const bytes = publication.bytes?.(platform) ?? Buffer.from(`${version} ${platform} generation ${generation}`)
        return [platform, { filename: `${name}_${version}_${platform}.zip`, bytes, digest: sha256OfBytes(bytes) }]
      }),
    )
    const text = Buffer.from([...files.values()].map(({ filename, digest }) => `${digest}  ${filename}\n`).join(''))
    const signature = key && (await key.sign(text, SIGNED_AT))
    const sumsUrl = `https://files.example.test/${version}/SHA256SUMS`
    const checksums = { sumsUrl, signatureUrl: signature && `${sumsUrl}.sig`, sums: text, signature }
    this.#published.set(version, { publication, files, checksums: sums ? checksums : undefined })
  }

  withdraw(version: string): void {
    this.#published.delete(version)
  }

  digest(version: string, platform: string): Sha256 {
    const file = this.#published.get(version)?.files.get(platform)
    if (file === undefined) throw new Error(`${version} is not published for ${platform}`)
    return file.digest
  }

  /** Counts the requests that start with `prefix`. */
  count(prefix: string): number {
    return this.requests.filter((each) => each.startsWith(prefix)).length
  }

  async details(_address: ProviderAddress, spelling: string): Promise<JsonObject> {
    this.requests.push('details')
    return { version: spelling }
  }

  async versions(address: ProviderAddress, { signal }: UpstreamRequestContext): Promise<ProviderVersionList> {
    this.requests.push('versions')
    await this.beforeVersions(signal)
    if (this.#published.size === 0) throw providerNotFoundError(address)
    const versions = [...this.#published].map(([spelling, { publication, files }]) => ({
      version: parseVersionOrThrow(spelling),
      spelling,
      protocols: ['5.0'],
      platforms: (publication.listed ?? [...files.keys()]).map(parsePlatform),
    }))
    return { versions, warnings: [], problems: [] }
  }

  async release(query: UpstreamProviderReleaseQuery, { signal }: UpstreamRequestContext): Promise<UnverifiedRelease> {
    this.requests.push(['release', ...query.platforms.map(formatPlatform)].join(' '))
    await this.beforeRelease(query, signal)
    const published = this.#published.get(query.spelling)
    const names = new Set(query.platforms.map(formatPlatform))
    if (query.includeUnlistedPlatforms && published?.checksums !== undefined)
      for (const name of published.files.keys()) names.add(name)
    const platforms = [...names].map((name) => this.#describePlatform(name, published))
    return this.transformRelease({ platforms, checksums: published?.checksums ? [published.checksums] : [] }, query)
  }

  async openArchive(
    { archiveUrl }: Pick<OriginPlatformMetadata, 'archiveUrl'>,
    { signal }: UpstreamRequestContext,
  ): Promise<ArchiveDownloadStream> {
    const url = new URL(archiveUrl)
    this.requests.push(`archive ${archiveUrl}`)
    await this.beforeArchive(url, signal)
    const [, version = '', filename = ''] = url.pathname.split('/')
    const files = [...(this.#published.get(version)?.files.values() ?? [])]
    const file = files.find((each) => each.filename === filename)
    if (file === undefined) throw upstreamStatusError(archiveUrl, 404)
    this.openArchives += 1
    return { size: file.bytes.length, [Symbol.asyncIterator]: () => this.#deliver(file.bytes, url) }
  }

  async *#deliver(bytes: Buffer, url: URL): AsyncGenerator<ArchiveDownloadChunk> {
    try {
      yield* this.toChunks(bytes, url)
    } finally {
      this.openArchives -= 1
    }
  }

  #describePlatform(name: string, published: Published | undefined): OriginPlatformMetadataResult {
    const platform = parsePlatform(name)
    const fault = this.platformFaults.get(name)
    if (fault instanceof MirrorError) return { kind: 'failed', platform, error: fault }
    const file = published?.files.get(name)
    if (fault === 'absent' || file === undefined || published === undefined) {
      return { kind: 'absent', platform, upstreamUrl: `https://registry.example.test/download/${name}` }
    }
    const { key, statedHashes = [], link = '' } = published.publication
    const [, version] = file.filename.split('_')
    return {
      kind: 'published',
      platform,
      filename: file.filename,
      shasum: file.digest,
      archiveUrl: `https://files.example.test/${version}/${file.filename}${link}`,
      protocols: ['5.0'],
      signingKeys: key ? [{ asciiArmor: key.asciiArmor, document: { ascii_armor: key.asciiArmor } }] : [],
      checksums: published.checksums === undefined ? undefined : 0,
      statedHashes,
      document: { os: platform.os, arch: platform.arch, filename: file.filename, extra: 'kept' },
      documentUrl: `https://registry.example.test/download/${name}`,
    }
  }
}

function* halves(bytes: Buffer): Iterable<ArchiveDownloadChunk> {
  const middle = bytes.length >> 1
  yield { kind: 'bytes', bytes: bytes.subarray(0, middle) }
  yield { kind: 'bytes', bytes: bytes.subarray(middle) }
}

export function sha256OfBytes(bytes: Uint8Array): Sha256 {
  return parseSha256OrThrow(createHash('sha256').update(bytes).digest('hex'))
}

export function originUnreachableError(): MirrorError {
  const upstreamUrl = 'https://registry.example.test/'
  return new MirrorError('UPSTREAM_UNREACHABLE', 'no route', { host: 'registry.example.test', upstreamUrl })
}

export function upstreamStatusError(url: string, upstreamStatus: number): MirrorError {
  const upstreamUrl = url.replace(/\?.*/, '')
  const fields = { host: 'files.example.test', upstreamUrl, upstreamStatus }
  return new MirrorError('UPSTREAM_STATUS', `${upstreamStatus} from ${upstreamUrl}`, fields)
}

export function providerNotFoundError({ hostname, namespace, type }: ProviderAddress): MirrorError {
  const address = `${hostname}/${namespace}/${type}`
  return new MirrorError('PROVIDER_NOT_FOUND', `${address}: 404`, { address, upstreamStatus: 404 })
}

/** Simulates an origin that never responds. */
export function hangUntilAborted(signal: AbortSignal): Promise<never> {
  return new Promise((_, reject) => {
    const end = (): void => {
      const fields = { host: 'registry.example.test', upstreamUrl: 'https://registry.example.test/' }
      reject(new MirrorError('UPSTREAM_TIMEOUT', 'no answer in time', fields))
    }
    if (signal.aborted) end()
    else signal.addEventListener('abort', end, { once: true })
  })
}
