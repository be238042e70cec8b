import { hasErrorCode, MirrorError, tryOrUndefined } from '../../base/errors.ts'
import { type BasicAuthLogin, findUrlLogin, stripUrlLogin } from '../../base/net/basic-auth.ts'
import { joinPosixPath } from '../../base/posix-path.ts'
import { DEFAULT_REGISTRIES } from './default-registry.ts'
import type { Hostname } from './hostname.ts'
import { formatModuleAddress, type ModuleAddress, parseModuleAddress } from './module-address.ts'
import { formatSourceChecksum, type ModuleSourceChecksum, parseSourceChecksum } from './module-checksum.ts'
import {
  joinModuleSource,
  type ModuleSourceComponents,
  type ModuleSourceQueryParameter,
  parseModuleSourceQueryParameter,
  splitModuleSource,
  splitModuleSourceQuery,
} from './module-source-parts.ts'

/** Archive formats that clients unpack. */
export type ArchiveFormat = 'zip' | 'tar' | 'tar.gz' | 'tar.bz2' | 'tar.xz' | 'tar.zst'

export interface GitModuleSource {
  readonly kind: 'git'
  /** `https:`, `ssh:` or (for tests) `file:`; without query, fragment and password. */
  readonly url: URL
  /** Tag, branch or commit, decoded; undefined for the default branch. */
  readonly ref: string | undefined
  /** Path below the root, as written; empty for the root. */
  readonly subfolder: string
  readonly login: BasicAuthLogin | undefined
}

/** An archive at an https URL. */
export interface HttpArchiveSource {
  readonly kind: 'http-archive'
  /** Without the parameters that only clients read (`archive`, `checksum`). The rest of the query is as written. */
  readonly url: URL
  /** From `archive=`, else from the suffix of the path. Undefined if only the content can tell. */
  readonly format: ArchiveFormat | undefined
  readonly checksum: ModuleSourceChecksum | undefined
  /** The path below the root, as written; empty for the root. A leading `*` stands for the only top-level directory. */
  readonly subfolder: string
  readonly login: BasicAuthLogin | undefined
}

/** Where a module's files come from. */
export type RemoteModuleSource = GitModuleSource | HttpArchiveSource

/** The possible values of `source` in a module block. */
export type ParsedModuleSource =
  | RemoteModuleSource
  | { readonly kind: 'registry'; readonly address: ModuleAddress; readonly subfolder: string }
  | { readonly kind: 'local'; readonly path: string }

const MAX_LENGTH = 4_096
/** A path segment that URL parsers read as `..`. */
const PARENT_SEGMENT = /^(?:\.|%2e){2}$/i
/** Hosts of git repositories that clients never take for registries. */
const NOT_REGISTRIES = new Set(['github.com', 'bitbucket.org'])

const FORMATS: readonly (readonly [suffix: string, format: ArchiveFormat])[] = [
  ['tar.gz', 'tar.gz'],
  ['tgz', 'tar.gz'],
  ['tar.bz2', 'tar.bz2'],
  ['tbz2', 'tar.bz2'],
  ['tar.tbz2', 'tar.bz2'],
  ['tar.xz', 'tar.xz'],
  ['txz', 'tar.xz'],
  ['tar.zst', 'tar.zst'],
  ['tzst', 'tar.zst'],
  ['tar', 'tar'],
  ['zip', 'zip'],
]

