import { posix } from 'node:path'
import { getOrCompute } from '../../../base/get-or-compute.ts'
import { createLazyHclObject, type HclEvaluationScope } from '../evaluation.ts'
import { getTerraformFileKind } from '../file-names.ts'
import { getBlocksOfType, type HclBlock, type HclBody, type HclExpressionWithLine } from '../hcl-body.ts'
import { createHclFileFunctions } from '../module-scope.ts'
import { chargeScan, SCAN_STEPS } from '../scan-budget.ts'
import { getSourceTreeParentPath, joinSourceTreePath, type SourceTree } from '../source-tree.ts'
import {
  asHclObject,
  asHclString,
  createHclObject,
  HclNotConstantError,
  type HclObjectValue,
  type HclValue,
  lazyHclValue,
} from '../value.ts'
import { createTerragruntFeatures } from './features.ts'
import {
  createTerragruntFunctions,
  TERRAGRUNT_MISSING_FILE_REMEDY,
  type TerragruntContext,
  throwCatchableHclError,
} from './functions.ts'
import {
  evaluateTerragruntArgument,
  findTerragruntArgumentOrBlock,
  findTerragruntInput,
  getTerragruntBlockArguments,
  listGenerateBlocks,
  type TerragruntConfigLayer,
} from './layers.ts'
import { createTerragruntCommandsObject, createTerragruntPathObject } from './path-and-commands.ts'
import { openReferencedFile, parseTerragruntFile } from './syntax.ts'
import { TERRAGRUNT_VALUES_FILE, TerragruntFileValues } from './values.ts'

/** The arguments and blocks that Terragrunt exposes as they are written, and those that are not evaluated here. */
const PLAIN_SETTINGS = [
  'download_dir',
  'iam_assume_role_duration',
  'iam_assume_role_session_name',
  'iam_role',
  'iam_web_identity_token',
  'prevent_destroy',
  'remote_state',
  'terraform_binary',
  'terraform_version_constraint',
  'terragrunt_version_constraint',
]
const OTHER_SETTINGS = [
  'catalog',
  'dependencies',
  'dependency',
  'engine',
  'errors',
  'exclude',
  'feature',
  'local',
  'outputs',
  'stack',
  'unit',
  'values',
  'variables',
]

/** A Terragrunt configuration file. Only functions without side effects are evaluated: nothing is ever run. */
export class TerragruntFile implements TerragruntConfigLayer {
  readonly path: string
  readonly body: HclBody
  readonly scope: HclEvaluationScope
  readonly #context: TerragruntContext
  readonly #tree: SourceTree
  readonly #values: TerragruntFileValues
  readonly #names = new Map<string, () => HclValue>()
  readonly #included = new Map<HclBlock, () => TerragruntFile>()
  /** The results of `#included` so far. */
  readonly #opened: TerragruntFile[] = []

  /** @throws HclFileError */
  constructor(path: string, context: TerragruntContext) {
    const { tree } = context.directory
    this.path = path
    this.body = parseTerragruntFile({ tree, path })
    this.#context = context
    this.#tree = tree
    const own = createTerragruntFunctions(context, {
      scope: () => this.scope,
      parentDirectory: (name) => this.#parentDirectory(name),
      readConfig: (named, fallback) => this.#readConfig(named, fallback),
    })
    this.scope = {
      names: this.#names,
      functions: { ...createHclFileFunctions({ tree, path: getSourceTreeParentPath(path) }), ...own },
    }
    this.#values = new TerragruntFileValues(this, context)
    this.#names.set('path', () => createTerragruntPathObject(path, context, this.scope))
    this.#names.set('commands', () => createTerragruntCommandsObject(this.scope))
    this.#resetNames()
  }

  /**
   * Frees the values that were computed in this file and in those that it includes or reads. They are computed again
   * if they are needed.
   */
  forgetValues(): void {
    this.#resetNames()
    for (const file of this.#opened) file.forgetValues()
  }

  #resetNames(): void {
    const computed = {
      local: () => createLazyHclObject(listLocals(this.body), () => this.scope),
      include: () => this.#exposed(),
      feature: () => createTerragruntFeatures(this.#layers(), this.#tree.files.environment),
      values: () => this.#values.evaluate(),
    }
    for (const [name, compute] of Object.entries(computed)) this.#names.set(name, lazyHclValue(compute))
  }

  /** Its `include` blocks. Included files cannot include others. */
  get includes(): HclBlock[] {
    return this.#context.isIncluded ? [] : getBlocksOfType(this.body, 'include')
  }

  /**
   * The file that an `include` block names.
   * @throws HclNotConstantError
   */
  included(block: HclBlock): TerragruntFile {
    const open = () => {
      const file = this.#open(this.#includedPath(block), { ...this.#context, isIncluded: true })
      this.#opened.push(file)
      return file
    }
    return getOrCompute(this.#included, block, () => lazyHclValue(open))()
  }

  /**
   * The layer that an `include` block adds to this file, unless it is not merged.
   * @throws HclNotConstantError
   */
  layersOf(block: HclBlock): TerragruntConfigLayer[] {
    const { path, body, scope } = this.included(block)
    const strategy = evaluateTerragruntArgument(this, 'merge_strategy', block.body)
    return strategy === 'no_merge' ? [] : [{ path, body, scope, isDeep: strategy === 'deep' }]
  }

  #layers(): TerragruntConfigLayer[] {
    return [...this.includes.flatMap((block) => this.layersOf(block)), this]
  }

  #includedPath({ body }: HclBlock): string {
    return this.#tree.resolve(this.#context.directory.path, asHclString(evaluateTerragruntArgument(this, 'path', body)))
  }

