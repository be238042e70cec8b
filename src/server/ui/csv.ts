/**
 * Matches a formula character wherever a spreadsheet may start a cell: at the start of a field, or after a separator
 * inside it. In locales that split at semicolons, Excel ignores our quotes.
 */
const FORMULA_START = /[=+\-@＝＋－＠](?<=(?:^|[,;])[\s"]*.)/g
/** In those locales, the closing quote of such a field would open a cell that takes in the next line. */
const FINAL_SEMICOLON = /;(?="*$)/
const CONTROL_CHARACTERS = /[\p{Cc}\u2028\u2029]/gu

/**
 * A CSV file as in RFC 4180, in which no text can become a formula. An apostrophe precedes what would start a formula,
 * and U+FFFD replaces control characters, so every record is one line.
 */
export function formatCsv(records: readonly (readonly string[])[]): string {
  return records.map((fields) => `${fields.map(formatField).join(',')}\r\n`).join('')
}

function formatField(text: string): string {
  const inert = text.replace(CONTROL_CHARACTERS, '\uFFFD').replace(FORMULA_START, "'$&").replace(FINAL_SEMICOLON, ";'")
  return `"${inert.replaceAll('"', '""')}"`
}
