import { evaluate, findDefinition } from '../evaluation.ts'
import { type Expression, type HclBlock, isKind } from '../hcl-body.ts'
import { originAt, orUnknown, type Reading } from '../needs.ts'
import type { Directory } from '../source-tree.ts'
import { asList, asObject, asString, attempt, memberOrNull, NotConstant, type Value } from '../value.ts'
import { ARGUMENT_VARIABLES, isUpgrade, listArguments } from '../variable-arguments.ts'
import type { VariableType } from '../variable-types.ts'
import { argumentOf, argumentsOf, type Layer, terraformBlocksOf } from './layers.ts'
import { readVariableFile } from './variable-file.ts'

/** The hooks that run before `init`, by their commands. */
const EARLY_HOOKS = {
  before_hook: ['init', 'init-from-module'],
  after_hook: ['init-from-module', 'terragrunt-read-config', 'read-config'],
}
const CONFIGURATION_NAME = /\.(?:tf|tofu|tfvars|terraform\.lock)\b/

/** What the `extra_arguments` blocks of a unit give to `init`. */
export class InitArguments {
  readonly #unit: Directory
  readonly #blocks: ReturnType<typeof terraformBlocksOf>

  /** Relative paths of variable files begin at `unit`. */
  constructor(unit: Directory, layers: readonly Layer[]) {
    this.#unit = unit
    this.#blocks = terraformBlocksOf(layers, 'extra_arguments').filter(({ layer, block }) =>
      mayRunFor(['init'], () => argumentOf(layer, 'commands', block.body)),
    )
  }

  /** True if `init` may get `-upgrade`, and so ignore the lock file. */
  get upgrades(): boolean {
    return this.#blocks.some(({ layer, block }) => {
      const written = block.body.attributes.get('arguments')?.value ?? null
      const isComputed = !isKind(written, 'list')
      const values = isComputed
        ? attempt(() => asList(evaluate(written, layer.scope) ?? []))
        : written.items.map(({ value }) => value)
      const more = attempt(() => listArguments(new Map(getCliArgsVariables(argumentsOf(block, layer)))))
      return [values, more].some((args) => args instanceof NotConstant || args.some(isUpgrade))
    })
  }

  /** The value from the last `-var` or variable file that sets it. @throws NotConstant */
  variable(name: string, type: VariableType): Value | undefined {
    for (const { settings, layer, block } of this.#settings()) {
      const list = (setting: string) => asList(memberOrNull(settings, setting) ?? []).map(asString)
      const args = evaluateArguments(name, layer, block).flatMap(
        (arg) => /^(--?var(?:-file)?)=(.*)$/s.exec(arg)?.slice(1) ?? arg,
      )
      const files = [
        ...list('required_var_files'),
        ...list('optional_var_files').filter((path) => this.#mayExist(path)),
      ]
      args.push(...files.flatMap((path) => ['-var-file', path]))
      for (const [index, arg] of [...args.entries()].toReversed()) {
        const flag = args[index - 1]?.replace(/^--/, '-')
        if (flag === '-var' && arg.startsWith(`${name}=`)) return type.read(arg.slice(name.length + 1))
        const member = flag === '-var-file' && readVariableFile(this.#unit.tree.files, this.#resolve(arg)).get(name)
        if (member) return member()
      }
    }
    return undefined
  }

  /** The value that `env_vars` gives a variable. @throws NotConstant */
  environmentVariable(name: string): string | undefined {
    for (const { settings } of this.#settings()) {
      const value = memberOrNull(memberOrNull(settings, 'env_vars'), `TF_VAR_${name}`)
      if (value !== null) return asString(value)
    }
    return undefined
  }

  /** The environment of `init`, with the `TF_CLI_ARGS` variables that `env_vars` sets. @throws NotConstant */
  environment(): ReadonlyMap<string, string> {
    const added = [...this.#settings()].reverse().flatMap(({ settings }) => getCliArgsVariables(settings))
    return new Map([...(this.#unit.tree.files.environment ?? []), ...added])
  }

  /** The last block first. */
  *#settings(): Generator<{ settings: Value; layer: Layer; block: HclBlock }> {
    for (const { layer, block } of this.#blocks.toReversed()) {
      const settings = asObject(argumentsOf(block, layer))
      if (asList(memberOrNull(settings, 'commands')).includes('init')) yield { settings, layer, block }
    }
  }

  #resolve(path: string): string {
    return this.#unit.tree.resolve(this.#unit.path, path)
  }

  #mayExist(path: string): boolean {
    return this.#unit.tree.files.exists?.(this.#resolve(path)) !== false
  }
}

/** Reports the hooks that name a configuration file and run before `init`, because they may write that file. */
export function reportHooks({ tree }: Directory, layers: readonly Layer[], scan: Reading): void {
  for (const [type, commands] of Object.entries(EARLY_HOOKS)) {
    for (const { layer, block } of terraformBlocksOf(layers, type)) {
      const command: Expression = block.body.attributes.get('execute')?.value ?? null
      if (!CONFIGURATION_NAME.test(JSON.stringify(command))) continue
      if (!mayRunFor(commands, () => argumentOf(layer, 'commands', block.body))) continue
      orUnknown(`the hook "${block.labels[0]}"`, originAt({ tree, path: layer.path }, block.line, scan), scan, () => {
        throw new NotConstant('it may change configuration files before init, and commands are never run')
      })
    }
  }
}

/** The `arguments` of a block. An argument is not evaluated if its literal prefix cannot set `variable`. */
function evaluateArguments(variable: string, layer: Layer, { body }: HclBlock): string[] {
  const { expression, scope } = findDefinition({
    expression: body.attributes.get('arguments')?.value ?? null,
    scope: layer.scope,
  })
  if (!isKind(expression, 'list')) return asList(evaluate(expression, scope) ?? []).map(asString)
  return expression.items.map(({ value }) => {
    const [start] = isKind(value, 'template') ? value.parts : []
    const [literal, key = variable] = (typeof start === 'string' && /^(?:--?var=)?([\w-]+)=/.exec(start)) || []
    return literal === undefined || key === variable || /^--?var(?:-file)?$/.test(key)
      ? asString(evaluate(value, scope))
      : literal
  })
}

function getCliArgsVariables(settings: Value): [string, string][] {
  return ARGUMENT_VARIABLES.flatMap((name) => {
    const value = memberOrNull(memberOrNull(settings, 'env_vars'), name)
    return value === null ? [] : [[name, asString(value)]]
  })
}

function mayRunFor(commands: readonly string[], listed: () => Value): boolean {
  return attempt(() => commands.some((command) => asList(listed()).includes(command))) !== false
}
