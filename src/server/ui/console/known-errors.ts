import type { InstalledManual } from '../../http/routes/manual.ts'

const PAGE = 'troubleshooting.md'
const TABLE_ROW = /^\| (?:<!-- run: ([\w-]+) --> )?(.+?) \| (.+) \|\r?$/gm
/** Anything that is no part of a URL, address or version constraint, such as the box around an error. */
const WORD_SEPARATOR = /[^\p{L}\p{N}_./:@%~+?&=<>!…,-]+/u
/** What a CI system or Terragrunt puts before each line: how many words can interrupt a sentence that wraps. */
export const MAX_PREFIX_WORDS = 12
/** How many words a `…` can stand for. */
const MAX_VARYING_WORDS = 60

/** A row of the troubleshooting page. */
export interface KnownError {
  /** The name of the row's test, if it has one. */
  readonly name: string | undefined
  /** A message or an error code. `…` marks text that varies. */
  readonly quotation: string
  readonly words: readonly string[]
  /** The cause and its fix, in Markdown. Links are relative to the manual. */
  readonly advice: string
}

/** The manual is the only list of what clients print, so the console and the manual cannot disagree. */
export async function readKnownErrors(manual: Pick<InstalledManual, 'read'>): Promise<KnownError[]> {
  const page = String((await manual.read(`docs/${PAGE}`)) ?? '')
  return [...page.matchAll(TABLE_ROW)].flatMap(([, name, printed = '', advice = '']) =>
    Array.from(printed.matchAll(/`(.+?)`/g), ([, quotation = '']) => quotation)
      // A lowercase word alone is the name of a command or a setting.
      .filter((quotation) => /[A-Z ]/.test(quotation))
      .map((quotation) => ({
        name,
        quotation,
        words: splitWords(quotation).map(trimPunctuation),
        advice: advice.replaceAll('](#', `](${PAGE}#`),
      })),
  )
}

/** The words keep the punctuation at their end. */
export function splitWords(text: string): string[] {
  return text.split(WORD_SEPARATOR).filter((word) => trimPunctuation(word) !== '')
}

export function trimPunctuation(word: string): string {
  let end = word.length
  while (end > 0 && '.:,'.includes(word.charAt(end - 1))) end--
  return word.slice(0, end)
}

/** The rows that a text quotes, in its order. Of those that start at the same word, only the longest counts. */
export function findKnownErrors(words: readonly string[], known: readonly KnownError[]): KnownError[] {
  const bare = words.map(trimPunctuation)
  const found = known
    .map((error) => ({ error, start: findQuotation(bare, error.words) }))
    .filter(({ start }) => start >= 0)
    .sort((a, b) => a.start - b.start || b.error.quotation.length - a.error.quotation.length)
  const longest = found.filter(({ start }, index) => start !== found[index - 1]?.start).map(({ error }) => error)
  return longest.filter(({ advice }, index) => longest.findIndex((other) => other.advice === advice) === index)
}

/** Where a quotation starts, or -1. */
function findQuotation(words: readonly string[], [first = '', ...rest]: readonly string[]): number {
  return words.findIndex((word, start) => matchesWord(first, word) && continuesWith(words, start + 1, rest))
}

function continuesWith(words: readonly string[], start: number, quoted: readonly string[]): boolean {
  let next = start
  let maxSkipped = MAX_PREFIX_WORDS
  for (const pattern of quoted) {
    if (pattern === '…') {
      maxSkipped = MAX_VARYING_WORDS
      continue
    }
    const skipped = words.slice(next, next + maxSkipped + 1).findIndex((word) => matchesWord(pattern, word))
    if (skipped < 0) return false
    next += skipped + 1
    maxSkipped = MAX_PREFIX_WORDS
  }
  return true
}

function matchesWord(pattern: string, word: string): boolean {
  if (!pattern.includes('…')) return word === pattern
  const [prefix = '', ...middle] = pattern.split('…')
  const suffix = middle.pop() ?? ''
  const inside = word.slice(prefix.length, word.length - suffix.length)
  return word.startsWith(prefix) && word.endsWith(suffix) && middle.every((part) => inside.includes(part))
}
