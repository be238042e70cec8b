import { TERRAFORM_CLIS, type TerraformOrTofu } from '../protocol/client-configuration.ts'
import { displayHostname } from '../protocol/hostname.ts'
import type { LockedProvider } from './lock-file.ts'

type Entry = Omit<LockedProvider, 'line'>

/** A lock file exactly as `client` writes it. */
export function formatLockFile(providers: readonly Entry[], client: TerraformOrTofu): string {
  const header = `# This file is maintained automatically by "${TERRAFORM_CLIS[client].command} init".\n# Manual edits may be lost in future updates.\n`
  const keyOf = ({ address: { hostname, namespace, type } }: Entry) => `${hostname} ${namespace} ${type}`
  const sorted = providers.toSorted((a, b) => (keyOf(a) < keyOf(b) ? -1 : 1))
  return [header, ...sorted.map(formatProvider)].join('\n')
}

/** The client that wrote a lock file, by its header or else by its registries. */
export function detectLockFileClient(text: string, providers: readonly Entry[]): TerraformOrTofu {
  const [, named] = /^#.*"(terraform|tofu) init"/.exec(text) ?? []
  const isTofu = named
    ? named === 'tofu'
    : providers.some(({ address }) => address.hostname === TERRAFORM_CLIS.tofu.registry)
  return isTofu ? 'tofu' : 'terraform'
}

function formatProvider({ address, version, constraints, hashes }: Entry): string {
  const versions =
    constraints === undefined
      ? [`  version = "${version}"`]
      : [`  version     = "${version}"`, `  constraints = "${constraints}"`]
  const lines = [...new Set(hashes)].sort().map((hash) => `    ${JSON.stringify(hash)},`)
  return [
    `provider "${displayHostname(address.hostname)}/${address.namespace}/${address.type}" {`,
    ...versions,
    ...(lines.length === 0 ? [] : ['  hashes = [', ...lines, '  ]']),
    '}\n',
  ].join('\n')
}
