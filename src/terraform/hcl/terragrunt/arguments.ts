import { evaluateExpression, findDefiningExpression } from '../evaluation.ts'
import { type HclBlock, type HclExpression, isExpressionKind } from '../hcl-body.ts'
import { createRequirementLocation, evaluateHclOrReportProblem, type RequirementScan } from '../requirement-scan.ts'
import type { SourceDirectory } from '../source-tree.ts'
import {
  asHclList,
  asHclObject,
  asHclString,
  getHclMemberOrNull,
  HclNotConstantError,
  type HclValue,
  tryEvaluateHcl,
} from '../value.ts'
import { getTestDirectory, isUpgradeFlag, listInitArgsFromEnv, TF_CLI_ARGS_VARIABLES } from '../variable-arguments.ts'
import type { VariableTypeConstraint } from '../variable-types.ts'
import {
  evaluateTerragruntArgument,
  getTerragruntBlockArguments,
  getTerragruntTerraformSubblocks,
  type TerragruntConfigLayer,
} from './layers.ts'
import { readVariableFile } from './variable-file.ts'

/** The hooks that run before `init`, by their commands. */
const EARLY_HOOKS = {
  before_hook: ['init', 'init-from-module'],
  after_hook: ['init-from-module', 'terragrunt-read-config', 'read-config'],
}
const CONFIGURATION_NAME = /\.(?:tf|tofu|tfvars|terraform\.lock)\b/

/** What the `extra_arguments` blocks of a unit give to `init`. */
export class TerragruntInitArguments {
  readonly #unit: SourceDirectory
  readonly #blocks: ReturnType<typeof getTerragruntTerraformSubblocks>