  #open(path: string, context: TerragruntContext): TerragruntFile {
    return openReferencedFile(this.#tree, path, () => new TerragruntFile(path, context))
  }

  /** The file as `include.NAME` and `read_terragrunt_config()` return it. */
  #asValue(): HclObjectValue {
    const layers = lazyHclValue(() => this.#layers())
    const unknown = (name: string) => (): never => {
      throw new HclNotConstantError(`it refers to ${name} of another file, which is not evaluated`)
    }
    const inputs = () => {
      const [only, ...more] = layers()
      if (only !== undefined && more.length === 0) return evaluateTerragruntArgument(only, 'inputs')
      const names = layers().flatMap((layer) => [
        ...asHclObject(evaluateTerragruntArgument(layer, 'inputs') ?? new Map()).keys(),
      ])
      return new Map(names.map((name) => [name, () => findTerragruntInput(layers(), name) ?? null]))
    }
    const terraform = (layer: TerragruntConfigLayer) =>
      getBlocksOfType(layer.body, 'terraform').flatMap((block) => [...getTerragruntBlockArguments(block, layer)])
    return new Map([
      ...PLAIN_SETTINGS.map((name) => [name, () => findTerragruntArgumentOrBlock(layers(), name)] as const),
      ...OTHER_SETTINGS.map((name) => [name, unknown(name)] as const),
      ...createHclObject({
        locals: () => this.scope.names.get('local')?.() ?? null,
        inputs: lazyHclValue(inputs),
        terraform: () => new Map(layers().flatMap(terraform)),
        generate: lazyHclValue(
          () =>
            new Map(
              layers()
                .flatMap(listGenerateBlocks)
                .map(({ label, settings }) => [label, settings]),
            ),
        ),
      }),
    ])
  }

  #exposed(): HclObjectValue {
    const bare = this.includes.find(({ labels }) => labels.length === 0)
    if (bare !== undefined && this.includes.length === 1) return this.included(bare).#asValue()
    return new Map(
      this.includes.map((block) => [block.labels[0] ?? '', lazyHclValue(() => this.included(block).#asValue())]),
    )
  }

  /** The directory of the included file: this one, or the one that the block `name` includes. */
  #parentDirectory(name: HclValue | undefined): string {
    const { directory, isIncluded } = this.#context
    const block = this.includes.find(({ labels }) => name === undefined || labels[0] === name)
    if (block !== undefined) return this.#tree.absolute(getSourceTreeParentPath(this.#includedPath(block)))
    return this.#tree.absolute(isIncluded ? getSourceTreeParentPath(this.path) : directory.path)
  }

  #readConfig(written: string, fallback: HclValue | undefined): HclValue {
    const tree = this.#tree
    const { directory, generatedValues } = this.#context
    const named = tree.resolve(directory.path, written)
    const isValuesFile = posix.basename(named) === TERRAGRUNT_VALUES_FILE
    const generated = isValuesFile ? (generatedValues.get(getSourceTreeParentPath(named))?.() ?? null) : null
    if (generated !== null) return generated
    if (!tree.exists(named)) {
      return fallback === undefined
        ? throwCatchableHclError('read_terragrunt_config() does not find its file', TERRAGRUNT_MISSING_FILE_REMEDY)
        : fallback
    }
    const inside = joinSourceTreePath(named, 'terragrunt.hcl')
    const path = !tree.files.read(named) && tree.files.exists?.(inside) ? inside : named
    if (tree.files.read(path) === undefined) throw tree.createUnknownFileError()
    const parent = getSourceTreeParentPath(path)
    const isStackFile = getTerraformFileKind(posix.basename(path))?.startsWith('terragruntStack')
    const file = this.#open(path, {
      ...this.#context,
      ...(isStackFile && { original: parent, isOfStack: true }),
      directory: { tree, path: parent },
      isIncluded: false,
      readFile: path,
    })
    return isValuesFile ? createLazyHclObject(file.body.attributes, () => file.scope) : file.#asValue()
  }
}

function listLocals(body: HclBody): ReadonlyMap<string, HclExpressionWithLine> {
  const all = getBlocksOfType(body, 'locals').map((block) => block.body.attributes)
  const [only] = all
  // Every unit opens the shared files again, so their one block is not copied.
  if (only !== undefined && all.length === 1) return only
  const locals = all.flatMap((attributes) => [...attributes])
  chargeScan((all.length + locals.length) * SCAN_STEPS.copy)
  return new Map(locals)
}
