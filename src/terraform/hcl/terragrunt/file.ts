import { lazyObject, type Scope } from '../evaluation.ts'
import { FileFault } from '../file-fault.ts'
import { blocksOf, type HclBlock, type HclBody } from '../hcl-body.ts'
import type { JsonSchema } from '../json-syntax.ts'
import { fileFunctions } from '../module-scope.ts'
import { joinPath, parentOf, type SourceTree } from '../source-tree.ts'
import {
  asBoolean,
  asNumber,
  asObject,
  asString,
  lazy,
  NotConstant,
  type ObjectValue,
  objectOf,
  type Value,
} from '../value.ts'
import { exists, fail, MISSING_FILE, type TerragruntContext, terragruntFunctions, unavailable } from './functions.ts'
import { argumentOf, argumentsOf, findInput, findSetting, generateSettingsOf, type Layer } from './layers.ts'

const SCHEMA: JsonSchema = {
  terraform: {
    labels: 0,
    blocks: { extra_arguments: { labels: 1 }, before_hook: { labels: 1 }, after_hook: { labels: 1 } },
  },
  locals: { labels: 0 },
  include: { labels: 0 },
  generate: { labels: 1 },
  feature: { labels: 1 },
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
]

/** A Terragrunt configuration file. Only functions without side effects are evaluated: nothing is ever run. */
export class TerragruntFile implements Layer {
  readonly path: string
  readonly body: HclBody
  readonly scope: Scope
  readonly #context: TerragruntContext
  readonly #tree: SourceTree
  readonly #included = new Map<HclBlock, TerragruntFile>()

  /** @throws FileFault */
  constructor(path: string, context: TerragruntContext) {
    const { tree } = context.directory
    this.path = path
    this.body = tree.memoize(`terragrunt ${path}`, () => tree.retain(tree.parse(path, SCHEMA)))
    this.#context = context
    this.#tree = tree
    const locals = blocksOf(this.body, 'locals').flatMap(({ body }) => [...body.attributes])
    const own = terragruntFunctions(context, {
      scope: () => this.scope,
      parentDirectory: (name) => this.#parentDirectory(name),
      readConfig: (named, fallback) => this.#readConfig(named, fallback),
    })
    this.scope = {
      names: objectOf({
        local: lazy(() => lazyObject(locals, () => this.scope)),
        include: lazy(() => this.#exposed()),
        feature: lazy(() => this.#features()),
        values: context.values,
      }),
      functions: { ...fileFunctions({ tree: context.visible, path: parentOf(path) }), ...own },
    }
  }

  /** Its `include` blocks. Included files cannot include others. */
  get includes(): HclBlock[] {
    return this.#context.isIncluded ? [] : blocksOf(this.body, 'include')
  }

  /** The file that an `include` block names. @throws NotConstant */
  included(block: HclBlock): TerragruntFile {
    const file =
      this.#included.get(block) ?? this.#open(this.#includedPath(block), { ...this.#context, isIncluded: true })
    this.#included.set(block, file)
    return file
  }

  /** The layer that an `include` block adds to this file, unless it is not merged. @throws NotConstant */
  layersOf(block: HclBlock): Layer[] {
    const { path, body, scope } = this.included(block)
    const strategy = argumentOf(this, 'merge_strategy', block.body)
    return strategy === 'no_merge' ? [] : [{ path, body, scope, isDeep: strategy === 'deep' }]
  }

  #includedPath({ body }: HclBlock): string {
    return this.#tree.resolve(this.#context.directory.path, asString(argumentOf(this, 'path', body)))
  }

  #open(path: string, context: TerragruntContext): TerragruntFile {
    try {
      return new TerragruntFile(path, context)
    } catch (error) {
      if (!(error instanceof FileFault)) throw error
      const place = [this.#tree.describe(path), error.line].filter(Boolean).join(':')
      const isMissing = context.visible.files.exists?.(path) === false
      throw isMissing
        ? new NotConstant(`${place} does not exist`, MISSING_FILE)
        : new NotConstant(`${place}: ${error.message}`)
    }
  }

  /** The file as `include.NAME` and `read_terragrunt_config()` return it. */
  #asValue(): ObjectValue {
    const layers = lazy(() => [...this.includes.flatMap((block) => this.layersOf(block)), this])
    const unknown = (name: string) => (): never => {
      throw new NotConstant(`it refers to ${name} of another file, which is not evaluated`)
    }
    const inputs = () => {
      const [only, ...more] = layers()
      if (only !== undefined && more.length === 0) return argumentOf(only, 'inputs')
      const names = layers().flatMap((layer) => [...asObject(argumentOf(layer, 'inputs') ?? new Map()).keys()])
      return new Map(names.map((name) => [name, () => findInput(layers(), name) ?? null]))
    }
    const terraform = (layer: Layer) =>
      blocksOf(layer.body, 'terraform').flatMap((block) => [...argumentsOf(block, layer)])
    return new Map([
      ...PLAIN_SETTINGS.map((name) => [name, () => findSetting(layers(), name)] as const),
      ...OTHER_SETTINGS.map((name) => [name, unknown(name)] as const),
      ...objectOf({
        locals: () => this.scope.names.get('local')?.() ?? null,
        inputs: lazy(inputs),
        terraform: () => new Map(layers().flatMap(terraform)),
        generate: lazy(
          () =>
            new Map(
              layers()
                .flatMap(generateSettingsOf)
                .map(({ label, settings }) => [label, settings]),
            ),
        ),
      }),
    ])
  }

