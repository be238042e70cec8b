import { getOrCompute } from '../../../base/get-or-compute.ts'
import { createLazyHclObject, type HclEvaluationScope } from '../evaluation.ts'
import { getBlocksOfType, type HclBlock, type HclBody, type HclExpressionWithLine } from '../hcl-body.ts'
import { HclFileError } from '../hcl-file-error.ts'
import type { HclJsonBlockSchema } from '../json-syntax.ts'
import { createHclFileFunctions } from '../module-scope.ts'
import { useRunnerVariable } from '../runner-variables.ts'
import { chargeScan, SCAN_STEPS } from '../scan-budget.ts'
import { getSourceTreeParentPath, joinSourceTreePath, type SourceTree } from '../source-tree.ts'
import {
  asHclBoolean,
  asHclNumber,
  asHclObject,
  asHclString,
  createHclObject,
  HclNotConstantError,
  type HclObjectValue,
  type HclValue,
  lazyHclValue,
} from '../value.ts'
import { createWithheldTfVarError, WITHHELD_TF_VAR_VALUE } from '../withheld-tf-var.ts'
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

const SCHEMA: HclJsonBlockSchema = {
  terraform: {
    labels: 0,
    blocks: { extra_arguments: { labels: 1 }, before_hook: { labels: 1 }, after_hook: { labels: 1 } },
  },
  locals: { labels: 0 },
  include: { labels: 0 },
  generate: { labels: 1 },
  feature: { labels: 1 },
  variables: { labels: 0 },
}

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
  'stack',
  'unit',
  'variables',
]

/** A Terragrunt configuration file. Only functions without side effects are evaluated: nothing is ever run. */
export class TerragruntFile implements TerragruntConfigLayer {
  readonly path: string
  readonly body: HclBody
  readonly scope: HclEvaluationScope
  readonly #context: TerragruntContext
  readonly #tree: SourceTree
  readonly #names = new Map<string, () => HclValue>()
  readonly #included = new Map<HclBlock, () => TerragruntFile>()
  /** The results of `#included` so far. */
  readonly #opened: TerragruntFile[] = []

  /** @throws HclFileError */
  constructor(path: string, context: TerragruntContext) {
    const { tree } = context.directory
    this.path = path
    this.body = tree.parseOnce('terragrunt', path, SCHEMA, (body) => body)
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
    const locals = () => createLazyHclObject(listLocals(this.body), () => this.scope)
    this.#names.set('local', lazyHclValue(locals))
    this.#names.set(
      'include',
      lazyHclValue(() => this.#exposed()),
    )
    this.#names.set(
      'feature',
      lazyHclValue(() => this.#features()),
    )
    this.#names.set('values', this.#context.values)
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

  #includedPath({ body }: HclBlock): string {
    return this.#tree.resolve(this.#context.directory.path, asHclString(evaluateTerragruntArgument(this, 'path', body)))
  }

  #open(path: string, context: TerragruntContext): TerragruntFile {
    try {
      return new TerragruntFile(path, context)
    } catch (error) {
      if (!(error instanceof HclFileError)) throw error
      const location = [this.#tree.describe(path), error.line].filter(Boolean).join(':')
      const isMissing = this.#tree.files.exists?.(path) === false
      throw isMissing
        ? new HclNotConstantError(`${location} does not exist`, TERRAGRUNT_MISSING_FILE_REMEDY)
        : new HclNotConstantError(`${location}: ${error.message}`)
    }
  }

  /** The file as `include.NAME` and `read_terragrunt_config()` return it. */
  #asValue(): HclObjectValue {
    const layers = lazyHclValue(() => [...this.includes.flatMap((block) => this.layersOf(block)), this])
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

  #features(): HclObjectValue {
    const files = [...this.includes.map((block) => this.included(block)), this]
    return new Map(
      files.flatMap((file) =>
        getBlocksOfType(file.body, 'feature').map(({ labels: [name = ''], body }) => [
          name,
          () =>
            createHclObject({ value: () => this.#feature(name, evaluateTerragruntArgument(file, 'default', body)) }),
        ]),
      ),
    )
  }

  /** The value of a feature flag. A value from the environment gets the type of the default. */
  #feature(name: string, fallback: HclValue): HclValue {
    useRunnerVariable('TG_FEATURE')
    const { environment } = this.#tree.files
    const flags = (environment?.get('TG_FEATURE') ?? environment?.get('TERRAGRUNT_FEATURE'))?.split(',') ?? []
    const given = flags
      .findLast((flag) => flag.trim().startsWith(`${name}=`))
      ?.replace(/^[^=]*=/, '')
      .trim()
    if (given === undefined) return fallback
    if (given === WITHHELD_TF_VAR_VALUE) throw createWithheldTfVarError('TG_FEATURE')
    if (typeof fallback === 'boolean') return asHclBoolean(given)
    if (typeof fallback === 'number') return asHclNumber(given)
    return given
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
    const { directory } = this.#context
    const named = tree.resolve(directory.path, written)
    if (!tree.exists(named)) {
      return fallback === undefined
        ? throwCatchableHclError('read_terragrunt_config() does not find its file', TERRAGRUNT_MISSING_FILE_REMEDY)
        : fallback
    }
    const inside = joinSourceTreePath(named, 'terragrunt.hcl')
    const path = !tree.files.read(named) && tree.files.exists?.(inside) ? inside : named
    if (tree.files.read(path) === undefined) throw tree.createUnknownFileError()
    const file = this.#open(path, {
      ...this.#context,
      directory: { tree, path: getSourceTreeParentPath(path) },
      isIncluded: false,
    })
    return path.endsWith('terragrunt.values.hcl')
      ? createLazyHclObject(file.body.attributes, () => file.scope)
      : file.#asValue()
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
