import { TERRAGRUNT_CONFIG_VARIABLES } from '../../terraform/hcl/file-names.ts'
import { TF_CLI_ARGS_VARIABLES, withholdTfCliArgs } from '../../terraform/hcl/variable-arguments.ts'
import { WITHHELD_TF_VAR_VALUE } from '../../terraform/hcl/withheld-tf-var.ts'

/** The scan reads these settings outside of any expression, where a value that is withheld as a whole would end it. */
const WITHHELD_IN_PART = `-${WITHHELD_TF_VAR_VALUE}`

/**
 * Adds the exported settings of the clients and of Terragrunt to the variables of `--env`. Each is reduced to the part
 * that decides what `init` installs, and cannot be a secret.
 */
export function addExportedSettings(
  given: Readonly<Record<string, string>>,
  processEnvironment: NodeJS.ProcessEnv,
): Record<string, string> {
  const settings = Object.entries(processEnvironment).flatMap(([name, value]) => {
    const reduced = value ? reduceSetting(name, value) : undefined
    if (reduced === undefined) return []
    if (!Object.hasOwn(given, name)) return [[name, reduced]]
    // A user who passes one `-var` still runs `init` with the exported `-upgrade`.
    return TF_CLI_ARGS_VARIABLES.includes(name) ? [[name, `${reduced} ${given[name]}`]] : []
  })
  return { ...given, ...Object.fromEntries(settings) }
}

/** Undefined for a variable that is no such setting. */
function reduceSetting(name: string, value: string): string | undefined {
  if (TF_CLI_ARGS_VARIABLES.includes(name)) return [...withholdTfCliArgs(value), WITHHELD_IN_PART].join(' ')
  if (TERRAGRUNT_CONFIG_VARIABLES.includes(name)) return value
  if (/^(?:TG|TERRAGRUNT)_SOURCE(?:_MAP)?$/.test(name)) return WITHHELD_IN_PART
  if (!/^(?:TG|TERRAGRUNT)_FEATURE$/.test(name)) return undefined
  return Array.from(value.matchAll(/(?<=^|,)\s*[\w-]+=/g), ([flag]) => flag + WITHHELD_TF_VAR_VALUE).join()
}
