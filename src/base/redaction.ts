/*
 * Which function makes which input safe to show:
 *
 * | input | function |
 * |---|---|
 * | an absolute URL, such as that of an upstream request | `redactUrl` |
 * | a module source, or a link from a response, which may be relative | `redactSource` |
 * | a module source from a configuration, whose host nothing has confirmed | `redactUnknownSource` |
 * | one value from a user or client that may be malformed, such as a name or prefix | `redactInput` |
 * | free text that may contain URLs, such as an audit target or an error message | `redactUrlsInText` |
 * | text that must stay whole apart from known secrets, such as a setting or an error body | `redactSecrets` |
 */

const MAX_SEGMENT = 150
const MAX_SOURCE = 1_000
/** Without the query, which is long in a presigned URL. Parsing a host that is not ASCII takes quadratic time. */
const MAX_PARSED_ADDRESS = 4_096

/** A mirror's token in a path, and the signature of its links. */
const MIRROR_SECRET =
  /(?<=\/t\/)(?:[^/\s"]{16,}|[^/\s"]+(?=\/(?:providers(?:-uncompressed)?|v1|git|releases)\/))|(?<=\/~)[\w.-]{66,}/g
/** The length of each configured secret, by its pattern. This is global, because every layer shows URLs. */
const configured = new Map<string, number>()
let pathSecret = MIRROR_SECRET

/**
 * Hides each part of a URL's path and query for which `isSecret` is true, for the life of this process. A plain word
 * such as `terraform` is hidden only at its place in this URL.
 */
export function addUrlSecrets(url: string, isSecret: (part: string) => boolean): void {
  const rest = url.replace(/^.*?\/\/(?:[^/]*@)?/, '')
  for (const { 0: part, index } of rest.matchAll(/(?<=[/?&])[^/?&]+/g)) {
    if (!isSecret(part)) continue
    const mayBeToken = /^(?=.*[\dA-Z]).{8}|.{24}/.test(part)
    const before = mayBeToken ? '(?:(?<![\\w.-]|://)|(?<=%2[Ff]))' : `(?<=${RegExp.escape(rest.slice(0, index))})`
    configured.set(`${before}${RegExp.escape(part)}(?![\\w-]|\\.\\w)`, part.length)
  }
  // One secret may begin with another.
  const longestFirst = [...configured].sort(([, a], [, b]) => b - a).map(([pattern]) => pattern)
  pathSecret = new RegExp([MIRROR_SECRET.source, ...longestFirst].join('|'), 'g')
}

/** Replaces `values` and the known secrets of paths, and changes nothing else. Every function below calls it. */
export function redactSecrets(text: string, mask = '…', values: readonly (string | undefined)[] = []): string {
  const shown = values.reduce<string>((rest, value) => (value ? rest.replaceAll(value, mask) : rest), text)
  return shown.replace(pathSecret, mask)
}

