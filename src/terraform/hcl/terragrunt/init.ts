import { posix } from 'node:path'
import { joinPosixPath } from '../../../base/posix-path.ts'
import { getTerraformFileKind } from '../file-names.ts'
import { LOCK_FILE_NAME } from '../lock-file.ts'
import { followModuleCall } from '../module-requirements.ts'
import type { InputVariableLookup, TypedVariableLookup } from '../module-scope.ts'
import {
  createRequirementLocation,
  forkRequirementScan,
  InitRequirements,
  type RequirementScan,
} from '../requirement-scan.ts'
import { scanRootModule } from '../root-module.ts'
import { createInMemorySourceFileSystem, joinSourceTreePath, type SourceDirectory, SourceTree } from '../source-tree.ts'
import { HclNotConstantError, tryEvaluateHcl } from '../value.ts'
import { findVarInTfCliArgsEnv } from '../variable-arguments.ts'
import { AutoLoadedTfvars } from '../variable-files.ts'
import { TerragruntInitArguments } from './arguments.ts'
import { createExcludeFromCopyMatcher, overlayTerragruntUnitOnModule } from './copy.ts'
import { generateTerragruntFiles, type TerragruntGeneratedFilesByPath } from './generate.ts'
import { assertNoVariablesBlockSets, findTerragruntInput, type TerragruntConfigLayer } from './layers.ts'

type VariableSource = SourceDirectory & { readonly isExcluded?: (file: string) => boolean }

/** Terragrunt 1.3 keeps these names for its `variables` blocks, and deletes other files with them from its cache. */
const RESERVED_VARIABLE_FILE = /^terragrunt\.auto\.tfvars(?:\.json)?$/

/** How Terragrunt runs `init` for a unit: in which files, and with which variables. */
export class TerragruntInitScanner {
  readonly #unit: SourceDirectory
  readonly #layers: readonly TerragruntConfigLayer[]
  readonly #arguments: TerragruntInitArguments
  readonly #upgrades: boolean
  readonly #isExcluded: (path: string) => boolean
  readonly #outcomes: readonly TerragruntGeneratedFilesByPath[]

  /** Call this before the module is fetched, so that a scan that fetches nothing opens the same files. */
  static async prepare(unit: SourceDirectory, layers: readonly TerragruntConfigLayer[], scan: RequirementScan) {
    return new TerragruntInitScanner(unit, layers, scan, await generateTerragruntFiles(unit, layers, scan))
  }

  private constructor(
    unit: SourceDirectory,
    layers: readonly TerragruntConfigLayer[],
    scan: RequirementScan,
    outcomes: readonly TerragruntGeneratedFilesByPath[],
  ) {
    this.#unit = unit
    this.#layers = layers
    this.#arguments = new TerragruntInitArguments(unit, layers)
    this.#upgrades = this.#arguments.upgrades
    this.#isExcluded = createExcludeFromCopyMatcher(unit, layers, scan)
    this.#outcomes = outcomes
  }

