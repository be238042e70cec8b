import type { Hcl1Item, Hcl1Value } from './hcl1-tree.ts'

/** Writes items as HCL 1 that clients read back with the same meaning, whether they came from HCL or from JSON. */
export function formatHcl1(items: readonly Hcl1Item[]): string {
  return items
    .map(({ keys, value }) => `${keys.map(quote).join(' ')}${value.kind === 'object' ? '' : ' ='} ${format(value)}\n`)
    .join('')
}

export function createHcl1Block(keys: readonly string[], items: readonly Hcl1Item[]): Hcl1Item {
  return { keys, line: 0, isAssigned: false, value: { kind: 'object', items, line: 0 } }
}

/** An argument with a string, or with a list of strings. */
export function createHcl1Argument(name: string, value: string | readonly string[]): Hcl1Item {
  const toText = (text: string): Hcl1Value => ({ kind: 'text', text, line: 0 })
  const parsed =
    typeof value === 'string' ? toText(value) : { kind: 'list' as const, values: value.map(toText), line: 0 }
  return { keys: [name], line: 0, isAssigned: true, value: parsed }
}

function format(value: Hcl1Value): string {
  if (value.kind === 'object') return `{\n${formatHcl1(value.items)}}`
  if (value.kind === 'list') return `[${value.values.map(format).join(', ')}]`
  return value.kind === 'text' ? quote(value.text) : value.text
}

/** Escapes `${`, because HCL 1 ignores escapes and closing quotes after it. */
function quote(text: string): string {
  return JSON.stringify(text).replaceAll('${', '\\u0024{')
}
