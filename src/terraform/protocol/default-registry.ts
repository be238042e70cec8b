import type { Client } from './client-configuration.ts'
import type { Hostname } from './hostname.ts'

/** The registry that each client means by an address without a host. */
export const DEFAULT_REGISTRIES: Readonly<Record<Client, Hostname>> = {
  terraform: 'registry.terraform.io' as Hostname,
  tofu: 'registry.opentofu.org' as Hostname,
}

/** The client whose default registry this is; undefined for any other host. */
export function clientOfRegistry(hostname: Hostname): Client | undefined {
  if (hostname === DEFAULT_REGISTRIES.terraform) return 'terraform'
  return hostname === DEFAULT_REGISTRIES.tofu ? 'tofu' : undefined
}
