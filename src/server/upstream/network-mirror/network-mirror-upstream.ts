import { awaitUnlessAborted } from '../../../base/concurrency/await-unless-aborted.ts'
import { isMirrorError, MirrorError } from '../../../base/errors.ts'
import {
  filterStringElements,
  getFieldIgnoringCase,
  isJsonObject,
  type JsonObject,
  type JsonValue,
} from '../../../base/json.ts'
import { redactUrl } from '../../../base/redaction.ts'
import { formatProviderZipName } from '../../../terraform/protocol/mirror-directory.ts'
import { ALL_HASHES_ENTRY } from '../../../terraform/protocol/network-mirror.ts'
import {
  type PackageHash,
  parsePackageHash,
  parseSha256OrThrow,
  type Sha256,
} from '../../../terraform/protocol/package-hash.ts'
import { formatPlatform, type Platform, tryParsePlatform } from '../../../terraform/protocol/platform.ts'
import { formatProviderAddress, type ProviderAddress } from '../../../terraform/protocol/provider-address.ts'
import { type ProviderVersionList, parseProviderVersions } from '../../../terraform/protocol/provider-versions.ts'
import type { OriginPlatformMetadataResult, UnverifiedRelease } from '../../../terraform/protocol/unverified-release.ts'
import { parseVersionOrThrow } from '../../../terraform/protocol/versions/version.ts'
import { invalidUpstreamResponseError, toUpstreamErrorFields } from '../http/upstream-errors.ts'
import type { OriginClient } from '../http-client.ts'
import type {
  ArchiveDownloadStream,
  ProviderUpstream,
  UpstreamArchiveLocation,
  UpstreamProviderReleaseQuery,
  UpstreamRequestContext,
} from '../provider-upstream.ts'
import { parseRegistryJsonResponse, unexpectedStatusError } from '../registry/origin-response.ts'
import { NetworkMirrorDigestResolver, type NetworkMirrorDigestResolverParts } from './archive-digest-resolver.ts'

const MAX_METADATA_BYTES = 5_000_000
/** Each platform may cost a download. */
const MAX_PLATFORMS = 64

export interface NetworkMirrorUpstreamParts extends Omit<NetworkMirrorDigestResolverParts, 'openArchive'> {
  /** Ends with a slash. */
  readonly baseUrl: URL
  /** Belongs to the caller, who closes it. */
  readonly client: OriginClient
  readonly maxArchiveBytes: number
}

/** One platform of a `VERSION.json`. */
interface ListedArchive {
  readonly platform: Platform
  readonly entry: JsonValue
  /** Where the document was requested, and where redirects led. */
  readonly documentUrl: string
  readonly base: URL
}

/** An origin that speaks the provider network mirror protocol, which has hashes but no signatures. */
export class NetworkMirrorUpstream implements ProviderUpstream {
  readonly #parts: NetworkMirrorUpstreamParts
  readonly #digests: NetworkMirrorDigestResolver

