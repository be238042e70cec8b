import type { PrivateKey } from 'openpgp'
import { awaitUnlessAborted } from '../../base/concurrency/await-unless-aborted.ts'
import { isMirrorError, MirrorError } from '../../base/errors.ts'
import { getErrnoCode } from '../../base/files/storage-error.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import {
  formatModuleAddress,
  type ModuleAddress,
  parseModuleAddressText,
} from '../../terraform/protocol/module-address.ts'
import type { ModuleDownloadLocation } from '../../terraform/protocol/module-location.ts'
import { formatPlatform } from '../../terraform/protocol/platform.ts'
import { formatProviderAddress, type ProviderAddress } from '../../terraform/protocol/provider-address.ts'
import type {
  OriginPlatformMetadataResult,
  PublicSigningKey,
  UnverifiedRelease,
} from '../../terraform/protocol/unverified-release.ts'
import { sortByVersion } from '../../terraform/protocol/versions/version.ts'
import { responseTooLargeError } from '../upstream/http/upstream-errors.ts'
import type { ModuleUpstream } from '../upstream/module-upstream.ts'
import type {
  ArchiveDownloadChunk,
  ProviderUpstream,
  UpstreamProviderReleaseQuery,
} from '../upstream/provider-upstream.ts'
import { parseChecksumsForVersion } from './provider-files.ts'
import type { InHouseProviderPackage, InHouseProviderRelease, InHouseReleaseSource } from './releases.ts'
import { signChecksums } from './signing.ts'

/**
 * Makes an in-house origin look like any other origin to the cache. Records and exports need URLs, so files are named
 * `https://HOST/ADDRESS/FILE`. These URLs are never requested.
 */

export interface InHouseUpstreamParts {
  readonly hostname: Hostname
  readonly source: InHouseReleaseSource
  /** The publishers' keys; undefined if the mirror signs. */
  readonly keys: readonly PublicSigningKey[] | undefined
  readonly signingKey: () => Promise<PrivateKey>
  /** @throws MirrorError `ORIGIN_KEY_UNUSABLE` unless the keys can sign or verify a provider published at this time */
  readonly assertKeysUsable: (publishedAt: number) => void
  /** How long before its publication a release without `signedAt` is signed. */
  readonly backdateMs: number
  readonly maxArchiveBytes: number
  /** Called when a client requests an address that has no release. */
  readonly onNotFound: () => void
}

export function createInHouseProviderUpstream(parts: InHouseUpstreamParts): ProviderUpstream {
  const { hostname, source, keys, maxArchiveBytes } = parts
  const list = async (address: ProviderAddress, signal: AbortSignal): Promise<InHouseProviderRelease[]> =>
    (await withUpstreamErrors(hostname, source.providers(address), signal)).filter(
      ({ packages, sums, signature, denied }) =>
        denied || (packages.length > 0 && (keys === undefined || (sums && signature))),
    )
  const find = async (
    address: ProviderAddress,
    version: string,
    signal: AbortSignal,
  ): Promise<InHouseProviderRelease> =>
    (await list(address, signal)).find((each) => each.version === version) ??
    noVersion(formatProviderAddress(address), version)
  return {
    async versions(address, { signal }) {
      const releases = await list(address, signal)
      if (releases.length === 0) throw notFound('PROVIDER_NOT_FOUND', formatProviderAddress(address), parts)
      const versions = releases.map(({ version, publishedAt, protocols, packages }) => {
        return { version, spelling: version, publishedAt, protocols, platforms: packages.map((each) => each.platform) }
      })
      return { versions: sortByVersion(versions, ({ version }) => version), warnings: [], problems: [] }
    },
    details: async (address, version, { signal }) => describe(await find(address, version, signal)),
    async release(query, { signal }) {
      const release = await find(query.address, query.spelling, signal)
      if (release.denied) throw toUpstreamError(hostname, release.denied)
      return await withUpstreamErrors(hostname, buildReleaseMetadata(release, query, parts), signal)
    },
    async openArchive({ archiveUrl }, { signal }) {
      const url = new URL(archiveUrl)
      const [, namespace = '', type = '', filename] = url.pathname.split('/').map(decodeURIComponent)
      const packages = (await list({ hostname, namespace, type }, signal)).flatMap((release) => release.packages)
      const found = packages.find((each) => each.filename === filename)
      if (found === undefined) {
        const fields = { host: hostname, upstreamUrl: archiveUrl, upstreamStatus: 404 }
        throw new MirrorError('UPSTREAM_STATUS', `${filename} is no longer among the files of ${hostname}`, fields)
      }
      if (found.size > maxArchiveBytes) throw responseTooLargeError(url, maxArchiveBytes)
      const reason = await withUpstreamErrors(hostname, Promise.resolve(found.findDamage?.()), signal)
      if (reason !== undefined) {
        const message = `${filename} of ${hostname} is damaged: ${reason}; wait until the copy has finished, or copy it again`
        throw new MirrorError('UPSTREAM_INVALID', message, { host: hostname, upstreamUrl: archiveUrl, reason })
      }
      return { size: found.size, [Symbol.asyncIterator]: () => readChunks(found, hostname) }
    },
  }
}

