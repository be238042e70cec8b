import { isMirrorError } from '../../base/errors.ts'
import { getOrCompute } from '../../base/get-or-compute.ts'
import { DEFAULT_REGISTRIES } from '../protocol/default-registry.ts'
import type { Hostname } from '../protocol/hostname.ts'
import type { ProviderAddress } from '../protocol/provider-address.ts'
import { parseVersionConstraint } from '../protocol/versions/version-constraint.ts'
import type {
  HclConstantString,
  ImplicitProviderRequirement,
  ModuleCallBlock,
  ProviderBlock,
  RequiredProviderEntry,
  RequiredProviderExpressions,
  TerraformFileDeclarations,
  VariableDeclaration,
} from './configuration-file.ts'
import { CHILD_MODULE_IMPORT_BLOCK_KEY } from './configuration-file.ts'
import type { HclBlock, HclExpressionWithLine } from './hcl-body.ts'
import { type ProviderRequirement, ProviderRequirementSet } from './provider-requirements.ts'
import { getImpliedProviderSource, parseProviderSource } from './provider-source.ts'
import { type FileAndLine, hclFileErrorToProblem, type RequirementScanProblem } from './requirement-scan.ts'
import { chargeScan, SCAN_STEPS } from './scan-budget.ts'

/** The merged declarations of all files of one module. Module calls are not followed. */
export interface ModuleConfiguration extends Pick<TerraformFileDeclarations, 'locals' | 'variables' | 'hasBackend'> {
  readonly providers: readonly ProviderRequirement[]
  readonly computedProviders: readonly ComputedProvider[]
  readonly calls: readonly WithFile<ModuleCallBlock>[]
  /** The `symbols` blocks. */
  readonly libraries: readonly WithFile<HclBlock>[]
  readonly problems: readonly RequirementScanProblem[]
}

/** An entry of `required_providers` that is evaluated for each call of its module. */
export interface ComputedProvider extends FileAndLine {
  readonly name: string
  readonly expressions: RequiredProviderExpressions
  /** The `version` arguments of its `provider` blocks. */
  readonly blockConstraints: readonly string[]
}

/** More than any real module has. Further items are reported as one problem, so that results stay small. */
const MAX_ITEMS = 2_000
const MAX_PROBLEMS = 200

type WithFile<T> = T & { readonly file: string }

