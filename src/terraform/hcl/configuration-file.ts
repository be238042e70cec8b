import { EMPTY_EVALUATION_SCOPE } from './evaluation.ts'
import {
  getBlocksOfType,
  type HclBlock,
  type HclBody,
  type HclExpression,
  type HclExpressionWithLine,
  isExpressionKind,
} from './hcl-body.ts'
import { HclFileError } from './hcl-file-error.ts'
import type { HclJsonBlockSchema } from './json-syntax.ts'
import { evaluateHclStringArgument, type RequirementScanProblem } from './requirement-scan.ts'
import { findUnknownBlocksWithSource } from './unknown-blocks.ts'
import { CatchableHclError, HclNotConstantError, tryEvaluateHcl } from './value.ts'

export interface HclConstantString {
  readonly text: string
  readonly line: number
}

/** The providers and modules that one configuration file declares, before validation. Lines count from 1. */
export interface TerraformFileDeclarations {
  readonly requirements: RequiredProviderEntry[]
  readonly providerBlocks: ProviderBlock[]
  /** Resources, data sources and imports, which require a provider implicitly. */
  readonly uses: ImplicitProviderRequirement[]
  readonly calls: ModuleCallBlock[]
  /** The `symbols` blocks. */
  readonly libraries: HclBlock[]
  /** By name. */
  readonly locals: Map<string, HclExpressionWithLine>
  readonly variables: Map<string, VariableDeclaration>
  /** The file configures state storage, which only root modules do. */
  readonly hasBackend: boolean
  /** The parts that could not be understood. Everything else is valid. */
  readonly faults: HclFileError[]
  readonly warnings: readonly Omit<RequirementScanProblem, 'file'>[]
}

/** The arguments of a `variable` block that decide its value. */
export type VariableDeclaration = { readonly [Name in (typeof VARIABLE_ARGUMENTS)[number]]?: HclExpression }

/** An entry of `required_providers`. */
export interface RequiredProviderEntry {
  /** The local name of the provider in this module. */
  readonly name: string
  readonly source: HclConstantString | undefined
  readonly version: HclConstantString | undefined
  readonly line: number
  /** The entry is unusable, because part of it is invalid or not a constant. */
  readonly faulty: boolean
  /** Replaces `source` and `version` if either needs the locals or variables of the module. */
  readonly expressions?: RequiredProviderExpressions
}

export type RequiredProviderExpressions = Readonly<Record<'source' | 'version', HclExpressionWithLine | undefined>>

/** A `provider` block. */
export interface ProviderBlock {
  readonly name: string
  readonly alias: string
  readonly version: HclConstantString | undefined
  readonly line: number
}

/** A block whose type or `provider` argument names a provider. */
export interface ImplicitProviderRequirement {
  /** Identifies the block in its module and in override files, e.g. `resource aws_instance web`. */
  readonly key: string
  readonly provider: string
  /** True if the `provider` argument names the provider, rather than the resource type. */
  readonly explicit: boolean
  /**
   * True for an `import` block. Terraform needs its provider only if the target resource is neither declared in this
   * module nor in a child module.
   */
  readonly isImport: boolean
  readonly line: number
}

/** A `module` block. Its arguments are evaluated later, because they may depend on those of its caller. */
export interface ModuleCallBlock {
  readonly name: string
  readonly attributes: ReadonlyMap<string, HclExpressionWithLine>
  readonly line: number
}

/** The `ImplicitProviderRequirement.key` of an import into a child module. */
export const CHILD_MODULE_IMPORT_BLOCK_KEY = 'module'

const VARIABLE_ARGUMENTS = ['default', 'type', 'nullable', 'sensitive', 'const'] as const
const TYPED = { labels: 2 }

/** The blocks that `readFileDeclarations` reads. */
export const TF_JSON_BLOCK_SCHEMA: HclJsonBlockSchema = {
  terraform: { labels: 0, blocks: { required_providers: { labels: 0 }, backend: { labels: 1 }, cloud: { labels: 0 } } },
  required_providers: { labels: 0 },
  provider: { labels: 1 },
  module: { labels: 1 },
  symbols: { labels: 1 },
  variable: { labels: 1 },
  locals: { labels: 0 },
  resource: TYPED,
  data: TYPED,
  ephemeral: TYPED,
  action: TYPED,
  import: { labels: 0 },
  check: { labels: 1, blocks: { data: TYPED } },
}

