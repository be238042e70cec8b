import { settledWithin } from '../../../base/concurrency/deadline.ts'
import { isPrerelease, type Version } from '../../../terraform/protocol/versions/version.ts'
import type { Call } from '../../mirror/call.ts'

/** If a list has left less of its 8 s than this, two more requests in a row may not fit into the next 8 s. */
const SLOW_IF_LEFT_MS = 4_500
/** What is kept of the deadline for sending the list. */
const RESERVE_MS = 150

/**
 * If the list of versions came slowly, spends the rest of its deadline on fetching the newest release. The client's next
 * request needs a download document and then its checksums, and OpenTofu neither waits longer nor retries. If it chooses
 * another version, the newest still shows where the checksums are. `versions` is in ascending order. Never throws.
 */
export async function giveHeadStart(
  versions: readonly Version[],
  { deadline }: Call,
  fetchRelease: (version: Version) => Promise<unknown>,
): Promise<void> {
  if (deadline.remainingMs() > SLOW_IF_LEFT_MS) return
  const newest = versions.findLast((version) => !isPrerelease(version)) ?? versions.at(-1)
  if (newest !== undefined) await settledWithin(fetchRelease(newest), deadline.remainingMs() - RESERVE_MS)
}
