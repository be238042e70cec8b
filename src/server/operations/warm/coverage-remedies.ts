import type { RequirementLocation, RequirementScanProblemKind } from '../../../terraform/hcl/requirement-scan.ts'
import type { JobItemResult } from '../jobs/job.ts'
import { GUESSED_CLIENT_REMEDIES } from './tolerated-failures.ts'

export const RETRY_REMEDY = 'Fix the cause, and run warm again.'
export const ACCEPTED_REMEDY =
  'Accepted by --allow-missing. Clients cannot get it from the mirror, and its own dependencies are not warmed.'
export const OUTAGE_REMEDY = 'Its origin could not be checked, so warm again after the outage.'
const FIX_FILE = 'Correct the file, or skip its root with --exclude.'
const TIDY_LOCK_FILE = 'If no module or state needs the provider anymore, run init to remove it from the lock file.'
export const PROBLEM_REMEDIES: Readonly<Record<RequirementScanProblemKind, string>> = {
  syntax: FIX_FILE,
  invalid: FIX_FILE,
  unknown: 'Make the value constant. Or add what it needs to the command by name, and skip its root with --exclude.',
  missing: 'Correct the path. If it is in a git submodule, run "git submodule update --init --recursive".',
}
const FAILURE_REMEDIES: Readonly<Record<string, string>> = {
  MODULE_SOURCE_REFUSED:
    'If it is a git repository, add it to the git setting of the mirror, and restart the mirror if that setting is new. Make any other source reachable for clients yourself.',
  ORIGIN_NOT_ALLOWED:
    'Add the registry to the origins setting, which must then list the public registries too. If no client uses this registry, name the client with --for.',
  CONSTRAINT_INVALID: FIX_FILE,
  INVALID_ADDRESS: FIX_FILE,
  CHECKSUM_MISMATCH: 'Find out why the checksums differ before you trust this package.',
  ITEM_BANNED: 'Use a version or source that is not banned, and update the lock file with init -upgrade.',
  NOT_CACHED: 'Warm it on a mirror that is online, and import it here.',
  PLATFORM_NOT_FOUND: 'Choose a version that is published for this platform, or do not request the platform.',
  notPublished: 'Correct the address or the version, or skip its root with --exclude.',
}

export function suggestFailureRemedy(
  { isLocked, guessedClient }: RequirementLocation,
  { outcome, code = '' }: JobItemResult,
): string {
  const remedies = [FAILURE_REMEDIES[code] ?? FAILURE_REMEDIES[outcome] ?? RETRY_REMEDY]
  // Clients ignore an entry that nothing needs, but only they can tell, because they also read the state.
  if (isLocked && (outcome === 'notPublished' || outcome === 'refused')) remedies.push(TIDY_LOCK_FILE)
  if (guessedClient !== undefined) remedies.push(GUESSED_CLIENT_REMEDIES[guessedClient])
  return remedies.join(' ')
}
