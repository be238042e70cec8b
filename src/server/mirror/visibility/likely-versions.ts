import { ConcurrencyLimit } from '../../../base/concurrency/concurrency-limit.ts'
import { settledWithin } from '../../../base/concurrency/deadline.ts'
import { isMirrorError, isNotFoundAtOriginError, isVerificationError } from '../../../base/errors.ts'
import { isPrerelease, type Version } from '../../../terraform/protocol/versions/version.ts'
import type { RequestContext } from '../request-context.ts'

/** Older release lines rarely get new versions. */
const MAX_MAJORS = 3
const MAX_PATCHED_MINORS = 8
const MAX_STEPS = 25
const MAX_CONCURRENT_CHECKS = 6
/** The time that is reserved for the response itself. */
const RESERVE_MS = 1_000

/**
 * Checks only the versions that clients are likely to choose. A list has hundreds of versions without dates or signers,
 * and each check costs origin requests. Clients take the newest match, so it is enough to go down each release line
 * until a version passes.
 * `waiting` versions are checked too, because the registry may have an earlier date. Both lists are ascending. Returns
 * false if the origin failed or time ran out.
 */
export async function checkPolicyOnLikelyVersions(
  { candidates, waiting }: { candidates: readonly Version[]; waiting: readonly Version[] },
  { deadline }: RequestContext,
  check: (version: Version) => Promise<'passes' | 'hidden'>,
): Promise<boolean> {
  const limit = new ConcurrencyLimit(MAX_CONCURRENT_CHECKS)
  let hasFailed = false
  const endsWalk = (version: Version): Promise<boolean> =>
    limit.run(async () => {
      try {
        return hasFailed || deadline.signal.aborted || (await check(version)) === 'passes'
      } catch (error) {
        if (!isMirrorError(error)) throw error
        hasFailed ||= !isNotFoundAtOriginError(error) && !isVerificationError(error)
        return hasFailed
      }
    })
  const walk = async (line: readonly Version[]): Promise<void> => {
    const left = line.slice(-MAX_STEPS)
    // The newest one usually passes. If not, a slow origin leaves no time to go down one by one.
    for (let count = 1; left.length > 0; count = 3) {
      if ((await Promise.all(left.splice(-count).map(endsWalk))).includes(true)) return
    }
  }
  const work = Promise.all([...listReleaseLines(candidates).map(walk), ...waiting.slice(-MAX_STEPS).map(endsWalk)])
  if (!(await settledWithin(work, deadline.remainingMs() - RESERVE_MS))) return false
  await work
  return !hasFailed
}

/** What constraints such as `~> 5.0` and `~> 5.1.0` choose from, newest first, and the pre-releases above all that. */
function listReleaseLines(versions: readonly Version[]): Version[][] {
  const stable = versions.filter((version) => !isPrerelease(version))
  const lines = (parts: number) =>
    [...Map.groupBy(stable, (version) => version.split('.', parts).join()).values()].reverse()
  const patched = lines(2).filter((line) => line.length > 1)
  const upcoming = versions.slice(versions.findLastIndex((version) => !isPrerelease(version)) + 1)
  return [...lines(1).slice(0, MAX_MAJORS), ...patched.slice(0, MAX_PATCHED_MINORS), upcoming]
}
