import { posix } from 'node:path'
import { joinPosixPath } from '../../base/posix-path.ts'
import { createHclDecodeFunctions } from './decode-functions.ts'
import { spendHclEvaluationSteps, withHclEvaluationBudget } from './evaluation-budget.ts'
import { MAX_HCL_FILE_LENGTH } from './hcl-file-error.ts'
import { findHclRegexMatches, replaceHclRegexMatches } from './regex.ts'
import { chargeScan, SCAN_STEPS } from './scan-budget.ts'
import {
  asHclBoolean,
  asHclList,
  asHclNumber,
  asHclObject,
  asHclString,
  CatchableHclError,
  HCL_LISTS_MARKED_AS_SETS,
  HclNotConstantError,
  type HclObjectValue,
  type HclValue,
  isHclObject,
} from './value.ts'

/** Functions by name. They throw `HclNotConstantError`. */
export type HclFunctionTable = Readonly<Record<string, (...args: (HclValue | undefined)[]) => HclValue>>

const COMPARISONS_PER_STEP = 4_096

/** Clients have the same limit. */
const MAX_RANGE_LENGTH = 1_024

/** The functions of the language that sources and versions are built with. None has side effects. */
export const PURE_HCL_FUNCTIONS: HclFunctionTable = {
  basename: (path) => basename(asHclString(path)),
  coalesce: (...values) => values.find((value) => value !== null && value !== '') ?? fail('all arguments are empty'),
  compact: (list) => asHclList(list).filter((value) => value !== null && value !== ''),
  concat: (...lists) => lists.flatMap(asHclList),
  contains: (list, value) => asHclList(list).includes(asHclPrimitive(value)),
  dirname: (path) => dirname(asHclString(path)),
  distinct: (list) => [...new Set(asHclList(list).map(asHclPrimitive))],
  element: (list, index) =>
    asHclList(list).length === 0
      ? fail('the list is empty')
      : (asHclList(list).at(asHclNumber(index) % asHclList(list).length) ?? null),
  endswith: (text, suffix) => asHclString(text).endsWith(asHclString(suffix)),
  flatten: (list) => flatten(asHclList(list)),
  format,
  join: (separator, ...lists) =>
    joinHclStringsWithinLimit(lists.flatMap(asHclList).map(asHclString), asHclString(separator)),
  jsonencode: (value = null) => encodeJson(value),
  keys: (object) => [...asHclObject(object).keys()].sort(),
  length,
  lookup,
  lower: (text) => asHclString(text).toLowerCase(),
  merge: (...objects) => new Map(objects.flatMap((object) => (object === null ? [] : [...asHclObject(object)]))),
  range,
  regex: (pattern, text) =>
    findHclRegexMatches(asHclString(pattern), asHclString(text)).next().value ?? fail('regex() does not find a match'),
  regexall: (pattern, text) => [...findHclRegexMatches(asHclString(pattern), asHclString(text))],
  replace: (text, search, replacement) => replace(asHclString(text), asHclString(search), asHclString(replacement)),
  reverse: (list) => asHclList(list).toReversed(),
  slice(list, start, end) {
    const [items, from, to] = [asHclList(list), asHclNumber(start), asHclNumber(end)]
    return from < 0 || from > to || to > items.length ? fail('slice() is out of range') : items.slice(from, to)
  },
  sort: (list) => asHclList(list).map(asHclString).sort(),
  split: (separator, text) => split(asHclString(text), asHclString(separator)),
  startswith: (text, prefix) => asHclString(text).startsWith(asHclString(prefix)),
  strcontains: (text, part) => includes(asHclString(text), asHclString(part)),
  substr: (text, offset, length) =>
    asHclString(text)
      .slice(asHclNumber(offset))
      .slice(0, asHclNumber(length) < 0 ? undefined : asHclNumber(length)),
  tobool: (value) => (value === null ? null : asHclBoolean(value)),
  tolist: (value) => (value === null ? null : [...asHclList(value)]),
  tomap: (value) => (value === null ? null : asHclObject(value)),
  tonumber: (value) => (value === null ? null : asHclNumber(value)),
  toset: (value) => (value === null ? null : toSet(asHclList(value))),
  tostring: (value) => (value === null ? null : asHclString(value)),
  chomp: (text) => asHclString(text).replace(/(?<![\r\n])[\r\n]+$/, ''),
  trimprefix: (text, prefix) => trimAffix(asHclString(text), asHclString(prefix), 'start'),
  trimspace: (text) => asHclString(text).trim(),
  trimsuffix: (text, suffix) => trimAffix(asHclString(text), asHclString(suffix), 'end'),
  upper: (text) => asHclString(text).toUpperCase(),
  values: (object) => sortedHclObjectMembers(asHclObject(object)).map(([, member]) => member()),
  ...createHclDecodeFunctions(),
}

/**
 * Checks the length first: a few lines of HCL can describe gigabytes.
 * @throws HclNotConstantError
 */
export function joinHclStringsWithinLimit(texts: readonly string[], separator = ''): string {
  const length = texts.reduce((sum, text) => sum + text.length + separator.length, 0)
  if (length > MAX_HCL_FILE_LENGTH) throw new HclNotConstantError('its value is too large')
  chargeScan(length * SCAN_STEPS.character)
  return texts.join(separator)
}

