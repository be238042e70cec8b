import { parseCliConfig } from '../terraform/hcl/cli-config/cli-config.ts'
import { formatHcl1 } from '../terraform/hcl/cli-config/hcl1-format.ts'
import { isBearerToken } from '../terraform/protocol/client-configuration.ts'
import type { Hostname } from '../terraform/protocol/hostname.ts'
import type { MirrorCredentials } from './credentials.ts'
import { isCliConfigurationPiped, readTerraformAndTofuCliConfig } from './exec/user-cli-configuration.ts'
import { readTfTokenVariables } from './registry-tokens.ts'

/**
 * The token that Terraform or OpenTofu would send to the mirror, such as from `terraform login`. Undefined for a mirror
 * below a path, because its host's token may belong to another service.
 */
export async function findTerraformCredentials({
  protocol,
  host,
  pathname,
}: URL): Promise<MirrorCredentials | undefined> {
  if (protocol !== 'https:' || pathname !== '/') return undefined
  const isPiped = await isCliConfigurationPiped(process.env)
  const configuration = isPiped ? [] : await readTerraformAndTofuCliConfig('terraform', process.env, () => undefined)
  const { credentials } = parseCliConfig(formatHcl1(configuration), 'terraform')
  const token =
    readTfTokenVariables(process.env).get(host as Hostname) ??
    credentials.findLast(({ label }) => label.toLowerCase().replace(/:443$/, '') === host)?.token
  if (token === undefined || !isBearerToken(token)) return undefined
  return { source: `Terraform's credentials for ${host}`, getToken: async () => token }
}
