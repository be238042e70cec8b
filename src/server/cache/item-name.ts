import { isMirrorError } from '../../base/errors.ts'
import {
  ADDRESS_SYNTAX_BY_ITEM_KIND,
  formatItemName,
  type ItemVersion,
  parseFullItemAddress,
} from '../../terraform/protocol/item-address.ts'
import { formatModuleAddress, type ModuleAddress } from '../../terraform/protocol/module-address.ts'
import { formatPlatform, type Platform, parsePlatform } from '../../terraform/protocol/platform.ts'
import { formatProviderAddress, type ProviderAddress } from '../../terraform/protocol/provider-address.ts'
import type { Version } from '../../terraform/protocol/versions/version.ts'

/** One version of a provider. */
export interface ProviderReleaseId {
  readonly address: ProviderAddress
  readonly version: Version
}

/** One version of a provider for one platform: what a client installs. */
export interface PackageId extends ProviderReleaseId {
  readonly platform: Platform
}

/** One version of a module. */
export interface ModuleVersionId {
  readonly address: ModuleAddress
  readonly version: Version
}

/** The name of a release: `registry.terraform.io/hashicorp/aws 5.100.0`. */
export function formatReleaseId({ address, version }: ProviderReleaseId): string {
  return `${formatProviderAddress(address)} ${version}`
}

/** The name of a package: `registry.terraform.io/hashicorp/aws 5.100.0 linux_amd64`. */
export function formatPackageId(id: PackageId): string {
  return `${formatReleaseId(id)} ${formatPlatform(id.platform)}`
}

/** The name of a module version: `registry.terraform.io/terraform-aws-modules/vpc/aws 5.1.0`. */
export function formatModuleVersionId({ address, version }: ModuleVersionId): string {
  return `${formatModuleAddress(address)} ${version}`
}

/** Parses the canonical name of a cached item, which has a platform if its kind does. Undefined for any other text. */
export function parseItemName(name: string): ItemVersion | undefined {
  const [address = '', versionText = '', platform] = name.split(' ')
  try {
    const item = parseFullItemAddress(address)
    const version = ADDRESS_SYNTAX_BY_ITEM_KIND[item.kind].parseVersion(versionText)
    if (version === undefined) return undefined
    const id = {
      ...item,
      version,
      ...(ADDRESS_SYNTAX_BY_ITEM_KIND[item.kind].hasPlatforms && { platform: parsePlatform(platform ?? '') }),
    }
    return formatItemName(id) === name ? id : undefined
  } catch (error) {
    if (isMirrorError(error)) return undefined
    throw error
  }
}

/** Narrows an item to a package; undefined for other kinds and for a release as a whole. */
export function toPackageId(id: ItemVersion | undefined): PackageId | undefined {
  if (id?.kind !== 'provider' || id.platform === undefined) return undefined
  return { address: id.address, version: id.version, platform: id.platform }
}