/**
 * Comparisons are supported only for primitive values.
 * @throws HclNotConstantError
 */
export function asHclPrimitive(value: HclValue | undefined): HclValue {
  if (typeof value === 'object' && value !== null) throw new HclNotConstantError('lists and objects are not compared')
  return value ?? null
}

/** The members of an object in the order in which clients visit them. */
export function sortedHclObjectMembers(object: HclObjectValue): [string, () => HclValue][] {
  return [...object].sort(([a], [b]) => (a < b ? -1 : 1))
}

/** As in Go, a path without a name is `.` or `/`. */
function basename(path: string): string {
  return posix.basename(path) || posix.normalize(path)
}

/** As in Go, a final slash counts as the last separator, and the result is normalized. */
function dirname(path: string): string {
  const directory = path.slice(0, path.lastIndexOf('/') + 1)
  return joinPosixPath(directory, '.')
}

function encodeJson(value: HclValue): string {
  if (Array.isArray(value))
    return `[${joinHclStringsWithinLimit(
      value.map((item) => withHclEvaluationBudget(() => encodeJson(item))),
      ',',
    )}]`
  if (!isHclObject(value))
    return JSON.stringify(value).replace(/[<>&]/g, (mark) => `\\u00${mark.charCodeAt(0).toString(16)}`)
  const members = sortedHclObjectMembers(value).map(
    ([name, member]) => `${encodeJson(name)}:${withHclEvaluationBudget(() => encodeJson(member()))}`,
  )
  return `{${joinHclStringsWithinLimit(members, ',')}}`
}

function flatten(list: readonly HclValue[]): HclValue[] {
  return list.flatMap((item) => (Array.isArray(item) ? withHclEvaluationBudget(() => flatten(item)) : [item]))
}

function format(pattern: HclValue | undefined, ...values: (HclValue | undefined)[]): string {
  const unused = values.values()
  const parts = asHclString(pattern)
    .split(/(%.?)/s)
    .map((part) => {
      if (!part.startsWith('%')) return part
      if (part === '%%') return '%'
      if (/^%[sdv]$/.test(part)) return asHclString(asHclPrimitive(unused.next().value))
      throw new HclNotConstantError('format() is only evaluated with %s, %d and %v')
    })
  return joinHclStringsWithinLimit(parts)
}

function length(value: HclValue | undefined): number {
  if (isHclObject(value)) return value.size
  if (typeof value === 'string') return value.length
  return asHclList(value).length
}

function lookup(object: HclValue | undefined, key: HclValue | undefined, fallback: HclValue | undefined): HclValue {
  const member = asHclObject(object).get(asHclString(key))
  if (member !== undefined) return member()
  return fallback === undefined ? fail('lookup() does not find its key') : fallback
}

function range(...args: (HclValue | undefined)[]): number[] {
  if (args.length === 0 || args.length > 3) fail('range() takes one to three arguments')
  const [start = 0, end = 0, step = end < start ? -1 : 1] = (args.length === 1 ? [0, ...args] : args).map(asHclNumber)
  // Clients add fractions with more precision.
  if (![start, end, step].every(Number.isSafeInteger))
    throw new HclNotConstantError('range() is only evaluated with integers')
  const length = start === end ? 0 : (end - start) / step
  if (length < 0 || length > MAX_RANGE_LENGTH) fail(`range() does not reach its end in ${MAX_RANGE_LENGTH} steps`)
  return Array.from({ length: Math.ceil(length) }, (_, index) => start + index * step)
}

function replace(text: string, search: string, replacement: string): string {
  if (/^\/.*\/$/s.test(search))
    return joinHclStringsWithinLimit(replaceHclRegexMatches(search.slice(1, -1), text, replacement))
  return joinHclStringsWithinLimit(search === '' ? ['', ...text, ''] : split(text, search), replacement)
}

function split(text: string, separator: string): string[] {
  chargeSearch(text, separator)
  return text.split(separator)
}

function includes(text: string, part: string): boolean {
  chargeSearch(text, part)
  return text.includes(part)
}

/** At worst, a search compares most of `part` at each place where it fits. */
function chargeSearch(text: string, part: string): void {
  spendHclEvaluationSteps((Math.max(0, text.length - part.length) * part.length) / COMPARISONS_PER_STEP)
}

/** Clients convert mixed elements to strings, and sort them. */
function toSet(list: readonly HclValue[]): readonly HclValue[] {
  const primitives = list.filter((element) => typeof element !== 'object')
  if (primitives.length < list.length)
    throw new HclNotConstantError('toset() is only evaluated with strings, numbers and booleans')
  const isUniform = new Set(list.map((element) => typeof element)).size === 1
  const set = [...new Set(isUniform ? primitives : primitives.map(String))].sort((a, b) => (a < b ? -1 : 1))
  HCL_LISTS_MARKED_AS_SETS.add(set)
  return set
}

function trimAffix(text: string, part: string, side: 'start' | 'end'): string {
  if (side === 'start') return text.startsWith(part) ? text.slice(part.length) : text
  return text.endsWith(part) ? text.slice(0, text.length - part.length) : text
}

function fail(reason: string): never {
  throw new CatchableHclError(reason)
}
