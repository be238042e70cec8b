import { redactSecrets } from '../../../base/redaction.ts'

const MASK = '(redacted)'
/** A shorter start of a secret reveals little, and ordinary text often ends with one by chance. */
const MIN_PREFIX_LENGTH = 4

/** Hides `secrets`, even if they are escaped or the body ends within one. Other JSON values keep their meaning. */
export function redactErrorBody(body: string, secrets: readonly string[]): string {
  const spellings = [...new Set(secrets.flatMap(listSpellings))]
  const text = redactSecrets(normalizeEscapes(body), MASK, spellings)
  const prefixLength = Math.max(0, ...spellings.map((secret) => measureTrailingPrefix(text, secret)))
  return prefixLength < MIN_PREFIX_LENGTH ? text : text.slice(0, -prefixLength) + MASK
}

/** How a secret appears in a URL, in JSON and in plain text, once the body's escapes are normalized. */
function listSpellings(secret: string): string[] {
  return [encodeURIComponent(secret.toWellFormed()), escapeJson(secret), normalizeEscapes(secret)]
}

/** Encoders differ in what they escape: PHP writes `/` as `\/`, and .NET writes `+` as `\u002B`. */
function normalizeEscapes(text: string): string {
  return text.replaceAll(/\\[\\/]|(?:\\u[\dA-Fa-f]{4})+/g, (escapes) => escapeJson(JSON.parse(`"${escapes}"`)))
}

function escapeJson(text: string): string {
  return JSON.stringify(text).slice(1, -1)
}

/** The length of the longest start of `secret` with which `text` ends. */
function measureTrailingPrefix(text: string, secret: string): number {
  let length = secret.length
  while (!text.endsWith(secret.slice(0, length))) length -= 1
  return length
}
