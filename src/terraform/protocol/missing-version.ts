import { compareVersionPrecedence, type Version } from './versions/version.ts'
import { lowestPossibleVersion, type VersionConstraint } from './versions/version-constraint.ts'

/**
 * `ADDRESS?version=CONSTRAINT&platform=OS_ARCH` below this path reports what a failed `init` needed. The status is 200
 * if the mirror can serve that to the caller. Otherwise, the error explains why not. Each `hash` parameter is a hash
 * from the lock file.
 */
export const EXPLAIN_MISSING_VERSION_PATH = 'v1/client/explain/'

/** The same for `?repository=git::https://HOST/PATH&ref=REF`. */
export const EXPLAIN_MISSING_GIT_REF_PATH = 'v1/client/explain-ref'

/** Part of the message with the subcode of this name. */
export const BANNED_BY_POLICY = 'is banned by the policy of this mirror'

/** In that message, it precedes the versions that the caller can use instead. */
export const MIRROR_OFFERS = ' The mirror offers '

const NEIGHBORS = 2

/** Names the versions that are closest to a constraint that none of them satisfies. `versions` are ascending. */
export function formatNearestVersions(versions: readonly Version[], constraint: VersionConstraint): string {
  const lowest = lowestPossibleVersion(constraint)
  const below = versions.filter(
    (version) => lowest === undefined || compareVersionPrecedence(version, lowest) < 0,
  ).length
  const nearest = versions.slice(Math.max(0, below - NEIGHBORS), below + NEIGHBORS)
  const others = versions.length > nearest.length ? [`${versions.length - nearest.length} more`] : []
  return new Intl.ListFormat('en').format([...nearest, ...others]) || 'no version'
}
