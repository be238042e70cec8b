import { createRequire } from 'node:module'
import type { Matcher, RE2JS } from 're2js'
import { spendHclEvaluationSteps } from './evaluation-budget.ts'
import { CatchableHclError, HclNotConstantError, type HclValue, jsonToHclValue, lazyHclValue } from './value.ts'

/** Evaluation is synchronous, so it cannot wait for `import()`. */
const engine = lazyHclValue((): typeof import('./regex-engine.ts') =>
  createRequire(import.meta.url)(import.meta.url.endsWith('.ts') ? './regex-engine.ts' : './regex-engine.js'),
)

const MAX_PATTERN_LENGTH = 4_096
/** Go rejects more repetitions, also as the product of nested counts. */
const MAX_REPEAT = 1_000

/** With these rates, the worst patterns use up the budget in a fraction of a second. */
const INSTRUCTIONS_PER_STEP = 64
const STEPS_PER_ELEMENT = 3
const STEPS_PER_UNICODE_CLASS = 500
const STEPS_PER_FOLDED_RANGE = 5_000

/** Errors of re2js for patterns that Go may accept: a repeated group name, or an alias such as `\p{Letter}`. */
const UNSUPPORTED = /duplicate capture group name|invalid character class range: `\\[pP]/

/** `$$`, `$name` or `${name}` in a replacement. */
const REFERENCE = /\$(\$|[\p{L}\p{Nd}_]+|\{[\p{L}\p{Nd}_]+\})/u

/**
 * Yields each match as `regex()` returns it: a string, a list of unnamed groups, or an object of named groups.
 * @throws HclNotConstantError
 */
export function* findHclRegexMatches(pattern: string, text: string): Generator<HclValue, undefined> {
  const regex = compile(pattern)
  const [groups, named] = [regex.groupCount(), Object.keys(regex.namedGroups()).length]
  if (named > 0 && named < groups) throw new CatchableHclError('a regular expression mixes named and unnamed groups')
  for (const match of search(regex, text)) {
    if (named > 0) yield jsonToHclValue(match.getNamedGroups())
    else if (groups > 0) yield Array.from({ length: groups }, (_, index) => match.group(index + 1))
    else yield match.group()
  }
}

/**
 * The result of Go's `ReplaceAllString`, in chunks, because it may be too large to join.
 * @throws HclNotConstantError
 */
export function replaceHclRegexMatches(pattern: string, text: string, replacement: string): string[] {
  const regex = compile(pattern)
  spendHclEvaluationSteps(replacement.length / 8)
  const parts = replacement.split(REFERENCE)
  const chunks: string[] = []
  let end = 0
  for (const match of search(regex, text)) {
    spendHclEvaluationSteps(parts.length + replacement.length / 64)
    chunks.push(text.slice(end, match.start()))
    for (const [index, part] of parts.entries()) chunks.push(index % 2 === 0 ? part : expand(part, match))
    end = match.end()
  }
  return [...chunks, text.slice(end)]
}

function expand(reference: string, match: Matcher): string {
  if (reference === '$') return '$'
  const name = reference.replace(/[{}]/g, '')
  const group = /^(?:0|[1-9]\d{0,8})$/.test(name) ? Number(name) : match.pattern().namedGroups()[name]
  return group === undefined || group > match.groupCount() ? '' : (match.group(group) ?? '')
}

/** Yields the same matcher at each match. Like Go, it skips an empty match directly after another match. */
function* search(regex: RE2JS, text: string): Generator<Matcher> {
  const matcher = regex.matcher(text)
  const stepsPerCharacter = (regex.programSize() * (1 + regex.groupCount() / 8)) / INSTRUCTIONS_PER_STEP
  for (let end = -1; ; end = matcher.end()) {
    // A search cannot be interrupted, and may read the rest of the text even if its match is short.
    spendHclEvaluationSteps(1 + regex.groupCount() + stepsPerCharacter * (text.length - end))
    if (!matcher.find()) return
    if (matcher.end() > end) yield matcher
  }
}

function compile(pattern: string): RE2JS {
  if (pattern.length > MAX_PATTERN_LENGTH)
    throw new HclNotConstantError(`a regular expression is longer than ${MAX_PATTERN_LENGTH} characters`)
  spendHclEvaluationSteps(stepsToCompile(pattern))
  const { RE2JS, RE2JSSyntaxException } = engine()
  try {
    // The first alternative never matches. It turns off an optimization for `^…$` that takes cubic time to prepare.
    return RE2JS.compile(`\\b\\B|${pattern}`)
  } catch (error) {
    if (!(error instanceof RE2JSSyntaxException)) throw error
    if (UNSUPPORTED.test(error.message))
      throw new HclNotConstantError('a regular expression repeats a group name or has an unknown Unicode class')
    throw new CatchableHclError(`a regular expression is invalid: ${error.getDescription()}`)
  }
}

/** A high estimate. The library's own limits allow a short pattern to take seconds and hundreds of megabytes. */
function stepsToCompile(pattern: string): number {
  let [size, copies] = [pattern.length, 1]
  for (const [, groupEnd, count] of pattern.matchAll(/(\)|\\E)?\{(?:\d+,)?(\d+),?\}/g)) {
    if (groupEnd === undefined) size += 2 * Math.min(Number(count), MAX_REPEAT)
    else copies = Math.min(copies * (Number(count) || 1), MAX_REPEAT)
  }
  const classes = pattern.match(/\\p/gi)?.length ?? 0
  // To ignore case, the compiler visits every character of a range, which is slow beyond ASCII.
  const ranges = /\(\?[a-zU]*i/.test(pattern) ? (pattern.match(/-(?:\\x\{|[^ -~])/g)?.length ?? 0) : 0
  return STEPS_PER_ELEMENT * (4 + size * copies) + classes * STEPS_PER_UNICODE_CLASS + ranges * STEPS_PER_FOLDED_RANGE
}
