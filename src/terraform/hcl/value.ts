import { getOrCompute } from '../../base/get-or-compute.ts'
import { trackRunnerVariables, useRunnerVariable } from './runner-variables.ts'
import { chargeScan, SCAN_STEPS } from './scan-budget.ts'

/** The result of an expression. */
export type HclValue = string | number | boolean | null | readonly HclValue[] | HclObjectValue

/** Members are evaluated on first use, so an unknown member does not make the others unknown. */
export type HclObjectValue = ReadonlyMap<string, () => HclValue>

/** The lists that stand for sets. In a `for` expression, each of their elements is its own key. */
export const HCL_LISTS_MARKED_AS_SETS = new WeakSet<readonly HclValue[]>()

/** An expression has no constant value. The message says why, and never contains a value: it may be a secret. */
export class HclNotConstantError extends Error {
  /** What the user can do, if there is a remedy for this cause in particular. */
  readonly remedy: string | undefined

  constructor(reason: string, remedy?: string) {
    super(reason)
    this.remedy = remedy
  }
}

/** The client fails to evaluate the expression too, so `try` and `can` catch it. */
export class CatchableHclError extends HclNotConstantError {}

/**
 * Computes a value once, on first use. The returned function throws `HclNotConstantError` if the value depends on
 * itself.
 */
export function lazyHclValue<T>(compute: () => T): () => T {
  chargeScan(SCAN_STEPS.member)
  let known: { readonly value: T; readonly variables: readonly string[] } | undefined
  let isRunning = false
  return () => {
    known?.variables.forEach(useRunnerVariable)
    if (known !== undefined) return known.value
    if (isRunning) throw new HclNotConstantError('it refers to itself')
    isRunning = true
    try {
      known = trackRunnerVariables(compute)
      return known.value
    } finally {
      isRunning = false
    }
  }
}

/** The result of `compute`, or the reason why it has none. */
export function tryEvaluateHcl<T>(compute: () => T): T | HclNotConstantError {
  try {
    return compute()
  } catch (error) {
    if (error instanceof HclNotConstantError) return error
    throw error
  }
}

/** An object that calls `find` for any name besides those of its `members`. */
export class OnDemandHclObject extends Map<string, () => HclValue> {
  readonly #find: (name: string) => HclValue

  constructor(find: (name: string) => HclValue, members: Iterable<readonly [string, () => HclValue]> = []) {
    super(members)
    this.#find = find
  }

  override get(name: string): () => HclValue {
    const member = super.get(name) ?? lazyHclValue(() => this.#find(name))
    this.set(name, member)
    return member
  }
}

export function createHclObject(members: Readonly<Record<string, () => HclValue>>): HclObjectValue {
  return new Map(Object.entries(members))
}

/** Converts parsed JSON or YAML. */
export function jsonToHclValue(data: unknown): HclValue {
  if (typeof data !== 'object' || data === null) return (data ?? null) as HclValue
  chargeScan(SCAN_STEPS.member)
  if (Array.isArray(data)) return data.map(jsonToHclValue)
  const members = Object.entries(data)
  chargeScan(members.length * SCAN_STEPS.copy)
  return new Map(members.map(([name, member]) => [name, () => convertMember(member)]))
}

/** The values of members that are lists or objects. Thousands of units may read the same large member. */
const convertedMembers = new WeakMap<object, HclValue>()

function convertMember(data: unknown): HclValue {
  if (typeof data !== 'object' || data === null) return jsonToHclValue(data)
  return getOrCompute(convertedMembers, data, () => jsonToHclValue(data))
}

/**
 * The value of a member; null if it is not set.
 * @throws HclNotConstantError
 */
export function getHclMemberOrNull(object: HclValue, name: string): HclValue {
  return object === null ? null : (asHclObject(object).get(name)?.() ?? null)
}

/** True for an object or a map. */
export function isHclObject(value: HclValue | undefined): value is HclObjectValue {
  return value instanceof Map
}

/**
 * Numbers and booleans are converted, as clients do.
 * @throws CatchableHclError
 */
export function asHclString(value: HclValue | undefined): string {
  if (typeof value === 'object' || value === undefined) throw new CatchableHclError('a string is required')
  return String(value)
}

/** @throws CatchableHclError */
export function asHclNumber(value: HclValue | undefined): number {
  const number = typeof value === 'string' && value.trim() !== '' ? Number(value) : value
  if (typeof number !== 'number' || Number.isNaN(number)) throw new CatchableHclError('a number is required')
  return number
}

/** @throws CatchableHclError */
export function asHclBoolean(value: HclValue | undefined): boolean {
  if (value === true || value === 'true') return true
  if (value === false || value === 'false') return false
  throw new CatchableHclError('a boolean is required')
}

/** @throws CatchableHclError */
export function asHclList(value: HclValue | undefined): readonly HclValue[] {
  if (!Array.isArray(value)) throw new CatchableHclError('a list is required')
  return value
}

/** @throws CatchableHclError */
export function asHclObject(value: HclValue | undefined): HclObjectValue {
  if (!isHclObject(value)) throw new CatchableHclError('an object is required')
  return value
}
