import { type Definition, evaluate, findDefinition, type Scope } from '../evaluation.ts'
import { metered } from '../evaluation-budget.ts'
import { type Expression, isKind } from '../hcl-body.ts'
import { asBoolean, attempt, NotConstant, type Value } from '../value.ts'

/**
 * One combination of outcomes for the unknown conditions of a unit. Conditions about the same value are consistent:
 * once `local.stage == "test"` is assumed, `local.stage == "live"` is false.
 */
export class Assumptions {
  /** The outcomes that were chosen, in order. */
  readonly #choices: boolean[]
  #chosen = 0
  /** For each unknown expression, whether it equals the values that it was compared with. */
  readonly #facts = new Map<Scope, Map<string, Map<Value, boolean>>>()
  /** Why the first assumption was necessary. */
  cause: NotConstant | undefined

  constructor(choices: readonly boolean[] = []) {
    this.#choices = [...choices]
  }

  /** The next combination to try after this one was used, or undefined if this was the last. */
  next(): Assumptions | undefined {
    const last = this.#choices.lastIndexOf(true)
    return last < 0 ? undefined : new Assumptions([...this.#choices.slice(0, last), false])
  }

  /** The value of a condition, or else an assumption about it. @throws NotConstant if the evaluation takes too long */
  holds(condition: Definition): boolean {
    const known = attempt(() => asBoolean(evaluate(condition.expression, condition.scope)))
    if (!(known instanceof NotConstant)) return known
    this.cause ??= known
    return metered(() => this.#assume(findDefinition(condition)))
  }

  #assume({ expression, scope }: Definition): boolean {
    const holds = (part: Expression) => this.holds({ expression: part, scope })
    if (isKind(expression, 'condition')) return holds(holds(expression.test) ? expression.yes : expression.no)
    if (isKind(expression, 'operation')) {
      const { operator, left, right } = expression
      if (operator === '&&') return holds(left) && holds(right)
      if (operator === '||') return holds(left) || holds(right)
      if (/^[=!]=$/.test(operator) && (right === null || typeof right !== 'object'))
        return this.#equals(findDefinition({ expression: left, scope }), right) === (operator === '==')
    }
    return this.#equals({ expression, scope }, true)
  }

  #equals({ expression, scope }: Definition, value: Value): boolean {
    const key = metered(() => JSON.stringify(expression, (name, part) => (name === 'line' ? undefined : part)))
    const inScope = this.#facts.get(scope) ?? new Map<string, Map<Value, boolean>>()
    const facts = inScope.get(key) ?? new Map<Value, boolean>()
    this.#facts.set(scope, inScope.set(key, facts))
    const isEqual = facts.get(value) ?? (![...facts.values()].includes(true) && this.#choose())
    facts.set(value, isEqual)
    return isEqual
  }

  #choose(): boolean {
    if (this.#chosen === this.#choices.length) this.#choices.push(true)
    return this.#choices[this.#chosen++] === true
  }
}
