import { isOverrideFile, selectTerraformOrTofuFiles } from './file-names.ts'
import { type HclAttribute, type HclExpression, isExpressionKind } from './hcl-body.ts'
import { HclFileError } from './hcl-file-error.ts'
import { parseHclOrJson } from './source-tree.ts'

/** In characters. Parsing takes linear time, so this bounds the work for one module. */
const MAX_TOTAL_LENGTH = 2_000_000
/** Applies to inputs and outputs separately. The largest public modules have a few hundred. */
const MAX_ENTRIES = 1_000
/** A name, type, default or description is cut off here. */
const MAX_TEXT_LENGTH = 2_000
/** For the texts of all inputs, and again of all outputs, when they are escaped. It bounds the cost of a page. */
const MAX_LIST_LENGTH = 500_000
const MAX_PROBLEMS = 10
const MAX_DEPTH = 12
/** A list or object that is longer than this gets a line for each element. */
const LINE_LENGTH = 40
const SCHEMA = { variable: { labels: 1 }, output: { labels: 1 } }

/** An `output` block. */
export interface ModuleOutput {
  readonly name: string
  readonly description: string
  readonly isSensitive: boolean
}

/** A `variable` block. Its type and default are HCL. */
export interface ModuleInput extends ModuleOutput {
  readonly type: string
  /** Undefined if the input is required. */
  readonly default: string | undefined
}

/** What callers of a module can set and read. */
export interface ModuleInterface {
  /** The required ones first, then by name. */
  readonly inputs: readonly ModuleInput[]
  readonly outputs: readonly ModuleOutput[]
  /** Why the lists may be incomplete, one sentence each. */
  readonly problems: readonly string[]
}

/** Reads the files of one directory, by name. The text of a file that is too large is undefined. */
export function readModuleInterface(files: ReadonlyMap<string, string | undefined>): ModuleInterface {
  const blocks = { variable: new Map<string, Partial<ModuleInput>>(), output: new Map<string, Partial<ModuleInput>>() }
  const problems = new Set<string>()
  const names = selectTerraformOrTofuFiles([...files.keys()], 'module', 'tofu')
  let length = 0
  for (const name of names.sort((a, b) => Number(isOverrideFile(a)) - Number(isOverrideFile(b)))) {
    const text = files.get(name)
    if (text === undefined || length + text.length > MAX_TOTAL_LENGTH) {
      problems.add(`${truncate(name)} was not read, because the module is too large.`)
      continue
    }
    length += text.length
    try {
      for (const { type, labels, body } of parseHclOrJson(name, text, SCHEMA).blocks) {
        const [label] = labels
        if ((type !== 'variable' && type !== 'output') || label === undefined) continue
        const known = blocks[type].get(label)
        if (known === undefined && blocks[type].size === MAX_ENTRIES)
          problems.add(`Only ${MAX_ENTRIES} ${type}s are shown.`)
        else blocks[type].set(label, { ...known, ...readArguments(body.attributes) })
      }
    } catch (error) {
      if (!(error instanceof HclFileError)) throw error
      problems.add(
        `${truncate(name)}${error.line === undefined ? '' : `:${error.line}`} cannot be read: ${truncate(error.message)}.`,
      )
    }
  }
  const inputs = withDefaults(blocks.variable)
  inputs.sort((a, b) => Number(a.default !== undefined) - Number(b.default !== undefined))
  const outputs = withDefaults(blocks.output).map(({ name, description, isSensitive }) => ({
    name,
    description,
    isSensitive,
  }))
  return limitSize({ inputs, outputs, problems: [...problems] })
}

function limitSize(all: ModuleInterface): ModuleInterface {
  const shown = { inputs: takeWhileShort(all.inputs), outputs: takeWhileShort(all.outputs) }
  const problems = all.problems.slice(0, MAX_PROBLEMS)
  if (all.problems.length > MAX_PROBLEMS)
    problems.push(`${all.problems.length - MAX_PROBLEMS} more problems are not shown.`)
  for (const list of ['inputs', 'outputs'] as const) {
    if (shown[list].length < all[list].length)
      problems.push(
        `Only ${shown[list].length} of ${all[list].length} ${list} are shown, because their texts are too long.`,
      )
  }
  return { ...shown, problems }
}

