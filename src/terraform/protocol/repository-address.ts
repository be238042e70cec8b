import { MirrorError, parseOrUndefined } from '../../base/errors.ts'
import { percentDecode } from '../../base/net/basic-auth.ts'
import { mayHavePasswordInPath, redactInput, redactSource } from '../../base/redaction.ts'
import { parseRemoteModuleSource } from './module-source.ts'

export interface RepositoryAddress {
  /** `host[:port]`, lower case. */
  readonly host: string
  /** `acme/net`, percent-encoded and without `.git`. In lower case at the large public hosts. */
  readonly path: string
}

/** Hosts whose repositories are all `OWNER/NAME.git`, in any letter case. */
const PUBLIC_HOSTS = new Set(['github.com', 'gitlab.com', 'bitbucket.org'])
/**
 * A decoded segment. A leading dash could begin a git option, and a leading dot a hidden file. Hosts may ignore a
 * trailing space, but policies do not.
 */
const SEGMENT = /^(?![-. ])[\p{L}\p{M}\p{N} ._~!&'()+,=@-]{1,100}(?<! )$/u
/** The encoded length, because a segment becomes the name of a record. */
const MAX_SEGMENT_LENGTH = 180
/** A host becomes the name of a directory. */
const HOST = /^[A-Za-z0-9[][\w.:\]-]{0,179}$/
const MAX_SEGMENTS = 20
const CREDENTIALS_REMEDY = 'leave out the credentials, or write an @ in the path as %40'
/** The path of Azure DevOps over ssh: `v3/ORGANIZATION/PROJECT/NAME`. */
const AZURE_SSH_PATH = /^v3\/([^/]+)\/([^/]+)\/([^/]+)$/

/** What patterns of repositories look like: `acme/net`, `acme/terraform-*`, `acme/Cloud Platform/**`. */
export const VALID_REPOSITORY_GLOB_REGEX = /^(?![/ ]|.*(?:\/[/ ]| \/))[\p{L}\p{M}\p{N} ._~!&'()+,=@%*/-]+(?<![/ ])$/u

/**
 * Parses a host and a path, which may be percent-encoded.
 * @throws MirrorError `INVALID_ADDRESS`
 */
export function parseRepositoryAddress(host: string, path: string): RepositoryAddress {
  if (!HOST.test(host)) throw invalid(host, 'expected the name of a host')
  const name = host.toLowerCase()
  const isPublic = isPublicGitHost(name)
  const written = toHttpsPath(name, path.replace(/\.git$/, ''))
  const segments = written
    .split('/', MAX_SEGMENTS + 1)
    .map((part) => (isPublic ? percentDecode(part).toLowerCase() : percentDecode(part)))
  const isName = (segment: string): boolean =>
    SEGMENT.test(segment) && !/\.git$/i.test(segment) && encodeURIComponent(segment).length <= MAX_SEGMENT_LENGTH
  if (segments.every(isName) && segments.length >= (isPublic ? 2 : 1) && segments.length <= MAX_SEGMENTS)
    return { host: name, path: segments.map(encodeURIComponent).join('/') }
  throw invalid(path, 'expected a path such as OWNER/NAME, whose parts begin with neither a dot nor a dash')
}

/** Like `parseRepositoryAddress`, but returns undefined for an invalid address. */
export function tryParseRepositoryAddress(host: string, path: string): RepositoryAddress | undefined {
  return parseOrUndefined(() => parseRepositoryAddress(host, path))
}

/** True for github.com, gitlab.com and bitbucket.org, whose rules for names are known. */
export function isPublicGitHost(host: string): boolean {
  return PUBLIC_HOSTS.has(host)
}

/** A path or pattern without percent-encoding. Unless `caseSensitive`, all spellings of a path give the same text. */
export function decodeAndCaseFoldRepositoryPath(path: string, { caseSensitive = false } = {}): string {
  const text = percentDecode(path).normalize()
  return caseSensitive ? text : text.toLowerCase()
}

/** Git can only replace the beginning of a URL, so ssh paths of Azure DevOps reach the mirror unchanged. */
function toHttpsPath(host: string, path: string): string {
  if (host === 'dev.azure.com') return path.replace(AZURE_SSH_PATH, '$1/$2/_git/$3')
  return host.endsWith('.visualstudio.com') ? path.replace(AZURE_SSH_PATH, '$2/_git/$3') : path
}

/** Converts a path prefix to its form below `https://HOST/`. Only Azure DevOps has different paths over ssh. */
export function gitSshPathPrefixToHttps(host: string, prefix: string): string {
  if (host === 'dev.azure.com') return prefix.replace(/^v3\//, '')
  return host.endsWith('.visualstudio.com') ? prefix.replace(/^v3\/(?:[^/]+\/)?/, '') : prefix
}

function toHttpsHost({ protocol, host, hostname, pathname }: URL): string {
  if (protocol !== 'ssh:') return host
  if (hostname === 'vs-ssh.visualstudio.com') return `${pathname.split('/')[2]}.visualstudio.com`
  return hostname === 'ssh.dev.azure.com' ? 'dev.azure.com' : hostname
}

/** A directory of a repository at a tag, branch or commit, as a module block calls it. */
export interface RepositoryModuleCall {
  readonly address: RepositoryAddress
  /** Undefined for the default branch. */
  readonly ref?: string | undefined
  /** Empty for the root. */
  readonly subfolder: string
}

/** Parses a git module source that uses https or ssh, and drops an ssh port. Undefined for every other source. */
export function parseRepositoryModuleCall(source: string): RepositoryModuleCall | undefined {
  return parseOrUndefined(() => {
    // The key is for the client's own connection.
    const parsed = parseRemoteModuleSource(source.replace(/(?<=[?&])sshkey=[^&]*&?/, '').replace(/[?&]$/, ''))
    if (parsed.kind !== 'git' || !/^(?:https|ssh):$/.test(parsed.url.protocol)) return undefined
    const address = parseRepositoryAddress(toHttpsHost(parsed.url), parsed.url.pathname.replace(/^\/|\/$/g, ''))
    return { address, ref: parsed.ref, subfolder: parsed.subfolder }
  })
}

/** True for the full id of a commit, with SHA-1 or SHA-256. */
export function isFullCommitId(ref: string): boolean {
  return /^(?:[0-9a-f]{40}|[0-9a-f]{64})$/.test(ref)
}

/** A release tag has three numbers: `v1.2.3`, `vpc-1.2.3`, `2026-01-05`. Tags like `v1` and `latest` may move. */
export function isReleaseTag(tag: string): boolean {
  return /\d[._-]\d+[._-]\d/.test(tag)
}

/** `ref` is a full name. A branch can be named like a release too. */
export function isReleaseTagRef(ref: string): boolean {
  return ref.startsWith('refs/tags/') && isReleaseTag(ref)
}

/** True if an operator means a repository. Without `git::`, `github.com/acme/net` is the address of a provider. */
export function hasGitSourcePrefix(text: string): boolean {
  return text.startsWith('git::')
}

/**
 * Parses the name of a repository, or any `git::` source that leads to it.
 * @throws MirrorError `INVALID_ADDRESS`
 */
export function parseRepositoryFromGitSource(text: string): RepositoryAddress {
  const call = hasGitSourcePrefix(text) ? parseRepositoryModuleCall(text) : undefined
  if (call === undefined) throw invalid(text, 'expected git::https://HOST/OWNER/NAME')
  // With a slash in a token, the token's start would be the host, and its end would be shown as a name.
  if (!call.address.host.includes('.') && mayReadCredentialsAsName(text)) throw invalid(text, CREDENTIALS_REMEDY)
  return call.address
}

/** True if the host and path that a source seems to have may be credentials with an unescaped slash. */
export function mayReadCredentialsAsName(source: string): boolean {
  return redactSource(source.replace(/\?(?:ref|depth|sshkey)=.*/s, '')).includes('://…')
}

/**
 * Rejects a `git::` name that may be misread credentials, unless the mirror knows its host. A ref may follow the name.
 * @throws MirrorError `INVALID_ADDRESS`
 */
export async function assertUnambiguous(text: string, listHosts: () => Promise<string[] | undefined>): Promise<void> {
  const [source = ''] = text.trim().split(/\s/)
  const isAmbiguous =
    hasGitSourcePrefix(source) && (mayReadCredentialsAsName(source) || mayHavePasswordInPath(text.trim()))
  if (!isAmbiguous) return
  const host = parseRepositoryModuleCall(source)?.address.host ?? ''
  if ((await listHosts())?.includes(host) === false) throw invalid(text.trim(), CREDENTIALS_REMEDY)
}

/** `git::https://github.com/acme/net`, as in module sources. */
export function formatRepositoryAddress({ host, path }: RepositoryAddress): string {
  return `git::https://${host}/${path}`
}

function invalid(text: string, reason: string): MirrorError<'INVALID_ADDRESS'> {
  const input = redactInput(text)
  const message = `not a git repository: ${JSON.stringify(input)}; ${reason}`
  return new MirrorError('INVALID_ADDRESS', message, { input, reason })
}