/** Merges the files of one module as clients do. An error in one file does not affect the others. */
export class HclModuleFileMerger {
  readonly #registry: Hostname
  readonly #requirements = new Map<string, WithFile<RequiredProviderEntry>[]>()
  readonly #providerBlocks = new Map<string, WithFile<ProviderBlock>>()
  readonly #uses = new Map<string, WithFile<ImplicitProviderRequirement>>()
  readonly #imports: WithFile<ImplicitProviderRequirement>[] = []
  readonly #calls = new Map<string, WithFile<ModuleCallBlock>>()
  /** By the name of a call. These are copies, because other modules share the parsed files. */
  readonly #overriddenArguments = new Map<string, Map<string, HclExpressionWithLine>>()
  readonly #libraries: WithFile<HclBlock>[] = []
  readonly #values = {
    locals: new Map<string, HclExpressionWithLine>(),
    variables: new Map<string, VariableDeclaration>(),
    hasBackend: false,
  }
  readonly #problems: RequirementScanProblem[] = []
  readonly #warnings: RequirementScanProblem[] = []

  /** `registry` is the default host of provider sources. */
  constructor(registry: Hostname) {
    this.#registry = registry
  }

  add(file: string, parse: () => TerraformFileDeclarations): void {
    const found = this.#read(file, parse)
    if (found === undefined) return
    for (const each of found.requirements) {
      const sameName = this.#requirements.get(each.name) ?? []
      sameName.push({ ...each, file })
      this.#requirements.set(each.name, sameName)
    }
    for (const each of found.providerBlocks) {
      this.#addOnce(this.#providerBlocks, `${each.name}.${each.alias}`, { ...each, file }, 'provider configuration')
    }
    for (const each of found.uses) {
      if (each.isImport) this.#imports.push({ ...each, file })
      else this.#addOnce(this.#uses, each.key, { ...each, file }, each.key)
    }
    for (const each of found.calls) this.#addOnce(this.#calls, each.name, { ...each, file }, `module ${each.name}`)
  }

  /** Applies an override file, which replaces only the arguments that it sets. */
  override(file: string, parse: () => TerraformFileDeclarations): void {
    const found = this.#read(file, parse)
    if (found === undefined) return
    for (const each of found.requirements) this.#requirements.set(each.name, [{ ...each, file }])
    for (const each of found.providerBlocks) {
      const key = `${each.name}.${each.alias}`
      const base = this.#providerBlocks.get(key)
      this.#providerBlocks.set(key, {
        ...(base ?? each),
        version: each.version ?? base?.version,
        file: base?.file ?? file,
      })
    }
    for (const each of found.uses) if (each.explicit) this.#uses.set(each.key, { ...each, file })
    for (const each of found.calls) this.#overrideCall(file, each)
  }

  /** Adds the `provider` blocks of a test file, which may repeat those of the module. */
  addTestProviders(file: string, parse: () => TerraformFileDeclarations): void {
    for (const each of this.#read(file, parse)?.providerBlocks ?? []) {
      this.#providerBlocks.set(`${file} ${each.name}.${each.alias}`, { ...each, file })
    }
  }

  merged(): ModuleConfiguration {
    const providers = new ProviderRequirementSet()
    const sources = this.#addRequirements(providers)
    const implied = new Map<string, ProviderAddress>()
    const sourceOf = (name: string) =>
      sources.has(name) ? sources.get(name) : getOrCompute(implied, name, () => this.#impliedSource(name))
    for (const block of this.#providerBlocks.values()) {
      const source = this.#orReport(block, () => sourceOf(block.name))
      const constraint = source && this.#constraint(block.file, block.version)
      if (source !== undefined) providers.add(source, constraint, block)
    }
    const isTofu = this.#registry === DEFAULT_REGISTRIES.tofu
    const imports = this.#imports.filter(
      ({ key }) => isTofu || (key !== CHILD_MODULE_IMPORT_BLOCK_KEY && !this.#uses.has(key)),
    )
    for (const use of [...this.#uses.values(), ...imports]) {
      const source = this.#orReport(use, () => sourceOf(use.provider))
      if (source !== undefined) providers.add(source, undefined, use)
    }
    return {
      ...this.#values,
      providers: this.#limit(providers.list(), 'providers'),
      computedProviders: this.#limit(this.#listComputedProviders(), 'computed providers'),
      calls: this.#limit([...this.#calls.values()], 'module calls'),
      libraries: this.#limit(this.#libraries, 'symbols blocks'),
      problems: [...this.#problems, ...this.#warnings].slice(0, MAX_PROBLEMS),
    }
  }

  #overrideCall(file: string, { name, line, attributes: overriding }: ModuleCallBlock): void {
    const base = this.#calls.get(name)
    if (base === undefined) return void this.#missingBase(file, `module ${name}`, line)
    chargeScan(overriding.size * SCAN_STEPS.copy)
    const attributes = getOrCompute(this.#overriddenArguments, name, () => {
      chargeScan(base.attributes.size * SCAN_STEPS.copy)
      return new Map(base.attributes)
    })
    for (const [argument, value] of overriding) attributes.set(argument, value)
    this.#calls.set(name, { ...base, attributes })
  }

  /** Returns the source for each local name, or undefined if the source is unknown. */
  #addRequirements(providers: ProviderRequirementSet): ReadonlyMap<string, ProviderAddress | undefined> {
    const sources = new Map<string, ProviderAddress | undefined>()
    for (const [name, declarations] of this.#requirements) {
      const explicit = declarations.find(({ source }) => source !== undefined)
      const isUnknown = declarations.some(({ faulty, expressions }) => faulty || expressions !== undefined)
      const first = declarations[0]
      if (first === undefined) continue
      const location = { file: (explicit ?? first).file, line: explicit?.source?.line ?? first.line }
      const source = isUnknown
        ? undefined
        : this.#orReport(location, () =>
            explicit?.source === undefined
              ? this.#impliedSource(name)
              : parseProviderSource(explicit.source.text, this.#registry),
          )
      sources.set(name, undefined)
      if (source === undefined) continue
      const problems = this.#problems.length
      const constraints = declarations.map(({ file, version }) => this.#constraint(file, version))
      // A version that is not understood must not become "any".
      if (this.#problems.length > problems) continue
      sources.set(name, source)
      for (const constraint of constraints) providers.add(source, constraint, first)
    }
    return sources
  }

  #listComputedProviders(): ComputedProvider[] {
    const blocks = Map.groupBy(this.#providerBlocks.values(), ({ name }) => name)
    return [...this.#requirements].flatMap(([name, declarations]) => {
      const computed = declarations.find(({ expressions }) => expressions !== undefined)
      if (computed?.expressions === undefined) return []
      const { file, line, expressions } = computed
      // Only Terraform 0.12 merges several entries, and it evaluates none.
      const other = declarations.find((each) => each !== computed)
      if (other !== undefined) {
        this.#addProblem(file, line, `Duplicate provider ${name}: it is also required at ${other.file}:${other.line}`)
        return []
      }
      const blockConstraints =
        blocks.get(name)?.flatMap((each) => this.#constraint(each.file, each.version) ?? []) ?? []
      return { name, file, line, expressions, blockConstraints }
    })
  }

  #constraint(file: string, version: HclConstantString | undefined): string | undefined {
    if (version === undefined) return undefined
    const known = this.#orReport({ file, line: version.line }, () => parseVersionConstraint(version.text))
    return known && version.text.trim()
  }

  #limit<T extends { readonly file: string; readonly line: number }>(items: T[], what: string): T[] {
    const beyond = items[MAX_ITEMS]
    if (beyond === undefined) return items
    // Added first, so that the limit on problems does not drop it.
    const reason = `Too large: of ${items.length} ${what}, those after the first ${MAX_ITEMS} are left out`
    this.#problems.unshift({ file: beyond.file, line: beyond.line, kind: 'unknown', reason })
    return items.slice(0, MAX_ITEMS)
  }

  #impliedSource(name: string): ProviderAddress {
    return parseProviderSource(getImpliedProviderSource(name), this.#registry)
  }

  #read(file: string, parse: () => TerraformFileDeclarations): TerraformFileDeclarations | undefined {
    try {
      const found = parse()
      chargeScan(SCAN_STEPS.file + countDeclarations(found) * SCAN_STEPS.copy)
      for (const { line, message } of found.faults) this.#addProblem(file, line, message)
      for (const warning of found.warnings) this.#warnings.push({ ...warning, file })
      for (const block of found.libraries) this.#libraries.push({ ...block, file })
      for (const [name, item] of found.locals) this.#values.locals.set(name, item)
      const { variables } = this.#values
      for (const [name, each] of found.variables) variables.set(name, { ...variables.get(name), ...each })
      this.#values.hasBackend ||= found.hasBackend
      return found
    } catch (error) {
      this.#problems.push(hclFileErrorToProblem(error, file))
      return undefined
    }
  }

  #orReport<T>({ file, line }: FileAndLine, work: () => T): T | undefined {
    try {
      return work()
    } catch (error) {
      if (!isMirrorError(error)) throw error
      this.#addProblem(file, line, error.message)
      return undefined
    }
  }

  #addOnce<T extends { readonly line: number }>(
    map: Map<string, WithFile<T>>,
    key: string,
    each: WithFile<T>,
    what: string,
  ) {
    const earlier = map.get(key)
    if (earlier === undefined) map.set(key, each)
    else
      this.#addProblem(
        each.file,
        each.line,
        `Duplicate ${what}: it is already defined at ${earlier.file}:${earlier.line}`,
      )
  }

  #missingBase(file: string, what: string, line: number): void {
    this.#addProblem(file, line, `Missing base to override: there is no ${what} in a file that is not an override`)
  }

  #addProblem(file: string, line: number | undefined, reason: string): void {
    this.#problems.push({ file, line: line ?? 1, kind: 'invalid', reason })
  }
}

function countDeclarations(found: TerraformFileDeclarations): number {
  const { requirements, providerBlocks, uses, calls, libraries, faults, warnings, locals, variables } = found
  const lists = [requirements, providerBlocks, uses, calls, libraries, faults, warnings]
  return lists.reduce((sum, { length }) => sum + length, locals.size + variables.size)
}
