/**
 * A module source as go-getter splits it: `git::https://host/repo.git//sub/directory?ref=v1`. Escapes are neither
 * decoded nor added.
 */
export interface ModuleSourceComponents {
  /** The part before `::` in lower case; undefined without one. */
  readonly getter: string | undefined
  /** Without query and subdirectory. */
  readonly location: string
  /** Path below the package's root; empty for the root. */
  readonly subfolder: string
  /** The parameters in their order. */
  readonly query: readonly ModuleSourceQueryParameter[]
}

/** One `name=value` of a query. A name without `=` has an empty value. */
export interface ModuleSourceQueryParameter {
  readonly name: string
  readonly value: string
  /** The whole parameter. */
  readonly text: string
}

const FORCED_GETTER = /^([A-Za-z0-9]+)::(.+)$/s
const S3_HOST = /^(?=.{1,253}$)(?:[A-Za-z0-9._-]+\.)?s3[.-][A-Za-z0-9.-]*amazonaws\.com$/
/** Hosts whose git repositories can be written without a scheme. */
const REPOSITORY_HOSTS = new Set(['github.com', 'gitlab.com', 'bitbucket.org'])
/** `git@host:path`, as in ssh and git. The user name distinguishes it from other texts with a colon. */
const SCP_STYLE = /^([A-Za-z0-9._~-]+)@([A-Za-z0-9._-]+):(?!\/\/)\/?(.+)$/s

/**
 * Expands short forms such as `github.com/a/b//c` and `git@github.com:a/b.git` to git URLs. Also finds a subdirectory
 * after a git ref (`?ref=v1//sub`), because no ref may contain `//`.
 */
export function splitModuleSource(text: string): ModuleSourceComponents {
  const [, forced, rest = text] = FORCED_GETTER.exec(text) ?? []
  const { location, subfolder, query } = splitLocation(rest)
  const expanded = expandShortForm(location)
  const parts = {
    getter: forced?.toLowerCase() ?? expanded?.getter,
    location: expanded?.location ?? location,
    subfolder: [expanded?.subfolder, subfolder].filter(Boolean).join('/'),
    query,
  }
  return parts.getter === 'git' && parts.subfolder === '' ? splitRef(parts) : parts
}

/** The inverse of `splitModuleSource`. */
export function joinModuleSource({ getter, location, subfolder, query }: ModuleSourceComponents): string {
  const parameters = query.map(({ text }) => text).join('&')
  return [
    getter === undefined ? '' : `${getter}::`,
    location,
    subfolder === '' ? '' : `//${subfolder}`,
    parameters === '' ? '' : `?${parameters}`,
  ].join('')
}

/** Splits a query without its question mark. */
export function splitModuleSourceQuery(text: string): ModuleSourceQueryParameter[] {
  return text
    .split('&')
    .filter((part) => part !== '')
    .map(parseModuleSourceQueryParameter)
}

/** Splits `name=value`. */
export function parseModuleSourceQueryParameter(text: string): ModuleSourceQueryParameter {
  const { before: name, after: value } = splitAt(text, '=')
  return { name, value, text }
}

function splitLocation(text: string): Pick<ModuleSourceComponents, 'location' | 'subfolder' | 'query'> {
  const { before: path, after } = splitAt(text, '?')
  const query = splitModuleSourceQuery(after)
  const scheme = path.indexOf('://')
  const slashes = path.indexOf('//', scheme < 0 ? 0 : scheme + '://'.length)
  if (slashes < 0) return { location: path, subfolder: '', query }
  return { location: path.slice(0, slashes), subfolder: path.slice(slashes + 2), query }
}

function splitRef(parts: ModuleSourceComponents): ModuleSourceComponents {
  const last = parts.query.at(-1)
  const slashes = last?.name === 'ref' ? last.value.indexOf('//') : -1
  if (last === undefined || slashes < 0) return parts
  return {
    ...parts,
    subfolder: last.value.slice(slashes + 2),
    query: [...parts.query.slice(0, -1), parseModuleSourceQueryParameter(`ref=${last.value.slice(0, slashes)}`)],
  }
}

function expandShortForm(
  location: string,
): Pick<ModuleSourceComponents, 'getter' | 'location' | 'subfolder'> | undefined {
  const scp = SCP_STYLE.exec(location)
  if (scp !== null) {
    const [, user, host, path] = scp
    return { getter: 'git', location: `ssh://${user}@${host}/${path}`, subfolder: '' }
  }
  const [host = '', owner, repository, ...rest] = location.split('/')
  if (S3_HOST.test(host)) return { getter: 's3', location: `https://${location}`, subfolder: '' }
  if (host === 'www.googleapis.com') return { getter: 'gcs', location: `https://${location}`, subfolder: '' }
  if (!REPOSITORY_HOSTS.has(host.toLowerCase()) || !owner || !repository) return undefined
  const name = repository.endsWith('.git') ? repository : `${repository}.git`
  return {
    getter: 'git',
    location: `https://${host.toLowerCase()}/${owner}/${name}`,
    subfolder: rest.filter((part) => part !== '').join('/'),
  }
}

function splitAt(text: string, mark: string): { before: string; after: string } {
  const at = text.indexOf(mark)
  return at < 0 ? { before: text, after: '' } : { before: text.slice(0, at), after: text.slice(at + mark.length) }
}
