import type { Hcl1Item, Hcl1Object, Hcl1Value } from './hcl1-tree.ts'

/**
 * Turns members of JSON objects into what blocks would be, as clients do: a list of objects becomes an item for each of
 * them, and an object that contains only objects becomes an item for each, with both names as its keys.
 */
export function flattenJson({ items, ...rest }: Hcl1Object): Hcl1Object {
  return { ...rest, items: items.flatMap(flattenItem).map(flattenInside) }
}

function flattenItem(item: Hcl1Item): Hcl1Item[] {
  const { value, keys } = item
  if (value.kind === 'list' && value.values.length > 0 && value.values.every(isObject)) {
    return value.values.flatMap((each) => flattenItem({ ...item, value: each }))
  }
  if (isObject(value) && value.items.length > 0 && value.items.every((each) => isObject(each.value))) {
    return value.items.flatMap((each) => flattenItem({ ...each, keys: [...keys, ...each.keys] }))
  }
  return [item]
}

function flattenInside(item: Hcl1Item): Hcl1Item {
  return { ...item, value: flattenValue(item.value) }
}

function flattenValue(value: Hcl1Value): Hcl1Value {
  if (isObject(value)) return flattenJson(value)
  return value.kind === 'list' ? { ...value, values: value.values.map(flattenValue) } : value
}

function isObject(value: Hcl1Value): value is Hcl1Object {
  return value.kind === 'object'
}
