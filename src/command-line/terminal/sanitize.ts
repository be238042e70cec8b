import { toOneLine } from '../../base/one-line.ts'

/** Control characters, including those for bidirectional text. */
const CONTROL = /[\p{Cc}\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]/gu
/** GitHub Actions runs a line such as `::error::text` as a command, even if the line is indented. */
const LINE_COMMAND = /^(\s*):(?=:[a-z-]+(?:::| .*::))/i
/** GitHub Actions, Azure Pipelines and TeamCity find `##[`, `##vso[` and `##teamcity[` anywhere in a line. */
const INLINE_COMMAND = /#(?=#(?:vso|teamcity)?\[)/gi
/** What JSON leaves unescaped, although a terminal or a reader of lines would interpret it. */
const UNESCAPED_IN_JSON = new RegExp(`${CONTROL.source}|${INLINE_COMMAND.source}|[\\u2028\\u2029]`, 'giu')

/** One line, or a list of lines. A line break inside a string is part of a value, and never starts a line. */
export type TerminalLines = string | readonly string[]

/**
 * Makes a text one line, and replaces the characters that a terminal or a CI runner would interpret. The mirror's
 * responses quote text from origins, such as reasons, key names and source addresses.
 */
export function sanitizeForTerminal(line: string): string {
  return toOneLine(line).replace(CONTROL, '\ufffd').replace(LINE_COMMAND, '$1\ufffd').replace(INLINE_COMMAND, '\ufffd')
}

/** Sanitizes each line, and ends it with a line feed. */
export function formatTerminalLines(lines: TerminalLines, prefix = ''): string {
  return [lines]
    .flat()
    .map((line) => `${prefix}${sanitizeForTerminal(line)}\n`)
    .join('')
}

/** One line of JSON that parses to the exact value, and is as safe to display as a sanitized line. */
export function formatTerminalJson(value: unknown): string {
  const escapeUnit = (unit: string) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`
  return JSON.stringify(value).replace(UNESCAPED_IN_JSON, escapeUnit)
}
