import type { LockedProvider } from '../../../terraform/hcl/lock-file.ts'
import { DEFAULT_REGISTRIES } from '../../../terraform/protocol/default-registry.ts'
import { formatProviderAddress } from '../../../terraform/protocol/provider-address.ts'

/**
 * Returns the entries that OpenTofu 1.10+ adds when it reads a Terraform lock file: the same versions of `hashicorp/*`
 * in its own registry, unless the file already has them. They have no hashes, because OpenTofu builds its own archives.
 */
export function deriveOpenTofuLockEntries<T extends LockedProvider>(locks: readonly T[]): T[] {
  const locked = new Set(locks.map(({ address }) => formatProviderAddress(address)))
  return locks
    .filter(({ address }) => address.hostname === DEFAULT_REGISTRIES.terraform && address.namespace === 'hashicorp')
    .map((lock) => ({ ...lock, address: { ...lock.address, hostname: DEFAULT_REGISTRIES.tofu }, hashes: [] }))
    .filter(({ address }) => !locked.has(formatProviderAddress(address)))
}
