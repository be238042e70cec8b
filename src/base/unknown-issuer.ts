import { escapeToPrintableAscii } from './printable-ascii.ts'
import { redactInput } from './redaction.ts'

const MAX_LENGTH = 200
/** A whole escape sequence, or a plain character. */
const CHARACTER = /\\u[\da-f]{4}|\\?./g

/**
 * Quotes the `iss` claim so that it can be copied into `auth.identities`, where it must be identical. Anyone can send
 * any text here. Credentials, a query and whatever exceeds the length become `...`.
 */
export function describeUnknownIssuer(issuer: string): string {
  const escaped = escapeToPrintableAscii(issuer.replaceAll(/["\\]/g, '\\$&'))
  // Cutting first could remove the `@` by which a password is recognized.
  const redacted = redactInput(escaped, Number.POSITIVE_INFINITY).replaceAll('…', '...')
  return `no identity has the unverified issuer "${truncate(redacted)}"`
}

function truncate(text: string): string {
  for (const { 0: character, index } of text.matchAll(CHARACTER))
    if (index + character.length > MAX_LENGTH) return `${text.slice(0, index)}...`
  return text
}
