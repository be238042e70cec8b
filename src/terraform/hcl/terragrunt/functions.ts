import { posix } from 'node:path'
import { joinPosixPath } from '../../../base/posix-path.ts'
import { createHclDecodeFunctions } from '../decode-functions.ts'
import { evaluateExpression, type HclEvaluationScope, type ScopedHclExpression } from '../evaluation.ts'
import { parseHclTemplate } from '../expression-syntax.ts'
import type { HclFunctionTable } from '../functions.ts'
import { HclFileError, parseHclWithinLimits } from '../hcl-file-error.ts'
import { useRunnerVariable } from '../runner-variables.ts'
import type { SourceDirectory } from '../source-tree.ts'
import {
  asHclObject,
  asHclString,
  CatchableHclError,
  HclNotConstantError,
  type HclValue,
  isHclObject,
} from '../value.ts'
import { createWithheldTfVarError, WITHHELD_TF_VAR_VALUE } from '../withheld-tf-var.ts'
import { readVariableFile } from './variable-file.ts'

export const TERRAGRUNT_MISSING_FILE_REMEDY = 'Add the missing file, or skip the unit with --exclude.'

/**
 * The `values` that stacks pass, by the directory that they generate: that of a unit or stack, and those of the stacks
 * around it. They are null for a block without `values`.
 */
export type GeneratedTerragruntValues = ReadonlyMap<string, () => HclValue>

/** The unit or stack that a file is evaluated for. */
export interface TerragruntContext {
  /** What `get_terragrunt_dir()` returns, and where the search in parent directories begins. */
  readonly directory: SourceDirectory
  /** The directory of the unit or stack, also in other files that `read_terragrunt_config()` reads. */
  readonly original: string
  /** `original` is the directory of a stack. */
  readonly isOfStack: boolean
  /** The configuration files of the unit or stack. */
  readonly listing: { readonly directory: string; readonly names: readonly string[] }
  readonly generatedValues: GeneratedTerragruntValues
  /** Set in a file that `read_terragrunt_config()` reads, and in those that it includes. */
  readonly readFile?: string
  /** True in a file that the unit includes. */
  readonly isIncluded?: boolean
}

/** What functions need of the file that calls them. */
interface CallingFile {
  readonly scope: () => HclEvaluationScope
  readonly parentDirectory: (include: HclValue | undefined) => string
  readonly readConfig: (path: string, fallback: HclValue | undefined) => HclValue
}

/** The functions of Terragrunt that have no side effects. */
export function createTerragruntFunctions(context: TerragruntContext, file: CallingFile): HclFunctionTable {
  const { directory, original } = context
  const { tree } = directory
  const own = tree.absolute(directory.path)
  const { jsondecode } = createHclDecodeFunctions(tree.parsedTexts)
  const relative = (from: string, to: string) => posix.relative(from, to) || '.'
  const workTree = () =>
    tree.files.location?.workTree ?? throwCatchableHclError('the directory is not in a git work tree')
  return {
    abspath: (path) => posix.resolve(own, joinPosixPath(asHclString(path))),
    find_in_parent_folders: (name = '', fallback) =>
      findInParentDirectories(context, asHclString(name) || 'terragrunt.hcl') ??
      fallback ??
      throwCatchableHclError('find_in_parent_folders() does not find its file', TERRAGRUNT_MISSING_FILE_REMEDY),
    get_env(name, fallback) {
      useRunnerVariable(asHclString(name))
      const exported = tree.files.environment?.get(asHclString(name), fallback)
      // Of a setting such as `TF_CLI_ARGS`, the command sends only a part.
      if (exported?.includes(WITHHELD_TF_VAR_VALUE)) throw createWithheldTfVarError(asHclString(name))
      const value = exported ?? fallback
      if (value !== undefined) return value
      throw new HclNotConstantError(
        `it needs the environment variable ${asHclString(name)}`,
        `Pass --env ${asHclString(name)}=VALUE.`,
      )
    },
    get_original_terragrunt_dir: () => tree.absolute(original),
    get_parent_terragrunt_dir: (name) => file.parentDirectory(name),
    get_path_from_repo_root: () => relative(workTree(), own),
    get_path_to_repo_root: () => relative(own, workTree()),
    get_repo_root: workTree,
    get_terraform_commands_that_need_input: () => ['apply', 'import', 'init', 'plan', 'refresh'],
    get_terraform_commands_that_need_locking: () => [
      'apply',
      'destroy',
      'import',
      'plan',
      'refresh',
      'taint',
      'untaint',
    ],
    get_terraform_commands_that_need_parallelism: () => ['apply', 'plan', 'destroy'],
    get_terraform_commands_that_need_vars: () => ['apply', 'console', 'destroy', 'import', 'plan', 'push', 'refresh'],
    get_terragrunt_dir: () => own,
    jsondecode: (text) => (isHclObject(text) ? text : jsondecode(text)),
    mark_as_read: asHclString,
    path_relative_from_include: (name) => relative(own, file.parentDirectory(name)),
    path_relative_to_include: (name) => relative(file.parentDirectory(name), own),
    read_terragrunt_config: (path, fallback) => file.readConfig(asHclString(path), fallback),
    // Terragrunt returns JSON text, which would need every value of the file. `jsondecode` takes the object instead.
    read_tfvars_file: (written) => {
      const path = tree.resolve(directory.path, asHclString(written))
      if (!tree.exists(path))
        throwCatchableHclError('read_tfvars_file() does not find its file', TERRAGRUNT_MISSING_FILE_REMEDY)
      return readVariableFile(tree, path)
    },
    templatefile: (path = null, variables = null) => {
      const { expression, scope } = loadTemplateFile(file.scope(), path, variables)
      return evaluateExpression(expression, scope)
    },
  }
}

function findInParentDirectories({ directory: { tree, path } }: TerragruntContext, name: string): string | undefined {
  let isCertain = true
  for (let directory = tree.absolute(path); directory !== posix.dirname(directory); ) {
    directory = posix.dirname(directory)
    const candidate = joinPosixPath(directory, name)
    const found = tree.files.exists?.(tree.resolve('', candidate))
    if (found) return candidate
    isCertain &&= found === false
  }
  // Without a location, the top directory stands for `/`, although it has parents too.
  if (tree.files.location === undefined) isCertain &&= tree.files.exists?.(joinPosixPath('..', name)) === false
  if (!isCertain) throw tree.createUnknownFileError()
  return undefined
}

/**
 * The template that `templatefile()` evaluates in `scope`, with its variables.
 * @throws HclNotConstantError
 */
export function loadTemplateFile(
  { functions = {} }: HclEvaluationScope,
  path: HclValue,
  variables: HclValue,
): ScopedHclExpression {
  const text = asHclString(functions.file?.(path))
  try {
    return {
      expression: parseHclWithinLimits(text, () => parseHclTemplate(text)),
      scope: { names: asHclObject(variables), functions },
    }
  } catch (error) {
    throw error instanceof HclFileError
      ? new HclNotConstantError(`its template is invalid at line ${error.line ?? 1}: ${error.message}`)
      : error
  }
}

export function throwCatchableHclError(reason: string, remedy?: string): never {
  throw new CatchableHclError(reason, remedy)
}
