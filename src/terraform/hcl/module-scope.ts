import { posix } from 'node:path'
import type { ModuleConfiguration } from './configuration.ts'
import type { VariableDeclaration } from './configuration-file.ts'
import { createHclDecodeFunctions } from './decode-functions.ts'
import {
  createLazyHclObject,
  EMPTY_EVALUATION_SCOPE,
  evaluateExpression,
  type HclEvaluationScope,
} from './evaluation.ts'
import type { HclFunctionTable } from './functions.ts'
import { RUNNER_FILES, useRunnerVariable } from './runner-variables.ts'
import type { SourceDirectory } from './source-tree.ts'
import { assertHclInputIsNeeded } from './unread-members.ts'
import {
  asHclBoolean,
  asHclString,
  CatchableHclError,
  createHclObject,
  HclNotConstantError,
  type HclValue,
  lazyHclValue,
  OnDemandHclObject,
} from './value.ts'
import { VariableTypeConstraint } from './variable-types.ts'

/**
 * The value that the caller gives a variable; undefined if it gives none.
 * @throws HclNotConstantError
 */
export type InputVariableLookup = (name: string) => HclValue | undefined

/** Like `InputVariableLookup`. A root module also gets values as text, which is parsed by the variable's type. */
export type TypedVariableLookup = (name: string, type: VariableTypeConstraint) => HclValue | undefined

export function createVariableType(name: string, { type, sensitive }: VariableDeclaration): VariableTypeConstraint {
  return new VariableTypeConstraint(name, type, { isSensitive: sensitive === true || sensitive === 'true' })
}

/** What the expressions of a module can refer to during `init`. `root` is the directory that the client runs in. */
export function createHclModuleScope(
  { locals, variables }: ModuleConfiguration,
  { directory, root, inputs }: { directory: SourceDirectory; root: string; inputs: TypedVariableLookup },
): HclEvaluationScope {
  const { tree, path } = directory
  const variable = (name: string): HclValue => {
    assertHclInputIsNeeded()
    const declared = variables.get(name) ?? {}
    const { default: fallback, nullable = true } = declared
    const type = createVariableType(name, declared)
    const given = inputs(name, type)
    if (given !== undefined && (given !== null || asHclBoolean(evaluateExpression(nullable, EMPTY_EVALUATION_SCOPE))))
      return type.convert(given)
    if (fallback === undefined)
      throw new HclNotConstantError(
        `var.${name} has no default, and neither a file nor TF_VAR_${name} sets it`,
        `Pass --env TF_VAR_${name}=VALUE.`,
      )
    return type.convert(evaluateExpression(fallback, EMPTY_EVALUATION_SCOPE))
  }
  const scope: HclEvaluationScope = {
    names: createHclObject({
      local: lazyHclValue(() => createLazyHclObject(locals, () => scope)),
      // Undeclared variables are allowed, because the declaration may be in a file that could not be read.
      var: lazyHclValue(() => new OnDemandHclObject(variable)),
      path: () =>
        createHclObject({
          module: () => posix.relative(tree.absolute(root), tree.absolute(path)) || '.',
          root: () => '.',
          cwd: () => {
            throw new HclNotConstantError('it refers to path.cwd, which depends on where init runs')
          },
        }),
    }),
    functions: createHclFileFunctions({ tree, path: root }),
  }
  return scope
}

/** `file` and `fileexists`, with paths relative to a directory, and the functions that decode what they read. */
export function createHclFileFunctions({ tree, path: directory }: SourceDirectory): HclFunctionTable {
  const resolve = (path: HclValue | undefined) => {
    if (asHclString(path).startsWith('~')) throw new HclNotConstantError('it needs a file in a home directory')
    return tree.resolve(directory, asHclString(path))
  }
  return {
    ...createHclDecodeFunctions(tree.parsedTexts),
    file(path) {
      const text = tree.files.read(resolve(path))
      if (text !== undefined) return text
      if (tree.exists(resolve(path))) throw tree.createUnknownFileError()
      throw new CatchableHclError('it reads a file that does not exist')
    },
    fileexists(path) {
      useRunnerVariable(RUNNER_FILES)
      return tree.exists(resolve(path))
    },
  }
}
