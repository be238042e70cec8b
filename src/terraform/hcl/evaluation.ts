import { assertAllClientsDecodeYaml } from './decode-functions.ts'
import { spendHclEvaluationSteps, withHclEvaluationBudget } from './evaluation-budget.ts'
import {
  asHclPrimitive,
  type HclFunctionTable,
  joinHclStringsWithinLimit,
  PURE_HCL_FUNCTIONS,
  sortedHclObjectMembers,
} from './functions.ts'
import { type CompoundExpression, type ForExpression, type HclExpression, isExpressionKind } from './hcl-body.ts'
import { SparseHclObject } from './sparse-object.ts'
import { assertHclInputIsNeeded, checkUnreadHclMembers } from './unread-members.ts'
import {
  asHclBoolean,
  asHclList,
  asHclNumber,
  asHclObject,
  asHclString,
  CatchableHclError,
  HCL_LISTS_MARKED_AS_SETS,
  HclNotConstantError,
  type HclObjectValue,
  type HclValue,
  isHclObject,
  lazyHclValue,
  tryEvaluateHcl,
} from './value.ts'

/** What an expression can refer to. */
export interface HclEvaluationScope {
  /** `local`, `var` and the like. */
  readonly names: HclObjectValue
  /** Functions in addition to the built-in pure ones. */
  readonly functions?: HclFunctionTable
  /** Inside `try` and `can`, receives the members of each object that is written there. */
  readonly writtenMembers?: (() => HclValue)[]
}

/** An expression, and the scope that it is written in. */
export interface ScopedHclExpression {
  readonly expression: HclExpression
  readonly scope: HclEvaluationScope
}

/** For expressions that must not refer to anything. */
export const EMPTY_EVALUATION_SCOPE: HclEvaluationScope = { names: new Map() }

/** The work on a shorter text is part of the step that uses it. */
const LONG_TEXT_LENGTH = 256

const ARITHMETIC: Readonly<Record<string, (left: number, right: number) => HclValue>> = {
  '+': (a, b) => a + b,
  '-': (a, b) => a - b,
  '*': (a, b) => a * b,
  '/': (a, b) => a / b,
  '%': (a, b) => a % b,
  '<': (a, b) => a < b,
  '>': (a, b) => a > b,
  '<=': (a, b) => a <= b,
  '>=': (a, b) => a >= b,
}

/** A member of an object, which knows the expression behind it if it has one. */
type DefinedMember = (() => HclValue) & { definition?: () => ScopedHclExpression }

/**
 * Evaluates a constant expression lazily: unused parts are skipped.
 * @throws HclNotConstantError
 */
export function evaluateExpression(expression: HclExpression, scope: HclEvaluationScope): HclValue {
  if (isLongText(expression)) return withHclEvaluationBudget(() => expression)
  if (typeof expression !== 'object' || expression === null) return expression
  return withHclEvaluationBudget(() => compute(expression, scope))
}

/** An object whose members are these expressions. `scope` is called on first use, so it may contain the object. */
export function createLazyHclObject(
  members: ReadonlyMap<string, { readonly value: HclExpression }>,
  scope: () => HclEvaluationScope,
): HclObjectValue {
  return new SparseHclObject(members, ({ value }) => lazyMember(value, scope))
}

/**
 * Follows references to the expression that defines their value, without evaluating that.
 * @throws HclNotConstantError
 */
export function findDefiningExpression({ expression, scope }: ScopedHclExpression): ScopedHclExpression {
  const member = tryEvaluateHcl((): DefinedMember | undefined => {
    if (isExpressionKind(expression, 'name')) return scope.names.get(expression.name)
    if (!isExpressionKind(expression, 'index')) return undefined
    return asHclObject(evaluateExpression(expression.of, scope)).get(
      asHclString(evaluateExpression(expression.key, scope)),
    )
  })
  const found = typeof member === 'function' ? member.definition?.() : undefined
  return found === undefined ? { expression, scope } : withHclEvaluationBudget(() => findDefiningExpression(found))
}

/**
 * The scope of each element that a `for` expression keeps.
 * @throws HclNotConstantError
 */
export function createForLoopScopes(
  { keyName, valueName, collection, filter = true }: ForExpression,
  scope: HclEvaluationScope,
): HclEvaluationScope[] {
  const source = evaluateExpression(collection, scope)
  const elements = Array.isArray(source)
    ? source.map((element, index) => [HCL_LISTS_MARKED_AS_SETS.has(source) ? element : index, () => element] as const)
    : sortedHclObjectMembers(asHclObject(source))
  return elements
    .map(([index, element]): HclEvaluationScope => {
      const names = withHclEvaluationBudget(() => new Map(scope.names).set(valueName, element))
      return { ...scope, names: keyName === undefined ? names : names.set(keyName, () => index) }
    })
    .filter((inner) => asHclBoolean(evaluateExpression(filter, inner)))
}

function lazyMember(expression: HclExpression, scope: () => HclEvaluationScope): () => HclValue {
  const member: DefinedMember = lazyHclValue(() => evaluateExpression(expression, scope()))
  member.definition = () => ({ expression, scope: scope() })
  return member
}