  #exposed(): ObjectValue {
    const bare = this.includes.find(({ labels }) => labels.length === 0)
    if (bare !== undefined && this.includes.length === 1) return this.included(bare).#asValue()
    return new Map(this.includes.map((block) => [block.labels[0] ?? '', () => this.included(block).#asValue()]))
  }

  #features(): ObjectValue {
    const files = [...this.includes.map((block) => this.included(block)), this]
    return new Map(
      files.flatMap((file) =>
        blocksOf(file.body, 'feature').map(({ labels: [name = ''], body }) => [
          name,
          () => objectOf({ value: () => this.#feature(name, argumentOf(file, 'default', body)) }),
        ]),
      ),
    )
  }

  /** A value from the environment gets the type of the default. */
  #feature(name: string, fallback: Value): Value {
    const { environment } = this.#tree.files
    const flags = (environment?.get('TG_FEATURE') ?? environment?.get('TERRAGRUNT_FEATURE'))?.split(',') ?? []
    const given = flags
      .findLast((flag) => flag.trim().startsWith(`${name}=`))
      ?.replace(/^[^=]*=/, '')
      .trim()
    if (given === undefined) return fallback
    return typeof fallback === 'boolean' ? asBoolean(given) : typeof fallback === 'number' ? asNumber(given) : given
  }

  /** The directory of the included file: this one, or the one that the block `name` includes. */
  #parentDirectory(name: Value | undefined): string {
    const { directory, isIncluded } = this.#context
    const block = this.includes.find(({ labels }) => name === undefined || labels[0] === name)
    if (block !== undefined) return this.#tree.absolute(parentOf(this.#includedPath(block)))
    return this.#tree.absolute(isIncluded ? parentOf(this.path) : directory.path)
  }

  #readConfig(written: string, fallback: Value | undefined): Value {
    const tree = this.#tree
    const { directory, visible } = this.#context
    const named = tree.resolve(directory.path, written)
    if (!exists(this.#context, named)) {
      return fallback === undefined ? fail('read_terragrunt_config() does not find its file', MISSING_FILE) : fallback
    }
    const inside = joinPath(named, 'terragrunt.hcl')
    const path = !tree.files.read(named) && visible.files.exists?.(inside) ? inside : named
    if (visible.files.read(path) === undefined) unavailable()
    const file = this.#open(path, { ...this.#context, directory: { tree, path: parentOf(path) }, isIncluded: false })
    return path.endsWith('terragrunt.values.hcl') ? lazyObject(file.body.attributes, () => file.scope) : file.#asValue()
  }
}
