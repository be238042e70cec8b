import { EMPTY_EVALUATION_SCOPE, evaluateExpression } from './evaluation.ts'
import { parseHclExpression } from './expression-syntax.ts'
import { type HclExpression, isExpressionKind } from './hcl-body.ts'
import { HclFileError } from './hcl-file-error.ts'
import { createRedactedValueScope } from './used-members.ts'
import {
  asHclBoolean,
  asHclList,
  asHclNumber,
  asHclObject,
  asHclString,
  CatchableHclError,
  HCL_LISTS_MARKED_AS_SETS,
  HclNotConstantError,
  type HclValue,
  lazyHclValue,
} from './value.ts'
import { createWithheldTfVarError, TF_VAR_PREFIX } from './withheld-tf-var.ts'

type Primitive = string | number | boolean

const PRIMITIVES: ReadonlyMap<string, (value: HclValue) => Primitive> = new Map(
  Object.entries({
    string: asHclString,
    number: asHclNumber,
    bool: (value: HclValue) => asHclBoolean(BITS.get(value) ?? value),
  }),
)
const BITS: ReadonlyMap<HclValue, boolean> = new Map(Object.entries({ 0: false, 1: true }))
/** A few lines of HCL can describe lists with billions of elements. */
const MAX_VALUES = 100_000
const ANY: HclExpression = { kind: 'name', name: 'any' }

/**
 * The `type` of one variable. Its methods throw `HclNotConstantError`, which HCL's `try` does not catch, because
 * clients reject such a value outright.
 */
export class VariableTypeConstraint {
  /** Clients reject a source or version that is derived from such a variable. */
  readonly isSensitive: boolean
  readonly #name: string
  /** How expressions refer to it. */
  readonly #reference: string
  readonly #type: HclExpression | undefined
  #converted = 0

  constructor(name: string, written: HclExpression | undefined, { isSensitive = false, prefix = 'var' } = {}) {
    this.isSensitive = isSensitive
    this.#name = name
    this.#reference = `${prefix}.${name}`
    // The JSON syntax has the type in a string.
    this.#type = typeof written === 'string' ? this.#parse(written, 'type') : written
  }

  /**
   * Interprets `TF_VAR_…` or `-var` as clients do. The text is an expression only if the variable has a non-primitive
   * type. A value that is not a string stands for its JSON, which is how Terragrunt passes it.
   */
  read(given: HclValue): HclValue {
    const type = this.#type
    const isLiteral = type === undefined || (isExpressionKind(type, 'name') && PRIMITIVES.has(type.name))
    if (isLiteral && given !== null && typeof given === 'object')
      throw new HclNotConstantError(
        `${this.#reference} gets its input as JSON text, which is not computed because unused members may be secret`,
        `Give the variable an object or list type, or pass --env TF_VAR_${this.#name}=JSON with the members that sources need.`,
      )
    if (isLiteral) return given === null ? null : String(given)
    if (typeof given !== 'string') return given
    const scope = createRedactedValueScope(() => {
      throw createWithheldTfVarError(TF_VAR_PREFIX + this.#name)
    })
    return this.#guard(() => evaluateExpression(this.#parse(given, 'value'), scope))
  }

  /** Converts a value, and fills in optional attributes. Members of objects stay unevaluated until they are used. */
  convert(value: HclValue): HclValue {
    return this.#guard(() => this.#convert(value, this.#type ?? ANY))
  }

  #convert(value: HclValue, type: HclExpression): HclValue {
    if (++this.#converted > MAX_VALUES) throw new HclNotConstantError(`${this.#reference} is too large`)
    if (value === null) return null
    const { name, args: [inner = ANY] = [] } = splitType(type)
    const primitive = PRIMITIVES.get(name)
    if (primitive !== undefined) return primitive(value)
    if (name === 'any') return value
    if (name === 'list' || name === 'set') {
      const items = unify(asHclList(value).map((item) => this.#convert(item, inner)))
      return name === 'set' ? this.#toSet(items) : items
    }
    if (name === 'tuple' && isExpressionKind(inner, 'list'))
      return asHclList(value).map((item, n) => this.#convert(item, inner.items[n]?.value ?? ANY))
    if (name === 'map')
      return new Map(Array.from(asHclObject(value), ([key, member]) => [key, this.#member(member, inner)]))
    if (name === 'object' && isExpressionKind(inner, 'object')) {
      const given = asHclObject(value)
      return new Map(inner.entries.map(({ key, value }) => [String(key), this.#member(given.get(String(key)), value)]))
    }
    throw new HclNotConstantError(`the type of ${this.#reference} is not understood`)
  }

  #member(given: (() => HclValue) | undefined, type: HclExpression): () => HclValue {
    const { name, args: [inner = ANY, fallback = null] = [] } = splitType(type)
    return lazyHclValue(() =>
      this.#guard(() => {
        if (name === 'optional')
          return this.#convert(given?.() ?? evaluateExpression(fallback, EMPTY_EVALUATION_SCOPE), inner)
        if (given === undefined) throw new CatchableHclError('a required attribute is missing')
        return this.#convert(given(), type)
      }),
    )
  }

  #toSet(items: readonly HclValue[]): HclValue {
    const distinct = [...new Set(items)]
    const primitives = distinct.filter((item) => typeof item !== 'object')
    if (distinct.length > 1 && primitives.length < distinct.length)
      throw new HclNotConstantError(`${this.#reference} has a set of objects or lists, which is not evaluated`)
    const set = distinct.length > 1 ? primitives.sort((a, b) => (a < b ? -1 : 1)) : distinct
    HCL_LISTS_MARKED_AS_SETS.add(set)
    return set
  }

  #parse(text: string, what: 'type' | 'value'): HclExpression {
    try {
      return parseHclExpression(text)
    } catch (error) {
      throw error instanceof HclFileError
        ? new HclNotConstantError(`the ${what} of ${this.#reference} is not valid HCL`)
        : error
    }
  }

  #guard(compute: () => HclValue): HclValue {
    try {
      return compute()
    } catch (error) {
      throw error instanceof CatchableHclError
        ? new HclNotConstantError(`${this.#reference} is invalid: ${error.message}`)
        : error
    }
  }
}

/** `list` alone means `list(any)`. */
function splitType(type: HclExpression): { readonly name: string; readonly args?: readonly HclExpression[] } {
  return isExpressionKind(type, 'call') || isExpressionKind(type, 'name') ? type : { name: '' }
}

/** All elements of a list have one type, so numbers and booleans beside a string become strings. */
function unify(items: readonly HclValue[]): readonly HclValue[] {
  if (!items.some((item) => typeof item === 'string')) return items
  return items.map((item) => (item === null ? null : asHclString(item)))
}
