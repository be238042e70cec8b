import { posix } from 'node:path'
import type { ModuleConfiguration } from './configuration.ts'
import { EMPTY_SCOPE, evaluate, lazyObject, type Scope } from './evaluation.ts'
import type { Functions } from './functions.ts'
import type { Directory } from './source-tree.ts'
import { asBoolean, asString, EvaluationError, lazy, NotConstant, objectOf, type Value } from './value.ts'
import { VariableType } from './variable-types.ts'

/** The value that the caller gives a variable; undefined if it gives none. @throws NotConstant */
export type Inputs = (name: string) => Value | undefined

/** Like `InputVariableLookup`. A root module also gets values as text, which is parsed by the variable's type. */
export type TypedInputs = (name: string, type: VariableType) => Value | undefined

/** What the expressions of a module can refer to during `init`. `root` is the directory that the client runs in. */
export function moduleScope(
  { locals, variables }: ModuleConfiguration,
  { directory, root, inputs }: { directory: Directory; root: string; inputs: TypedInputs },
): Scope {
  const { tree, path } = directory
  const variable = (name: string): Value => {
    const { default: fallback, type: written, nullable = true } = variables.get(name) ?? {}
    const type = new VariableType(name, written)
    const given = inputs(name, type)
    if (given !== undefined && (given !== null || asBoolean(evaluate(nullable, EMPTY_SCOPE))))
      return type.convert(given)
    if (fallback === undefined)
      throw new NotConstant(
        `var.${name} has no default, and neither a file nor TF_VAR_${name} sets it`,
        `Pass --env TF_VAR_${name}=VALUE.`,
      )
    return type.convert(evaluate(fallback, EMPTY_SCOPE))
  }
  const scope: Scope = {
    names: objectOf({
      local: lazy(() => lazyObject(locals, () => scope)),
      var: lazy(() => new Variables(variable)),
      path: () =>
        objectOf({
          module: () => posix.relative(tree.absolute(root), tree.absolute(path)) || '.',
          root: () => '.',
          cwd: () => {
            throw new NotConstant('it refers to path.cwd, which depends on where init runs')
          },
        }),
    }),
    functions: fileFunctions({ tree, path: root }),
  }
  return scope
}

/** `file` and `fileexists`, with paths relative to a directory. */
export function fileFunctions({ tree, path: directory }: Directory): Functions {
  const resolve = (path: Value | undefined) => tree.resolve(directory, asString(path))
  return {
    file(path) {
      const text = tree.files.read(resolve(path))
      if (text !== undefined) return text
      const isMissing = tree.files.exists?.(resolve(path)) === false
      throw new (isMissing ? EvaluationError : NotConstant)('it reads a file that is not available')
    },
    fileexists(path) {
      const exists = tree.files.exists?.(resolve(path))
      if (exists === undefined) throw new NotConstant('it looks for a file that is not available')
      return exists
    },
  }
}

/** `var`. Undeclared variables are allowed, because the declaration may be in a file that could not be read. */
class Variables extends Map<string, () => Value> {
  readonly #find: (name: string) => Value

  constructor(find: (name: string) => Value) {
    super()
    this.#find = find
  }

  override get(name: string): () => Value {
    const member = super.get(name) ?? lazy(() => this.#find(name))
    this.set(name, member)
    return member
  }
}