function compute(expression: CompoundExpression, scope: HclEvaluationScope): HclValue {
  const of = (inner: HclExpression) => evaluateExpression(inner, scope)
  switch (expression.kind) {
    case 'name': {
      const named = scope.names.get(expression.name)
      if (named === undefined) throw new HclNotConstantError(`it refers to ${expression.name}, which is not a constant`)
      return named()
    }
    case 'index':
      return getMember(of(expression.of), of(expression.key), expression.key)
    case 'splat':
      throw new HclNotConstantError('splat expressions are not evaluated')
    case 'list':
      return expression.items.map(({ value }) => of(value))
    case 'object':
      return new Map(
        expression.entries.map(({ key, value }) => {
          const member = lazyMember(value, () => scope)
          scope.writtenMembers?.push(member)
          return [asHclString(of(key)), member]
        }),
      )
    case 'template':
      return joinHclStringsWithinLimit(expression.parts.map((part) => asHclString(of(part))))
    case 'condition':
      return of(asHclBoolean(of(expression.test)) ? expression.yes : expression.no)
    case 'operation':
      return applyOperator(expression.operator, of(expression.left), () => of(expression.right))
    case 'call':
      return evaluateCall(expression, scope)
    case 'for':
      return evaluateFor(expression, scope)
    case 'deferred':
      return of(expression.generate())
  }
}

function getMember(collection: HclValue, key: HclValue, written: HclExpression): HclValue {
  const member = isHclObject(collection)
    ? collection.get(asHclString(key))?.()
    : asHclList(collection)[asHclNumber(key)]
  if (member !== undefined) return member
  throw new CatchableHclError(`${typeof written === 'object' ? 'a computed key' : written} is not defined`)
}

function applyOperator(operator: string, left: HclValue, right: () => HclValue): HclValue {
  if (operator === '&&') return asHclBoolean(left) && asHclBoolean(right())
  if (operator === '||') return asHclBoolean(left) || asHclBoolean(right())
  const arithmetic = ARITHMETIC[operator]
  if (arithmetic !== undefined) return arithmetic(asHclNumber(left), asHclNumber(right()))
  const other = right()
  const isEqual = left === null || other === null ? left === other : asHclPrimitive(left) === asHclPrimitive(other)
  return isEqual === (operator === '==')
}

function evaluateCall(
  { name, args, spreads }: Extract<CompoundExpression, { kind: 'call' }>,
  scope: HclEvaluationScope,
): HclValue {
  if (name === 'try' || name === 'can') {
    for (const [index, argument] of args.entries()) {
      try {
        // No fallback follows, so a member that fails has the same effect as outside of this call.
        if (name === 'try' && index === args.length - 1) return evaluateExpression(argument, scope)
        const writtenMembers: (() => HclValue)[] = []
        const value = evaluateExpression(argument, { ...scope, writtenMembers })
        // Clients evaluate the whole argument, so a member that is never read can fail it too.
        checkUnreadHclMembers(writtenMembers)
        return name === 'can' || value
      } catch (error) {
        if (!(error instanceof CatchableHclError)) throw error
      }
    }
    if (name === 'can') return false
    throw new CatchableHclError('no argument of try() has a value')
  }
  const apply = [scope.functions ?? {}, PURE_HCL_FUNCTIONS].find((functions) => Object.hasOwn(functions, name))?.[name]
  if (apply === undefined) throw new HclNotConstantError(`it calls ${name}(), which is not evaluated`)
  if (!Object.hasOwn(PURE_HCL_FUNCTIONS, name)) assertHclInputIsNeeded()
  const values = args.map((argument) => evaluateExpression(argument, scope))
  const spread = spreads ? asHclList(values.pop()).map((value) => withHclEvaluationBudget(() => value)) : []
  const all = [...values, ...spread]
  for (const value of all) chargeLongTextsIn(value)
  const result = apply(...all)
  const hasFallback = scope.writtenMembers !== undefined
  if (name === 'yamldecode' && hasFallback) assertAllClientsDecodeYaml(result)
  return result
}

/** A collection costs steps only by its size, but a function may compare or copy each element or key. */
function chargeLongTextsIn(value: HclValue): void {
  if (typeof value !== 'object' || value === null) return
  for (const text of isHclObject(value) ? value.keys() : value) {
    if (isLongText(text)) spendHclEvaluationSteps(text.length / LONG_TEXT_LENGTH)
  }
}

function isLongText(value: unknown): value is string {
  return typeof value === 'string' && value.length > LONG_TEXT_LENGTH
}

function evaluateFor(expression: ForExpression, scope: HclEvaluationScope): HclValue {
  const { key, value, groups } = expression
  const scopes = createForLoopScopes(expression, scope)
  if (key === undefined) return scopes.map((inner) => evaluateExpression(value, inner))
  const byKey = Map.groupBy(scopes, (inner) => asHclString(evaluateExpression(key, inner)))
  return new Map(
    Array.from(byKey, ([name, group]) => {
      const values = lazyHclValue(() => group.map((inner) => evaluateExpression(value, inner)))
      scope.writtenMembers?.push(values)
      return [name, () => (groups ? values() : (values()[0] ?? null))]
    }),
  )
}
