import { HclFileError } from '../hcl-file-error.ts'
import type { Hcl1Item, Hcl1Object, Hcl1Value } from './hcl1-tree.ts'

/**
 * Decodes HCL 1 as clients do: names ignore case, the last of several strings wins, lists are concatenated, and numbers
 * count as strings. A value of the wrong type makes clients ignore the whole object.
 */

/** Lines count from 1. */
export interface StringWithLine {
  readonly text: string
  readonly line: number
}

/**
 * Returns undefined if the argument is not set.
 * @throws HclFileError
 */
export function readHcl1String(object: Hcl1Object, name: string): StringWithLine | undefined {
  return itemsNamed(object, name)
    .map((item) => decodeHcl1String(item, name))
    .at(-1)
}

/** @throws HclFileError */
export function readHcl1StringList(object: Hcl1Object, name: string): StringWithLine[] {
  return itemsNamed(object, name).flatMap(({ keys, value, line }) => {
    if (value.kind !== 'list' || keys.length > 1) throw new HclFileError(`${name} must be a list of strings`, line)
    return value.values.map((each) => decodeHcl1String({ keys, value: each, line }, name))
  })
}

/** @throws HclFileError */
export function checkHcl1Boolean(object: Hcl1Object, name: string): void {
  for (const { value, line } of itemsNamed(object, name)) {
    if ('text' in value && /^(?:true|false|0|1)$/i.test(value.text) && value.kind !== 'float') continue
    throw new HclFileError(`${name} must be true or false`, line)
  }
}

/** An entry of a map: `name "label" { … }`, or `name = { label = … }`. */
export interface Hcl1MapEntry extends StringWithLine {
  readonly value: Hcl1Value
}

/**
 * The entries of a map, each by its label.
 * @throws HclFileError
 */
export function readHcl1Map(object: Hcl1Object, name: string): Hcl1MapEntry[] {
  return itemsNamed(object, name).flatMap((item) => {
    if (item.keys.length > 1) return [toEntry({ ...item, keys: item.keys.slice(1) })]
    if (item.value.kind !== 'object') throw new HclFileError(`${name} must be a block`, item.line)
    return item.value.items.map(toEntry)
  })
}

/** @throws HclFileError */
export function decodeHcl1Object({ text, value, line }: Hcl1MapEntry): Hcl1Object {
  if (value.kind === 'object') return value
  throw new HclFileError(`${text} must be a block`, line)
}

/** @throws HclFileError */
export function decodeHcl1String(
  { keys, value, line }: Pick<Hcl1Item, 'keys' | 'value' | 'line'>,
  name: string,
): StringWithLine {
  if ((value.kind === 'text' || value.kind === 'integer') && keys.length === 1) {
    return { text: value.text, line: value.line }
  }
  throw new HclFileError(`${name} must be a quoted string`, keys.length > 1 ? line : value.line)
}

function toEntry(item: Hcl1Item): Hcl1MapEntry {
  const { line, value, keys } = item
  const [text = '', ...rest] = keys
  if (rest.length === 0) return { text, line, value }
  return { text, line, value: { kind: 'object', line, items: [{ ...item, keys: rest }] } }
}

function itemsNamed({ items }: Hcl1Object, name: string): Hcl1Item[] {
  return items.filter(({ keys }) => keys[0]?.toLowerCase() === name)
}
