import { MirrorError } from '../../base/errors.ts'
import { getFieldIgnoringCase, parseJsonObject } from '../../base/json.ts'
import { findUrlLogin, stripUrlLogin } from '../../base/net/basic-auth.ts'
import { redactUrl } from '../../base/redaction.ts'
import { parseRemoteModuleSource, parseSubdirectory, type RemoteModuleSource } from './module-source.ts'

/**
 * In a mirror's `download` response: `true` if the version follows a branch, and `false` if its files are frozen. It is
 * missing while the mirror does not know.
 */
export const FOLLOWS_BRANCH_HEADER = 'Terramirror-Follows-Branch'

/** The parts of the response of an origin's `download` endpoint that can name a location. */
export interface ModuleDownloadResponse {
  /** 200 or 204. */
  readonly status: number
  /** The header `X-Terraform-Get`. */
  readonly header: string | undefined
  readonly body: Buffer
  /** The requested URL, before redirects. As in clients, relative locations are relative to it. */
  readonly endpoint: URL
}

/** Where the files of one module version are. */
export interface ModuleDownloadLocation {
  readonly source: RemoteModuleSource
  /** The archive request must carry the origin's token (OpenTofu's `use_registry_credentials`). */
  readonly withOriginToken: boolean
  /**
   * True if the URL is certainly an archive. Otherwise, a URL without an archive suffix may be a page that points to
   * the files. See `findTerraformGetLocation`.
   */
  readonly isArchive: boolean
  /** Set if another mirror marked the location as stale. */
  readonly isStale?: boolean
  /** What another mirror said in `FOLLOWS_BRANCH_HEADER`. */
  readonly followsBranch?: boolean | undefined
}

/** Reads `FOLLOWS_BRANCH_HEADER`. Any other value than `true` and `false` says nothing. */
export function parseFollowsBranchHeader(value: string | undefined): boolean | undefined {
  return value === 'true' || value === 'false' ? value === 'true' : undefined
}

/**
 * Reads where a module's files are. As in clients, `location` in the JSON body of a 200 response takes precedence over
 * the header. A location that starts with `/`, `./` or `../` is relative to the endpoint. Anything else is a module
 * source, but not a registry address or a local path. With `use_registry_credentials` in the body (OpenTofu 1.12), the
 * location is a plain archive URL, including any `//` and parameters.
 * @throws MirrorError `UPSTREAM_INVALID` if there is no location; `MODULE_SOURCE_REFUSED`
 */
export function parseModuleLocation(response: ModuleDownloadResponse): ModuleDownloadLocation {
  const document = (response.status === 200 ? parseJsonObject(response.body) : undefined) ?? {}
  const inBody = getFieldIgnoringCase(document, 'location')
  const declared = typeof inBody === 'string' && inBody !== '' ? inBody : undefined
  const location = declared ?? decodeHeader(response.header)
  if (location === undefined || location === '') throw noLocation(response.endpoint)
  const useCredentials = declared === undefined ? undefined : getFieldIgnoringCase(document, 'use_registry_credentials')
  const withOriginToken = useCredentials === true
  const source = typeof useCredentials === 'boolean' ? parseArchiveUrl(location, response.endpoint) : undefined
  if (source !== undefined) return { source, withOriginToken, isArchive: true }
  return { ...parseLocation(location, response.endpoint), withOriginToken }
}

/** The digest in an archive source's `checksum` parameter. Undefined if it has none, or names a checksum file. */
export function findOfferedModuleDigest({ source }: ModuleDownloadLocation): string | undefined {
  if (source.kind !== 'http-archive' || source.checksum === undefined) return undefined
  return 'hex' in source.checksum ? source.checksum.hex : undefined
}

/** The page at a location without the suffix of an archive. */
export interface TerraformGetPage {
  readonly url: URL
  /** The header `X-Terraform-Get`. */
  readonly header: string | undefined
  readonly body: Buffer
}

/**
 * Reads a page's `X-Terraform-Get` header or `<meta name="terraform-get" content="…">`. Returns undefined if it has
 * neither.
 * @throws MirrorError `MODULE_SOURCE_REFUSED`
 */
export function findTerraformGetLocation({ url, header, body }: TerraformGetPage): ModuleDownloadLocation | undefined {
  const location = decodeHeader(header) || findMetaLocation(body.toString('utf8'))
  return location ? { ...parseLocation(location, url), withOriginToken: false } : undefined
}

/** Header values arrive with one character for each byte. Clients read them as UTF-8. */
function decodeHeader(value: string | undefined): string | undefined {
  return value && Buffer.from(value, 'latin1').toString('utf8').trim()
}

function parseLocation(location: string, base: URL): Pick<ModuleDownloadLocation, 'source' | 'isArchive'> {
  const source = parseRemoteModuleSource(resolveLocation(location, base))
  return { source, isArchive: source.kind === 'http-archive' && source.format !== undefined }
}

function parseArchiveUrl(location: string, endpoint: URL): RemoteModuleSource | undefined {
  const url = URL.parse(location, stripUrlLogin(endpoint))
  if (url === null || !/^https?:$/.test(url.protocol)) return undefined
  const login = findUrlLogin(url)
  return {
    kind: 'http-archive',
    url: stripUrlLogin(url),
    format: undefined,
    checksum: undefined,
    subfolder: '',
    login,
  }
}

function findMetaLocation(page: string): string | undefined {
  for (const [, attributes = ''] of page.matchAll(/<meta\s([^<>]*)>/gi)) {
    if (readAttribute(attributes, 'name') === 'terraform-get') return readAttribute(attributes, 'content')
  }
  return undefined
}

function readAttribute(attributes: string, name: string): string | undefined {
  const [, , quoted, bare] =
    new RegExp(`(?:^|\\s)${name}\\s*=\\s*(?:(["'])(.*?)\\1|(\\S+))`, 'is').exec(attributes) ?? []
  return (quoted ?? bare)?.replace(/&(?:amp|#(\d{1,3}|x[\da-f]{1,2}));/gi, (_, code = '38') =>
    String.fromCharCode(Number(`0${code}`)),
  )
}

function resolveLocation(location: string, endpoint: URL): string {
  if (!/^(?:\/|\.\.?\/)/.test(location)) return location
  // Resolving would let a subdirectory climb into the archive's path. Mirrors up to 2.0.0 pass such subdirectories on.
  const [, subdirectory = ''] = /^[^?#]+?\/\/([^?#]*)/.exec(location) ?? []
  parseSubdirectory(subdirectory, 'https')
  // The endpoint may contain our user name and password, which do not belong to the location.
  return URL.parse(location, stripUrlLogin(endpoint))?.href ?? location
}

function noLocation(endpoint: URL): MirrorError<'UPSTREAM_INVALID'> {
  const upstreamUrl = redactUrl(endpoint)
  const reason = 'no location: neither a header X-Terraform-Get nor a JSON body with "location"'
  return new MirrorError('UPSTREAM_INVALID', `${endpoint.host} responded at ${upstreamUrl}, but with ${reason}`, {
    host: endpoint.host,
    upstreamUrl,
    reason,
  })
}
