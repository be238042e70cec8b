import { redactSecrets } from '../../../base/redaction.ts'

/**
 * Hides `secrets`, even if they are escaped. Other JSON values keep their meaning. Only whole secrets match, because
 * a host could otherwise guess another host's secret one character at a time.
 */
export function redactErrorBody(body: string, secrets: readonly string[]): string {
  // One secret may contain another.
  const longestFirst = [...new Set(secrets.flatMap(listSpellings))].sort((a, b) => b.length - a.length)
  return redactSecrets(normalizeEscapes(body), '(redacted)', longestFirst)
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
