import type { UncoveredDependency } from '../../admin-api/jobs.ts'
import type { InitEnvironment } from '../../terraform/hcl/init-environment.ts'
import type { InitRequirements } from '../../terraform/hcl/requirement-scan.ts'
import { scanForBothClients } from '../../terraform/hcl/root-search.ts'
import { type SourceFileSystem, SourceTree } from '../../terraform/hcl/source-tree.ts'
import { listTfCliArgsVariables, TF_CLI_ARGS_VARIABLES } from '../../terraform/hcl/variable-arguments.ts'
import { WITHHELD_TF_VAR_VALUE } from '../../terraform/hcl/withheld-tf-var.ts'
import { formatProviderAddress } from '../../terraform/protocol/provider-address.ts'
import type { ExportedVariableTracker } from './exported-variables.ts'

/** These choose the client and its registry, as `--for` does, and often name the mirror itself. */
const CLIENT_SETTING = /^(?:TG_TF_PATH|TERRAGRUNT_TFPATH|TG_TF_DEFAULT_REGISTRY_HOST)$/
/** The mirror reads these outside of any expression, where a value cannot be unknown. */
const SCAN_SETTING = /^(?:(?:TG|TERRAGRUNT)_SOURCE(?:_MAP)?|GIT_LFS_SKIP_SMUDGE)$/
/** No secret, and every pipeline exports some, such as `CI=true`. Withholding them would fail correct warms. */
const SWITCH_VALUE = /^(?:true|false|0|1)$/i
/** A call with a default. The second group is that default, if it is a plain string. */
const GET_ENV_CALL = /\bget_env\(\s*"(\w+)"\s*,\s*(?:"([^"\\$%]*)"\s*\))?/g

/**
 * Reports the roots for which `init` would install something else, because of an exported variable that `warm` does not
 * send. `used` is the environment of a finished scan. Nothing that is read through `openFiles` may be sent.
 */
export async function findVariablesIgnoredByWarm(
  roots: readonly string[],
  used: ExportedVariableTracker,
  openFiles: (environment: InitEnvironment) => SourceFileSystem,
): Promise<UncoveredDependency[]> {
  const ignored = listUnsent(used)
  const names = ignored.map(([name]) => name).filter((name) => used.wasRead(name))
  if (names.length === 0) return []
  const forWarm = new SourceTree(openFiles(new Map(used)))
  const forInit = new SourceTree(openFiles(new Map([...used, ...ignored])))
  const reason = `init would install something else here, because of the exported ${names.join(' or ')}, which warm does not send`
  const remedy = `If that is no secret, pass ${names.map((name) => `--env ${name}="$${name}"`).join(' ')}. If init does not get it, unset it.`
  const gaps: UncoveredDependency[] = []
  for (const path of roots) {
    const warmed = new Set(listChoices(await scanForBothClients({ tree: forWarm, path })))
    const needed = listChoices(await scanForBothClients({ tree: forInit, path }))
    if (needed.some((choice) => !warmed.has(choice))) gaps.push({ file: path || '.', reason, remedy })
  }
  return gaps
}

/**
 * Names what is exported, but was not needed by the scan that `used` has seen. A remote module may still need it, and
 * the mirror must then not use a default. Other variables than those in `sentFiles` are not named.
 */
export function withholdUnreadVariables(
  used: ExportedVariableTracker,
  sentFiles: readonly string[],
): Record<string, string> {
  const calls = sentFiles.flatMap((text) => [...text.matchAll(GET_ENV_CALL)])
  const withhold = (name: string, value: string): string => {
    if (TF_CLI_ARGS_VARIABLES.includes(name)) {
      const unread = listTfCliArgsVariables(value).filter((variable) => !used.needsInput(variable))
      return unread.map((variable) => `-var=${variable}=${WITHHELD_TF_VAR_VALUE}`).join(' ')
    }
    if (used.wasRead(name) || SCAN_SETTING.test(name)) return ''
    if (/^(?:TG|TERRAGRUNT)_FEATURE$/.test(name))
      return Array.from(value.matchAll(/(?<=^|,)\s*[\w-]+=/g), ([flag]) => flag + WITHHELD_TF_VAR_VALUE).join()
    if (!calls.some(([, read, fallback]) => read === name && fallback !== value)) return ''
    return SWITCH_VALUE.test(value) ? value : WITHHELD_TF_VAR_VALUE
  }
  const withheld = listUnsent(used).map(([name, value]) => [name, withhold(name, value)] as const)
  return Object.fromEntries(withheld.filter(([, text]) => text !== ''))
}

function listUnsent(used: ExportedVariableTracker): (readonly [name: string, value: string])[] {
  return Object.entries(process.env).flatMap(([name, value = '']) =>
    used.has(name) || !maySelectItems(name, value) ? [] : [[name, value] as const],
  )
}

/** Many pipelines export arguments such as `-no-color`, which are not worth two more scans. */
function maySelectItems(name: string, value: string): boolean {
  return TF_CLI_ARGS_VARIABLES.includes(name) ? value.includes('-var') : !CLIENT_SETTING.test(name)
}

/** A text for each module and provider, and for each place at which the scan could not decide. */
function listChoices({ calls, providers, problems, separate }: InitRequirements): string[] {
  return [
    ...calls.map(({ source, version }) => `${source} ${version}`),
    ...providers.map(({ source, constraint }) => `${formatProviderAddress(source)} ${constraint}`),
    ...problems.map(({ file, line }) => `${file}:${line}`),
    ...separate.flatMap(listChoices),
  ]
}
