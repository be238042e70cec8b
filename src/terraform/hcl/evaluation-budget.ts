import { chargeScan } from './scan-budget.ts'
import { HclNotConstantError } from './value.ts'

/** Limits the work for one expression and everything that it refers to. Large values count as several steps. */
const MAX_STEPS = 100_000
const CHARACTERS_PER_STEP = 64
export const VALUES_PER_STEP = 8

/** Evaluation is synchronous, so nested calls can share one budget. Undefined between evaluations. */
let stepsLeft: number | undefined

/**
 * Counts `work` and its result as a step of the current evaluation, or begins one.
 * @throws HclNotConstantError
 */
export function withHclEvaluationBudget<T>(work: () => T): T {
  const isOutermost = stepsLeft === undefined
  try {
    spendHclEvaluationSteps(1)
    const value = work()
    if (typeof value === 'string') spendHclEvaluationSteps(value.length / CHARACTERS_PER_STEP)
    else if (value instanceof Map) spendHclEvaluationSteps(value.size / VALUES_PER_STEP)
    else if (Array.isArray(value)) spendHclEvaluationSteps(value.length / VALUES_PER_STEP)
    return value
  } catch (error) {
    throw isOutermost && error instanceof RangeError ? new HclNotConstantError('it is nested too deeply') : error
  } finally {
    if (isOutermost) stepsLeft = undefined
  }
}

/**
 * Counts work before it is done, also for the root. Call it only inside `withHclEvaluationBudget`.
 * @throws HclNotConstantError
 */
export function spendHclEvaluationSteps(steps: number): void {
  const available = Math.max(stepsLeft ?? MAX_STEPS, 0)
  stepsLeft = (stepsLeft ?? MAX_STEPS) - steps
  chargeScan(Math.min(steps, available))
  if (stepsLeft < 0) throw new HclNotConstantError('it takes too long to evaluate')
}
