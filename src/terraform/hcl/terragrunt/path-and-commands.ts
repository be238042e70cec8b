import { posix } from 'node:path'
import { evaluateExpression, type HclEvaluationScope } from '../evaluation.ts'
import { asHclString, createHclObject, HclNotConstantError, type HclObjectValue, type HclValue } from '../value.ts'
import type { TerragruntContext } from './functions.ts'

/** The `path` object of the file at `path`. It lacks the members that do not apply there, as in Terragrunt. */
export function createTerragruntPathObject(
  path: string,
  { isIncluded, isOfStack, readFile }: TerragruntContext,
  scope: HclEvaluationScope,
): HclObjectValue {
  const original = () => call('get_original_terragrunt_dir', scope)
  const fileIn = (directoryFunction: string, file: string) => () =>
    posix.join(asHclString(call(directoryFunction, scope)), posix.basename(file))
  const download = (): never => {
    throw new HclNotConstantError('it refers to path.download, which depends on where init runs')
  }
  return createHclObject({
    ...(isOfStack ? { stack: original } : { unit: original, download }),
    ...(isIncluded && { include: fileIn('get_parent_terragrunt_dir', path) }),
    ...(readFile !== undefined && { read: fileIn('get_terragrunt_dir', readFile) }),
  })
}

export function createTerragruntCommandsObject(scope: HclEvaluationScope): HclObjectValue {
  return new Map(
    ['input', 'locking', 'parallelism', 'vars'].map((flag) => [
      `accept_${flag}`,
      () => call(`get_terraform_commands_that_need_${flag}`, scope),
    ]),
  )
}

function call(name: string, scope: HclEvaluationScope): HclValue {
  return evaluateExpression({ kind: 'call', name, args: [], spreads: false }, scope)
}
