import { formatPlatform, type Platform, tryParsePlatform } from './platform.ts'
import { formatProviderAddress, type ProviderAddress, parseProviderAddressIfCanonical } from './provider-address.ts'
import { parseVersion, type Version } from './versions/version.ts'

/**
 * The directory layout that `terraform providers mirror` writes and a `filesystem_mirror` reads:
 * `HOST/NAMESPACE/TYPE/terraform-provider-TYPE_VERSION_OS_ARCH.zip`. The JSON files of the network mirror protocol are
 * next to the archives.
 */

/** A provider archive in such a directory. */
export interface MirrorDirectoryArchive {
  readonly address: ProviderAddress
  readonly version: Version
  readonly platform: Platform
}

/** The name of the archive, without its directory. */
export function formatProviderZipName({ address, version, platform }: MirrorDirectoryArchive): string {
  return `terraform-provider-${address.type}_${version}_${formatPlatform(platform)}.zip`
}

export function formatMirrorDirectoryPath(archive: MirrorDirectoryArchive): string {
  return `${formatProviderAddress(archive.address)}/${formatProviderZipName(archive)}`
}

/** The inverse of `formatMirrorDirectoryPath`. Returns undefined for any other path. */
export function parseMirrorDirectoryPath(path: string): MirrorDirectoryArchive | undefined {
  const [filename = '', type = '', namespace = '', hostname = '', ...rest] = path.split('/').reverse()
  const [prefix, versionName = '', os, arch, ...more] = filename.replace(/\.zip$/, '').split('_')
  if (rest.length > 0 || more.length > 0 || prefix !== `terraform-provider-${type}`) return undefined
  const address = parseProviderAddressIfCanonical({ hostname, namespace, type })
  const version = parseVersion(versionName)
  const platform = tryParsePlatform(`${os}_${arch}`)
  if (address === undefined || version === undefined || platform === undefined) return undefined
  return formatMirrorDirectoryPath({ address, version, platform }) === path ? { address, version, platform } : undefined
}

/** Parses `HOST/NAMESPACE/TYPE/VERSION/OS_ARCH`, the directory of an unpacked provider, as in a plugin cache. */
export function parseUnpackedProviderPath(path: string): MirrorDirectoryArchive | undefined {
  const [hostname = '', namespace = '', type = '', , platformName = '', ...rest] = path.toLowerCase().split('/')
  const address = parseProviderAddressIfCanonical({ hostname, namespace, type })
  const version = parseVersion(path.split('/')[3] ?? '')
  const platform = tryParsePlatform(platformName)
  return address && version && platform && rest.length === 0 ? { address, version, platform } : undefined
}
