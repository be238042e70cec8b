import { posix } from 'node:path'
import { withEventLoopYields } from '../../../base/concurrency/event-loop.ts'
import { getTerraformFileKind } from '../../../terraform/hcl/file-names.ts'
import {
  createInMemorySourceFileSystem,
  getSourceTreeParentPath,
  isBelowSourceTreePath,
  joinSourceTreePath,
  SourceTree,
} from '../../../terraform/hcl/source-tree.ts'
import { isRedactedVariableFile } from '../../../terraform/hcl/terragrunt/variable-file.ts'
import { redactTfCliArgs, TF_CLI_ARGS_VARIABLES } from '../../../terraform/hcl/variable-arguments.ts'
import { AutoLoadedTfvars } from '../../../terraform/hcl/variable-files.ts'
import { WITHHELD_TF_VAR_VALUE } from '../../../terraform/hcl/withheld-tf-var.ts'
import {
  isVersionPinFile,
  MISE_SETTINGS_FILE,
  redactVersionPinFile,
} from '../../../terraform/protocol/version-files.ts'
import type { ReadonlyUncoveredDependency } from '../jobs/job.ts'
import type { WithheldValues } from '../jobs/job-handler.ts'
import type { WarmInputUsage } from './input-usage.ts'
import { cleanConfigurationPath } from './request-tree.ts'
import type { WarmJobRequest } from './warm-request.ts'

/*
 * A stored request reaches backups and a fleet's bucket, so it has only what the command would have sent of the posted
 * files, and only the part of the environment that is known to be needed.
 */

/** Stands for the variable files of a directory. Under one of their names, `file()` would take it for that file. */
const REDACTED_VARIABLES = 'terramirror-redacted.auto.tfvars'
const INVALID_TOML = 'invalid'
/** These hold no secrets, and may first be read for a unit of a remote stack, or outside of the scan. */
const SETTINGS = ['GIT_LFS_SKIP_SMUDGE', 'TG_TF_PATH', 'TERRAGRUNT_TFPATH', 'TG_FEATURE', 'TERRAGRUNT_FEATURE']

interface PostedFile {
  /** The path as it was posted. */
  readonly key: string
  readonly path: string
  readonly text: string
}

/** False if the request can be stored as it is, whatever its job reads. */
export function mayWithholdInputs({ configuration, checkout }: WarmJobRequest): boolean {
  const hasEnvironment = Object.values(checkout?.environment ?? {}).some((value) => value !== WITHHELD_TF_VAR_VALUE)
  return hasEnvironment || Object.keys(configuration).some((key) => !isSentInFull(cleanConfigurationPath(key)))
}

/** Splits a request into the copy to store, and the values that only this process keeps. */
export async function withholdUnusedInputs(
  request: WarmJobRequest,
  usage: WarmInputUsage,
): Promise<{ stored: WarmJobRequest; withheld: WithheldValues<WarmJobRequest> }> {
  const { configuration, replaced } = await redactFiles(request.configuration, usage)
  const { checkout } = request
  const { environment, withheld: names } = redactEnvironment(checkout?.environment ?? {}, usage)
  const stored = {
    ...request,
    configuration,
    ...(checkout?.environment && { checkout: { ...checkout, environment } }),
    withheld: { files: replaced.map(({ path }) => path), environment: names },
  }
  return { stored, withheld: keepInMemory(replaced, checkout?.environment) }
}

/** What a resumed job has tried to read, but its stored request lacks. */
export function listWithheldInputsInUse(
  { withheld }: WarmJobRequest,
  usage: WarmInputUsage,
): (ReadonlyUncoveredDependency & { readonly item: string })[] {
  if (withheld === undefined) return []
  const describe = (file: string, item: string) => ({
    file,
    item,
    reason: `the job was interrupted, and resumed without ${item}, which was not stored because it may hold a secret`,
    remedy: 'Run warm again.',
  })
  const values = [...usage.withheldValues].flatMap(([path, names]) => {
    if (!isStoredVariableFile(path)) return []
    const directory = getSourceTreeParentPath(path)
    const place = directory === '' ? '' : ` of ${directory}`
    return [...names].map((name) => describe(directory || '.', `var.${name}${place}`))
  })
  return [
    ...values,
    ...withheld.files.filter((path) => usage.files.has(path)).map((path) => describe(path, path)),
    ...withheld.environment.filter((name) => usage.environment.has(name)).map((name) => describe('', name)),
  ]
}

/** A function of its own, so that a queued job keeps nothing else of its request in memory. */
function keepInMemory(
  files: readonly PostedFile[],
  environment: Record<string, string> | undefined,
): WithheldValues<WarmJobRequest> {
  const texts = [...files.map(({ text }) => text), ...Object.entries(environment ?? {}).flat()]
  return {
    length: texts.reduce((sum, text) => sum + text.length, 0),
    restore({ withheld: _, ...stored }) {
      const kept = Object.entries(stored.configuration).filter(([key]) => !isStoredVariableFile(key))
      return {
        ...stored,
        configuration: Object.fromEntries([...kept, ...files.map(({ key, text }) => [key, text])]),
        ...(environment && { checkout: { ...stored.checkout, environment } }),
      }
    },
  }
}

