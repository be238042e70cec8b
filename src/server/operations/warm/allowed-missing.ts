import { NOT_FOUND_AT_ORIGIN_CODES } from '../../../base/errors.ts'
import type { JobItemResult } from '../jobs/job.ts'

/** Not published, not mirrored, or not cached at a sealed mirror. Another attempt would end the same way. */
const MISSING_CODES: readonly string[] = [
  ...NOT_FOUND_AT_ORIGIN_CODES,
  'MODULE_SOURCE_REFUSED',
  'ORIGIN_NOT_ALLOWED',
  'NOT_CACHED',
]
/** Follows a source whose start is hidden, and changes with every edit of that file. */
const LOCATION_SUFFIX = / \([^(]*:\d+\)$/
const REGISTRY_MODULE_VERSION = /^([^/ ]+(?:\/[^/ ]+){3}) \d\S*$/

/** The patterns of `--allow-missing`, in which `*` matches any text. */
export class AllowedMissingItems {
  readonly #patterns: readonly (readonly string[])[]

  constructor(patterns: readonly string[]) {
    this.#patterns = patterns.map((pattern) => pattern.split(/\*+/))
  }

  includes(item: string): boolean {
    const name = item.replace(LOCATION_SUFFIX, '')
    return this.#patterns.some((literals) => hasLiteralsInOrder(name, literals))
  }
}

/** False for any failure that leaves open whether the item exists, or whether it can be trusted. */
export function isMissingItemFailure({ code = '' }: JobItemResult): boolean {
  return MISSING_CODES.includes(code)
}

/** A pattern that matches the item. If its whole host or module is the cause, the pattern covers that. */
export function suggestAllowMissingPattern(item: string, { code }: JobItemResult): string {
  const host = /^[^/:]+(?::\d+)?\//.exec(item)?.[0]
  if (code === 'ORIGIN_NOT_ALLOWED' && host !== undefined) return `${host}*`
  // A sealed mirror that has no version of the module names it by its constraint.
  const module = code === 'MODULE_SOURCE_REFUSED' ? REGISTRY_MODULE_VERSION.exec(item)?.[1] : undefined
  return module === undefined ? item.replace(LOCATION_SUFFIX, '').replaceAll('…', '*') : `${module} *`
}

/** Takes the first match of each literal, so it never backtracks. */
function hasLiteralsInOrder(text: string, literals: readonly string[]): boolean {
  const first = literals[0] ?? ''
  if (literals.length === 1) return text === first
  if (!text.startsWith(first)) return false
  let offset = first.length
  for (const literal of literals.slice(1, -1)) {
    const start = text.indexOf(literal, offset)
    if (start < 0) return false
    offset = start + literal.length
  }
  return text.slice(offset).endsWith(literals.at(-1) ?? '')
}
