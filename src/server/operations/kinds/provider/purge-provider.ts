import type { ItemScope } from '../../../../terraform/protocol/item-address.ts'
import { formatPlatform } from '../../../../terraform/protocol/platform.ts'
import type { ProviderAddress } from '../../../../terraform/protocol/provider-address.ts'
import { formatReleaseName } from '../../../cache/item-name.ts'
import type { CachedProviders } from '../../../mirror/providers/cached-providers.ts'
import { packageItem } from '../../../mirror/providers/release-record.ts'
import type { Releases } from '../../../mirror/providers/releases.ts'
import type { Purging } from '../kind.ts'

/** As `AddressOperations.purge`. Also deletes unreadable records of archives. */
export async function purgeProvider(
  { address, version, platform }: Omit<ItemScope, 'kind' | 'address'> & { address: ProviderAddress },
  { forget, remove }: Purging,
  { cachedProviders, releases }: { cachedProviders: CachedProviders; releases: Releases },
): Promise<boolean> {
  let hasEvidence = false
  let keepsAny = false
  for (const each of version === undefined ? await cachedProviders.records.versions(address) : [version]) {
    const id = { address, version: each }
    const { release, frozen, archives } = await cachedProviders.read(id)
    const items = [...archives]
      .filter(([name]) => platform === undefined || name === formatPlatform(platform))
      .map(([name, archive]) => packageItem(`${formatReleaseName(id)} ${name}`, archive))
    const keepsSome = await remove(items)
    keepsAny ||= keepsSome
    hasEvidence ||= release !== undefined || frozen !== undefined
    if (platform !== undefined || keepsSome) continue
    const deleteVersion = () => cachedProviders.deleteVersion(id, { forget })
    await (forget ? releases.forget(id, deleteVersion) : deleteVersion())
  }
  const isTrusted = forget && version === undefined && (await cachedProviders.findTrust(address)) !== undefined
  if (isTrusted && !keepsAny) await cachedProviders.deleteTrust(address)
  return forget && (hasEvidence || isTrusted)
}
