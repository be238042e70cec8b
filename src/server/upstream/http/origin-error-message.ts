import { redactSource } from '../../../base/redaction.ts'

const MAX_LENGTH = 200
/** A scheme starts at a word boundary. Without that condition, a long word takes quadratic time. */
const URLS = /(?<![a-z])[a-z]+:\/\/[^\s"'<>]+/gi
/** An error page may echo a malformed link, or the path that it became, with its login. */
const WORDS_WITH_LOGIN = /(?<![^\s"'<>])(?=[^\s"'<>]*\/)[^\s"'<>:]*:[^\s"'<>@]*@[^\s"'<>]*/g
/** An error page may echo the path of a signed link. */
const PATHS_WITH_QUERY = /(?<![^\s"'<>(=])(\/[^\s"'<>?(=]*)\?[^\s"'<>]+/g

/**
 * The explanation in the body of an upstream error: plain text, or the message in a JSON document of a registry or
 * object store (`{"errors":["…"]}`, `{"message":"…"}`, `{"error":"…"}`). One short line without control characters and
 * without the secret parts of URLs. Undefined if there is no readable explanation.
 */
export function extractOriginErrorMessage(
  body: Buffer,
  format: 'json' | 'text',
  maxLength = MAX_LENGTH,
): string | undefined {
  const text = body.toString('utf8')
  const line = (format === 'json' ? findMessage(text) : text)
    .replaceAll(/[\p{C}\s]+/gu, ' ')
    .replaceAll(URLS, (url) => redactSource(url))
    .replaceAll(WORDS_WITH_LOGIN, (word) => redactSource(word))
    .replaceAll(PATHS_WITH_QUERY, '$1')
    .trim()
  return line === '' ? undefined : line.slice(0, maxLength)
}

function findMessage(json: string): string {
  let document: unknown
  try {
    document = JSON.parse(json)
  } catch {
    return ''
  }
  if (typeof document !== 'object' || document === null) return ''
  if ('errors' in document && Array.isArray(document.errors)) return document.errors.filter(isString).join('; ')
  if ('message' in document && isString(document.message)) return document.message
  return 'error' in document && isString(document.error) ? document.error : ''
}

function isString(value: unknown): value is string {
  return typeof value === 'string'
}
