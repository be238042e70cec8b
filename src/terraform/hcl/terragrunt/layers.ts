import { evaluate, lazyObject, type Scope } from '../evaluation.ts'
import { blocksOf, type HclBlock, type HclBody } from '../hcl-body.ts'
import { asObject, isObject, memberOrNull, type ObjectValue, type Value } from '../value.ts'

/** One of the configurations that Terragrunt merges for a unit. In a list of them, later ones override earlier ones. */
export interface Layer {
  readonly path: string
  readonly body: HclBody
  readonly scope: Scope
  /** It is included with `merge_strategy = "deep"`. */
  readonly isDeep?: boolean
}

/** The arguments of a block in a layer. */
export function argumentsOf({ body }: HclBlock, { scope }: Layer): ObjectValue {
  return lazyObject(body.attributes, () => scope)
}

/** The value of an argument of a layer, or of a block in it; null if it is not set. @throws NotConstant */
export function argumentOf(layer: Layer, name: string, { attributes }: HclBody = layer.body): Value {
  return evaluate(attributes.get(name)?.value ?? null, layer.scope)
}

/** The last value of an argument or of a block with that name; null if there is none. @throws NotConstant */
export function findSetting(layers: readonly Layer[], name: string): Value {
  for (const layer of layers.toReversed()) {
    const [block] = blocksOf(layer.body, name)
    const value = block === undefined ? argumentOf(layer, name) : argumentsOf(block, layer)
    if (value !== null) return value
  }
  return null
}

/** The blocks of one type inside `terraform`. A block replaces an earlier one with the same label. */
export function terraformBlocksOf(layers: readonly Layer[], type: string): { layer: Layer; block: HclBlock }[] {
  const all = layers.flatMap((layer) =>
    blocksOf(layer.body, 'terraform').flatMap(({ body }) => blocksOf(body, type).map((block) => ({ layer, block }))),
  )
  return [...new Map(all.map((each) => [each.block.labels[0], each])).values()]
}

/** The `generate` blocks of a layer, and the members of its `generate` attribute. @throws NotConstant */
export function generateSettingsOf(layer: Layer): { label: string; line: number; settings: () => Value }[] {
  const line = layer.body.attributes.get('generate')?.line ?? 1
  const members = asObject(argumentOf(layer, 'generate') ?? new Map())
  return [
    ...blocksOf(layer.body, 'generate').map((block) => ({
      label: block.labels[0] ?? '',
      line: block.line,
      settings: () => argumentsOf(block, layer),
    })),
    ...Array.from(members, ([label, settings]) => ({ label, line, settings })),
  ]
}

/** The merged value of one input; undefined if no layer sets it. @throws NotConstant */
export function findInput(layers: readonly Layer[], name: string): Value | undefined {
  let found: Value | undefined
  for (const layer of layers.toReversed()) {
    // Only objects and lists are merged.
    if (found !== undefined && (!layer.isDeep || typeof found !== 'object')) continue
    const value = asObject(argumentOf(layer, 'inputs') ?? new Map()).get(name)?.()
    if (value !== undefined) found = found === undefined ? value : mergeDeeply(value, found)
  }
  return found
}

function mergeDeeply(earlier: Value, later: Value): Value {
  if (Array.isArray(earlier) && Array.isArray(later)) return [...earlier, ...later]
  if (!isObject(earlier) || !isObject(later)) return later
  const merged = new Map(earlier)
  for (const [name, member] of later) {
    merged.set(name, () => {
      const value = member()
      return typeof value === 'object' ? mergeDeeply(memberOrNull(earlier, name), value) : value
    })
  }
  return merged
}
