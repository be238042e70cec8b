import { settledWithin } from '../../../base/concurrency/deadline.ts'
import { isPrerelease, type Version } from '../../../terraform/protocol/versions/version.ts'
import type { RequestContext } from '../../mirror/request-context.ts'

/** If less than this remains of a list's 8 s, two more sequential requests may not fit into the next 8 s. */
const SLOW_IF_LEFT_MS = 4_500
/** The part of the deadline that is reserved for sending the list. */
const RESERVE_MS = 150

/**
 * If the version list was slow, spends the rest of its deadline fetching the newest release. The client's next request
 * needs download metadata and then checksums, and OpenTofu neither waits longer nor retries. If it chooses another
 * version, the newest release still shows where the checksums are. `versions` is in ascending order. Never throws.
 */
export async function prefetchNewestReleaseIfSlow(
  versions: readonly Version[],
  { deadline }: RequestContext,
  fetchRelease: (version: Version) => Promise<unknown>,
): Promise<void> {
  if (deadline.remainingMs() > SLOW_IF_LEFT_MS) return
  const newest = versions.findLast((version) => !isPrerelease(version)) ?? versions.at(-1)
  if (newest !== undefined) await settledWithin(fetchRelease(newest), deadline.remainingMs() - RESERVE_MS)
}
