import type { ItemScope } from '../../../../terraform/protocol/item-address.ts'
import { formatPlatform } from '../../../../terraform/protocol/platform.ts'
import type { ProviderAddress } from '../../../../terraform/protocol/provider-address.ts'
import { formatReleaseName } from '../../../cache/item-name.ts'
import type { ProviderCatalogue } from '../../../mirror/providers/provider-catalogue.ts'
import { packageItem } from '../../../mirror/providers/release-record.ts'
import type { Releases } from '../../../mirror/providers/releases.ts'
import type { Purging } from '../kind.ts'

/** As `AddressOperations.purge`. Also deletes unreadable records of archives. */
export async function purgeProvider(
  { address, version, platform }: Omit<ItemScope, 'kind' | 'address'> & { address: ProviderAddress },
  { forget, remove }: Purging,
  { catalogue, releases }: { catalogue: ProviderCatalogue; releases: Releases },
): Promise<boolean> {
  let hasEvidence = false
  let keepsAny = false
  for (const each of version === undefined ? await catalogue.records.versions(address) : [version]) {
    const id = { address, version: each }
    const { release, frozen, archives } = await catalogue.read(id)
    const items = [...archives]
      .filter(([name]) => platform === undefined || name === formatPlatform(platform))
      .map(([name, archive]) => packageItem(`${formatReleaseName(id)} ${name}`, archive))
    const keepsSome = await remove(items)
    keepsAny ||= keepsSome
    hasEvidence ||= release !== undefined || frozen !== undefined
    if (platform !== undefined || keepsSome) continue
    const deleteVersion = () => catalogue.deleteVersion(id, { forget })
    await (forget ? releases.forget(id, deleteVersion) : deleteVersion())
  }
  const isTrusted = forget && version === undefined && (await catalogue.findTrust(address)) !== undefined
  if (isTrusted && !keepsAny) await catalogue.deleteTrust(address)
  return forget && (hasEvidence || isTrusted)
}
