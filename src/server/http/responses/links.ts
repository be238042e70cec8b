import type { Hostname } from '../../../terraform/protocol/hostname.ts'
import { escapeSubdirectory } from '../../../terraform/protocol/module-source.ts'
import { formatPlatform, type Platform } from '../../../terraform/protocol/platform.ts'
import type { ProviderAddress } from '../../../terraform/protocol/provider-address.ts'
import type { ProviderDownloadLinks } from '../../../terraform/protocol/provider-registry.ts'
import type { Version } from '../../../terraform/protocol/versions/version.ts'
import type { SignedLinkSegment } from '../../access/caller-authenticator.ts'
import type { ServedModuleArchiveLocation } from '../../mirror/modules/module-archive-cache.ts'

/**
 * Every URL that this mirror sends is built here. URLs are relative to the response that contains them, so that they
 * also work behind a path prefix. `toAbsoluteLink` makes them absolute where the mirror knows the URL that its
 * client used. For an authenticated caller, file links have an extra segment after the version, with the signature. The
 * signature is never in the query string, because the clients' module getters rewrite that.
 */

/** Path of the network mirror's base URL. */
export const NETWORK_MIRROR_BASE_PATH = '/providers/'
/** The same protocol, with uncompressed archives where they are ready. */
export const UNCOMPRESSED_MIRROR_BASE_PATH = '/providers-uncompressed/'
/** Path of the module registry's base URLs, one below it for each origin. */
export const MODULE_REGISTRY_BASE_PATH = '/v1/modules/'
/** Path of the provider registry's base URLs, one below it for each origin. */
export const PROVIDER_REGISTRY_BASE_PATH = '/v1/providers/'

/**
 * Where `VERSION.json` points for an archive: only unreserved characters and percent encoding,
 * because proxies and clients disagree about all others.
 * Version and platform have their own segments; no route reads the file name.
 * The link to an uncompressed copy also has the digest of its original, so that its bytes never change.
 */
export function formatProviderArchiveLink(
  address: ProviderAddress,
  version: Version,
  platform: Platform,
  signed?: SignedLinkSegment,
  copyOf?: string,
): string {
  return [
    version,
    ...signatureSegments(signed),
    ...(copyOf ? ['copies', copyOf] : []),
    ...archiveSegments(address, version, platform, signed),
  ]
    .map(encodeURIComponent)
    .join('/')
}

/**
 * The links in the response to `VERSION/download/OS/ARCH`. SHA256SUMS and its signature are addressed by digest, so a
 * client gets the matching files or a 404, even if the release changes between requests. A file that the mirror lacks
 * has `none` in place of a digest.
 */
export function buildProviderDownloadLinks(
  { address, version, platform }: { address: ProviderAddress; version: Version; platform: Platform },
  { sums = 'none', signature = 'none' }: { sums?: string; signature?: string },
  signed?: SignedLinkSegment,
): ProviderDownloadLinks {
  const name = `terraform-provider-${address.type}_${version}_SHA256SUMS`
  const link = (...segments: string[]): string =>
    ['..', '..', ...signatureSegments(signed), ...segments.map(encodeURIComponent)].join('/')
  return {
    archive: link('archives', ...archiveSegments(address, version, platform, signed)),
    sums: link('checksums', sums, name),
    signature: link('checksums', signature, `${name}.sig`),
  }
}

/**
 * The value of `X-Terraform-Get` for a module: its archive, the digest for clients to verify, and the subdirectory.
 * There is no digest while the archive is being fetched. Clients detect the format from the file extension.
 */
export function formatModuleDownloadLink(
  { digest, subfolder }: ServedModuleArchiveLocation,
  signed?: SignedLinkSegment,
): string {
  const base = ['.', ...signatureSegments(signed)].join('/')
  const directory = subfolder === '' ? '' : `//${escapeSubdirectory(subfolder)}`
  const file = formatFileName('module.tar.gz', signed)
  if (digest === undefined) return `${base}/archive/${file}${directory}`
  return `${base}/archives/${digest}/${file}${directory}?checksum=sha256:${digest}`
}

/** Where a service discovery document points for the services of an origin; `base` leads to the root of the mirror. */
export function buildServiceDiscoveryLinks(
  origin: Hostname,
  base: string,
): { readonly providers: string; readonly modules: string } {
  const name = encodeURIComponent(origin)
  return { providers: `${base}v1/providers/${name}/`, modules: `${base}v1/modules/${name}/` }
}

function archiveSegments(
  address: ProviderAddress,
  version: Version,
  platform: Platform,
  signed: SignedLinkSegment | undefined,
): string[] {
  const name = `terraform-provider-${address.type}_${version}_${formatPlatform(platform)}.zip`
  return [formatPlatform(platform), formatFileName(name, signed)]
}

function formatFileName(name: string, signed: SignedLinkSegment | undefined): string {
  return (signed?.filePrefix ?? '') + name
}

function signatureSegments(signed: SignedLinkSegment | undefined): string[] {
  return signed === undefined ? [] : [signed.segment]
}