const GIT_PARAMETERS = ['ref', 'depth', 'sshkey', 'archive', 'checksum']
/** What `git check-ref-format` forbids in a ref. */
const INVALID_REF = /[\p{Cc} ~^:?*[\\]|\.\.|@\{|\/\/|^[-/.]|[/.]$|\/\.|\.lock(?:\/|$)/u

/**
 * Parses the `source` of a module block as clients do (with go-getter's detection).
 * `registry` is the host of registry addresses without one.
 * @throws MirrorError `MODULE_SOURCE_REFUSED`, with the scheme, for sources that this mirror does not fetch
 */
export function parseModuleSource(text: string, registry: Hostname = DEFAULT_REGISTRIES.terraform): ParsedModuleSource {
  if (/^\.\.?(?:[/\\]|$)/.test(text)) return { kind: 'local', path: text.replaceAll('\\', '/') }
  return parseRegistrySource(text, registry) ?? parseRemoteModuleSource(text)
}

/**
 * Parses the address of a git repository or an archive. Accepts plain http, which the origin's rules check later.
 * @throws MirrorError `MODULE_SOURCE_REFUSED`
 */
export function parseRemoteModuleSource(text: string): RemoteModuleSource {
  if (text.length > MAX_LENGTH) throw rejectedModuleSourceError('', `it is longer than ${MAX_LENGTH} characters`)
  if (/[\p{Cc}\\]/u.test(text)) throw rejectedModuleSourceError('', 'it contains control characters or backslashes')
  // Clients ignore fragments.
  const [withoutFragment = ''] = text.split('#', 1)
  const parts = splitModuleSource(withoutFragment)
  const url = parts.location.includes('://') ? URL.parse(parts.location) : null
  if (url === null) throw unrecognized(text)
  const scheme = parts.getter ?? url.protocol.slice(0, -1)
  if (scheme === 'git' && parts.getter === 'git') return gitSource(parts, url)
  if (scheme !== 'https' && scheme !== 'http') throw unsupported(scheme)
  if (url.protocol !== 'https:' && url.protocol !== 'http:') throw unsupported(url.protocol.slice(0, -1))
  return archiveSource(parts, url)
}

/** Formats a source so that parsing the text gives the same source, but without a login. */
export function formatModuleSource(source: ParsedModuleSource): string {
  switch (source.kind) {
    case 'local':
      return source.path
    case 'registry':
      return formatModuleAddress(source.address) + (source.subfolder === '' ? '' : `//${source.subfolder}`)
    case 'git':
      return joinModuleSource({
        getter: 'git',
        location: source.url.href,
        subfolder: source.subfolder,
        query:
          source.ref === undefined ? [] : [parseModuleSourceQueryParameter(`ref=${encodeURIComponent(source.ref)}`)],
      })
    case 'http-archive':
      return formatArchiveSource(source)
  }
}

function formatArchiveSource({ url, format, checksum, subfolder }: HttpArchiveSource): string {
  const location = new URL(url)
  location.search = ''
  const implied = formatBySuffix(url.pathname)
  return joinModuleSource({
    getter: undefined,
    location: location.href,
    subfolder,
    query: [
      ...splitModuleSourceQuery(url.search.slice(1)),
      ...(format === implied ? [] : [parseModuleSourceQueryParameter(`archive=${format ?? false}`)]),
      ...(checksum === undefined
        ? []
        : [parseModuleSourceQueryParameter(`checksum=${formatSourceChecksum(checksum)}`)]),
    ],
  })
}

/** Returns undefined if clients do not treat the text as a registry address. */
export function parseRegistrySource(text: string, registry: Hostname): ParsedModuleSource | undefined {
  const [address = '', ...directories] = text.split('//')
  const parts = address.split('/')
  if (parts.length === 3) parts.unshift(registry)
  const [hostname = '', namespace = '', name = '', targetSystem = ''] = parts
  if (parts.length !== 4 || !hostname.includes('.') || NOT_REGISTRIES.has(hostname.toLowerCase())) return undefined
  try {
    const parsed = parseModuleAddress({ hostname, namespace, name, targetSystem })
    return { kind: 'registry', address: parsed, subfolder: parseSubdirectory(directories.join('/'), 'registry') }
  } catch (error) {
    if (hasErrorCode(error, 'INVALID_ADDRESS', 'HOSTILE_INPUT')) return undefined
    throw error
  }
}

function gitSource({ query, subfolder }: ModuleSourceComponents, url: URL): GitModuleSource {
  const ref = parseRef(parameter(query, 'ref'))
  if (parameter(query, 'sshkey') !== '')
    throw rejectedModuleSourceError('git', 'it contains a private key; keys go in `hosts` in the configuration')
  if (parameter(query, 'checksum') !== '')
    throw rejectedModuleSourceError('git', 'git repositories have no checksum; name a commit instead')
  if (query.some(({ name }) => !GIT_PARAMETERS.includes(name)))
    throw rejectedModuleSourceError('git', 'it has an unknown parameter')
  if (!['https:', 'http:', 'ssh:', 'file:'].includes(url.protocol))
    throw unsupported(`git::${url.protocol.slice(0, -1)}`)
  if (url.hostname.startsWith('-') || url.username.startsWith('-'))
    throw rejectedModuleSourceError('git', 'a name starts with a dash')
  const repository = stripUrlLogin(url)
  repository.search = ''
  const isSsh = url.protocol === 'ssh:'
  if (isSsh) repository.username = url.username
  const login = isSsh ? undefined : findUrlLogin(url)
  return { kind: 'git', url: repository, ref, subfolder: parseSubdirectory(subfolder, 'git'), login }
}

/** Does not decode a plus sign to a space: refs have no spaces, but tags have build metadata. */
function parseRef(value: string): string | undefined {
  // `v1^{}` and `v1^0` name the commit of `v1`, which is what gets checked out anyway.
  const ref = decode(value)?.replace(/\^(?:0|\{(?:commit)?\})$/, '')
  if (ref === '') return undefined
  if (ref === undefined || ref.length > 255 || INVALID_REF.test(ref))
    throw malformed('git', 'its ref is not valid in git')
  return /^[0-9a-f]{40}$/i.test(ref) ? ref.toLowerCase() : ref
}

/**
 * Clients resolve a ref in a fresh clone, where `origin/main` is the branch `main`. Returns the repository's own name
 * for such a ref (`refs/heads/main`, `HEAD`), or undefined for other refs.
 */
export function remoteTrackingRefToBranchRef(ref: string): string | undefined {
  const [, branch] = /^(?:(?:(?:refs\/)?remotes\/)?origin\/|(?=HEAD$))(.+)$/.exec(ref) ?? []
  return branch === undefined || branch === 'HEAD' ? branch : `refs/heads/${branch}`
}

/** As in go-getter, the first parameter with the name counts, and an empty one is the same as none. */
function parameter(query: readonly ModuleSourceQueryParameter[], name: string): string {
  return query.find((each) => each.name === name)?.value ?? ''
}

function archiveSource(parts: ModuleSourceComponents, url: URL): HttpArchiveSource {
  const scheme = url.protocol.slice(0, -1)
  const [archive, declared] = [parameter(parts.query, 'archive'), parameter(parts.query, 'checksum')]
  // With `archive=false` or an unknown format, clients treat the URL as a page.
  const format = archive === '' ? formatBySuffix(url.pathname) : FORMATS.find(([suffix]) => suffix === archive)?.[1]
  const checksum = declared === '' ? undefined : parseChecksum(declared, scheme)
  const kept = parts.query.filter(({ name }) => name !== 'archive' && name !== 'checksum')
  const location = stripUrlLogin(url)
  location.search = kept.map(({ text }) => text).join('&')
  const subfolder = parseSubdirectory(parts.subfolder, scheme)
  return { kind: 'http-archive', url: location, format, checksum, subfolder, login: findUrlLogin(url) }
}

function formatBySuffix(pathname: string): ArchiveFormat | undefined {
  return FORMATS.find(([suffix]) => pathname.endsWith(`.${suffix}`))?.[1]
}

function parseChecksum(value: string, scheme: string): ModuleSourceChecksum {
  const checksum = parseSourceChecksum(decode(value) ?? '')
  if (checksum !== undefined) return checksum
  const forms = '`sha256:` and 64 hexadecimal digits, or `file:` and the URL of a checksum file'
  throw malformed(scheme, `its \`checksum\` is not in a form that clients support: ${forms}`)
}

/**
 * Resolves `.`, `..` and empty parts, and rejects paths outside the package. Only archives allow a leading `*`.
 * @throws MirrorError `MODULE_SOURCE_REFUSED`
 */
export function parseSubdirectory(text: string, scheme: string): string {
  const parts = joinPosixPath('.', text)
    .split('/')
    .filter((part) => part !== '' && part !== '.')
  if (parts.includes('..')) throw malformed(scheme, 'its subdirectory is outside the package')
  if (parts.some((part) => PARENT_SEGMENT.test(part)))
    throw rejectedModuleSourceError(
      scheme,
      'its subdirectory contains an escaped "..", which leads outside the package',
    )
  const isArchive = scheme === 'https' || scheme === 'http'
  if (parts.slice(isArchive && parts[0] === '*' ? 1 : 0).some((part) => /[\p{Cc}\p{Cs}\\*?]/u.test(part)))
    throw rejectedModuleSourceError(scheme, 'its subdirectory contains a wildcard, a backslash or a control character')
  const path = parts.join('/')
  if (path.length > MAX_LENGTH) throw rejectedModuleSourceError(scheme, 'its subdirectory is too long')
  return path
}

/**
 * Escapes a subdirectory for a relative location. Clients percent-encode spaces and similar characters there, and then
 * look for a directory with the encoded name. Existing escapes stay as they are. Whatever the text, which may come from
 * an old record or an import, the result cannot change the URL that it follows.
 */
export function escapeSubdirectory(subdirectory: string): string {
  return subdirectory.toWellFormed().split('/').map(escapeDirectoryName).join('/')
}

function escapeDirectoryName(name: string): string {
  // Escaping a dot once is not enough, because URL parsers read `%2e` as a dot.
  if (PARENT_SEGMENT.test(name)) return name.replaceAll('.', '%2E').replaceAll('%', '%25')
  return name.replace(/%(?![0-9A-Fa-f]{2})|[^A-Za-z0-9._~!$&'()+,;=:@%-]/gu, encodeURIComponent)
}

function decode(value: string): string | undefined {
  return tryOrUndefined(() => decodeURIComponent(value))
}

/** Clients have more short forms than the mirror, but each has a getter, a host name or an absolute path. */
function unrecognized(text: string): MirrorError<'MODULE_SOURCE_REFUSED'> {
  const reason = 'it is neither a URL nor a short form that clients support'
  return /^[\w-]+(?:\/|$)/.test(text) ? malformed('', reason) : rejectedModuleSourceError('', reason)
}

/** For a source that clients reject too. */
function malformed(scheme: string, reason: string): MirrorError<'MODULE_SOURCE_REFUSED'> {
  const { code, message, fields } = rejectedModuleSourceError(scheme, reason)
  return new MirrorError(code, message, { ...fields, isMalformed: true })
}

function unsupported(scheme: string): MirrorError<'MODULE_SOURCE_REFUSED'> {
  return rejectedModuleSourceError(
    scheme,
    'this mirror fetches modules from git repositories (https, ssh) and https archives only',
  )
}

/** Shows only the scheme of the source, because the rest may contain a token. */
export function rejectedModuleSourceError(
  scheme: string,
  reason: string,
  cause?: unknown,
): MirrorError<'MODULE_SOURCE_REFUSED'> {
  const what = scheme === '' ? 'the module source is rejected' : `the module source (${scheme}) is rejected`
  return new MirrorError('MODULE_SOURCE_REFUSED', `${what}: ${reason}`, { scheme, reason }, cause)
}