export function createInHouseModuleUpstream(parts: InHouseUpstreamParts): ModuleUpstream {
  const { hostname, source } = parts
  const list = async (address: ModuleAddress, signal: AbortSignal) =>
    (await withUpstreamErrors(hostname, source.modules(address), signal)).filter(
      ({ isComplete, denied }) => isComplete || denied,
    )
  const find = async (address: ModuleAddress, version: string, signal: AbortSignal) =>
    (await list(address, signal)).find((each) => each.version === version) ??
    noVersion(formatModuleAddress(address), version)
  return {
    async versions(address, { signal }) {
      const releases = await list(address, signal)
      if (releases.length === 0) throw notFound('MODULE_NOT_FOUND', formatModuleAddress(address), parts)
      const versions = releases.map(({ version, publishedAt }) => ({ version, spelling: version, publishedAt }))
      return { versions: sortByVersion(versions, ({ version }) => version), problems: [] }
    },
    details: async (address, version, { signal }) => describe(await find(address, version, signal)),
    async locate(address, version): Promise<ModuleDownloadLocation> {
      const url = new URL(`https://${formatModuleAddress(address)}/${version}`)
      const archive = { url, format: undefined, checksum: undefined, subfolder: '', login: undefined }
      return { source: { kind: 'http-archive', ...archive }, withOriginToken: false, isArchive: true }
    },
    async open({ source: { url } }, { signal }) {
      const [, path = '', version = ''] = /^(.*)\/(.*)$/.exec(url.pathname) ?? []
      const release = await find(parseModuleAddressText(hostname + path), version, signal)
      if (release.denied) throw toUpstreamError(hostname, release.denied)
      return await release.open(signal).catch((error: unknown) => Promise.reject(toUpstreamError(hostname, error)))
    },
    currentCommit: async () => undefined,
  }
}

async function buildReleaseMetadata(
  release: InHouseProviderRelease,
  query: UpstreamProviderReleaseQuery,
  parts: InHouseUpstreamParts,
): Promise<UnverifiedRelease> {
  const { address, platforms, includeUnlistedPlatforms } = query
  const urlOf = (name: string): string => new URL(`https://${formatProviderAddress(address)}/${name}`).href
  const { keys, sums, signature } = await signedChecksums(release, parts)
  const sumsUrl = urlOf(`terraform-provider-${address.type}_${release.version}_SHA256SUMS`)
  const signatureUrl = `${sumsUrl}.sig`
  const protocols = [...release.protocols]
  const others =
    includeUnlistedPlatforms || platforms.length === 0 ? release.packages.map(({ platform }) => platform) : []
  const requested = new Map([...platforms, ...others].map((platform) => [formatPlatform(platform), platform]))
  const entries = [...requested].map(async ([name, platform]): Promise<OriginPlatformMetadataResult> => {
    const found = release.packages.find((each) => formatPlatform(each.platform) === name)
    if (found === undefined) return { kind: 'absent', platform, upstreamUrl: urlOf('') }
    const { filename } = found
    const shasum = await found.digest()
    const archiveUrl = urlOf(filename)
    const links = { download_url: archiveUrl, shasums_url: sumsUrl, shasums_signature_url: signatureUrl }
    const signing_keys = { gpg_public_keys: keys.map((key) => key.document) }
    const document = { protocols, ...platform, filename, shasum, ...links, signing_keys }
    const proof = { shasum, signingKeys: keys, checksums: 0, statedHashes: [] }
    return { kind: 'published', platform, filename, archiveUrl, protocols, ...proof, document, documentUrl: archiveUrl }
  })
  return { platforms: await Promise.all(entries), checksums: [{ sumsUrl, signatureUrl, sums, signature }] }
}

/**
 * Returns the publisher's signed SHA256SUMS. If the mirror signs, it regenerates the file, because clients read only
 * the plainest form.
 */
async function signedChecksums(release: InHouseProviderRelease, parts: InHouseUpstreamParts) {
  const { keys, signingKey, backdateMs } = parts
  const { version, publishedAt, signedAt = publishedAt - backdateMs, packages, sums: given, signature } = release
  parts.assertKeysUsable(publishedAt)
  if (keys !== undefined && given !== undefined) return { keys, sums: given, signature }
  const digests = given === undefined ? new Map<string, string>() : parseChecksumsForVersion(given, version)
  for (const { filename, digest } of packages) digests.set(filename, await digest())
  return await signChecksums(digests, await signingKey(), signedAt)
}

async function* readChunks({ read }: InHouseProviderPackage, hostname: Hostname): AsyncGenerator<ArchiveDownloadChunk> {
  try {
    for await (const bytes of read()) yield { kind: 'bytes', bytes }
  } catch (error) {
    throw toUpstreamError(hostname, error)
  }
}

function describe({ version, publishedAt }: { version: string; publishedAt: number }) {
  return { version, published_at: new Date(publishedAt).toISOString() }
}

/** A network file system may hang, so the wait ends with `signal`. */
async function withUpstreamErrors<T>(host: Hostname, work: Promise<T>, signal: AbortSignal): Promise<T> {
  try {
    return await awaitUnlessAborted(work, signal)
  } catch (error) {
    if (!signal.aborted || isMirrorError(error)) throw toUpstreamError(host, error)
    throw new MirrorError('UPSTREAM_TIMEOUT', `the files of ${host} could not be read in time`, { host }, error)
  }
}

/** A directory that is not mounted is an outage, not an absence. */
function toUpstreamError(host: Hostname, error: unknown): unknown {
  if (!(error instanceof Error) || !('syscall' in error)) return error
  const message = `the directory of ${host} cannot be read (${getErrnoCode(error)}); run terramirror doctor`
  return new MirrorError('UPSTREAM_UNREACHABLE', message, { host, upstreamUrl: `https://${host}/` }, error)
}

function notFound(
  code: 'PROVIDER_NOT_FOUND' | 'MODULE_NOT_FOUND',
  address: string,
  parts: InHouseUpstreamParts,
): MirrorError {
  parts.onNotFound()
  const advice = 'if its files are in the directory, terramirror doctor says what is wrong with them'
  return new MirrorError(code, `no version of ${address} is published; ${advice}`, { address })
}

function noVersion(address: string, version: string): never {
  throw new MirrorError('VERSION_NOT_FOUND', `${address} ${version} is not published`, { address, version })
}
