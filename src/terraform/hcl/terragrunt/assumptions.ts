import {
  evaluateExpression,
  findDefiningExpression,
  type HclEvaluationScope,
  type ScopedHclExpression,
} from '../evaluation.ts'
import { withHclEvaluationBudget } from '../evaluation-budget.ts'
import { type HclExpression, isExpressionKind } from '../hcl-body.ts'
import { asHclBoolean, HclNotConstantError, type HclValue, tryEvaluateHcl } from '../value.ts'

/**
 * One combination of outcomes for the unknown conditions of a unit. Conditions about the same value are consistent:
 * once `local.stage == "test"` is assumed, `local.stage == "live"` is false.
 */
export class TerragruntConditionAssumptions {
  /** The outcomes that were chosen, in order. */
  readonly #choices: boolean[]
  #chosen = 0
  /** For each unknown expression, whether it equals the values that it was compared with. */
  readonly #facts = new Map<HclEvaluationScope, Map<string, Map<HclValue, boolean>>>()
  /** Why the first assumption was necessary. */
  cause: HclNotConstantError | undefined

  constructor(choices: readonly boolean[] = []) {
    this.#choices = [...choices]
  }

  /** The next combination to try after this one was used, or undefined if this was the last. */
  next(): TerragruntConditionAssumptions | undefined {
    const last = this.#choices.lastIndexOf(true)
    return last < 0 ? undefined : new TerragruntConditionAssumptions([...this.#choices.slice(0, last), false])
  }

  /**
   * The value of a condition, or else an assumption about it.
   * @throws HclNotConstantError if the evaluation takes too long
   */
  holds(condition: ScopedHclExpression): boolean {
    const known = tryEvaluateHcl(() => asHclBoolean(evaluateExpression(condition.expression, condition.scope)))
    if (!(known instanceof HclNotConstantError)) return known
    this.cause ??= known
    return withHclEvaluationBudget(() => this.#assume(findDefiningExpression(condition)))
  }

  #assume({ expression, scope }: ScopedHclExpression): boolean {
    const holds = (part: HclExpression) => this.holds({ expression: part, scope })
    if (isExpressionKind(expression, 'condition')) return holds(holds(expression.test) ? expression.yes : expression.no)
    if (isExpressionKind(expression, 'operation')) {
      const { operator, left, right } = expression
      if (operator === '&&') return holds(left) && holds(right)
      if (operator === '||') return holds(left) || holds(right)
      if (/^[=!]=$/.test(operator) && (right === null || typeof right !== 'object'))
        return this.#equals(findDefiningExpression({ expression: left, scope }), right) === (operator === '==')
    }
    return this.#equals({ expression, scope }, true)
  }

  #equals({ expression, scope }: ScopedHclExpression, value: HclValue): boolean {
    const key = withHclEvaluationBudget(() =>
      JSON.stringify(expression, (name, part) => (name === 'line' ? undefined : part)),
    )
    const inScope = this.#facts.get(scope) ?? new Map<string, Map<HclValue, boolean>>()
    const facts = inScope.get(key) ?? new Map<HclValue, boolean>()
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
