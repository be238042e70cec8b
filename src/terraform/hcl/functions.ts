import { createRequire } from 'node:module'
import { posix } from 'node:path'
import type { parse as parseYaml } from 'yaml'
import { metered } from './evaluation-budget.ts'
import { MAX_FILE_LENGTH } from './file-fault.ts'
import { findMatches, replaceMatches } from './regex.ts'
import {
  asBoolean,
  asList,
  asNumber,
  asObject,
  asString,
  EvaluationError,
  fromJson,
  isObject,
  lazy,
  NotConstant,
  type ObjectValue,
  type Value,
} from './value.ts'

/** Functions by name. They throw `NotConstant`. */
export type Functions = Readonly<Record<string, (...args: (Value | undefined)[]) => Value>>

/** Evaluation is synchronous, so it cannot wait for `import()`. */
const yamlParser = lazy((): typeof import('./yaml-parser.ts') =>
  createRequire(import.meta.url)(import.meta.url.endsWith('.ts') ? './yaml-parser.ts' : './yaml-parser.js'),
)

/** The YAML parser blocks the process for about a second a megabyte. */
const MAX_YAML_LENGTH = 131_072

/** Clients have the same limit. */
const MAX_RANGE_LENGTH = 1_024

/** Clients accept repeated keys, and the booleans of YAML 1.1. */
const YAML_OPTIONS: Parameters<typeof parseYaml>[2] = {
  merge: true,
  uniqueKeys: false,
  logLevel: 'error',
  customTags: [
    {
      tag: 'tag:yaml.org,2002:bool',
      default: true,
      test: /^(?:[YyNn]|[Yy]es|YES|[Nn]o|NO|[Oo]n|ON|[Oo]ff|OFF)$/,
      resolve: (text: string) => /^(?:y|on)/i.test(text),
    },
  ],
}

/** The functions of the language that sources and versions are built with. None has side effects. */
export const PURE_FUNCTIONS: Functions = {
  basename: (path) => posix.basename(asString(path)),
  coalesce: (...values) => values.find((value) => value !== null && value !== '') ?? fail('all arguments are empty'),
  compact: (list) => asList(list).filter((value) => value !== null && value !== ''),
  concat: (...lists) => lists.flatMap(asList),
  contains: (list, value) => asList(list).includes(primitive(value)),
  dirname: (path) => posix.dirname(asString(path)),
  distinct: (list) => [...new Set(asList(list).map(primitive))],
  element: (list, index) =>
    asList(list).length === 0
      ? fail('the list is empty')
      : (asList(list).at(asNumber(index) % asList(list).length) ?? null),
  endswith: (text, suffix) => asString(text).endsWith(asString(suffix)),
  flatten: (list) => flatten(asList(list)),
  format,
  join: (separator, ...lists) => joinWithinLimit(lists.flatMap(asList).map(asString), asString(separator)),
  jsondecode: (text) => decode(asString(text), JSON.parse),
  jsonencode: (value = null) => encodeJson(value),
  keys: (object) => [...asObject(object).keys()].sort(),
  length: (value) => (isObject(value) ? value.size : typeof value === 'string' ? value.length : asList(value).length),
  lookup,
  lower: (text) => asString(text).toLowerCase(),
  merge: (...objects) => new Map(objects.flatMap((object) => (object === null ? [] : [...asObject(object)]))),
  range,
  regex: (pattern, text) =>
    findMatches(asString(pattern), asString(text)).next().value ?? fail('regex() does not find a match'),
  regexall: (pattern, text) => [...findMatches(asString(pattern), asString(text))],
  replace: (text, search, replacement) => replace(asString(text), asString(search), asString(replacement)),
  reverse: (list) => asList(list).toReversed(),
  slice(list, start, end) {
    const [items, from, to] = [asList(list), asNumber(start), asNumber(end)]
    return from < 0 || from > to || to > items.length ? fail('slice() is out of range') : items.slice(from, to)
  },
  sort: (list) => asList(list).map(asString).sort(),
  split: (separator, text) => asString(text).split(asString(separator)),
  startswith: (text, prefix) => asString(text).startsWith(asString(prefix)),
  strcontains: (text, part) => asString(text).includes(asString(part)),
  substr: (text, offset, length) =>
    asString(text)
      .slice(asNumber(offset))
      .slice(0, asNumber(length) < 0 ? undefined : asNumber(length)),
  tobool: (value) => (value === null ? null : asBoolean(value)),
  tolist: (value) => (value === null ? null : asList(value)),
  tomap: (value) => (value === null ? null : asObject(value)),
  tostring: (value) => (value === null ? null : asString(value)),
  chomp: (text) => asString(text).replace(/(?<![\r\n])[\r\n]+$/, ''),
  trimprefix: (text, prefix) => trimAffix(asString(text), asString(prefix), 'start'),
  trimspace: (text) => asString(text).trim(),
  trimsuffix: (text, suffix) => trimAffix(asString(text), asString(suffix), 'end'),
  upper: (text) => asString(text).toUpperCase(),
  values: (object) => sortedMembers(asObject(object)).map(([, member]) => member()),
  yamldecode(text) {
    if (asString(text).length > MAX_YAML_LENGTH) throw new NotConstant('the YAML text is too large')
    const { parse } = yamlParser()
    return decode(asString(text), (yaml) => parse(yaml, YAML_OPTIONS))
  },
}