  /** Relative paths of variable files begin at `unit`. */
  constructor(unit: SourceDirectory, layers: readonly TerragruntConfigLayer[]) {
    this.#unit = unit
    this.#blocks = getTerragruntTerraformSubblocks(layers, 'extra_arguments').filter(({ layer, block }) =>
      mayRunFor(['init'], () => evaluateTerragruntArgument(layer, 'commands', block.body)),
    )
  }

  /** True if `init` may get `-upgrade`, and so ignore the lock file. */
  get upgrades(): boolean {
    // If a list is unknown, both the locked and the newest versions are fetched.
    return this.#listFlags().some((args) => args instanceof HclNotConstantError || args.some(isUpgradeFlag))
  }

  /** As from `getTestDirectory`, with the arguments that are written as plain strings. */
  get testDirectory(): string {
    const known = this.#listFlags().flatMap((args) => (args instanceof HclNotConstantError ? [] : args))
    const plain = known.filter((arg) => typeof arg === 'string')
    return getTestDirectory(this.#unit.tree.files.environment, plain)
  }

  /** Other arguments often hold secrets, so no exported variable is read for these lists. */
  #listFlags(): (readonly unknown[] | HclNotConstantError)[] {
    return this.#unit.tree.files.environment?.withholdDuring?.(() => this.#listArguments()) ?? this.#listArguments()
  }

  #listArguments(): (readonly unknown[] | HclNotConstantError)[] {
    return this.#blocks.flatMap(({ layer, block }) => {
      const written = block.body.attributes.get('arguments')?.value ?? null
      const isComputed = !isExpressionKind(written, 'list')
      const values = isComputed
        ? tryEvaluateHcl(() => asHclList(evaluateExpression(written, layer.scope) ?? []))
        : written.items.map(({ value }) => value)
      const more = tryEvaluateHcl(() =>
        listInitArgsFromEnv(new Map(getCliArgsVariables(getTerragruntBlockArguments(block, layer)))),
      )
      return [more, values]
    })
  }

  /**
   * The value from the last `-var` or variable file that sets it.
   * @throws HclNotConstantError
   */
  variable(name: string, type: VariableTypeConstraint): HclValue | undefined {
    for (const { settings, layer, block } of this.#settings()) {
      const list = (setting: string) => asHclList(getHclMemberOrNull(settings, setting) ?? []).map(asHclString)
      const args = evaluateArguments(name, layer, block).flatMap(
        (arg) => /^(--?var(?:-file)?)=(.*)$/s.exec(arg)?.slice(1) ?? arg,
      )
      const files = [
        ...list('required_var_files'),
        ...list('optional_var_files').filter((path) => this.#mayExist(path)),
      ]
      for (const path of files) args.push('-var-file', path)
      for (const [index, arg] of [...args.entries()].toReversed()) {
        const flag = args[index - 1]?.replace(/^--/, '-')
        if (flag === '-var' && arg.startsWith(`${name}=`)) return type.read(arg.slice(name.length + 1))
        const member = flag === '-var-file' && readVariableFile(this.#unit.tree, this.#resolve(arg)).get(name)
        if (member) return member()
      }
    }
    return undefined
  }

  /**
   * The value that `env_vars` gives a variable.
   * @throws HclNotConstantError
   */
  environmentVariable(name: string): string | undefined {
    for (const { settings } of this.#settings()) {
      const value = getHclMemberOrNull(getHclMemberOrNull(settings, 'env_vars'), `TF_VAR_${name}`)
      if (value !== null) return asHclString(value)
    }
    return undefined
  }

  /**
   * The `TF_CLI_ARGS` variables of `init`, with those that `env_vars` sets.
   * @throws HclNotConstantError
   */
  environment(): ReadonlyMap<string, string> {
    const added = [...this.#settings()].reverse().flatMap(({ settings }) => getCliArgsVariables(settings))
    const exported = TF_CLI_ARGS_VARIABLES.map(
      (name) => [name, this.#unit.tree.files.environment?.get(name) ?? ''] as const,
    )
    return new Map([...exported, ...added])
  }

  /** The last block first. */
  *#settings(): Generator<{ settings: HclValue; layer: TerragruntConfigLayer; block: HclBlock }> {
    for (const { layer, block } of this.#blocks.toReversed()) {
      const settings = asHclObject(getTerragruntBlockArguments(block, layer))
      if (asHclList(getHclMemberOrNull(settings, 'commands')).includes('init')) yield { settings, layer, block }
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
export function reportHooksThatMayEditConfig(
  { tree }: SourceDirectory,
  layers: readonly TerragruntConfigLayer[],
  scan: RequirementScan,
): void {
  for (const [type, commands] of Object.entries(EARLY_HOOKS)) {
    for (const { layer, block } of getTerragruntTerraformSubblocks(layers, type)) {
      const command: HclExpression = block.body.attributes.get('execute')?.value ?? null
      if (!CONFIGURATION_NAME.test(JSON.stringify(command))) continue
      if (!mayRunFor(commands, () => evaluateTerragruntArgument(layer, 'commands', block.body))) continue
      evaluateHclOrReportProblem(
        `the hook "${block.labels[0]}"`,
        createRequirementLocation({ tree, path: layer.path }, block.line, scan),
        scan,
        () => {
          throw new HclNotConstantError('it may change configuration files before init, and commands are never run')
        },
      )
    }
  }
}

/** The `arguments` of a block. An argument is not evaluated if its literal prefix cannot set `variable`. */
function evaluateArguments(variable: string, layer: TerragruntConfigLayer, { body }: HclBlock): string[] {
  const { expression, scope } = findDefiningExpression({
    expression: body.attributes.get('arguments')?.value ?? null,
    scope: layer.scope,
  })
  if (!isExpressionKind(expression, 'list'))
    return asHclList(evaluateExpression(expression, scope) ?? []).map(asHclString)
  return expression.items.map(({ value }) => {
    const [start] = isExpressionKind(value, 'template') ? value.parts : []
    const [literal, key = variable] = (typeof start === 'string' && /^(?:--?var=)?([\w-]+)=/.exec(start)) || []
    return literal === undefined || key === variable || /^--?var(?:-file)?$/.test(key)
      ? asHclString(evaluateExpression(value, scope))
      : literal
  })
}

function getCliArgsVariables(settings: HclValue): [string, string][] {
  return TF_CLI_ARGS_VARIABLES.flatMap((name) => {
    const value = getHclMemberOrNull(getHclMemberOrNull(settings, 'env_vars'), name)
    return value === null ? [] : [[name, asHclString(value)]]
  })
}

function mayRunFor(commands: readonly string[], listed: () => HclValue): boolean {
  return tryEvaluateHcl(() => commands.some((command) => asHclList(listed()).includes(command))) !== false
}
