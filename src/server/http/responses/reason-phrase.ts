import { STATUS_CODES } from 'node:http'

/** With status and code this is three lines in a terminal. */
const MAX_LENGTH = 200

/**
 * The text after the status code: the standard phrase and the cause, as in `Bad Gateway (SIGNATURE_INVALID: …)`. Only
 * printable ASCII, because clients and proxies disagree about other characters (RFC 9112, section 4).
 */
export function formatHttpReasonPhrase(status: number, cause: string): string {
  return `${STATUS_CODES[status] ?? 'Error'} (${shorten(toAscii(cause))})`
}

function toAscii(text: string): string {
  return text
    .replaceAll(/[“”„]/g, '"')
    .replaceAll(/[‘’]/g, "'")
    .replaceAll('…', '...')
    .replaceAll(/[–—]/g, '-')
    .replaceAll(/[\s\p{Cc}]+/gu, ' ')
    .replaceAll(/[^ -~]/gu, '?')
    .trim()
}

/** Truncates at a word boundary, unless the last word is very long. */
function shorten(text: string): string {
  if (text.length <= MAX_LENGTH) return text
  const cut = text.slice(0, MAX_LENGTH - 3)
  const end = cut.lastIndexOf(' ')
  return `${cut.slice(0, end > MAX_LENGTH / 2 ? end : undefined)}...`
}