async function redactFiles(
  posted: WarmJobRequest['configuration'],
  usage: WarmInputUsage,
): Promise<{ configuration: WarmJobRequest['configuration']; replaced: PostedFile[] }> {
  const files = await Array.fromAsync(withEventLoopYields(Object.entries(posted)), ([key, text]) => {
    const path = cleanConfigurationPath(key)
    return { key, path, text, kind: kindOf(path) }
  })
  const variableFiles = files.filter(({ kind }) => kind === 'variables')
  const otherFiles = files.filter(({ kind }) => kind !== 'variables')
  const stacks = files.filter(({ kind }) => kind === 'terragruntStack').map(({ path }) => path)
  const stored = new Map<string, string>()
  for await (const { key, path, text } of withEventLoopYields(otherFiles)) {
    const isNeeded = isSentInFull(path) || usage.files.has(path) || isSharedWithStack(path, stacks)
    stored.set(key, isNeeded ? text : redactUnreadFile(path, text))
  }
  const byDirectory = Map.groupBy(variableFiles, ({ path }) => getSourceTreeParentPath(path))
  for await (const [directory, group] of withEventLoopYields(byDirectory))
    stored.set(...(await redactVariableFiles(directory, group, usage)))
  const replaced = files.filter(({ key, text }) => stored.get(key) !== text || isStoredVariableFile(key))
  return { configuration: Object.fromEntries(stored), replaced }
}

/** Returns the key and text of the one file that stands for the variable files of a directory. */
async function redactVariableFiles(
  directory: string,
  files: readonly PostedFile[],
  { tree }: WarmInputUsage,
): Promise<[string, string]> {
  const texts = new Map(files.map(({ path, text }) => [path, text]))
  const names = [...texts.keys()].map((path) => posix.basename(path))
  const scanned = tree && AutoLoadedTfvars.of({ tree, path: directory }, names)
  // Files that the scan did not need are parsed apart from it, so that they do not all stay in memory.
  const variables = scanned?.requested.length
    ? scanned
    : AutoLoadedTfvars.of({ tree: new SourceTree(createInMemorySourceFileSystem(texts)), path: directory }, names)
  await variables.preload()
  // A file from the command stays as it is: a resumed job must not fail for a value that was never posted.
  const only = names.join() === 'terraform.tfvars' ? files.at(-1) : undefined
  if (only !== undefined && only.text === variables.redacted()) return [only.key, only.text]
  return [joinSourceTreePath(directory, REDACTED_VARIABLES), variables.redacted(REDACTED_VARIABLES) ?? '']
}

/** As for the command, a file whose existence alone may matter is empty. */
function redactUnreadFile(path: string, text: string): string {
  const hasPins = isVersionPinFile(path) && posix.basename(path) !== MISE_SETTINGS_FILE
  return hasPins ? (redactVersionPinFile(path, text) ?? INVALID_TOML) : ''
}

/** A withheld `-var NAME=…` is listed as `TF_VAR_NAME`, which the scan reads whenever it needs that variable. */
function redactEnvironment(
  posted: Readonly<Record<string, string>>,
  usage: WarmInputUsage,
): { environment: Record<string, string>; withheld: string[] } {
  const kept = new Map<string, string>()
  const withheld = new Set<string>()
  for (const [name, value] of Object.entries(posted)) {
    if (TF_CLI_ARGS_VARIABLES.includes(name)) {
      const args = redactTfCliArgs(value, (variable) => usage.environment.has(`TF_VAR_${variable}`))
      kept.set(name, args.text)
      for (const variable of args.withheld) withheld.add(`TF_VAR_${variable}`)
    } else if (usage.environment.has(name) || SETTINGS.includes(name) || value === WITHHELD_TF_VAR_VALUE)
      kept.set(name, value)
    else withheld.add(name)
  }
  return { environment: Object.fromEntries(kept), withheld: [...withheld] }
}

/** True for a file that the command sends as it is, even if no root reads it. */
function isSentInFull(path: string): boolean {
  const kind = kindOf(path)
  return kind === undefined ? isRedactedVariableFile(path) : kind !== 'variables'
}

/** The units of a stack may be in other repositories, and include any `.hcl` file from its directory upward. */
function isSharedWithStack(path: string, stacks: readonly string[]): boolean {
  if (!path.endsWith('.hcl')) return false
  const directory = getSourceTreeParentPath(path)
  return stacks.some((stack) => directory.endsWith('..') || isBelowSourceTreePath(directory, stack))
}

function isStoredVariableFile(path: string): boolean {
  return posix.basename(path) === REDACTED_VARIABLES
}

function kindOf(path: string) {
  return getTerraformFileKind(posix.basename(path))
}
