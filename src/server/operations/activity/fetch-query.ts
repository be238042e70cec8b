import type { Fetch } from '../../../admin-api/usage.ts'
import { parseVersion, type Version } from '../../../terraform/protocol/versions/version.ts'
import { parseVersionConstraint, satisfies } from '../../../terraform/protocol/versions/version-constraint.ts'
import type { ListPage } from '../../cache/list-page.ts'
import type { Requests } from './activity-log.ts'

/** Selects fetches. Empty fields select all. */
export interface FetchQuery {
  /** A full address, or its last segments: `hashicorp/aws`, `aws`. */
  readonly address?: string | undefined
  /** A version, a constraint such as `< 5`, or a series such as `4.x`. */
  readonly version?: string | undefined
  /** A part of the caller or project. */
  readonly caller?: string | undefined
  readonly after?: string | undefined
  readonly limit: number
}

/** One page of fetches, the most recent first. @throws MirrorError `CONSTRAINT_INVALID` */
export function selectFetches(all: readonly Requests[], query: FetchQuery): ListPage<Fetch> {
  const { after, limit } = query
  const [address, caller] = [query.address?.toLowerCase().replace(/\.git$/, ''), query.caller?.toLowerCase() ?? '']
  const matchesVersion = versionTest(query.version?.trim() ?? '')
  const found = all
    .filter((each) => {
      const [name = '', version = ''] = each.item.split(' ')
      const isNamed = !address || `/${name.toLowerCase()}`.endsWith(`/${address}`)
      return isNamed && `${each.caller} ${each.project}`.toLowerCase().includes(caller) && matchesVersion(version)
    })
    .map((each) => ({
      each,
      key: `${String(each.lastAt).padStart(15, '0')} ${each.item} ${each.caller} ${each.project}`,
    }))
    .filter(({ key }) => after === undefined || key < after)
    .sort((a, b) => (a.key < b.key ? 1 : -1))
  const items = found.slice(0, limit).map(({ each: { item, caller, project, firstAt, lastAt } }) => ({
    item,
    caller,
    project: project || null,
    firstFetchedAt: new Date(firstAt).toISOString(),
    lastFetchedAt: new Date(lastAt).toISOString(),
  }))
  return { items, next: found.length > limit ? found[limit - 1]?.key : undefined }
}

function versionTest(text: string): (version: string) => boolean {
  if (text === '') return () => true
  const [, series] = /^(\d+(?:\.\d+)?\.)[x*]$/.exec(text) ?? []
  if (series !== undefined) return (version) => version.startsWith(series)
  const constraint = parseVersionConstraint(text)
  // Terraform's constraints skip prereleases, but someone who uses 4.0.0-beta1 is "< 5" too.
  const passes = (version: Version | undefined) => version !== undefined && satisfies(version, constraint)
  const isExact = parseVersion(text) !== undefined
  return (version) => version === text || passes(parseVersion(isExact ? version : version.replace(/-.*/, '')))
}