/** Checks the length first: a few lines of HCL can describe gigabytes. @throws NotConstant */
export function joinWithinLimit(texts: readonly string[], separator = ''): string {
  const length = texts.reduce((sum, text) => sum + text.length + separator.length, 0)
  if (length > MAX_FILE_LENGTH) throw new NotConstant('its value is too large')
  return texts.join(separator)
}

/**
 * Comparisons are supported only for primitive values.
 * @throws NotConstant
 */
export function primitive(value: Value | undefined): Value {
  if (typeof value === 'object' && value !== null) throw new NotConstant('lists and objects are not compared')
  return value ?? null
}

/** The members of an object in the order in which clients visit them. */
export function sortedMembers(object: ObjectValue): [string, () => Value][] {
  return [...object].sort(([a], [b]) => (a < b ? -1 : 1))
}

function encodeJson(value: Value): string {
  if (Array.isArray(value))
    return `[${joinWithinLimit(
      value.map((item) => metered(() => encodeJson(item))),
      ',',
    )}]`
  if (!isObject(value))
    return JSON.stringify(value).replace(/[<>&]/g, (mark) => `\\u00${mark.charCodeAt(0).toString(16)}`)
  const members = sortedMembers(value).map(
    ([name, member]) => `${encodeJson(name)}:${metered(() => encodeJson(member()))}`,
  )
  return `{${joinWithinLimit(members, ',')}}`
}

function flatten(list: readonly Value[]): Value[] {
  return list.flatMap((item) => (Array.isArray(item) ? metered(() => flatten(item)) : [item]))
}

function format(pattern: Value | undefined, ...values: (Value | undefined)[]): string {
  const parts = asString(pattern)
    .split(/(%.?)/s)
    .map((part) => {
      if (!part.startsWith('%')) return part
      if (part === '%%') return '%'
      if (/^%[sdv]$/.test(part)) return asString(primitive(values.shift()))
      throw new NotConstant('format() is only evaluated with %s, %d and %v')
    })
  return joinWithinLimit(parts)
}

function lookup(object: Value | undefined, key: Value | undefined, fallback: Value | undefined): Value {
  const member = asObject(object).get(asString(key))
  if (member !== undefined) return member()
  return fallback === undefined ? fail('lookup() does not find its key') : fallback
}

function range(...args: (Value | undefined)[]): number[] {
  if (args.length === 0 || args.length > 3) fail('range() takes one to three arguments')
  const [start = 0, end = 0, step = end < start ? -1 : 1] = (args.length === 1 ? [0, ...args] : args).map(asNumber)
  // Clients add fractions with more precision.
  if (![start, end, step].every(Number.isSafeInteger)) throw new NotConstant('range() is only evaluated with integers')
  const length = start === end ? 0 : (end - start) / step
  if (length < 0 || length > MAX_RANGE_LENGTH) fail(`range() does not reach its end in ${MAX_RANGE_LENGTH} steps`)
  return Array.from({ length: Math.ceil(length) }, (_, index) => start + index * step)
}

function replace(text: string, search: string, replacement: string): string {
  if (/^\/.*\/$/s.test(search)) return joinWithinLimit(replaceMatches(search.slice(1, -1), text, replacement))
  return joinWithinLimit(search === '' ? ['', ...text, ''] : text.split(search), replacement)
}

function trimAffix(text: string, part: string, side: 'start' | 'end'): string {
  if (side === 'start') return text.startsWith(part) ? text.slice(part.length) : text
  return text.endsWith(part) ? text.slice(0, text.length - part.length) : text
}

function decode(text: string, parse: (text: string) => unknown): Value {
  try {
    return fromJson(parse(text))
  } catch {
    return fail('a JSON or YAML text is invalid')
  }
}

function fail(reason: string): never {
  throw new EvaluationError(reason)
}
