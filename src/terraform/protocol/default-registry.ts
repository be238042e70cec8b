import type { TerraformOrTofu } from './client-configuration.ts'
import type { Hostname } from './hostname.ts'

/** The registry that each client means by an address without a host. */
export const DEFAULT_REGISTRIES: Readonly<Record<TerraformOrTofu, Hostname>> = {
  terraform: 'registry.terraform.io' as Hostname,
  tofu: 'registry.opentofu.org' as Hostname,
}

/** The client whose default registry this is; undefined for any other host. */
export function findClientByDefaultRegistry(hostname: Hostname): TerraformOrTofu | undefined {
  if (hostname === DEFAULT_REGISTRIES.terraform) return 'terraform'
  return hostname === DEFAULT_REGISTRIES.tofu ? 'tofu' : undefined
}