  constructor(parts: NetworkMirrorUpstreamParts) {
    this.#parts = parts
    this.#digests = new NetworkMirrorDigestResolver({
      ...parts,
      openArchive: (url, request) => this.#open(url, request),
    })
  }

  async versions(address: ProviderAddress, request: UpstreamRequestContext): Promise<ProviderVersionList> {
    const { url, members, isStale } = await this.#fetch(address, 'index', 'versions', request)
    if (members === undefined) {
      const fields = { address: formatProviderAddress(address), upstreamUrl: redactUrl(url), upstreamStatus: 404 }
      const message = `the network mirror has no provider ${fields.address}: ${fields.upstreamUrl} returned 404`
      throw new MirrorError('PROVIDER_NOT_FOUND', message, fields)
    }
    const versions = Object.keys(members).map((version) => ({ version }))
    return { ...parseProviderVersions({ versions }, toUpstreamErrorFields(url)), isStale }
  }

  async details(address: ProviderAddress, version: string): Promise<JsonObject> {
    const fields = { address: formatProviderAddress(address), version }
    throw new MirrorError('VERSION_NOT_FOUND', `a network mirror has no details of ${fields.address}`, fields)
  }

  /** Always has every platform, because the version list does not show that a release has grown. */
  async release(query: UpstreamProviderReleaseQuery, request: UpstreamRequestContext): Promise<UnverifiedRelease> {
    const { address, spelling } = query
    const { url, members = {} } = await this.#fetch(address, spelling, 'archives', request)
    const upstreamUrl = redactUrl(url)
    const listed = Object.entries(members).flatMap(([name, entry]) => {
      const platform = tryParsePlatform(name)
      return platform === undefined || name === ALL_HASHES_ENTRY
        ? []
        : [{ platform, entry, documentUrl: this.#metadataUrl(address, spelling).href, base: url }]
    })
    if (listed.length > MAX_PLATFORMS)
      throw invalidUpstreamResponseError(url, `it lists more than ${MAX_PLATFORMS} platforms`)
    if (listed.length === 0) {
      const fields = { address: formatProviderAddress(address), version: spelling, upstreamUrl }
      throw new MirrorError('VERSION_NOT_FOUND', `${upstreamUrl} lists no archive of ${fields.address}`, fields)
    }
    const platforms = await Promise.all(listed.map((archive) => this.#describePlatform(archive, query, request)))
    const absent = query.platforms
      .filter((platform) => !Object.hasOwn(members, formatPlatform(platform)))
      .map((platform): OriginPlatformMetadataResult => ({ kind: 'absent', platform, upstreamUrl }))
    return { platforms: [...platforms, ...absent], checksums: [] }
  }

  openArchive(archive: UpstreamArchiveLocation, request: UpstreamRequestContext): Promise<ArchiveDownloadStream> {
    return this.#digests.open(archive, request)
  }

  async #describePlatform(
    archive: ListedArchive,
    query: UpstreamProviderReleaseQuery,
    { hops, signal }: UpstreamRequestContext,
  ): Promise<OriginPlatformMetadataResult> {
    const { platform, entry, documentUrl, base } = archive
    const [link, hashes] = isJsonObject(entry)
      ? [getFieldIgnoringCase(entry, 'url'), getFieldIgnoringCase(entry, 'hashes')]
      : []
    const url = typeof link === 'string' && link !== '' ? URL.parse(link, base.href) : null
    if (url === null || !/^https?:$/.test(url.protocol)) {
      return toFailedPlatform(
        platform,
        base,
        invalidUpstreamResponseError(base, `${formatPlatform(platform)} has no usable URL`),
      )
    }
    const statedHashes = filterStringElements(hashes).flatMap((text) => parsePackageHash(text) ?? [])
    const filename = formatProviderZipName({
      address: query.address,
      version: parseVersionOrThrow(query.spelling),
      platform,
    })
    const source = { filename, archiveUrl: url.href, documentUrl }
    const waiting = AbortSignal.any([query.softDeadline, signal])
    try {
      const shasum =
        (await this.#findDeclaredDigest(source, statedHashes)) ??
        (await awaitUnlessAborted(this.#computeDigest(source, statedHashes, hops), waiting))
      const document = { ...platform, filename, shasum, download_url: url.href }
      const unsigned = { protocols: [], signingKeys: [], checksums: undefined, statedHashes }
      return { kind: 'published', platform, shasum, document, ...unsigned, ...source }
    } catch (error) {
      if (isMirrorError(error)) return toFailedPlatform(platform, url, error)
      if (!waiting.aborted) throw error
      if (this.#digests.isStalled(source)) {
        const message = `the download of ${redactUrl(url)} has stalled; try again later`
        return toFailedPlatform(platform, url, new MirrorError('UPSTREAM_TIMEOUT', message, toUpstreamErrorFields(url)))
      }
      const message = `${redactUrl(url)} has no zh: hash, and is still being downloaded to compute one; try again shortly`
      return {
        kind: 'failed',
        platform,
        error: new MirrorError('UPSTREAM_TIMEOUT', message, toUpstreamErrorFields(url)),
      }
    }
  }

  /**
   * Clients accept an archive that matches any of its hashes. So several `zh:` hashes do not determine the digest, and
   * a matching `h1:` overrides a wrong `zh:`.
   */
  async #findDeclaredDigest(
    source: UpstreamArchiveLocation,
    hashes: readonly PackageHash[],
  ): Promise<Sha256 | undefined> {
    const [only, ...others] = new Set(hashes.filter((hash) => hash.startsWith('zh:')))
    if (only === undefined || others.length > 0) return undefined
    if (hashes.some((hash) => hash !== only) && (await this.#digests.needsComputedDigest(source))) return undefined
    return parseSha256OrThrow(only.slice('zh:'.length))
  }

  /** @throws MirrorError `CHECKSUM_MISMATCH` if the archive has none of the declared hashes */
  async #computeDigest(
    source: UpstreamArchiveLocation & { filename: string },
    declared: readonly PackageHash[],
    hops: readonly string[],
  ): Promise<Sha256> {
    const { filename, archiveUrl: url } = source
    const { digest, h1 } = await this.#digests.get(source, declared, hops)
    const actual = [...h1, `zh:${digest}`]
    if (declared.length === 0 || declared.some((hash) => actual.includes(hash))) return digest
    const fields = { filename, expected: declared.join(', '), actual: actual.join(', '), upstreamUrl: redactUrl(url) }
    const message = `the archive at ${fields.upstreamUrl} has ${fields.actual}, but the network mirror states ${fields.expected}`
    throw new MirrorError('CHECKSUM_MISMATCH', message, fields)
  }

  #open(url: URL, { signal, hops }: UpstreamRequestContext): Promise<ArchiveDownloadStream> {
    const { client, baseUrl, maxArchiveBytes: maxBytes } = this.#parts
    return client.openArchive({ url, signal, hops, maxBytes, trusted: url.origin === baseUrl.origin })
  }

  #metadataUrl({ hostname, namespace, type }: ProviderAddress, name: string): URL {
    return new URL(`./${[hostname, namespace, type, name].join('/')}.json`, this.#parts.baseUrl)
  }

  /** The object under `key` in `NAME.json`. `members` is undefined after a 404. */
  async #fetch(
    address: ProviderAddress,
    name: string,
    key: string,
    { signal, hops, memory }: UpstreamRequestContext,
  ): Promise<{ url: URL; members?: JsonObject; isStale?: boolean | undefined }> {
    const response = await this.#parts.client.fetchMetadata({
      url: this.#metadataUrl(address, name),
      signal,
      hops,
      memory,
      maxBytes: MAX_METADATA_BYTES,
      trusted: true,
    })
    if (response.status === 404) return { url: response.url }
    if (response.status !== 200) throw unexpectedStatusError(response, 'the network mirror returned status')
    const document = parseRegistryJsonResponse(response)
    const members = isJsonObject(document) ? getFieldIgnoringCase(document, key) : undefined
    if (!isJsonObject(members))
      throw invalidUpstreamResponseError(response.url, `it is not from a network mirror: it has no object "${key}"`)
    return { url: response.url, members, isStale: response.isStale }
  }
}

/**
 * A client needs only its own platform, so an unavailable archive is omitted. That does not apply to rate limits or to
 * this mirror's own failures, which say nothing about the archive.
 */
function toFailedPlatform(platform: Platform, url: URL, error: MirrorError): OriginPlatformMetadataResult {
  if (error.is('UPSTREAM_STATUS') && error.fields.upstreamStatus === 404) {
    return { kind: 'absent', platform, upstreamUrl: redactUrl(url) }
  }
  const isArchiveError = /^(?:UPSTREAM|CHECKSUM)_/.test(error.code) && !error.is('UPSTREAM_RATE_LIMITED')
  return { kind: 'failed', platform, error, ...(isArchiveError && { isLeftOut: true }) }
}
