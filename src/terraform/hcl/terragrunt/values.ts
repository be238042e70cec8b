import { createLazyHclObject, EMPTY_EVALUATION_SCOPE, evaluateExpression } from '../evaluation.ts'
import { getBlocksOfType, type HclBlock, type HclBody } from '../hcl-body.ts'
import { getSourceTreeParentPath, joinSourceTreePath, type SourceTree } from '../source-tree.ts'
import { assertHclInputIsNeeded } from '../unread-members.ts'
import {
  asHclBoolean,
  asHclObject,
  HclNotConstantError,
  type HclObjectValue,
  type HclValue,
  lazyHclValue,
} from '../value.ts'
import { VariableTypeConstraint } from '../variable-types.ts'
import { type TerragruntContext, throwCatchableHclError } from './functions.ts'
import type { TerragruntConfigLayer } from './layers.ts'
import { openReferencedFile, parseTerragruntFile } from './syntax.ts'

export const TERRAGRUNT_VALUES_FILE = 'terragrunt.values.hcl'

/** The `values` block of the first of these files that has one applies to the other files in its directory too. */
const DECLARING_FILES = ['terragrunt.hcl', 'terragrunt.hcl.json', 'terragrunt.stack.hcl']

const NO_VALUES_REMEDY =
  'A file gets only the values of its own directory. Set them in the stack, or skip the unit with --exclude.'

/** The `values` of one file. They are those of its own directory, also if a unit elsewhere includes or reads it. */
export class TerragruntFileValues {
  readonly #file: TerragruntConfigLayer
  readonly #context: TerragruntContext
  readonly #tree: SourceTree
  readonly #directory: string

  constructor(file: TerragruntConfigLayer, context: TerragruntContext) {
    this.#file = file
    this.#context = context
    this.#tree = context.directory.tree
    this.#directory = getSourceTreeParentPath(file.path)
    // A remote module may be the first to need a value. The command must have looked for these files by then.
    for (const name of [TERRAGRUNT_VALUES_FILE, ...DECLARING_FILES]) this.#has(name)
  }

  /** @throws HclNotConstantError */
  evaluate(): HclObjectValue {
    const block = this.#findValuesBlock()
    if (block === undefined)
      return this.#findGiven() ?? throwCatchableHclError('it needs the values of a stack', NO_VALUES_REMEDY)
    const given = lazyHclValue(() => this.#findGiven())
    return new Map(
      getBlocksOfType(block.body, 'value').map(({ labels: [name = ''], body }) => [
        name,
        lazyHclValue(() => applyDeclaration(name, body, given()?.get(name)?.())),
      ]),
    )
  }

  #findGiven(): HclObjectValue | undefined {
    // A stack writes its values over the values file of the source.
    const generated = this.#context.generatedValues.get(this.#directory)?.() ?? null
    if (generated !== null) return asHclObject(generated)
    const written = this.#parse(TERRAGRUNT_VALUES_FILE)
    return written && createLazyHclObject(written.attributes, () => this.#file.scope)
  }

  #findValuesBlock(): HclBlock | undefined {
    const [own] = getBlocksOfType(this.#file.body, 'values')
    if (own !== undefined) return own
    for (const name of DECLARING_FILES) {
      const body = this.#parse(name)
      const [block] = body === undefined ? [] : getBlocksOfType(body, 'values')
      if (block !== undefined) return block
    }
    return undefined
  }

  /** Undefined if that is unknown. Of a package, only the listing says that a file is missing. */
  #has(name: string): boolean | undefined {
    const { listing } = this.#context
    if (listing.directory === this.#directory) return listing.names.includes(name)
    return this.#tree.files.exists?.(joinSourceTreePath(this.#directory, name))
  }

  /** Undefined if the directory has no such file. */
  #parse(name: string): HclBody | undefined {
    if (this.#has(name) === false) return undefined
    const { listing } = this.#context
    const tree = this.#tree
    const path = joinSourceTreePath(this.#directory, name)
    if (listing.directory !== this.#directory) {
      assertHclInputIsNeeded()
      if (tree.files.read(path) === undefined) throw tree.createUnknownFileError()
    }
    return openReferencedFile(tree, path, () => parseTerragruntFile({ tree, path }))
  }
}

/** Applies the `default`, `nullable` and `type` of a `value` block. `given` is undefined if nothing sets the value. */
function applyDeclaration(name: string, { attributes }: HclBody, given: HclValue | undefined): HclValue {
  const constant = (argument: string) =>
    evaluateExpression(attributes.get(argument)?.value ?? null, EMPTY_EVALUATION_SCOPE)
  const type = new VariableTypeConstraint(name, attributes.get('type')?.value, { prefix: 'values' })
  if (given === null && asHclBoolean(constant('nullable') ?? false)) return null
  if (given !== null && given !== undefined) return type.convert(given)
  if (attributes.has('default')) return type.convert(constant('default'))
  // Terragrunt rejects the whole file, so `try` must not catch this.
  throw new HclNotConstantError(`values.${name} has no default, and nothing sets it`, NO_VALUES_REMEDY)
}