const REQUIREMENT_KEYS: ReadonlySet<string> = new Set(['source', 'version', 'configuration_aliases'])
const BACKEND_BLOCKS: ReadonlySet<string> = new Set(['backend', 'cloud', 'state_store'])
const TYPED_BLOCKS: ReadonlySet<string> = new Set(['resource', 'data', 'ephemeral', 'action'])

/** Ignores blocks that concern neither providers nor modules. */
export function readFileDeclarations(body: HclBody): TerraformFileDeclarations {
  const file = new DeclarationReader()
  for (const block of body.blocks) file.read(block)
  return { ...file, warnings: findUnknownBlocksWithSource(body, 'module') }
}

class DeclarationReader implements Omit<TerraformFileDeclarations, 'warnings'> {
  readonly requirements: RequiredProviderEntry[] = []
  readonly providerBlocks: ProviderBlock[] = []
  readonly uses: ImplicitProviderRequirement[] = []
  readonly calls: ModuleCallBlock[] = []
  readonly libraries: HclBlock[] = []
  readonly locals = new Map<string, HclExpressionWithLine>()
  readonly variables = new Map<string, VariableDeclaration>()
  readonly faults: HclFileError[] = []
  hasBackend = false

  read(block: HclBlock): void {
    const { type, body } = block
    if (TYPED_BLOCKS.has(type)) this.#readTyped(block)
    else if (type === 'terraform') this.#readSettings(body)
    // Stacks have this block at the top level.
    else if (type === 'required_providers') this.#readRequirements(block, 'stack')
    else if (type === 'provider') this.#readProvider(block)
    else if (type === 'module') this.#readCall(block)
    else if (type === 'symbols') this.libraries.push(block)
    else if (type === 'locals') for (const [name, item] of body.attributes) this.locals.set(name, item)
    else if (type === 'variable') this.#readVariable(block)
    else if (type === 'check') for (const each of getBlocksOfType(body, 'data')) this.#readTyped(each)
    else if (type === 'import') this.#readImport(block)
  }

