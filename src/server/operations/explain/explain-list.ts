import type { ExplainFinding } from '../../../admin-api/explain.ts'
import { formatAge } from '../../../base/age-text.ts'
import { pluralize } from '../../../base/plural.ts'
import type { Version } from '../../../terraform/protocol/versions/version.ts'
import type { CachedVersionListState, OriginVersionList } from '../../mirror/version-list-cache.ts'
import { errorToExplainFinding } from '../kinds/explain-findings.ts'

/** Whether an origin lists a version, as far as that is known. */
type Listing = 'listed' | 'notListed' | 'unknown'

/** The findings from an origin's cached version list. */
export interface CachedVersionListFindings {
  readonly listing: Listing
  /** The next request queries the origin for a new list. */
  readonly isStale: boolean
  readonly findings: readonly ExplainFinding[]
}

/** Explains a cached version list, and whether `version` is in it. Times are in milliseconds. */
export function explainVersionList(
  { found, failure }: CachedVersionListState<OriginVersionList>,
  { address, version }: { address: string; version: Version | undefined },
  { now, freshForMs }: { now: number; freshForMs: number },
): CachedVersionListFindings {
  const failed = failure === undefined ? [] : [errorToExplainFinding({ about: 'origin' }, failure.error, failure.at)]
  if (found === undefined) {
    const text = 'No list of versions is cached: the next request fetches it from the origin.'
    return { listing: 'unknown', isStale: true, findings: [{ about: 'list', verdict: 'missing', text }, ...failed] }
  }
  const time = found.at > 0 && { at: new Date(found.at).toISOString() }
  const isStale = now - found.at >= freshForMs || failure !== undefined
  if ('absent' in found) {
    return {
      listing: 'notListed',
      isStale,
      findings: [errorToExplainFinding({ about: 'list' }, found.absent, found.at), ...failed],
    }
  }
  const { versions, problems } = found.list
  const isListed = version !== undefined && versions.some((listed) => listed.version === version)
  const listing: Listing = version === undefined || isListed ? 'listed' : 'notListed'
  const age = describeAge(found.at, now, isStale)
  const has = describePresence(version, isListed)
  const advice = listing === 'notListed' ? ` If the version is new, run \`terramirror refresh ${address}\`.` : ''
  const text = `The origin lists ${pluralize(versions.length, 'version')}${has}. ${age}${advice}`
  const verdict = getListVerdict(listing, isStale)
  const rejected = problems.map((problem): ExplainFinding => ({ about: 'list', verdict: 'refused', text: problem }))
  return {
    listing,
    isStale,
    findings: [{ about: 'list', verdict, text, ...time }, ...rejected.slice(0, 10), ...failed],
  }
}

function describePresence(version: Version | undefined, isListed: boolean): string {
  if (version === undefined) return ''
  return isListed ? `, including ${version}` : `, but not ${version}`
}

function getListVerdict(listing: Listing, isStale: boolean): ExplainFinding['verdict'] {
  if (listing === 'notListed') return 'missing'
  return isStale ? 'stale' : 'ok'
}

function describeAge(at: number, now: number, isStale: boolean): string {
  const age = at === 0 ? 'has expired' : `is from ${formatAge(now - at)}`
  return `The list ${age}${isStale ? '; the next request fetches a new one' : ''}.`
}