  /**
   * Reads the module with the unit's files, once for each outcome of unknown conditions. `subdirectory` is the part of
   * a local source after `//`, and undefined for a remote source.
   */
  async read(module: SourceDirectory, scan: RequirementScan, subdirectory?: string): Promise<void> {
    const all: InitRequirements[] = []
    for (const generated of this.#outcomes) all.push(await this.#readCopy(module, generated, scan, subdirectory))
    // Keep the outcomes with the fewest errors: one that the client would reject is unlikely to be the real one.
    const countFaults = ({ problems }: InitRequirements) => problems.filter(({ kind }) => kind !== 'unknown').length
    const fewest = Math.min(...all.map(countFaults))
    const isSeparate = all.length > 1 || this.#ignoresOwnLock()
    for (const { providers, locked, calls, problems, called } of all.filter((each) => countFaults(each) === fewest)) {
      const { requirements } = isSeparate ? forkRequirementScan(scan) : scan
      requirements.providers.push(...providers)
      requirements.locked.push(...locked)
      requirements.calls.push(...calls)
      requirements.problems.push(...problems)
      for (const path of called) {
        const relative = posix.relative(module.tree.absolute(module.path), module.tree.absolute(path))
        if (module.tree === this.#unit.tree) requirements.called.add(path)
        if (!relative.startsWith('..')) requirements.called.add(joinSourceTreePath(this.#unit.path, relative))
      }
    }
  }

  /** Reads the unit over an empty module, so that the files that it calls are sent before its real module is known. */
  async openOwnFiles(scan: RequirementScan): Promise<void> {
    const requirements = { ...new InitRequirements(), called: scan.requirements.called }
    await this.read(
      { tree: new SourceTree(createInMemorySourceFileSystem(new Map())), path: '' },
      { ...scan, requirements },
    )
  }

  /** Whether Terragrunt copies or generates any `.tf` or `.tofu` file in the directory in which it runs `init`. */
  async addsModuleFiles(): Promise<boolean> {
    const { tree, path } = this.#unit
    const copied = ((await tree.files.list(path)) ?? []).filter((name) => !this.#isExcluded(name))
    const generated = this.#outcomes
      .flatMap((files) => [...files])
      .filter(([file, { action }]) => action !== 'remove' && !file.includes('/'))
      .map(([file]) => file)
    return [...copied, ...generated].some((name) => getTerraformFileKind(name) === 'module')
  }

  #ignoresOwnLock(): boolean {
    return (
      this.#upgrades || this.#isExcluded(LOCK_FILE_NAME) || this.#outcomes.some((files) => files.has(LOCK_FILE_NAME))
    )
  }

  #warnOfReservedFile(variable: string, scan: RequirementScan): void {
    const path = this.#layers.at(-1)?.path ?? this.#unit.path
    scan.requirements.problems.push({
      ...createRequirementLocation({ ...this.#unit, path }, 1, scan),
      kind: 'unknown',
      isWarning: true,
      reason: `var.${variable} may come from terragrunt.auto.tfvars or its JSON form, which Terragrunt 1.3 deletes before init`,
      remedy: 'Give that file another name that ends in .auto.tfvars or .auto.tfvars.json.',
    })
  }

  async #readCopy(
    module: SourceDirectory,
    generated: TerragruntGeneratedFilesByPath,
    scan: RequirementScan,
    subdirectory?: string,
  ): Promise<InitRequirements> {
    const unit = this.#unit
    const isExcluded = (path: string, from: 'unit' | 'module') => {
      if (path === LOCK_FILE_NAME && this.#upgrades) return true
      if (from === 'unit') return this.#isExcluded(path)
      return subdirectory !== undefined && this.#isExcluded(joinSourceTreePath(subdirectory, path))
    }
    const copy = overlayTerragruntUnitOnModule({ module, unit, generated, isExcluded })
    const given: InputVariableLookup = (name) => findTerragruntInput(this.#layers, name)
    const sources: VariableSource[] = [
      { ...module, isExcluded: (file) => isExcluded(file, 'module') },
      { ...unit, isExcluded: (file) => isExcluded(file, 'unit') },
      copy,
    ]
    const isOwnModule = module.tree === unit.tree && module.path === unit.path
    const inFiles = await readVariableFiles(sources.slice(isOwnModule ? 1 : 0), (name) =>
      this.#warnOfReservedFile(name, scan),
    )
    const { environment } = unit.tree.files
    const forced: TypedVariableLookup = (name, type) => {
      const lowerPrecedence = () => {
        const argument = findVarInTfCliArgsEnv(name, this.#arguments.environment())
        if (argument !== undefined) return type.read(argument)
        assertNoVariablesBlockSets(this.#layers, name)
        const inFile = inFiles(name)
        if (inFile !== undefined) return inFile
        // Unlike `inputs`, `env_vars` replaces an exported variable.
        const inEnvVars = this.#arguments.environmentVariable(name)
        return inEnvVars === undefined ? undefined : type.read(inEnvVars)
      }
      const value = tryEvaluateHcl(() => this.#arguments.variable(name, type) ?? lowerPrecedence())
      if (!(value instanceof HclNotConstantError)) return value
      // Not `TF_VAR_…`: arguments, variable files and `env_vars` override that.
      const declared = findVarInTfCliArgsEnv(name, environment)
      const remedy = `Pass --env 'TF_CLI_ARGS=-var ${name}=VALUE' with the value that init gets.`
      if (declared === undefined) throw new HclNotConstantError(value.message, value.remedy ?? remedy)
      return type.read(declared)
    }
    const { called } = scan.requirements
    const requirements: InitRequirements = {
      ...scan.requirements,
      providers: [],
      locked: [],
      calls: [],
      problems: [],
      called: new Set(),
    }
    await scanRootModule(
      copy,
      { ...scan, requirements },
      { given, forced, testDirectory: this.#arguments.testDirectory },
    )
    // Generated files cannot reach the repository by a relative path, so they use an absolute one.
    for (const { source, follow, version, ...origin } of requirements.calls) {
      if (!posix.isAbsolute(source)) continue
      const relative = `./${posix.relative(unit.tree.absolute(unit.path), joinPosixPath(source))}`
      await followModuleCall(
        { from: unit, source: relative, version, origin },
        { ...scan, requirements: { ...requirements, called } },
        follow,
      )
    }
    const calls = requirements.calls.filter(({ source }) => !posix.isAbsolute(source))
    const problems = requirements.problems.map((problem) => {
      const file = [...generated.values()].find(({ label }) => label === problem.file)
      return (problem.kind !== 'unknown' && file?.unknownValueProblem?.()) || problem
    })
    return { ...requirements, calls, problems }
  }
}

/** The mirror gets the variable files of a directory merged, so it cannot know which directory takes precedence. */
async function readVariableFiles(
  directories: readonly VariableSource[],
  onReservedFile: (variable: string) => void,
): Promise<InputVariableLookup> {
  const all: AutoLoadedTfvars[] = []
  for (const each of directories) all.push(AutoLoadedTfvars.of(each, (await each.tree.files.list(each.path)) ?? []))
  const find = (files: AutoLoadedTfvars, name: string, isExcluded: VariableSource['isExcluded']) => {
    const value = files.get(name, isExcluded)
    if (value === undefined) return undefined
    const isDeleted = (file: string) => RESERVED_VARIABLE_FILE.test(file) || isExcluded?.(file) === true
    if (tryEvaluateHcl(() => files.get(name, isDeleted)) !== value) onReservedFile(name)
    return value
  }
  return (name) => {
    const [value, ...others] = all
      .map((files, n) => find(files, name, directories[n]?.isExcluded))
      .filter((each) => each !== undefined)
    if (others.every((other) => other === value)) return value
    throw new HclNotConstantError(
      `var.${name} differs between the variable files of the unit and those that it replaces or adds to`,
    )
  }
}
