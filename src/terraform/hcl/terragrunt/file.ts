import { posix } from 'node:path'
import { type Definition, evaluate, lazyObject, type Scope } from '../evaluation.ts'
import { parseTemplate } from '../expression-syntax.ts'
import { FileFault, withinLimits } from '../file-fault.ts'
import { type Functions, PURE_FUNCTIONS } from '../functions.ts'
import { blocksOf, type HclBlock, type HclBody } from '../hcl-body.ts'
import type { JsonSchema } from '../json-syntax.ts'
import { fileFunctions } from '../module-scope.ts'
import { type Directory, joinPath, parentOf, type SourceTree } from '../source-tree.ts'
import {
  asBoolean,
  asNumber,
  asObject,
  asString,
  EvaluationError,
  isObject,
  lazy,
  NotConstant,
  type ObjectValue,
  objectOf,
  type Value,
} from '../value.ts'
import { argumentOf, argumentsOf, findInput, findSetting, generateSettingsOf, type Layer } from './layers.ts'
import { readVariableFile } from './variable-file.ts'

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
const MISSING_FILE = 'Add the missing file, or skip the unit with --exclude.'

/** The unit or stack that a file is evaluated for. */
export interface TerragruntContext {
  /** What `get_terragrunt_dir()` returns, and where the search in parent directories begins. */
  readonly directory: Directory
  /** The files of the same tree, as functions see them. */
  readonly visible: SourceTree
  /** The directory of the unit, also in files that `read_terragrunt_config()` reads. */
  readonly original: string
  /** What the stack gives the unit. */
  readonly values: () => Value
  /** True in a file that the unit includes. */
  readonly isIncluded?: boolean
}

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
    this.body = tree.once(`terragrunt ${path}`, () => tree.keep(tree.parse(path, SCHEMA)))
    this.#context = context
    this.#tree = tree
    const locals = blocksOf(this.body, 'locals').flatMap(({ body }) => [...body.attributes])
    this.scope = {
      names: objectOf({
        local: lazy(() => lazyObject(locals, () => this.scope)),
        include: lazy(() => this.#exposed()),
        feature: lazy(() => this.#features()),
        values: context.values,
      }),
      functions: { ...fileFunctions({ tree: context.visible, path: parentOf(path) }), ...this.#functions() },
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

  #functions(): Functions {
    const tree = this.#tree
    const { directory, original } = this.#context
    const own = tree.absolute(directory.path)
    const relative = (from: string, to: string) => posix.relative(from, to) || '.'
    const workTree = () => tree.files.location?.workTree ?? fail('the directory is not in a git work tree')
    return {
      abspath: (path) => posix.resolve(own, asString(path)),
      find_in_parent_folders: (name = '', fallback) =>
        this.#findAbove(asString(name) || 'terragrunt.hcl') ??
        fallback ??
        fail('find_in_parent_folders() does not find its file', MISSING_FILE),
      get_env(name, fallback) {
        const value = tree.files.environment?.get(asString(name)) ?? fallback
        if (value !== undefined) return value
        throw new NotConstant(
          `it needs the environment variable ${asString(name)}`,
          `Pass --env ${asString(name)}=VALUE.`,
        )
      },
      get_original_terragrunt_dir: () => tree.absolute(original),
      get_parent_terragrunt_dir: (name) => this.#parentDirectory(name),
      get_path_from_repo_root: () => relative(workTree(), own),
      get_path_to_repo_root: () => relative(own, workTree()),
      get_repo_root: workTree,
      get_terraform_commands_that_need_input: () => ['apply', 'import', 'init', 'plan', 'refresh'],
      get_terraform_commands_that_need_locking: () => [
        'apply',
        'destroy',
        'import',
        'plan',
        'refresh',
        'taint',
        'untaint',
      ],
      get_terraform_commands_that_need_parallelism: () => ['apply', 'plan', 'destroy'],
      get_terraform_commands_that_need_vars: () => ['apply', 'console', 'destroy', 'import', 'plan', 'push', 'refresh'],
      get_terragrunt_dir: () => own,
      jsondecode: (text) => (isObject(text) ? text : (PURE_FUNCTIONS.jsondecode?.(text) ?? null)),
      mark_as_read: asString,
      path_relative_from_include: (name) => relative(own, this.#parentDirectory(name)),
      path_relative_to_include: (name) => relative(this.#parentDirectory(name), own),
      read_terragrunt_config: (path, fallback) => this.#readConfig(asString(path), fallback),
      // Terragrunt returns JSON text, which would need every value of the file. `jsondecode` takes the object instead.
      read_tfvars_file: (written) => {
        const path = tree.resolve(directory.path, asString(written))
        if (!this.#exists(path)) fail('read_tfvars_file() does not find its file', MISSING_FILE)
        return readVariableFile(tree.files, path)
      },
      templatefile: (path = null, variables = null) => {
        const { expression, scope } = openTemplate(this.scope, path, variables)
        return evaluate(expression, scope)
      },
    }
  }

  #findAbove(name: string): string | undefined {
    const tree = this.#tree
    let isCertain = true
    for (let directory = tree.absolute(this.#context.directory.path); directory !== posix.dirname(directory); ) {
      directory = posix.dirname(directory)
      const candidate = posix.join(directory, name)
      const exists = this.#context.visible.files.exists?.(tree.resolve('', candidate))
      if (exists) return candidate
      isCertain &&= exists === false
    }
    return isCertain ? undefined : unavailable()
  }

  #exists(path: string): boolean {
    return this.#context.visible.files.exists?.(path) ?? unavailable()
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
    if (!this.#exists(named)) {
      return fallback === undefined ? fail('read_terragrunt_config() does not find its file', MISSING_FILE) : fallback
    }
    const inside = joinPath(named, 'terragrunt.hcl')
    const path = !tree.files.read(named) && visible.files.exists?.(inside) ? inside : named
    if (visible.files.read(path) === undefined) unavailable()
    const file = this.#open(path, { ...this.#context, directory: { tree, path: parentOf(path) }, isIncluded: false })
    return path.endsWith('terragrunt.values.hcl') ? lazyObject(file.body.attributes, () => file.scope) : file.#asValue()
  }
}

/** The template that `templatefile()` evaluates in `scope`, with its variables. @throws NotConstant */
export function openTemplate({ functions = {} }: Scope, path: Value, variables: Value): Definition {
  const text = asString(functions.file?.(path))
  try {
    return {
      expression: withinLimits(text, () => parseTemplate(text)),
      scope: { names: asObject(variables), functions },
    }
  } catch (error) {
    throw error instanceof FileFault
      ? new NotConstant(`its template is invalid at line ${error.line ?? 1}: ${error.message}`)
      : error
  }
}

function unavailable(): never {
  throw new NotConstant('it needs a file that was not sent to the mirror')
}

function fail(reason: string, remedy?: string): never {
  throw new EvaluationError(reason, remedy)
}
