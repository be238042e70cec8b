import { parseOrUndefined } from '../base/errors.ts'
import { type Hostname, parseHostname } from '../terraform/protocol/hostname.ts'

const PREFIX = 'TF_TOKEN_'

/** The tokens in `TF_TOKEN_*` variables, by registry. */
export function readTfTokenVariables(env: NodeJS.ProcessEnv): Map<Hostname, string> {
  const tokens = new Map<Hostname, string>()
  for (const [name, token] of Object.entries(env)) {
    const host = decodeTfTokenVariableName(name)
    if (!host || !token) continue
    const hostname = parseOrUndefined(() => parseHostname(host))
    if (hostname !== undefined) tokens.set(hostname, token)
  }
  return tokens
}

/** The host that a `TF_TOKEN_*` variable names, unchecked. As in Terraform, `_` means a dot and `__` a hyphen. */
export function decodeTfTokenVariableName(name: string): string | undefined {
  if (!name.startsWith(PREFIX)) return undefined
  return name.slice(PREFIX.length).replaceAll('__', '-').replaceAll('_', '.')
}

export function formatTfTokenVariableName(hostname: Hostname): string {
  return PREFIX + hostname.replaceAll('-', '__').replaceAll('.', '_')
}
