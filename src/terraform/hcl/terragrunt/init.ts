import { posix } from 'node:path'
import { LOCK_FILE } from '../lock-file.ts'
import { followCall, readRootModule } from '../module-needs.ts'
import type { Inputs, TypedInputs } from '../module-scope.ts'
import { Needs, type Reading, readSeparately } from '../needs.ts'
import { type Directory, filesInMemory, joinPath, SourceTree } from '../source-tree.ts'
import { attempt, NotConstant } from '../value.ts'
import { findVariableArgument } from '../variable-arguments.ts'
import { VariableFiles } from '../variable-files.ts'
import { InitArguments } from './arguments.ts'
import { copyUnit, readExclusions } from './copy.ts'
import { type GeneratedFiles, generateFiles } from './generate.ts'
import { findInput, type Layer } from './layers.ts'
import type { VisibleFiles } from './visible-files.ts'

type VariableSource = Directory & { readonly isExcluded?: (file: string) => boolean }

/** How Terragrunt runs `init` for a unit: in which files, and with which variables. */
export class UnitInit {
  readonly #unit: Directory
  readonly #layers: readonly Layer[]
  readonly #arguments: InitArguments
  readonly #upgrades: boolean
  readonly #isExcluded: (path: string) => boolean
  readonly #outcomes: readonly GeneratedFiles[]

  /** Call this before the module is fetched, so that a scan that fetches nothing opens the same files. */
  static async prepare(unit: Directory, layers: readonly Layer[], visible: VisibleFiles, scan: Reading) {
    return new UnitInit(unit, layers, visible, scan, await generateFiles(unit, layers, scan))
  }

  private constructor(
    unit: Directory,
    layers: readonly Layer[],
    visible: VisibleFiles,
    scan: Reading,
    outcomes: readonly GeneratedFiles[],
  ) {
    this.#unit = unit
    this.#layers = layers
    this.#arguments = new InitArguments({ tree: visible.tree, path: unit.path }, layers)
    this.#upgrades = this.#arguments.upgrades
    this.#isExcluded = readExclusions(unit, layers, scan)
    this.#outcomes = outcomes
  }

  /**
   * Reads the module with the unit's files, once for each outcome of unknown conditions. `subdirectory` is the part of
   * a local source after `//`, and undefined for a remote source.
   */
  async read(module: Directory, scan: Reading, subdirectory?: string): Promise<void> {
    const all: Needs[] = []
    for (const generated of this.#outcomes) all.push(await this.#readCopy(module, generated, scan, subdirectory))
    // Discard outcomes that the client would reject, unless it would reject all of them.
    const countFaults = ({ problems }: Needs) => problems.filter(({ kind }) => kind !== 'unknown').length
    const fewest = Math.min(...all.map(countFaults))
    const isSeparate = all.length > 1 || this.#ignoresOwnLock()
    for (const { providers, locked, calls, problems, called } of all.filter((each) => countFaults(each) === fewest)) {
      const { needs } = isSeparate ? readSeparately(scan) : scan
      needs.providers.push(...providers)
      needs.locked.push(...locked)
      needs.calls.push(...calls)
      needs.problems.push(...problems)
      for (const path of called) {
        const relative = posix.relative(module.tree.absolute(module.path), module.tree.absolute(path))
        if (module.tree === this.#unit.tree) needs.called.add(path)
        if (!relative.startsWith('..')) needs.called.add(joinPath(this.#unit.path, relative))
      }
    }
  }

  /** Reads the unit over an empty module, so that the files that it calls are sent before its real module is known. */
  async openOwnFiles(scan: Reading): Promise<void> {
    const needs = { ...new Needs(), called: scan.needs.called }
    await this.read({ tree: new SourceTree(filesInMemory(new Map())), path: '' }, { ...scan, needs })
  }

  #ignoresOwnLock(): boolean {
    return this.#upgrades || this.#isExcluded(LOCK_FILE) || this.#outcomes.some((files) => files.has(LOCK_FILE))
  }

  async #readCopy(module: Directory, generated: GeneratedFiles, scan: Reading, subdirectory?: string): Promise<Needs> {
    const unit = this.#unit
    const isExcluded = (path: string, from: 'unit' | 'module') => {
      if (path === LOCK_FILE && this.#upgrades) return true
      if (from === 'unit') return this.#isExcluded(path)
      return subdirectory !== undefined && this.#isExcluded(joinPath(subdirectory, path))
    }
    const copy = copyUnit({ module, unit, generated, isExcluded })
    const given: Inputs = (name) => this.#arguments.environmentVariable(name) ?? findInput(this.#layers, name)
    const sources: VariableSource[] = [
      { ...module, isExcluded: (file) => isExcluded(file, 'module') },
      { ...unit, isExcluded: (file) => isExcluded(file, 'unit') },
      copy,
    ]
    const inFiles = await readVariableFiles(
      sources.slice(module.tree === unit.tree && module.path === unit.path ? 1 : 0),
    )
    const { environment } = unit.tree.files
    const forced: TypedInputs = (name, type) => {
      const lowerPrecedence = () => {
        const argument = findVariableArgument(name, this.#arguments.environment())
        return argument === undefined ? inFiles(name) : type.read(argument)
      }
      const value = attempt(() => this.#arguments.variable(name, type) ?? lowerPrecedence())
      if (!(value instanceof NotConstant)) return value
      // Not `TF_VAR_…`: arguments and variable files override that.
      const declared = findVariableArgument(name, environment)
      const remedy = `Pass --env 'TF_CLI_ARGS=-var ${name}=VALUE' with the value that init gets.`
      if (declared === undefined) throw new NotConstant(value.message, value.remedy ?? remedy)
      return type.read(declared)
    }
    const { called } = scan.needs
    const needs: Needs = { ...scan.needs, providers: [], locked: [], calls: [], problems: [], called: new Set() }
    await readRootModule(copy, { ...scan, needs }, given, forced)
    // Generated files cannot reach the repository by a relative path, so they use an absolute one.
    for (const { source, follow, version, ...origin } of needs.calls) {
      if (!posix.isAbsolute(source)) continue
      const relative = `./${posix.relative(unit.tree.absolute(unit.path), source)}`
      await followCall(
        { from: unit, source: relative, version, origin },
        { ...scan, needs: { ...needs, called } },
        follow,
      )
    }
    const calls = needs.calls.filter(({ source }) => !posix.isAbsolute(source))
    const problems = needs.problems.map((problem) => {
      const file = [...generated.values()].find(({ label }) => label === problem.file)
      return (problem.kind !== 'unknown' && file?.unknownValueProblem?.()) || problem
    })
    return { ...needs, calls, problems }
  }
}

/** The mirror gets the variable files of a directory merged, so it cannot know which directory takes precedence. */
async function readVariableFiles(directories: readonly VariableSource[]): Promise<Inputs> {
  const all: VariableFiles[] = []
  for (const each of directories) all.push(VariableFiles.of(each, (await each.tree.files.list(each.path)) ?? []))
  return (name) => {
    const [value, ...others] = all
      .map((files, n) => files.get(name, directories[n]?.isExcluded))
      .filter((each) => each !== undefined)
    if (others.every((other) => other === value)) return value
    throw new NotConstant(
      `var.${name} differs between the variable files of the unit and those that it replaces or adds to`,
    )
  }
}
