import { createInvalidInputError, type MirrorError } from '../../base/errors.ts'
import { TERRAFORM_CLIS } from '../protocol/client-configuration.ts'
import type { Hostname } from '../protocol/hostname.ts'
import { type ProviderAddress, parseProviderAddress } from '../protocol/provider-address.ts'

const DEFAULT_NAMESPACE = 'hashicorp'
const MAX_LENGTH = 600

/**
 * Parses the `source` of a provider: `aws`, `hashicorp/aws` or `registry.terraform.io/hashicorp/aws`, in any letter
 * case.
 * @throws MirrorError `HOSTILE_INPUT`, `INVALID_ADDRESS`
 */
export function parseProviderSource(
  text: string,
  registry: Hostname = TERRAFORM_CLIS.terraform.registry,
): ProviderAddress {
  if (text.length > MAX_LENGTH) throw invalid(text, `it is longer than ${MAX_LENGTH} characters`)
  const [type, namespace = DEFAULT_NAMESPACE, hostname = registry, ...rest] = text.split('/').reverse()
  if (rest.length > 0 || type === undefined || text === '') {
    throw invalid(text, 'expected TYPE, NAMESPACE/TYPE or HOST/NAMESPACE/TYPE')
  }
  const address = parseProviderAddress({ hostname, namespace, type })
  for (const prefix of ['terraform-provider-', 'terraform-']) {
    if (!address.type.startsWith(prefix)) continue
    throw invalid(text, `the type of a provider is written without ${prefix}: ${address.type.slice(prefix.length)}`)
  }
  return address
}

/** The source of a local name that has none. `terraform_data` and `terraform_remote_state` are part of the client. */
export function getImpliedProviderSource(name: string): string {
  return name === 'terraform' ? 'terraform.io/builtin/terraform' : name
}

/** True for a provider that is built into the client: no registry has it. */
export function isBuiltinProvider({ hostname, namespace }: ProviderAddress): boolean {
  return hostname === 'terraform.io' && namespace === 'builtin'
}

function invalid(text: string, reason: string): MirrorError {
  return createInvalidInputError('INVALID_ADDRESS', 'a provider address', text, reason)
}
