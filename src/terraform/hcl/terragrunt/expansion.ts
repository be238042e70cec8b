import { sortedHclObjectMembers } from '../functions.ts'
import { getBlocksOfType, type HclBody } from '../hcl-body.ts'
import { RUNNER_FILES, trackRunnerVariables, useRunnerVariable } from '../runner-variables.ts'
import {
  asHclBoolean,
  asHclNumber,
  asHclObject,
  asHclString,
  createHclObject,
  HCL_LISTS_MARKED_AS_SETS,
  HclNotConstantError,
  type HclObjectValue,
  type HclValue,
  tryEvaluateHcl,
} from '../value.ts'
import { evaluateTerragruntArgument, type TerragruntConfigLayer } from './layers.ts'

/** For a root, with its nested stacks. Terragrunt allows a million for each block, which would take hours to read. */
const MAX_INSTANCES = 5_000

/** One unit or stack that a block generates. */
export interface StackBlockInstance {
  /** The layer of the block, with `each` or `count` in its scope. */
  readonly layer: TerragruntConfigLayer
  /** Terragrunt does not generate it, whatever the variables of the runner are. */
  readonly isDisabled: boolean
}

/** The values of `each` or `count`. They are only built once their number is known to fit. */
interface Elements {
  readonly length: number
  at(index: number): HclObjectValue
}

/**
 * Applies the `expansion` block and the `enabled` argument of a `unit` or `stack` block, and adds to `used.instances`.
 * One instance stands for the elements that are unknown, or for a block without any. Its `each` or `count` is unknown.
 * @throws HclNotConstantError if there are too many instances
 */
export function expandStackBlock(
  layer: TerragruntConfigLayer,
  body: HclBody,
  environment: ReadonlyMap<string, string> | undefined,
  used: { instances: number },
): StackBlockInstance[] {
  const [expansion] = getBlocksOfType(body, 'expansion')
  if (expansion === undefined) return [{ layer, isDisabled: isAlwaysDisabled(layer, body) }]
  const name = expansion.body.attributes.has('count') ? 'count' : 'each'
  const { value: elements, variables } = trackRunnerVariables(() =>
    tryEvaluateHcl(() => (name === 'count' ? readCount(layer, expansion.body) : readForEach(layer, expansion.body))),
  )
  const instance = (element: () => HclValue): StackBlockInstance => {
    const names = new Map(layer.scope.names).set(name, () => {
      variables.forEach(useRunnerVariable)
      return element()
    })
    const inner = { ...layer, scope: { ...layer.scope, names } }
    return { layer: inner, isDisabled: isAlwaysDisabled(inner, body) }
  }
  const unknown = (cause: HclNotConstantError) =>
    instance(() => {
      throw cause
    })
  if (elements instanceof HclNotConstantError) return [unknown(elements)]
  if (used.instances + elements.length > MAX_INSTANCES) {
    throw new HclNotConstantError(
      `its root expands to more than ${MAX_INSTANCES} instances`,
      'Split the stack, or warm what it needs by name and skip it with --exclude.',
    )
  }
  used.instances += elements.length
  const instances = Array.from({ length: elements.length }, (_, n) => instance(() => elements.at(n)))

  const unset = variables.find((variable) => variable !== RUNNER_FILES && !environment?.has(variable))
  if (name === 'each' && unset !== undefined) {
    const reason = `its for_each may have other elements with the environment variable ${unset}`
    return [...instances, unknown(new HclNotConstantError(reason, `Pass --env ${unset}=VALUE.`))]
  }
  if (instances.length > 0) return instances
  if (name === 'count' && variables.length > 0) return [instance(() => elements.at(0))]
  return [{ ...unknown(new HclNotConstantError('it has no instances')), isDisabled: true }]
}

function isAlwaysDisabled(layer: TerragruntConfigLayer, body: HclBody): boolean {
  const { value: isEnabled, variables } = trackRunnerVariables(() =>
    tryEvaluateHcl(() => asHclBoolean(evaluateTerragruntArgument(layer, 'enabled', body) ?? true)),
  )
  return isEnabled === false && variables.length === 0
}

function readCount(layer: TerragruntConfigLayer, expansion: HclBody): Elements {
  if (expansion.attributes.has('for_each')) throw invalid('its expansion has both count and for_each')
  const length = asHclNumber(evaluateTerragruntArgument(layer, 'count', expansion))
  if (!Number.isInteger(length) || length < 0) throw invalid('its count is negative, or not a whole number')
  return { length, at: (index) => createHclObject({ index: () => index }) }
}

function readForEach(layer: TerragruntConfigLayer, expansion: HclBody): Elements {
  const collection = evaluateTerragruntArgument(layer, 'for_each', expansion)
  if (collection === null) throw invalid('its expansion has neither count nor for_each')
  // In a condition, `[]` gets the type of the other result.
  if (Array.isArray(collection) && collection.length > 0 && !HCL_LISTS_MARKED_AS_SETS.has(collection))
    throw new HclNotConstantError('its for_each is a list, not a map or a set', 'Convert the list with toset().')
  const members = Array.isArray(collection)
    ? collection.map((element) => [asHclString(element), () => element] as const)
    : sortedHclObjectMembers(asHclObject(collection))
  return {
    length: members.length,
    at(index) {
      const [key = '', value = () => null] = members[index] ?? []
      return createHclObject({ key: () => key, value })
    },
  }
}

function invalid(reason: string): HclNotConstantError {
  return new HclNotConstantError(reason, 'Correct the expansion block.')
}
