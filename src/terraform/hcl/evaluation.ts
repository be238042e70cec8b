import { metered } from './evaluation-budget.ts'
import { type Functions, joinWithinLimit, PURE_FUNCTIONS, primitive, sortedMembers } from './functions.ts'
import { type CompoundExpression, type Expression, type ForExpression, isKind } from './hcl-body.ts'
import {
  asBoolean,
  asList,
  asNumber,
  asObject,
  asString,
  attempt,
  EvaluationError,
  isObject,
  lazy,
  NotConstant,
  type ObjectValue,
  SETS,
  type Value,
} from './value.ts'

/** What an expression can refer to. */
export interface Scope {
  /** `local`, `var` and the like. */
  readonly names: ObjectValue
  /** Functions in addition to the built-in pure ones. */
  readonly functions?: Functions
}

/** An expression, and the scope that it is written in. */
export interface Definition {
  readonly expression: Expression
  readonly scope: Scope
}

/** For expressions that must not refer to anything. */
export const EMPTY_SCOPE: Scope = { names: new Map() }

const ARITHMETIC: Readonly<Record<string, (left: number, right: number) => Value>> = {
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

/** The expression behind each lazy member of an object. */
const definitions = new WeakMap<() => Value, () => Definition>()

/**
 * Evaluates a constant expression lazily: unused parts are skipped.
 * @throws NotConstant
 */
export function evaluate(expression: Expression, scope: Scope): Value {
  if (typeof expression !== 'object' || expression === null) return expression
  return metered(() => compute(expression, scope))
}

/** An object whose members are these expressions. `scope` is called on first use, so it may contain the object. */
export function lazyObject(
  members: Iterable<readonly [string, { readonly value: Expression }]>,
  scope: () => Scope,
): ObjectValue {
  return new Map(Array.from(members, ([name, { value }]) => [name, lazyMember(value, scope)]))
}

/** Follows references to the expression that defines their value, without evaluating that. @throws NotConstant */
export function findDefinition({ expression, scope }: Definition): Definition {
  const member = attempt(() => {
    if (isKind(expression, 'name')) return scope.names.get(expression.name)
    if (!isKind(expression, 'index')) return undefined
    return asObject(evaluate(expression.of, scope)).get(asString(evaluate(expression.key, scope)))
  })
  const found = typeof member === 'function' ? definitions.get(member)?.() : undefined
  return found === undefined ? { expression, scope } : metered(() => findDefinition(found))
}

/** The scope of each element that a `for` expression keeps. @throws NotConstant */
export function loopScopes({ keyName, valueName, collection, filter = true }: ForExpression, scope: Scope): Scope[] {
  const source = evaluate(collection, scope)
  const elements = Array.isArray(source)
    ? source.map((element, index) => [SETS.has(source) ? element : index, () => element] as const)
    : sortedMembers(asObject(source))
  return elements
    .map(([index, element]): Scope => {
      const names = metered(() => new Map(scope.names).set(valueName, element))
      return { ...scope, names: keyName === undefined ? names : names.set(keyName, () => index) }
    })
    .filter((inner) => asBoolean(evaluate(filter, inner)))
}

function lazyMember(expression: Expression, scope: () => Scope): () => Value {
  const member = lazy(() => evaluate(expression, scope()))
  definitions.set(member, () => ({ expression, scope: scope() }))
  return member
}

function compute(expression: CompoundExpression, scope: Scope): Value {
  const of = (inner: Expression) => evaluate(inner, scope)
  switch (expression.kind) {
    case 'name': {
      const named = scope.names.get(expression.name)
      if (named === undefined) throw new NotConstant(`it refers to ${expression.name}, which is not a constant`)
      return named()
    }
    case 'index':
      return getMember(of(expression.of), of(expression.key), expression.key)
    case 'splat':
      throw new NotConstant('splat expressions are not evaluated')
    case 'list':
      return expression.items.map(({ value }) => of(value))
    case 'object':
      return new Map(expression.entries.map(({ key, value }) => [asString(of(key)), lazyMember(value, () => scope)]))
    case 'template':
      return joinWithinLimit(expression.parts.map((part) => asString(of(part))))
    case 'condition':
      return of(asBoolean(of(expression.test)) ? expression.yes : expression.no)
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

function getMember(collection: Value, key: Value, written: Expression): Value {
  const member = isObject(collection) ? collection.get(asString(key))?.() : asList(collection)[asNumber(key)]
  if (member !== undefined) return member
  throw new EvaluationError(`${typeof written === 'object' ? 'a computed key' : written} is not defined`)
}

function applyOperator(operator: string, left: Value, right: () => Value): Value {
  if (operator === '&&') return asBoolean(left) && asBoolean(right())
  if (operator === '||') return asBoolean(left) || asBoolean(right())
  const arithmetic = ARITHMETIC[operator]
  if (arithmetic !== undefined) return arithmetic(asNumber(left), asNumber(right()))
  const other = right()
  const isEqual = left === null || other === null ? left === other : primitive(left) === primitive(other)
  return isEqual === (operator === '==')
}

function evaluateCall({ name, args, spreads }: Extract<CompoundExpression, { kind: 'call' }>, scope: Scope): Value {
  if (name === 'try' || name === 'can') {
    for (const argument of args) {
      try {
        const value = evaluate(argument, scope)
        return name === 'can' || value
      } catch (error) {
        if (!(error instanceof EvaluationError)) throw error
      }
    }
    if (name === 'can') return false
    throw new EvaluationError('no argument of try() has a value')
  }
  const apply = [scope.functions ?? {}, PURE_FUNCTIONS].find((functions) => Object.hasOwn(functions, name))?.[name]
  if (apply === undefined) throw new NotConstant(`it calls ${name}(), which is not evaluated`)
  const values = args.map((argument) => evaluate(argument, scope))
  return apply(...(spreads ? [...values.slice(0, -1), ...asList(values.at(-1))] : values))
}

function evaluateFor(expression: ForExpression, scope: Scope): Value {
  const { key, value, groups } = expression
  const scopes = loopScopes(expression, scope)
  if (key === undefined) return scopes.map((inner) => evaluate(value, inner))
  const byKey = Map.groupBy(scopes, (inner) => asString(evaluate(key, inner)))
  return new Map(
    Array.from(byKey, ([name, group]) => {
      const values = lazy(() => group.map((inner) => evaluate(value, inner)))
      return [name, () => (groups ? values() : (values()[0] ?? null))]
    }),
  )
}
