import type { ModuleConfiguration } from './configuration.ts'
import {
  createLazyHclObject,
  EMPTY_EVALUATION_SCOPE,
  evaluateExpression,
  type HclEvaluationScope,
} from './evaluation.ts'
import {
  asHclBoolean,
  asHclObject,
  HclNotConstantError,
  type HclValue,
  lazyHclValue,
  OnDemandHclObject,
} from './value.ts'

/** Terraform rejects the reference during `init`, whatever values the module gets. */
export class HclInvalidReferenceError extends HclNotConstantError {}

/** Narrows the scope of a module to what Terraform knows during `init`. Unlike OpenTofu, it needs `const = true`. */
export function createConstScope(
  { locals, variables }: ModuleConfiguration,
  moduleScope: HclEvaluationScope,
): HclEvaluationScope {
  const inherit = (name: string) => evaluateExpression({ kind: 'name', name }, moduleScope)
  const readVariable = (name: string): HclValue => {
    const isConst = asHclBoolean(evaluateExpression(variables.get(name)?.const ?? false, EMPTY_EVALUATION_SCOPE))
    if (!isConst) throw new HclInvalidReferenceError(`var.${name} is not declared with const = true`)
    return asHclObject(inherit('var')).get(name)?.() ?? null
  }
  const rejectLocal = (name: string): never => {
    throw new HclInvalidReferenceError(`local.${name} is not defined`)
  }
  const rejectName = (name: string): never => {
    throw new HclInvalidReferenceError(`it refers to ${name}, which is neither a local nor a variable`)
  }
  const scope: HclEvaluationScope = {
    ...moduleScope,
    names: new OnDemandHclObject(rejectName, [
      ['var', lazyHclValue(() => new OnDemandHclObject(readVariable))],
      [
        'local',
        lazyHclValue(
          () =>
            new OnDemandHclObject(
              rejectLocal,
              createLazyHclObject(locals, () => scope),
            ),
        ),
      ],
      ['path', () => inherit('path')],
      ['terraform', () => inherit('terraform')],
    ]),
  }
  return scope
}