function takeWhileShort<T extends ModuleOutput>(entries: readonly T[]): readonly T[] {
  let length = 0
  return entries.filter((entry) => {
    length += Object.values(entry).join('').replaceAll(/[&<>]/g, '&amp;').length
    return length <= MAX_LIST_LENGTH
  })
}

/** Only what the block sets, because an override file changes nothing else. */
function readArguments(attributes: ReadonlyMap<string, HclAttribute>): Partial<ModuleInput> {
  const [description, sensitive, type, fallback] = ['description', 'sensitive', 'type', 'default'].map(
    (name) => attributes.get(name)?.value,
  )
  return {
    ...(description !== undefined && { description: truncate(toText(description ?? '').trim()) }),
    ...(sensitive !== undefined && { isSensitive: sensitive === true || sensitive === 'true' }),
    // In JSON, a type is a string.
    ...(type !== undefined && { type: truncate(toText(type)) }),
    ...(fallback !== undefined && { default: truncate(format(fallback)) }),
  }
}

function withDefaults(blocks: ReadonlyMap<string, Partial<ModuleInput>>): ModuleInput[] {
  return Array.from(blocks, ([name, block]) => {
    const entry = {
      name: truncate(name),
      description: '',
      isSensitive: false,
      type: 'any',
      default: undefined,
      ...block,
    }
    const isSecret = entry.isSensitive && entry.default !== undefined && entry.default !== 'null'
    return isSecret ? { ...entry, default: '(sensitive)' } : entry
  }).sort((a, b) => (a.name < b.name ? -1 : 1))
}

function toText(expression: HclExpression): string {
  return typeof expression === 'string' ? expression : format(expression)
}

/** Types and defaults are constant, so other expressions are rare, and are shown as an ellipsis. */
function format(expression: HclExpression, depth = 0): string {
  if (typeof expression !== 'object' || expression === null) return JSON.stringify(expression)
  if (depth > MAX_DEPTH) return '…'
  const inner = (each: HclExpression): string => format(each, depth + 1)
  const some = <T>(items: readonly T[]): T[] => items.slice(0, MAX_TEXT_LENGTH)
  if (isExpressionKind(expression, 'name')) return expression.name
  if (isExpressionKind(expression, 'call'))
    return truncate(`${expression.name}(${some(expression.args).map(inner).join(', ')})`)
  if (isExpressionKind(expression, 'list')) {
    const items = some(expression.items).map(({ value }) => inner(value))
    return enclose(`[${items.join(', ')}]`, ['[', ...items.map((item) => `${item},`), ']'])
  }
  if (isExpressionKind(expression, 'object')) {
    const keyOf = (key: HclExpression) => (typeof key === 'string' && /^[A-Za-z_][\w-]*$/.test(key) ? key : inner(key))
    const entries = some(expression.entries).map(({ key, value }) => `${keyOf(key)} = ${inner(value)}`)
    return entries.length === 0 ? '{}' : enclose(`{ ${entries.join(', ')} }`, ['{', ...entries, '}'])
  }
  if (!isExpressionKind(expression, 'operation')) return '…'
  const { operator, left, right } = expression
  if (operator === '-' && left === 0) return `-${inner(right)}`
  const operand = (each: HclExpression): string =>
    isExpressionKind(each, 'operation') ? `(${inner(each)})` : inner(each)
  return operator === '!' ? '…' : truncate(`${operand(left)} ${operator} ${operand(right)}`)
}

function enclose(line: string, lines: readonly string[]): string {
  if (line.length <= LINE_LENGTH) return line
  return truncate(`${lines.slice(0, -1).join('\n').replaceAll('\n', '\n  ')}\n${lines.at(-1)}`)
}

function truncate(text: string): string {
  return text.length > MAX_TEXT_LENGTH ? `${text.slice(0, MAX_TEXT_LENGTH)}…` : text
}