/** What is left of a URL that was split at a space in its password. A host would have a port after its colon. */
const PASSWORD_START = /(?<=:\/\/)[^/:[]*:(?!\d+(?:[/?#\s]|$)).*/s

/**
 * For input that cannot be parsed: hides everything before its last `@` and after a `?` or `#`, and truncates it.
 * That hides too much if the `@` belongs to a path or a `ref`, which cannot be told from the end of a password.
 */
export function redactInput(text: string, length = 80): string {
  // With a `?` before an `@`, either side can be the secret: a password or a query.
  if (text.includes('?') && text.indexOf('?') < text.lastIndexOf('@')) return '…'
  const shown = text.includes('@') ? text.replace(/^.*@/s, '…@') : text.replace(PASSWORD_START, '…')
  return redactSecrets(shown.replace(/([?#]).*/s, '$1…')).slice(0, length)
}

/** Treats the URLs and queries in a text, which may be percent-encoded, as input that cannot be parsed. */
export function redactUrlsInText(text: string): string {
  return text.replaceAll(/(?<=\/\/|%2F%2F|\bhttps?:(?!\/\/|%2F%2F))\S+|(?:\?|%3F)\S*/gi, (url) =>
    redactInput(url.replaceAll('%40', '@').replaceAll(/%3F/gi, '?'), Number.POSITIVE_INFINITY),
  )
}

/**
 * Makes a URL safe to show: only the scheme, host, port and path remain. Random path segments, with which some
 * registries sign links, become `…`. So does a login that a malformed link has left in the path.
 * Unparsable input becomes `(invalid URL)`.
 */
export function redactUrl(url: string | URL): string {
  const parsed = URL.parse(String(url))
  if (parsed === null) return '(invalid URL)'
  const { protocol, host, pathname, search, hash } = parsed
  const rest = pathname + search + hash
  const path = hasMisplacedLogin(host, rest) ? `/${redactInput(rest, MAX_SOURCE)}` : pathname
  return hideRandom(redactSecrets(`${protocol}//${host}${path}`))
}

/** Parsers take the login for a path in a link such as `https:/user:password@host` or `user:password@host`. */
function hasMisplacedLogin(host: string, afterHost: string): boolean {
  if (!afterHost.includes('@')) return false
  // In `user:password@host`, the user has become the scheme.
  const hasScheme = host !== '' || afterHost.startsWith('/')
  if (!hasScheme) return true
  return afterHost.search(/\?|$/) > MAX_PARSED_ADDRESS || isAmbiguous(host + afterHost)
}

/** An `@` that a host and a path follow. A version (`@1.0/`) or a scope (`/@acme/`, `ref=@acme/`) is no host. */
const AT_HOST = /@(?!v?\d+(?:\.\d+){0,2}(?:[-/]|%2F)|(?<=(?:\/|ref=)@)[\w-]+(?:\/|%2F))[\w.:%[\]-]+(?:\/(?!\/)|%2F)/
/** A colon in the path, and an `@` anywhere after it. */
const LOGIN_IN_PATH = /^[^/?#]*\/[^:?#]*:[^@]*@/
/** Paths that are known to have an `@`. Each pattern captures the text before the `@`. */
const PATHS_WITH_AT = [
  // A personal project at Bitbucket, which `user:1/~password@` is not.
  /((?:^(?![\w-]+:\d*\/~).*?|:7999)\/~[\w.+-]+)@(?=[\w.-]+\/)/,
  // A ref below a domain, as in `net@main/`.
  /^([\w-]+\.[\w.-]+\/[^@?]*)@(?=[\w-]+\/(?![^?]*\.git\b))/,
  // A directory of a repository.
  /(\.git\/\/(?:(?!\.git\/\/)[^@?])*)@/,
]
const SCHEME = /^(?:[a-z\d]{2,5}::)?[a-z][\w+]*:\/\//i
const QUERY = /^([^?#/]*\/[^?#]*)\?[\w.-]+=.*/s

/** Whether an `@` past the host could end a password with an unescaped `/`, `?` or `#`. */
function isAmbiguous(source: string): boolean {
  const isOutsidePath = /^[^?#\\]*[?#\\].*@/s.test(source.replace(QUERY, '$1'))
  const rest = PATHS_WITH_AT.reduce((text, pattern) => text.replace(pattern, '$1'), source).replace(/^[^/]*/, '')
  return isOutsidePath || AT_HOST.test(rest) || LOGIN_IN_PATH.test(source)
}

/** Makes a module source, or a link that may be relative, safe to show. An ambiguous one counts as unparsable. */
export function redactSource(text: string, format: (url: URL) => string = redactUrl): string {
  const [, getter = '', scheme = '', rest = ''] = /^([a-z\d]{2,5}::)?([a-z][\w+]*:\/\/)?(.*)$/is.exec(text) ?? []
  // Without a scheme, only `git@host:path` has a user. A long one is more likely a token.
  const written = scheme ? rest : rest.replace(/^[\w.-]{1,19}@([\w.-]+):/, '$1/')
  const address = written.replace(QUERY, '$1')
  const isParsable = address.length <= MAX_PARSED_ADDRESS && !isAmbiguous(written)
  const url = isParsable ? URL.parse((scheme || 'ssh://') + address) : null
  if (url === null || (!scheme && /^\/*(?!\/)[^/]*@/.test(address)))
    return getter + scheme + hideRandom(redactInput(rest, MAX_SOURCE))
  return getter + (scheme ? format(url) : redactSecrets(rest.replace(/[?#].*/s, ''))).slice(0, MAX_SOURCE)
}

/** True if a source's path could be the rest of a secret: `ci:123/word@host`, `ci:pa@ss/word@host`, `tok/en@host`. */
export function mayHavePasswordInPath(source: string): boolean {
  const [, authority = '', path = ''] = /^([^/]+)\/(.*)/s.exec(source.replace(SCHEME, '')) ?? []
  const mayStartPassword = /:\d*$|^[^:]*:.*@/s.test(authority)
  const mayStartToken = SCHEME.test(source) && !authority.includes('.')
  if (!mayStartPassword && !mayStartToken) return false
  return /^[^?\s]*@|^[^@]*@.*\//s.test(path)
}

/** Like `redactSource`, for a source whose apparent host may be a user name. */
export function redactUnknownSource(source: string): string {
  if (!mayHavePasswordInPath(source)) return redactSource(source)
  return (SCHEME.exec(source)?.[0] ?? '') + hideRandom(redactInput(source, MAX_SOURCE))
}

function hideRandom(url: string): string {
  return url.replaceAll(/(?<!:\/)\/([^/]+)/g, (whole, segment) => (isRandom(segment) ? '/…' : whole))
}

/** True for a long segment that is not made of words and numbers, as names of files and repositories are. */
function isRandom(segment: string): boolean {
  if (segment.length > MAX_SEGMENT) return true
  const words = segment.split(/%[0-9a-f]{2}|[^a-z0-9]/i)
  return words.some((word) => {
    const kinds = [/[a-z]/, /[A-Z]/, /[0-9]/].filter((kind) => kind.test(word)).length
    return (word.length >= 12 && kinds === 3) || (word.length >= 20 && kinds === 2)
  })
}