  #readSettings(body: HclBody): void {
    for (const each of getBlocksOfType(body, 'required_providers')) this.#readRequirements(each, 'module')
    this.hasBackend ||= body.blocks.some(({ type }) => BACKEND_BLOCKS.has(type))
  }

  #readVariable({ labels: [name], body }: HclBlock): void {
    const written = VARIABLE_ARGUMENTS.filter((each) => body.attributes.has(each))
    const declaration = Object.fromEntries(written.map((each) => [each, body.attributes.get(each)?.value]))
    if (name !== undefined) this.variables.set(name, declaration)
  }

  #readRequirements(block: HclBlock, owner: 'module' | 'stack'): void {
    for (const [name, item] of block.body.attributes) this.#readRequirement(name, item, owner)
  }

  #readRequirement(name: string, { value, line }: HclExpressionWithLine, owner: 'module' | 'stack'): void {
    const faults = this.faults.length
    const add = (source: HclConstantString | undefined, version: HclConstantString | undefined) =>
      this.requirements.push({ name, source, version, line, faulty: this.faults.length > faults })
    const version = `the version of the provider ${name}`
    // The form of Terraform 0.12: the version alone.
    if (!isExpressionKind(value, 'object'))
      return void add(undefined, this.#readConstantString({ value, line }, version))
    const entries = new Map(value.entries.map((entry) => [String(entry.key), entry]))
    const expressions = { source: entries.get('source'), version: entries.get('version') }
    if (owner === 'module' && Object.values(expressions).some(needsModuleScope)) {
      this.requirements.push({ name, source: undefined, version: undefined, line, faulty: false, expressions })
    } else {
      const source = this.#readConstantString(expressions.source, `the source of the provider ${name}`)
      add(source, this.#readConstantString(expressions.version, version))
    }
    // Checked after `add`, so that a key from a newer client does not invalidate the provider.
    for (const [key, item] of entries) {
      if (REQUIREMENT_KEYS.has(key)) continue
      this.#addFault(`Invalid required_providers object: ${name} has a source and a version, not ${key}`, item.line)
    }
  }

  #readProvider(block: HclBlock): void {
    const [name] = this.#labels(block, 1)
    if (name === undefined) return
    const alias =
      this.#readConstantString(block.body.attributes.get('alias'), `the alias of the provider ${name}`)?.text ?? ''
    const version = this.#readConstantString(
      block.body.attributes.get('version'),
      `the version of the provider ${name}`,
    )
    this.providerBlocks.push({ name, alias, version, line: block.line })
  }

  #readTyped(block: HclBlock): void {
    const [type, name] = this.#labels(block, 2)
    if (type === undefined || name === undefined) return
    this.#addUse(`${block.type} ${type} ${name}`, type, block)
  }

  #readImport(block: HclBlock): void {
    const to = block.body.attributes.get('to')
    const names = to === undefined ? [] : splitReference(to.value)
    const [type, name] = names.slice(-2)
    if (type !== undefined)
      this.#addUse(names[0] === 'module' ? CHILD_MODULE_IMPORT_BLOCK_KEY : `resource ${type} ${name}`, type, block)
  }

  #addUse(key: string, type: string, { type: blockType, body, line }: HclBlock): void {
    const argument = body.attributes.get('provider')
    const named = argument && splitReference(argument.value)[0]
    if (argument !== undefined && named === undefined) {
      this.#addFault('Invalid provider reference: expected a name such as aws or aws.west', argument.line)
    } else {
      const provider = named ?? impliedProvider(type)
      this.uses.push({ key, provider, explicit: named !== undefined, isImport: blockType === 'import', line })
    }
  }

  #readCall(block: HclBlock): void {
    const [name] = this.#labels(block, 1)
    if (name !== undefined) this.calls.push({ name, attributes: block.body.attributes, line: block.line })
  }

  #labels({ type, labels, line }: HclBlock, count: number): readonly string[] {
    if (labels.length === count) return labels
    const problem = labels.length < count ? 'Missing name' : 'Extraneous label'
    this.#addFault(`${problem} for ${type}: it has ${count === 1 ? 'one label' : `${count} labels`}`, line)
    return []
  }

  /** Treats `null` as unset. */
  #readConstantString(item: HclExpressionWithLine | undefined, what: string): HclConstantString | undefined {
    if (item === undefined) return undefined
    try {
      const text = evaluateHclStringArgument(item, EMPTY_EVALUATION_SCOPE)
      return text === undefined ? undefined : { text, line: item.line }
    } catch (error) {
      if (!(error instanceof HclNotConstantError)) throw error
      this.#addFault(`Unsuitable value: ${what} must be a constant string`, item.line)
      return undefined
    }
  }

  #addFault(reason: string, line: number): void {
    this.faults.push(new HclFileError(reason, line))
  }
}

/** False for a constant, and for an expression that fails in any scope. */
function needsModuleScope(item: HclExpressionWithLine | undefined): boolean {
  const result = tryEvaluateHcl(() => evaluateHclStringArgument(item, EMPTY_EVALUATION_SCOPE))
  return result instanceof HclNotConstantError && !(result instanceof CatchableHclError)
}

/** Returns `aws` and `west` for `aws.west[each.key]`, which JSON and old configurations write as a string. */
function splitReference(reference: HclExpression): string[] {
  if (typeof reference === 'string') {
    const names = reference.replace(/\[[^[\]]*\]/g, '')
    return /^[\p{ID_Start}_][\p{ID_Continue}.-]*/u.exec(names)?.[0].split('.') ?? []
  }
  const attributes: string[] = []
  let first: HclExpression = reference
  for (; isExpressionKind(first, 'index'); first = first.of) if (!first.hasBrackets) attributes.push(String(first.key))
  // In a reference, `null`, `true` and `false` are names.
  if (first === null || typeof first === 'boolean') return [String(first), ...attributes.reverse()]
  return isExpressionKind(first, 'name') ? [first.name, ...attributes.reverse()] : []
}

/** Returns `aws` for `aws_instance`. */
function impliedProvider(type: string): string {
  return type.split('_', 1)[0] ?? type
}
