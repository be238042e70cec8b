/** Makes user input safe to show. Truncates it, and removes everything before an `@` or after a `?`. */
export function redactInput(text: string, length = 80): string {
  // With a `?` before an `@`, either side can be the secret: a password or a query.
  if (text.includes('?') && text.indexOf('?') < text.lastIndexOf('@')) return '…'
  return text.replace(/^.*@/s, '…@').replace(/\?.*$/s, '?…').slice(0, length)
}

/** A text without the logins and queries of the URLs in it, which may be percent-encoded. */
export function redactUrlsInText(text: string): string {
  return text.replaceAll(/(?<=\/\/|%2F%2F)\S*(?:@|%40)/gi, '…@').replaceAll(/\?\S*|%3F[^\s&]*/gi, '?…')
}

/**
 * Makes a URL safe to show: only the scheme, host, port and path remain. Random path segments, with which some
 * registries sign links, become `…`. So does the token in the path of another mirror. Unparsable input becomes
 * `(invalid URL)`.
 */
export function redactUrl(url: string | URL): string {
  const parsed = URL.parse(String(url))
  if (parsed === null) return '(invalid URL)'
  const segments = parsed.pathname
    .replace(PATH_TOKEN, '…')
    .split('/')
    .map((segment) => (isRandom(segment) ? '…' : segment))
  return `${parsed.protocol}//${parsed.host}${segments.join('/')}`
}

const MAX_SEGMENT = 150
const PATH_TOKEN = /(?<=\/t\/)[^/]+(?=\/(?:providers(?:-uncompressed)?|v1|git|releases)\/)/

/** True for a long segment that is not made of words and numbers, as names of files and repositories are. */
function isRandom(segment: string): boolean {
  if (segment.length > MAX_SEGMENT) return true
  const words = segment.split(/%[0-9a-f]{2}|[^a-z0-9]/i)
  return words.some((word) => {
    const kinds = [/[a-z]/, /[A-Z]/, /[0-9]/].filter((kind) => kind.test(word)).length
    return (word.length >= 12 && kinds === 3) || (word.length >= 20 && kinds === 2)
  })
}
