import { getFieldIgnoringCase, isJsonObject, type JsonObject, type JsonValue } from '../../base/json.ts'
import { redactSecrets, redactSource } from '../../base/redaction.ts'
import {
  invalidVersionListError,
  quoteVersionForLog,
  readPublishedAt,
  truncateVersionListProblems,
  type VersionListSource,
} from './version-list.ts'
import { parseModuleVersion, sortByVersion, type Version } from './versions/version.ts'

/** One version of a module in an origin's list. */
export interface ListedModuleVersion {
  readonly version: Version
  /** As the origin writes it. Requests to the origin need this spelling. */
  readonly spelling: string
  /** Milliseconds since 1970, if the list says so. */
  readonly publishedAt?: number | undefined
}

/**
 * An origin's versions of a module: canonical, unique and ascending. Versions of equal precedence (`1.0.0+b`,
 * `1.0.0+a`) keep the origin's order, because clients install the first of them.
 */
export interface ModuleVersionList {
  readonly versions: readonly ListedModuleVersion[]
  /** The URL or address at which people find the module, from the origin. Credentials and query are removed. */
  readonly source?: string | undefined
  /** What was left out and why, for the log. */
  readonly problems: readonly string[]
  /** Set if another mirror marked the list as stale. */
  readonly isStale?: boolean | undefined
}

const MAX_SOURCE_LENGTH = 1_000
const NOT_A_LIST = 'not a list of module versions (no "modules" with "versions")'

/**
 * Reads the `versions` response of the module registry protocol from parsed JSON. As in clients, only the first element
 * of `modules` counts. If a version has several spellings, prefers the canonical one, then the one with a leading `v`,
 * then the first. `problems` reports the others (at most 20, then a count).
 * @throws MirrorError `UPSTREAM_INVALID` if the body is not a version list
 */
export function parseModuleVersions(body: unknown, source: VersionListSource): ModuleVersionList {
  const module = findModule(body)
  const items = module && findVersions(module)
  if (items === undefined) throw invalidVersionListError(source, NOT_A_LIST)
  const listed = new Map<Version, ListedModuleVersion>()
  const problems: string[] = []
  for (const item of items) {
    const problem = addEntry(listed, item)
    if (problem !== undefined) problems.push(problem)
  }
  return {
    versions: sortByVersion(
      listed.values(),
      (entry) => entry.version,
      () => 0,
    ),
    source: readSource(module && getFieldIgnoringCase(module, 'source')),
    problems: truncateVersionListProblems(problems),
  }
}

/** Clients fail without a first module, so that is not a valid list. */
function findModule(body: unknown): JsonObject | undefined {
  const modules = isJsonObject(body) ? getFieldIgnoringCase(body, 'modules') : undefined
  const [first] = Array.isArray(modules) ? modules : []
  return isJsonObject(first) ? first : undefined
}

function findVersions(module: JsonObject): JsonValue[] | undefined {
  const versions = getFieldIgnoringCase(module, 'versions') ?? []
  return Array.isArray(versions) ? versions : undefined
}

function readSource(source: JsonValue | undefined): string | undefined {
  if (typeof source !== 'string' || source.length > MAX_SOURCE_LENGTH) return undefined
  // Tools follow this link, so its path stays whole.
  return redactSource(source, (url) => redactSecrets(`${url.protocol}//${url.host}${url.pathname}`)) || undefined
}

/** Returns what was left out, if anything. */
function addEntry(listed: Map<Version, ListedModuleVersion>, item: JsonValue): string | undefined {
  const spelling = isJsonObject(item) ? getFieldIgnoringCase(item, 'version') : undefined
  if (!isJsonObject(item) || typeof spelling !== 'string')
    return 'left out an entry that is not an object with a version'
  const version = parseModuleVersion(spelling)
  if (version === undefined) return `left out ${quoteVersionForLog(spelling)}: not a version that clients accept`
  const earlier = listed.get(version)
  if (earlier !== undefined && rank(version, spelling) >= rank(version, earlier.spelling)) {
    return spelling === earlier.spelling
      ? `left out ${quoteVersionForLog(spelling)}: listed twice`
      : `left out ${quoteVersionForLog(spelling)}: the same version as ${quoteVersionForLog(earlier.spelling)}`
  }
  listed.set(version, { version, spelling, publishedAt: readPublishedAt(item) })
  if (earlier === undefined) return undefined
  return `left out ${quoteVersionForLog(earlier.spelling)}: the same version as ${quoteVersionForLog(spelling)}`
}

function rank(version: Version, spelling: string): number {
  if (spelling === version) return 0
  return spelling === `v${version}` ? 1 : 2
}
