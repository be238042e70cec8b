import { stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { getErrorMessage } from '../../base/errors.ts'
import { MIRRORED_PROGRAMS } from '../../terraform/protocol/programs.ts'
import { tfenvRemoteUrl } from '../../terraform/protocol/version-manager-setup.ts'
import { readProgramSigningKeys } from '../../terraform/verify/program-keys.ts'
import { parseOpenPgpSigningKeys } from '../../terraform/verify/signing-keys.ts'
import { HASHICORP_KEY_EXPIRY } from '../../terraform/verify/vendor-keys.ts'
import type { ExecSession } from './session.ts'

/** The variables that point tfenv and tenv at the mirror, and tenv at the keys that `install` trusts. */
export async function redirectTfenv(
  { settings, directory }: Pick<ExecSession, 'settings' | 'directory'>,
  env: NodeJS.ProcessEnv,
  warn: (text: string) => void,
): Promise<NodeJS.ProcessEnv> {
  if (env.TFENV_REMOTE) return {}
  const remote = { TFENV_REMOTE: tfenvRemoteUrl(settings.url) }
  try {
    const keys = !env.TFENV_HASHICORP_PGP_KEY && (await readCurrentKeys(env.TERRAMIRROR_TERRAFORM_KEYS || undefined))
    if (!keys) return remote
    const file = join(directory, 'terraform-keys.asc')
    await writeFile(file, keys)
    return { ...remote, TFENV_HASHICORP_PGP_KEY: file }
  } catch (error) {
    warn(`warning: tenv would download HashiCorp's key: ${getErrorMessage(error)}`)
    return remote
  }
}

/** Undefined if all have expired. tenv rejects those, and may find a renewed key at HashiCorp. */
async function readCurrentKeys(file: string | undefined): Promise<string | undefined> {
  // A pipe can be read only once, and the command may need it.
  if (file && (await stat(file).catch(() => undefined))?.isFIFO()) return undefined
  const keys = await readProgramSigningKeys(MIRRORED_PROGRAMS.terraform, file, 'TERRAMIRROR_TERRAFORM_KEYS')
  // Parsing the vendor's key would slow down every command.
  if (file === undefined) return Date.now() < HASHICORP_KEY_EXPIRY ? keys.asciiArmor : undefined
  const { readable } = await parseOpenPgpSigningKeys([keys])
  const signer = await Promise.any(readable.map((key) => key.getSigningKey())).catch(() => undefined)
  return signer && keys.asciiArmor
}
